// The backup files of one key range, built in steps from a snapshot. docs/design/export.md describes their layout.
#pragma once
#include <array>
#include <optional>
#include <string>

#include "../mvcc/mvcc_reader.h"
#include "checksums.h"
#include "sst_builder.h"

namespace karst::exporting {

/** Must match `layouts` in src/engine/sst-export.ts. */
enum class Layout : uint8_t { kTxn, kTxnV1, kRaw, kRawV1, kRawV1Ttl, kRawV1AsV2 };

struct FileSpec {
  Layout layout = Layout::kTxn;
  Compression compression;
  /** For `karst backup`: one keyspace, deletes in a file of their own, and key digests instead of CRC-64. */
  bool isNative = false;
  /** No file is built. */
  bool isDigestOnly = false;
  /** The keyspace that the digests take the keys to be in, plus one. 0: their own. */
  uint64_t digestKeyspace = 0;
  /** Stored timestamps: the read's; that of the previous backup, or 0; the only commit timestamp whose puts count, or 0. */
  std::array<char, 3 * kTimestampBytes> timestamps{};
  /** Raw rows that expire by then are left out. */
  uint64_t nowSeconds = 0;
  /** The set is full when its keys and values have this size. */
  uint64_t bytesMax = 0;
};

struct ExportedFile {
  ExportedFile(Compression compression, bool hasCommitRecords) : builder(compression, hasCommitRecords) {}

  SstBuilder builder;
  /** The finished file. */
  std::string bytes;
  /** As TiKV counts: a row belongs to the file that holds its value. */
  uint64_t rows = 0;
  uint64_t rowBytes = 0;
  uint64_t crc64Xor = 0;
};

class FileSet {
 public:
  enum Part : uint8_t { kDefault, kWrite, kDeletes };

  explicit FileSet(const FileSpec& spec);

  /** Adds rows of [start, end) until it has read `stepBytes`. It ignores locks. The result is void if the source has failed. */
  void Step(RecordSource& source, const std::string& start, const std::string& end, uint64_t stepBytes);
  rocksdb::Status Finish();

  /** No more rows fit, or the range is exhausted. */
  bool isComplete() const { return isFull_ || resume_.empty(); }
  /** Where the last step stopped; empty at the end of the range. */
  const std::string& resume() const { return resume_; }
  /** By the last step. */
  uint64_t bytesRead() const { return bytesRead_; }
  std::array<ExportedFile, 3>& files() { return files_; }
  /** The stored keys of the first put or raw row, and of the first delete. */
  const std::array<std::string, 2>& firstKeys() const { return firstKeys_; }
  /** Of the keys at the read's timestamp, and at the previous backup's; of the puts or raw rows; of the versions at both timestamps. */
  const std::array<KeyDigest, 5>& digests() const { return digests_; }

 private:
  /** What a step reads with. */
  struct Readers {
    RecordSource& source;
    Rows& rows;
    std::optional<Rows> values;
    KeyReader now;
    KeyReader before;
    const std::string& end;
  };

  bool isRaw() const { return spec_.layout >= Layout::kRaw; }
  bool FitsSpace();
  void ReadVersions(Readers& readers);
  void AddPut(Readers& readers, const WriteRecord& record);
  bool FindValue(Readers& readers, const char* startTs, Slice* value);
  void AddDelete(RecordSource& source, const char* commitTs, const char* startTs);
  void AddRaw(RecordSource& source, const Slice& stored);
  bool TranslateTxnKey(RecordSource& source);
  void BeginRecord(char type, const char* startTs);
  void Put(RecordSource& source, Part part, const char* ts, const Slice& value);
  void Count(Part part, const Slice& key, const Slice& value, bool isDelete = false);

  const FileSpec spec_;
  std::array<ExportedFile, 3> files_;
  std::array<std::string, 2> firstKeys_;
  std::array<KeyDigest, 5> digests_;
  std::string resume_;
  uint64_t bytesRead_ = 0;
  uint64_t bytes_ = 0;
  bool isFull_ = false;
  std::string space_;

  /** The current key: in the engine, decoded once, as the client knows it, and in the files without its timestamp. */
  std::string engineKey_;
  std::string storedKey_;
  std::string clientKey_;
  std::string fileKey_;
  std::string scratchKey_;
  std::string record_;
  rocksdb::PinnableSlice pinned_;
};

}  // namespace karst::exporting
