// Staged files: sorted rows in SST files beside the DB, which survive a restart and can be read back, copied to a peer and ingested.
#pragma once
#include <rocksdb/sst_file_reader.h>
#include <rocksdb/sst_file_writer.h>

#include <array>
#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "../engine/engine.h"

namespace karst::ingest {

using Fields = std::vector<std::string>;

/**
 * The kinds of rows in a staged file. Each kind has its own SST files, called parts. Deleted keys are stored as rows with empty values,
 * because RocksDB's reader of SST files hides tombstones.
 */
enum RowKind : uint8_t { kValues = 0, kDeletes = 1, kCommits = 2 };
constexpr size_t kRowKinds = 3;

/** Writes one staged file. After a failure it must be destroyed, which deletes its parts unless it was sealed. */
class RowFileWriter {
 public:
  /** @param stem  the parts are named `stem-KIND-NUMBER` */
  RowFileWriter(Engine* engine, std::string stem) : engine_(engine), stem_(std::move(stem)) {}
  ~RowFileWriter();
  RowFileWriter(const RowFileWriter&) = delete;
  RowFileWriter& operator=(const RowFileWriter&) = delete;

  /** Keys must ascend within each kind. */
  rocksdb::Status Add(RowKind kind, const rocksdb::Slice& key, const rocksdb::Slice& value);
  rocksdb::Status AddBatch(rocksdb::Slice batch);
  /** Finishes and syncs the parts. @param summary  the smallest key, the largest key, and the numbers that LAYOUT.md lists */
  rocksdb::Status Seal(Fields* summary);
  /** The size of the rows as packed records. */
  uint64_t bytes() const { return bytes_; }
  const Engine* engine() const { return engine_; }
  const std::string& lastKey(RowKind kind) const { return parts_[kind].lastKey; }

 private:
  struct Parts {
    std::unique_ptr<rocksdb::SstFileWriter> open;
    uint64_t openRowBytes = 0;
    std::string lastKey;
    uint32_t count = 0;
    uint32_t checksum = 0;
  };
  std::string PathOf(size_t kind, uint32_t number) const;

  Engine* const engine_;
  const std::string stem_;
  std::array<Parts, kRowKinds> parts_;
  std::string smallest_;
  uint64_t bytes_ = 0;
  uint64_t oldestTs_ = UINT64_MAX;
  uint64_t newestTs_ = 0;
  bool isSealed_ = false;
};

/** An iterator over any SST file in the engine's folder. */
class SstRows {
 public:
  /** With kExternal, any call may throw std::length_error for a block that is too large. */
  enum Origin : uint8_t { kExternal, kOwn };
  explicit SstRows(const Engine* engine, Origin origin = kExternal);
  /** @param verifiesBlocks  false if the caller has checked a hash of the whole file */
  rocksdb::Status Open(const std::string& path, bool verifiesBlocks = true);
  rocksdb::Iterator* operator->() const { return rows_.get(); }
  rocksdb::Status VerifyChecksum() { return reader_.VerifyChecksum(); }
  std::shared_ptr<const rocksdb::TableProperties> properties() const { return reader_.GetTableProperties(); }

 private:
  const std::shared_ptr<rocksdb::FileSystem> files_;
  const std::unique_ptr<rocksdb::Env> env_;
  rocksdb::SstFileReader reader_;
  std::unique_ptr<rocksdb::Iterator> rows_;
};

struct Part {
  RowKind kind;
  std::string path;
};

/** Appends a part's rows from `start` on to a packed batch, up to `bytesMax` but at least one. @param next  empty at the end of the part */
rocksdb::Status ReadPart(const Engine* engine, const Part& part, const rocksdb::Slice& start, size_t bytesMax, std::string* batch,
                         std::string* next);

/**
 * Adds the rows of the parts to the DB atomically, and leaves the parts in place. Later parts win over earlier ones.
 * @param bytes  the size of all rows @returns InvalidArgument if a part is missing or damaged
 */
rocksdb::Status IngestParts(Engine* engine, const std::vector<Part>& parts, uint64_t bytes, const std::string& start,
                            const std::string& end);

/** Opens a part and reads all of it. @returns Corruption if it is damaged */
rocksdb::Status OpenVerified(const Part& part, SstRows* rows);

}  // namespace karst::ingest
