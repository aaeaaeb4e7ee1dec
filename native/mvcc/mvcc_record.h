// Records of transactions as src/mvcc/LAYOUT.md has them, looked at where they lie. A timestamp is its eight bytes in there:
// newer is less.
#pragma once
#include <rocksdb/slice.h>

#include <cstdint>
#include <cstring>
#include <string>

#include "../common/bytes.h"
#include "../engine/engine.h"

namespace karst {

using Slice = rocksdb::Slice;

inline bool IsNewer(const char* left, const char* right) { return std::memcmp(left, right, kTimestampBytes) < 0; }
inline bool IsSameTs(const char* left, const char* right) { return Load<uint64_t>(left) == Load<uint64_t>(right); }
inline bool IsTsZero(const char* ts) { return Load<uint64_t>(ts) == UINT64_MAX; }
inline bool IsTsMax(const char* ts) { return Load<uint64_t>(ts) == 0; }
inline uint64_t TsAt(const char* ts) { return ~__builtin_bswap64(Load<uint64_t>(ts)); }
/** The bytes of the greatest timestamp: all versions of a key stand at or behind them. */
constexpr char kTsMax[kTimestampBytes] = {};

inline uint32_t LoadBig32(const char* at) { return __builtin_bswap32(Load<uint32_t>(at)); }

/** Of both kinds of records: below, the type; above, high bits of the short value's length. */
inline uint8_t RecordType(const char* record) { return static_cast<uint8_t>(record[0]) & 0xf; }
inline size_t ShortValueBytes(const char* record) {
  return (static_cast<uint8_t>(record[0]) & 0xf0u) << 4 | static_cast<uint8_t>(record[2]);
}

/** Commit record. Good until its bytes go. */
class WriteRecord {
 public:
  enum Type : uint8_t { kPut = 1, kDelete = 2, kLock = 3, kRollback = 4 };

  /** @returns false: these bytes are none */
  bool Parse(const Slice& record) {
    if (record.size() < kValueAt) return false;
    at_ = record.data();
    if (type() < kPut || type() > kRollback || flags() > 63) return false;
    const size_t valueEnd = kValueAt + ShortValueBytes(at_);
    tail_ = at_ + valueEnd;
    const size_t tailBytes = (flags() & kFence ? 8 : 0) + (flags() & kChange ? 12 : 0) + (flags() & kSource ? 8 : 0);
    return record.size() == valueEnd + tailBytes;
  }

  uint8_t type() const { return RecordType(at_); }
  bool isData() const { return type() <= kDelete; }
  const char* startTs() const { return at_ + 3; }
  bool hasShortValue() const { return (flags() & kShortValue) != 0; }
  Slice shortValue() const { return {at_ + kValueAt, ShortValueBytes(at_)}; }
  /** nullptr: it has none. */
  const char* gcFence() const { return flags() & kFence ? tail_ : nullptr; }
  /** A timestamp and how many versions it is away; nullptr: not known. */
  const char* lastChange() const { return flags() & kChange ? tail_ + (flags() & kFence ? 8 : 0) : nullptr; }

 private:
  static constexpr size_t kValueAt = 11;
  enum Flag : uint8_t { kShortValue = 1, kFence = 8, kChange = 16, kSource = 32 };
  uint8_t Byte(size_t at) const { return static_cast<uint8_t>(at_[at]); }
  uint8_t flags() const { return Byte(1); }
  const char* at_ = nullptr;
  const char* tail_ = nullptr;
};

/** Of a lock what decides whether it is in a reader's way. */
class LockRecord {
 public:
  enum Type : uint8_t { kPut = 1, kDelete = 2, kLock = 3, kPessimistic = 4 };

  /** @returns false: these bytes are none */
  bool Parse(const Slice& record) {
    if (record.size() < kValueAt + 4) return false;
    at_ = record.data();
    const size_t primaryAt = kValueAt + ShortValueBytes(at_) + 4;
    if (type() < kPut || type() > kPessimistic || Byte(1) > 127 || record.size() < primaryAt) return false;
    const uint32_t primaryBytes = LoadBig32(at_ + primaryAt - 4);
    if (primaryBytes > record.size() - primaryAt) return false;
    primary_ = Slice(at_ + primaryAt, primaryBytes);
    return true;
  }

  uint8_t type() const { return RecordType(at_); }
  bool usesAsyncCommit() const { return (Byte(1) & 2) != 0; }
  const char* startTs() const { return at_ + 3; }
  const char* minCommitTs() const { return at_ + 11; }
  bool hasShortValue() const { return (Byte(1) & 1) != 0; }
  Slice shortValue() const { return {at_ + kValueAt, ShortValueBytes(at_)}; }
  const Slice& primary() const { return primary_; }

 private:
  static constexpr size_t kValueAt = 19;
  uint8_t Byte(size_t at) const { return static_cast<uint8_t>(at_[at]); }
  const char* at_ = nullptr;
  Slice primary_;
};

// ---- Memcomparable keys (common/encoding/memcomparable.ts): groups of eight bytes, each with 0xff minus its padding behind it.

constexpr size_t kKeyGroup = 8;

inline void EncodeKey(const Slice& key, std::string* encoded) {
  encoded->clear();
  for (size_t at = 0; at <= key.size(); at += kKeyGroup) {
    const size_t count = std::min(kKeyGroup, key.size() - at);
    encoded->append(key.data() + at, count);
    encoded->append(kKeyGroup - count, '\0');
    encoded->push_back(static_cast<char>(0xff - (kKeyGroup - count)));
  }
}

/** @returns false: these bytes are no engine key */
inline bool DecodeKey(const Slice& encoded, std::string* key) {
  key->clear();
  if (encoded.empty() || encoded.size() % (kKeyGroup + 1) != 0) return false;
  for (size_t at = 0; at < encoded.size(); at += kKeyGroup + 1) {
    const size_t padding = 0xffu - static_cast<uint8_t>(encoded[at + kKeyGroup]);
    const bool isLast = at + kKeyGroup + 1 == encoded.size();
    if (padding > kKeyGroup || (padding > 0) != isLast) return false;
    for (size_t i = kKeyGroup - padding; i < kKeyGroup; i++) if (encoded[at + i] != '\0') return false;
    key->append(encoded.data() + at, kKeyGroup - padding);
  }
  return true;
}

}  // namespace karst
