// What is asked of transactions' records: a packed request of src/mvcc/LAYOUT.md.
#pragma once
#include <vector>

#include "mvcc_record.h"

namespace karst {

struct ReadRequest {
  enum Kind : uint8_t { kGet = 1, kScan = 2, kPrefetch = 3, kNewer = 4, kChanges = 5 };
  enum Isolation : uint8_t { kSnapshot = 0, kCommitted = 1, kCommittedCheckTs = 2 };
  enum Flag : uint16_t { kReplicaRead = 1, kCommitTs = 2, kKeysOnly = 4, kReverse = 8, kOnce = 16, kContinued = 32 };
  /** The positions of the fields that differ between the slices of a request (engine/key_batch.h). */
  static constexpr size_t kFlagsAt = 2;
  static constexpr size_t kBytesMaxAt = 4;
  static constexpr size_t kCountAt = 16;

  uint8_t kind = 0;
  uint8_t isolation = 0;
  uint16_t flags = 0;
  uint32_t bytesMax = 0;
  const char* ts = nullptr;
  /** Keys of a get or a prefetch; rows that a scan answers at most. */
  uint32_t count = 0;
  uint32_t keysMax = 0;
  uint32_t sampleStep = 0;
  /** Start timestamps, sorted. */
  std::vector<uint64_t> resolved;
  std::vector<uint64_t> committed;
  /** Keys; of a scan start and end. */
  Slice rest;

  bool Has(Flag flag) const { return (flags & flag) != 0; }
  /** Views into `data`. @returns false: it is cut, or no request */
  bool Parse(const uint8_t* data, size_t size);
  /** The same, but it leaves `resolved` and `committed` empty. */
  bool ParseHeader(const Slice& request);
};

/** u32 length, bytes. @returns false: nothing whole is left */
inline bool TakeBytes(Slice* from, Slice* bytes) {
  if (from->size() < 4) return false;
  const uint32_t length = Load<uint32_t>(from->data());
  if (length > from->size() - 4) return false;
  *bytes = Slice(from->data() + 4, length);
  from->remove_prefix(4 + length);
  return true;
}

}  // namespace karst
