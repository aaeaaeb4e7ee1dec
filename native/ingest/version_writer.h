// Turns puts and deletes into the records of committed versions, in a staged file.
#pragma once
#include <array>
#include <cstdint>
#include <string>

#include "row_files.h"

namespace karst::ingest {

/** StagedRowRules in src/meta/files/staged-rows.ts describes the fields. */
struct RowRules {
  uint64_t keyBytesMax = 0;
  uint64_t valueBytesMax = 0;
};

/** Writes the same records as `recordsOf` in src/txn/direct-ingest.ts. */
class VersionWriter {
 public:
  VersionWriter(RowFileWriter* file, uint64_t commitTs);

  rocksdb::Status Put(const rocksdb::Slice& engineKey, const rocksdb::Slice& value);
  rocksdb::Status Delete(const rocksdb::Slice& engineKey);

 private:
  void Begin(const rocksdb::Slice& engineKey, uint8_t type, bool hasShortValue, size_t shortValueBytes);

  RowFileWriter* const file_;
  std::array<char, kTimestampBytes> ts_{};
  std::string key_;
  std::string record_;
};

/** An InvalidArgument that names the key. */
rocksdb::Status BadRow(const std::string& problem, const rocksdb::Slice& key);
rocksdb::Status ValueTooLarge(const rocksdb::Slice& key, uint64_t bytes, uint64_t bytesMax);

}  // namespace karst::ingest
