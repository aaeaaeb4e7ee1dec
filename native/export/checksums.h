// The checksums of exported rows.
#pragma once
#include <rocksdb/slice.h>

#include <array>
#include <cstdint>

#include "../common/bytes.h"
#include "../common/crc32c.h"

namespace karst::exporting {

/** The reflected CRC-64 of ECMA-182, as in src/common/encoding/crc64.ts. It takes eight bytes at a time. */
class Crc64 {
 public:
  static uint64_t Of(const rocksdb::Slice& key, const rocksdb::Slice& value) {
    static const Crc64 tables;
    return ~tables.Extend(tables.Extend(UINT64_MAX, key), value);
  }

 private:
  Crc64() {
    for (size_t byte = 0; byte < 256; byte++) {
      uint64_t crc = byte;
      for (auto& table : tables_) {
        for (int bit = 0; bit < 8; bit++) crc = (crc >> 1U) ^ ((crc & 1U) != 0 ? 0xc96c5795d7870f42U : 0);
        table[byte] = crc;
      }
    }
  }

  uint64_t Extend(uint64_t crc, rocksdb::Slice bytes) const {
    for (; bytes.size() >= 8; bytes.remove_prefix(8)) {
      const uint64_t word = crc ^ Load<uint64_t>(bytes.data());
      crc = 0;
      for (size_t at = 0; at < 8; at++) crc ^= tables_[7 - at][(word >> (8 * at)) & 0xffU];
    }
    for (size_t at = 0; at < bytes.size(); at++) crc = (crc >> 8U) ^ tables_[0][(crc ^ static_cast<uint8_t>(bytes[at])) & 0xffU];
    return crc;
  }

  std::array<std::array<uint64_t, 256>, 8> tables_{};
};

/** Must match src/backup/key-digest.ts. */
struct KeyDigest {
  uint64_t keys = 0;
  uint32_t sum = 0;

  /** Adds a key to this digest, and the key with its stored commit timestamp to `versions`. */
  void AddVersion(const rocksdb::Slice& key, const rocksdb::Slice& commitTs, KeyDigest* versions) {
    const uint32_t hash = Fnv(0x811c9dc5U, key);
    AddHash(hash);
    versions->AddHash(Fnv(hash, commitTs));
  }

  static uint32_t Fnv(uint32_t hash, const rocksdb::Slice& bytes) {
    for (size_t at = 0; at < bytes.size(); at++) hash = (hash ^ static_cast<uint8_t>(bytes[at])) * 0x01000193U;
    return hash;
  }

  /** For a digest of rows, which only stores compute. The key's length is the seed, so that no byte can pass from key to value. */
  void Add(const rocksdb::Slice& key, const rocksdb::Slice& value) {
    AddHash(Crc32c(value.data(), value.size(), Crc32c(key.data(), key.size(), static_cast<uint32_t>(key.size()))));
  }

  void AddHash(uint32_t hash) {
    hash = (hash ^ (hash >> 16U)) * 0x85ebca6bU;
    keys++;
    sum += hash ^ (hash >> 13U);
  }
};

}  // namespace karst::exporting
