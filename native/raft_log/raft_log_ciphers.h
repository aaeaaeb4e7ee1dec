// Which keystream covers which part of the log. A cipher mark begins a run, which lasts until the next mark that begins one or opens
// the log, or until its segment ends. The position in the keystream is the offset in the segment.
//
// The log writes an offset again after a crash, and recycles its files. But each run has a new random IV, and within one opening the
// log gives each offset to one record only.
#pragma once
#include <array>
#include <cstdint>
#include <map>

#include "../encryption/key_ring.h"
#include "raft_log_format.h"

namespace karst {

/** The body of a group with the flag kCipherMark: u64 key id, the IV, u32 seeded crc of both, u32 0. */
struct CipherMark {
  static constexpr uint64_t kBytes = 32;
  static constexpr uint64_t kCrcAt = 8 + kIvBytes;

  static std::array<uint8_t, kBytes> Of(const Keystream& stream, const Seal& seal);
  static bool IsIntact(const uint8_t* body, uint64_t bytes, const Seal& seal);
};

/** Encrypts or decrypts the payload of a record at `offset` of its segment. Headers and votes stay readable for recovery. */
bool ApplyToPayload(const Keystream& stream, uint8_t* record, uint64_t offset);

class LogCiphers {
 public:
  /** Begins a run. A keystream without a key ends the previous one. */
  void Begin(Position at, Keystream stream);
  /** It has no key where the log is plaintext. */
  Keystream At(Position at) const;
  void Forget(uint32_t segment);
  bool empty() const { return runs_.empty(); }

  /** Adds the sizes of a segment's encrypted runs to `bytes`, by key id. @param end  where the last run ends @returns their sum */
  uint64_t Count(uint32_t segment, uint64_t end, std::map<uint64_t, uint64_t>* bytes) const;
  /** The newest segment that needs a key other than this one; 0 if there is none. */
  uint32_t NewestWithOtherKey(uint64_t keyId) const;

 private:
  /** By packed position. */
  std::map<uint64_t, Keystream> runs_;
};

}  // namespace karst
