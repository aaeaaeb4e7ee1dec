#include "sst_builder.h"

#include <rocksdb/sst_file_reader.h>
#include <rocksdb/table.h>
#include <rocksdb/table_properties.h>

#include <algorithm>
#include <array>

#include "../common/bytes.h"
#include "../engine/table_check.h"

namespace karst::exporting {
namespace {

constexpr const char* kMemoryPath = "/export.sst";
/** TiKV's defaults. */
constexpr size_t kTikvBlockBytes = 32U << 10U;
constexpr uint32_t kTikvFormatVersion = 2;
constexpr uint64_t kIndexBytes = 4U << 20U;
constexpr uint64_t kIndexKeys = 40U << 10U;

std::string Big64(uint64_t value) {
  std::string bytes(sizeof value, '\0');
  Store(bytes.data(), __builtin_bswap64(value));
  return bytes;
}

/** TiKV ingests a file as it is when no key has to be rewritten. It then reads these to size regions and to schedule GC. */
class TikvProperties : public rocksdb::TablePropertiesCollector {
 public:
  explicit TikvProperties(bool hasCommitRecords) : hasCommitRecords_(hasCommitRecords) {}

  rocksdb::Status AddUserKey(const rocksdb::Slice& key, const rocksdb::Slice& value, rocksdb::EntryType /*type*/,
                             rocksdb::SequenceNumber /*sequence*/, uint64_t /*fileBytes*/) override {
    bytes_ += key.size() + value.size();
    lastKey_.assign(key.data(), key.size());
    keys_++;
    if (keys_ == 1 || bytes_ - indexedBytes_ >= kIndexBytes || keys_ - indexedKeys_ >= kIndexKeys) Index();
    if (hasCommitRecords_) {
      const uint64_t ts = ~__builtin_bswap64(Load<uint64_t>(key.data() + key.size() - sizeof(uint64_t)));
      minTs_ = std::min(minTs_, ts);
      maxTs_ = std::max(maxTs_, ts);
      puts_ += value[0] == 'P' ? 1 : 0;
    }
    return rocksdb::Status::OK();
  }

  rocksdb::Status Finish(rocksdb::UserCollectedProperties* properties) override {
    if (keys_ > indexedKeys_) Index();
    properties->emplace("tikv.range_index", index_);
    if (!hasCommitRecords_) return rocksdb::Status::OK();
    properties->insert({{"tikv.min_ts", Big64(minTs_)}, {"tikv.max_ts", Big64(maxTs_)}, {"tikv.num_rows", Big64(keys_)},
                        {"tikv.num_puts", Big64(puts_)}, {"tikv.num_deletes", Big64(keys_ - puts_)},
                        {"tikv.num_versions", Big64(keys_)}, {"tikv.max_row_versions", Big64(1)}});
    return rocksdb::Status::OK();
  }

  rocksdb::UserCollectedProperties GetReadableProperties() const override { return {}; }
  const char* Name() const override { return "karst.tikv-properties"; }

 private:
  void Index() {
    index_.append(Big64(lastKey_.size())).append(lastKey_).append(Big64(bytes_)).append(Big64(keys_));
    indexedBytes_ = bytes_;
    indexedKeys_ = keys_;
  }

  const bool hasCommitRecords_;
  std::string index_;
  std::string lastKey_;
  uint64_t bytes_ = 0;
  uint64_t keys_ = 0;
  uint64_t indexedBytes_ = 0;
  uint64_t indexedKeys_ = 0;
  uint64_t puts_ = 0;
  uint64_t minTs_ = UINT64_MAX;
  uint64_t maxTs_ = 0;
};

class TikvPropertiesFactory : public rocksdb::TablePropertiesCollectorFactory {
 public:
  explicit TikvPropertiesFactory(bool hasCommitRecords) : hasCommitRecords_(hasCommitRecords) {}
  rocksdb::TablePropertiesCollector* CreateTablePropertiesCollector(Context /*context*/) override {
    return new TikvProperties(hasCommitRecords_);
  }
  const char* Name() const override { return "karst.tikv-properties"; }

 private:
  const bool hasCommitRecords_;
};

rocksdb::Options TikvOptions(rocksdb::Env* memory) {
  rocksdb::BlockBasedTableOptions table;
  table.block_size = kTikvBlockBytes;
  table.format_version = kTikvFormatVersion;
  table.checksum = rocksdb::kCRC32c;
  table.no_block_cache = true;
  rocksdb::Options options;
  options.env = memory;
  options.db_host_id.clear();
  options.table_factory.reset(rocksdb::NewBlockBasedTableFactory(table));
  return options;
}

class StringFile : public rocksdb::WritableFile {
 public:
  explicit StringFile(std::string* bytes) : bytes_(bytes) {}
  using WritableFile::Append;
  rocksdb::Status Append(const rocksdb::Slice& data) override {
    // Growing would copy the bytes into new pages again and again. Pages that are never written take no memory.
    if (bytes_->size() + data.size() > kSmallFileBytes && bytes_->capacity() < kReservedBytes) bytes_->reserve(kReservedBytes);
    bytes_->append(data.data(), data.size());
    return rocksdb::Status::OK();
  }
  rocksdb::Status Close() override { return rocksdb::Status::OK(); }
  rocksdb::Status Flush() override { return rocksdb::Status::OK(); }
  rocksdb::Status Sync() override { return rocksdb::Status::OK(); }
  uint64_t GetFileSize() override { return bytes_->size(); }

 private:
  static constexpr size_t kSmallFileBytes = 256U << 10U;
  static constexpr size_t kReservedBytes = 32U << 20U;
  std::string* const bytes_;
};

/** Writes its one file into a string, which can then be passed on without a copy. */
class StringEnv : public rocksdb::EnvWrapper {
 public:
  explicit StringEnv(std::string* bytes) : EnvWrapper(rocksdb::Env::Default()), bytes_(bytes) {}
  const char* Name() const override { return "karst.StringEnv"; }
  rocksdb::Status NewWritableFile(const std::string& /*path*/, std::unique_ptr<rocksdb::WritableFile>* file,
                                  const rocksdb::EnvOptions& /*options*/) override {
    *file = std::make_unique<StringFile>(bytes_);
    return rocksdb::Status::OK();
  }
  rocksdb::Status DeleteFile(const std::string& /*path*/) override { return rocksdb::Status::OK(); }

 private:
  std::string* const bytes_;
};

}  // namespace

rocksdb::Status SstBuilder::Open() {
  memory_ = std::make_unique<StringEnv>(&bytes_);
  rocksdb::Options options = TikvOptions(memory_.get());
  options.compression = compression_.type;
  if (compression_.level != 0) options.compression_opts.level = compression_.level;
  options.table_properties_collector_factories.push_back(std::make_shared<TikvPropertiesFactory>(hasCommitRecords_));
  writer_ = std::make_unique<rocksdb::SstFileWriter>(rocksdb::EnvOptions(), options, nullptr, false);
  return writer_->Open(kMemoryPath);
}

rocksdb::Status SstBuilder::Put(const rocksdb::Slice& key, const rocksdb::Slice& value) {
  if (writer_ == nullptr) {
    if (rocksdb::Status status = Open(); !status.ok()) return status;
  }
  return writer_->Put(key, value);
}

rocksdb::Status SstBuilder::Finish(std::string* bytes) {
  if (writer_ == nullptr) return rocksdb::Status::OK();
  rocksdb::Status status = writer_->Finish();
  writer_.reset();
  memory_.reset();
  *bytes = std::move(bytes_);
  return status;
}

rocksdb::Status ReadSst(const rocksdb::Slice& file, size_t bytesMax, std::string* rows) {
  const std::unique_ptr<rocksdb::Env> memory(rocksdb::NewMemEnv(rocksdb::Env::Default()));
  rocksdb::SstFileReader reader(TikvOptions(memory.get()));
  rocksdb::Status status = rocksdb::WriteStringToFile(memory.get(), file, kMemoryPath);
  if (status.ok()) status = CheckTableProperties(*memory->GetFileSystem(), kMemoryPath);
  if (status.ok()) status = reader.Open(kMemoryPath);
  if (!status.ok()) return status;
  const auto properties = reader.GetTableProperties();
  rows->reserve(std::min<uint64_t>(bytesMax, properties->raw_key_size + properties->raw_value_size));
  const std::unique_ptr<rocksdb::Iterator> it(reader.NewIterator(rocksdb::ReadOptions()));
  for (it->SeekToFirst(); it->Valid(); it->Next()) {
    const rocksdb::Slice key = it->key();
    const rocksdb::Slice value = it->value();
    const std::array<uint32_t, 2> lengths{static_cast<uint32_t>(key.size()), static_cast<uint32_t>(value.size())};
    if (rows->size() + sizeof lengths + key.size() + value.size() > bytesMax) return rocksdb::Status::Corruption("it has too many rows");
    rows->append(reinterpret_cast<const char*>(lengths.data()), sizeof lengths);
    rows->append(key.data(), key.size()).append(value.data(), value.size());
  }
  return it->status();
}

}  // namespace karst::exporting
