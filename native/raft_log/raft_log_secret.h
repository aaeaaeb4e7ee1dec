// The secret of one log: what makes its groups and records unlike anything that a client can send.
#pragma once
#include <string>

#include "../common/errors.h"
#include "raft_log_format.h"

namespace karst {

class LogSecret {
 public:
  static constexpr uint32_t kNoSegment = UINT32_MAX;

  /** Reads it from the folder. @param found false: there is none, which is no failure */
  Failure Load(const std::string& dir, bool* found);
  /** Draws one and makes it durable. Segments before `firstKeyed` are of format 1. */
  Failure Create(const std::string& dir, uint32_t firstKeyed);
  /** Makes it durable, if it differs. @param needsKeys  the log or the engine beside it may have encrypted data */
  Failure SetEncryption(const std::string& dir, bool needsKeys, uint32_t firstEncrypted);
  /** This segment and all later ones have never held plaintext. kNoSegment: encryption is off. */
  uint32_t firstEncrypted() const { return firstEncrypted_; }

  /** Before Load or Create every segment is taken for one of format 1. */
  Seal Of(uint32_t segment) const { return segment < firstKeyed_ ? Seal::Plain(segment) : Seal::Keyed(key_, segment); }
  uint32_t firstKeyed() const { return firstKeyed_; }

 private:
  Failure Save(const std::string& dir) const;

  bool needsKeys_ = false;
  uint32_t firstEncrypted_ = kNoSegment;
  SipKey key_;
  uint32_t firstKeyed_ = UINT32_MAX;
};

}  // namespace karst
