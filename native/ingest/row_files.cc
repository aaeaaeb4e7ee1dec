#include "row_files.h"

#include <rocksdb/cache.h>
#include <rocksdb/memory_allocator.h>
#include <rocksdb/snapshot.h>
#include <rocksdb/table.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <map>
#include <optional>
#include <stdexcept>
#include <utility>

#include "../common/bytes.h"
#include "../common/crc32c.h"
#include "../encryption/encrypted_files.h"
#include "../engine/table_check.h"
#include "../engine/table_files.h"
#include "../engine/write_batch.h"

namespace karst::ingest {
namespace {

using rocksdb::Slice;
using rocksdb::Status;

/** A compaction takes a file as a whole, and its index and filter are in memory until it is finished. */
constexpr uint64_t kPartBytesMax = uint64_t{64} << 20;
/** Bounds them for rows that compress well. */
constexpr uint64_t kPartRowBytesMax = uint64_t{256} << 20;
/** Of a file from elsewhere. A block of TiKV has 32 KiB or one value, and an index a few MiB. */
constexpr size_t kBlockBytesMax = size_t{64} << 20;

int FamilyOf(RowKind kind) { return static_cast<int>(kind == kCommits ? kFamilyWrite : kFamilyDefault); }

std::array<char, kBatchHeaderBytes> HeaderOf(RowKind kind, const Slice& key, const Slice& value) {
  std::array<char, kBatchHeaderBytes> header{static_cast<char>(kind == kDeletes ? kDelete : kPut), static_cast<char>(FamilyOf(kind))};
  Store<uint32_t>(&header[4], static_cast<uint32_t>(key.size()));
  Store<uint32_t>(&header[8], static_cast<uint32_t>(value.size()));
  return header;
}

/** With the family's own options, so that the file gets its filter and its notes on expiry and old versions. */
std::unique_ptr<rocksdb::SstFileWriter> NewSstWriter(Engine* engine, RowKind kind) {
  rocksdb::ColumnFamilyHandle* family = engine->Family(FamilyOf(kind));
  const rocksdb::Options options = engine->db()->GetOptions(family);
  return std::make_unique<rocksdb::SstFileWriter>(rocksdb::EnvOptions(options), options, family, /*invalidate_page_cache=*/false);
}

/** RocksDB allocates whatever size a file states for a block. An exception is the only way in which an allocator can refuse. */
class BoundedBlocks : public rocksdb::MemoryAllocator {
 public:
  const char* Name() const override { return "karst.BoundedBlocks"; }
  void* Allocate(size_t size) override {
    if (size <= kBlockBytesMax) return new char[size];
    throw std::length_error("it has a block of " + std::to_string(size) + " bytes, at most " + std::to_string(kBlockBytesMax));
  }
  void Deallocate(void* block) override { delete[] static_cast<char*>(block); }
};

rocksdb::Options ReaderOptions(rocksdb::Env* env, SstRows::Origin origin) {
  rocksdb::BlockBasedTableOptions table;
  table.block_cache = rocksdb::NewLRUCache(0, 0, false, 0.0, origin == SstRows::kOwn ? nullptr : std::make_shared<BoundedBlocks>());
  rocksdb::Options options;
  options.env = env;
  options.table_factory.reset(rocksdb::NewBlockBasedTableFactory(table));
  return options;
}

/** Names for the files that RocksDB moves in. The engine deletes those that a crash leaves behind. */
class MovedFiles {
 public:
  explicit MovedFiles(Engine* engine) : engine_(engine) {}
  MovedFiles(const MovedFiles&) = delete;
  ~MovedFiles() {
    for (const std::string& path : paths_) unlink(path.c_str());
  }
  std::string Next() { return paths_.emplace_back(engine_->db()->GetName() + "/staged-" + std::to_string(engine_->NextStagedFile())); }

 private:
  Engine* const engine_;
  std::vector<std::string> paths_;
};

Status WriteTombstones(Engine* engine, const SstRows& keys, const std::string& path) {
  const auto writer = NewSstWriter(engine, kDeletes);
  Status status = writer->Open(path);
  for (keys->SeekToFirst(); status.ok() && keys->Valid(); keys->Next()) status = writer->Delete(keys->key());
  if (status.ok()) status = keys->status();
  return status.ok() ? writer->Finish() : status;
}

/** Tells the loss of a part from a failure that may pass, such as a lack of descriptors. */
Status OfPart(const Part& part, const Status& status) {
  const bool isLost = status.IsCorruption() || (!status.ok() && access(part.path.c_str(), F_OK) != 0 && errno == ENOENT);
  return isLost ? Status::InvalidArgument("a staged file is missing or damaged", status.ToString()) : status;
}

Status IngestAsBatch(Engine* engine, const std::vector<Part>& parts) {
  std::string batch;
  std::string next;
  for (const Part& part : parts) {
    if (Status status = ReadPart(engine, part, {}, SIZE_MAX, &batch, &next); !status.ok()) return status;
  }
  return engine->Write(reinterpret_cast<const uint8_t*>(batch.data()), batch.size(), true);
}

}  // namespace

RowFileWriter::~RowFileWriter() {
  for (size_t kind = 0; kind < kRowKinds && !isSealed_; kind++) {
    parts_[kind].open.reset();
    for (uint32_t number = 0; number < parts_[kind].count; number++) unlink(PathOf(kind, number).c_str());
  }
}

std::string RowFileWriter::PathOf(size_t kind, uint32_t number) const {
  return stem_ + "-" + std::to_string(kind) + "-" + std::to_string(number);
}

Status RowFileWriter::Add(RowKind kind, const Slice& key, const Slice& value) {
  Parts& parts = parts_[kind];
  if (key.compare(parts.lastKey) <= 0) return Status::InvalidArgument("the keys are not ascending");
  if (kind == kCommits) {
    if (key.size() <= kTimestampBytes) return Status::InvalidArgument("a commit record has no timestamp");
    const uint64_t ts = ~__builtin_bswap64(Load<uint64_t>(key.data() + key.size() - kTimestampBytes));
    if (ts == 0) return Status::InvalidArgument("a row has the commit timestamp 0");
    oldestTs_ = std::min(oldestTs_, ts);
    newestTs_ = std::max(newestTs_, ts);
  }
  if (parts.open != nullptr &&
      (parts.open->FileSize() >= engine_->Scaled(kPartBytesMax) || parts.openRowBytes >= engine_->Scaled(kPartRowBytesMax))) {
    if (Status status = std::exchange(parts.open, nullptr)->Finish(); !status.ok()) return status;
  }
  if (parts.open == nullptr) {
    if (smallest_.empty() || key.compare(smallest_) < 0) smallest_ = key.ToString();
    parts.open = NewSstWriter(engine_, kind);
    parts.openRowBytes = 0;
    if (Status status = parts.open->Open(PathOf(kind, parts.count++)); !status.ok()) return status;
  }
  const auto header = HeaderOf(kind, key, value);
  for (const Slice& piece : {Slice(header.data(), header.size()), key, value}) {
    parts.checksum = Crc32c(piece.data(), piece.size(), parts.checksum);
    bytes_ += piece.size();
  }
  parts.openRowBytes += key.size() + value.size();
  parts.lastKey.assign(key.data(), key.size());
  return parts.open->Put(key, value);
}

Status RowFileWriter::AddBatch(Slice batch) {
  while (!batch.empty()) {
    if (batch.size() < kBatchHeaderBytes) return Status::InvalidArgument("the rows are not a packed batch");
    const uint8_t op = batch[0];
    const uint8_t family = batch[1];
    const uint64_t keyBytes = Load<uint32_t>(batch.data() + 4);
    const uint64_t valueBytes = Load<uint32_t>(batch.data() + 8);
    batch.remove_prefix(kBatchHeaderBytes);
    if (keyBytes + valueBytes > batch.size()) return Status::InvalidArgument("the rows are not a packed batch");
    const bool isPut = op == kPut && (family == kFamilyDefault || family == kFamilyWrite);
    if (!isPut && (op != kDelete || family != kFamilyDefault || valueBytes > 0)) {
      return Status::InvalidArgument("an operation cannot be staged");
    }
    const RowKind kind = !isPut ? kDeletes : family == kFamilyWrite ? kCommits : kValues;
    if (Status status = Add(kind, {batch.data(), keyBytes}, {batch.data() + keyBytes, valueBytes}); !status.ok()) return status;
    batch.remove_prefix(keyBytes + valueBytes);
  }
  return Status::OK();
}

Status RowFileWriter::Seal(Fields* summary) {
  std::vector<uint64_t> numbers = {bytes_, 0, std::min(oldestTs_, newestTs_), newestTs_};
  std::string largest;
  uint32_t checksum = 0;
  for (Parts& parts : parts_) {
    if (parts.open != nullptr) {
      if (Status status = std::exchange(parts.open, nullptr)->Finish(); !status.ok()) return status;
    }
    checksum = Crc32c(&parts.checksum, sizeof parts.checksum, checksum);
    largest = std::max(largest, parts.lastKey);
    numbers.push_back(parts.count);
  }
  numbers[1] = checksum;
  *summary = {smallest_, largest, std::string(reinterpret_cast<const char*>(numbers.data()), numbers.size() * sizeof(uint64_t))};
  isSealed_ = true;
  return Status::OK();
}

SstRows::SstRows(const Engine* engine, Origin origin)
    : files_(engine->encrypted() == nullptr ? rocksdb::FileSystem::Default() : engine->encrypted()),
      // TableFiles counts the reads.
      env_(rocksdb::NewCompositeEnv(origin == kOwn ? std::make_shared<TableFiles>(files_) : files_)),
      reader_(ReaderOptions(env_.get(), origin)) {}

Status SstRows::Open(const std::string& path, bool verifiesBlocks) {
  if (Status status = CheckTableProperties(*files_, path); !status.ok()) return status;
  if (Status status = reader_.Open(path); !status.ok()) return status;
  rocksdb::ReadOptions options;
  options.fill_cache = false;
  options.total_order_seek = true;
  options.verify_checksums = verifiesBlocks;
  rows_.reset(reader_.NewIterator(options));
  return Status::OK();
}

Status ReadPart(const Engine* engine, const Part& part, const Slice& start, size_t bytesMax, std::string* batch, std::string* next) {
  SstRows rows(engine, SstRows::kOwn);
  if (Status status = rows.Open(part.path); !status.ok()) return OfPart(part, status);
  next->clear();
  for (rows->Seek(start); rows->Valid(); rows->Next()) {
    const Slice key = rows->key();
    const Slice value = rows->value();
    if (!batch->empty() && batch->size() + kBatchHeaderBytes + key.size() + value.size() > bytesMax) {
      *next = key.ToString();
      break;
    }
    batch->append(HeaderOf(part.kind, key, value).data(), kBatchHeaderBytes);
    batch->append(key.data(), key.size()).append(value.data(), value.size());
  }
  return OfPart(part, rows->status());
}

Status OpenVerified(const Part& part, SstRows* rows) {
  Status status = rows->Open(part.path);
  if (status.ok()) status = rows->VerifyChecksum();
  if (!status.ok()) return status;
  // No checksum covers this property. It is zero in a staged file, and RocksDB refuses to ingest one in which it is not.
  const auto properties = rows->properties();
  const auto found = properties->user_collected_properties.find("rocksdb.external_sst_file.global_seqno");
  const bool isSet = found != properties->user_collected_properties.end() && found->second.find_first_not_of('\0') != std::string::npos;
  return isSet ? Status::Corruption(part.path + " has a global sequence number") : status;
}

Status IngestParts(Engine* engine, const std::vector<Part>& parts, uint64_t bytes, const std::string& start, const std::string& end) {
  if (bytes <= engine->Scaled(engine->knobs().smallIngestBytes)) return IngestAsBatch(engine, parts);
  MovedFiles moved(engine);
  std::map<int, rocksdb::IngestExternalFileArg> families;
  for (const Part& part : parts) {
    SstRows rows(engine, SstRows::kOwn);
    Status status = OpenVerified(part, &rows);
    if (!status.ok()) return OfPart(part, status);
    const std::string path = moved.Next();
    if (part.kind == kDeletes) status = WriteTombstones(engine, rows, path);
    else status = engine->env()->LinkFile(part.path, path);
    if (!status.ok()) return status;
    families[FamilyOf(part.kind)].external_files.push_back(path);
  }
  std::vector<rocksdb::IngestExternalFileArg> files;
  for (auto& [family, one] : families) {
    one.column_family = engine->Family(family);
    one.options.move_files = true;
    // The part shares its bytes with the DB's file, so they must not change.
    one.options.write_global_seqno = false;
    files.push_back(std::move(one));
  }
  // While a snapshot exists, the files get a new sequence number. With 0, a read that began during the ingest could see only one family.
  // RocksDB later rewrites every file in the lowest level whose number is not 0, so commit records alone do without it.
  std::optional<rocksdb::ManagedSnapshot> snapshot;
  if (families.count(kFamilyDefault) > 0) snapshot.emplace(engine->db());
  const Status status = engine->Ingest(files, start, end);
  return status.IsInvalidArgument() ? Status::IOError(status.ToString()) : status;
}

}  // namespace karst::ingest
