#include "version_writer.h"

#include <algorithm>

#include "../common/bytes.h"
#include "../mvcc/mvcc_record.h"

namespace karst::ingest {
namespace {

/** `shortValueBytesMax` in src/mvcc/write.ts. */
constexpr size_t kShortValueBytesMax = 1024;

}  // namespace

VersionWriter::VersionWriter(RowFileWriter* file, uint64_t commitTs) : file_(file) {
  Store<uint64_t>(ts_.data(), __builtin_bswap64(~commitTs));
}

void VersionWriter::Begin(const Slice& engineKey, uint8_t type, bool hasShortValue, size_t shortValueBytes) {
  key_.assign(engineKey.data(), engineKey.size()).append(ts_.data(), ts_.size());
  record_ = {static_cast<char>(type | ((shortValueBytes >> 8U) << 4U)), static_cast<char>(hasShortValue),
             static_cast<char>(shortValueBytes)};
  record_.append(ts_.data(), ts_.size());
}

rocksdb::Status VersionWriter::Put(const Slice& engineKey, const Slice& value) {
  const bool isShort = value.size() <= kShortValueBytesMax;
  Begin(engineKey, WriteRecord::kPut, isShort, isShort ? value.size() : 0);
  if (isShort) record_.append(value.data(), value.size());
  else if (rocksdb::Status status = file_->Add(kValues, key_, value); !status.ok()) return status;
  return file_->Add(kCommits, key_, record_);
}

rocksdb::Status VersionWriter::Delete(const Slice& engineKey) {
  Begin(engineKey, WriteRecord::kDelete, false, 0);
  return file_->Add(kCommits, key_, record_);
}

rocksdb::Status BadRow(const std::string& problem, const Slice& key) {
  constexpr size_t kShownBytes = 64;
  return rocksdb::Status::InvalidArgument("key " + Slice(key.data(), std::min(key.size(), kShownBytes)).ToString(true) + " " + problem);
}

rocksdb::Status ValueTooLarge(const Slice& key, uint64_t bytes, uint64_t bytesMax) {
  return BadRow("has a value that is too large: a value has " + std::to_string(bytes) + " bytes, at most " + std::to_string(bytesMax) +
                    "; shorten or delete the row at the source (docs/tidb/migration.md has a query that finds such rows)",
                key);
}

}  // namespace karst::ingest
