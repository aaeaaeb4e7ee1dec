// What a key shows to a reader at a timestamp. The reference is src/mvcc/reader.ts and visibility.ts; test/mvcc/native.test.ts
// holds this equal to it.
#pragma once
#include "mvcc_request.h"
#include "../common/output.h"
#include "newest_versions.h"
#include "record_source.h"

namespace karst {

/** Whether the iterator stands on a version of this key; past deleted ones, however many. */
bool IsVersionOf(Rows& rows, const Slice& engineKey);
inline const char* VersionTs(const Rows& rows) { return rows.key().data() + (rows.key().size() - kTimestampBytes); }

class KeyReader {
 public:
  enum Found {
    kNothing,
    /** `value`, and `commitTs` when a commit record says it. */
    kValue,
    /** A lock is in the way: its record is the caller's to tell. */
    kLocked,
    /** Something newer than the reader is committed, at `commitTs`; of kCommittedCheckTs alone. */
    kNewer
  };

  KeyReader(RecordSource& source, const ReadRequest& request) : source_(source), request_(request) {}

  enum class Met { kPass, kCommitted, kBlocks };
  /** What a lock on `key`, as the client knows it, means to the reader. */
  Met Meet(const Slice& key, const Slice& record);
  /** Of a lock that was met as committed. */
  Found ReadLock(const Slice& engineKey, const Slice& record);

  /** After a successful `newest.Find` at the reader's timestamp. */
  Found ReadCached(const NewestVersions& newest, const Slice& engineKey);
  /** Seeks a key's newest version, and offers it to the cache. */
  void SeekNewest(Rows& rows, const Slice& engineKey, NewestVersions& newest);
  void SeekNewest(Rows& rows, const Slice& engineKey) { rows.Seek(VersionKey(engineKey, kTsMax)); }
  /** Where `rows` must stand for ReadVersions when it does not come by itself. */
  void SeekVersions(Rows& rows, const Slice& engineKey);
  /** @param rows  on the newest version of the key, or where SeekVersions left it; moves on among its versions, or just behind */
  Found ReadVersions(Rows& rows, const Slice& engineKey);

  /** Both are good until `rows` moves or the next read. */
  const Slice& value() const { return value_; }
  const char* commitTs() const { return commitTs_; }
  /** After ReadVersions from the newest version: the highest commit timestamp or GC fence that it met, or 0. */
  uint64_t newestTs() const { return newestTs_; }
  /** Records whose content was looked at. */
  uint32_t totalVersions = 0;

 private:
  bool MayCommitBelow(const Slice& key, const LockRecord& lock) const;
  bool StepBack(Rows& rows, const Slice& engineKey, const WriteRecord& record);
  template <typename Record>
  Found Value(const Record& record, const Slice& engineKey);
  Slice VersionKey(const Slice& engineKey, const char* ts);

  RecordSource& source_;
  const ReadRequest& request_;
  Slice value_;
  const char* commitTs_ = nullptr;
  uint64_t newestTs_ = 0;
  rocksdb::PinnableSlice pinned_;
  std::string versionKey_;
};

/** Rows, commit timestamps and errors of a get or a scan: LAYOUT.md. What came last can be taken back. */
class RowsAnswer {
 public:
  struct Mark {
    size_t used;
    size_t errorBytes;
    size_t commitTsBytes;
    uint32_t rows;
    uint32_t errors;
  };
  enum Flag : uint32_t { kResume = 1, kConflict = 2 };

  explicit RowsAnswer(const Sink& sink) : out_(sink) { out_.Grow(kHeaderBytes); }

  void AddRow(const Slice& key, const Slice& value, const char* commitTs) {
    out_.AppendRow(key, value);
    if (commitTs != nullptr) commitTs_.append(commitTs, kTimestampBytes);
    rows_++;
  }
  /** @param why  a lock record, or the commit ts of something newer */
  void AddError(const Slice& key, const Slice& why);
  uint32_t count() const { return rows_ + errors_; }

  Mark mark() const { return {out_.used(), error_.size(), commitTs_.size(), rows_, errors_}; }
  void Restore(const Mark& mark);
  int32_t Finish(uint32_t flags, uint32_t keysRead, uint32_t totalVersions, const Slice& resume);

 private:
  static constexpr size_t kHeaderBytes = 24;
  Output out_;
  std::string commitTs_;
  std::string error_;
  uint32_t rows_ = 0;
  uint32_t errors_ = 0;
};

/** One packed read (get, scan, prefetch) at the snapshot of `options`. @param answer  its length, kSpilled or kCold */
Failure ReadRecords(const Engine& engine, const rocksdb::ReadOptions& options, const EngineSnapshot* snapshot, const Slice& request,
                    const std::atomic<bool>* cancelled, const Sink& sink, int32_t* answer);

void ScanRows(RecordSource& source, const ReadRequest& request, const Sink& sink, int32_t* answer);
void ScanNewer(RecordSource& source, const rocksdb::ReadOptions& options, const ReadRequest& request, const Sink& sink, int32_t* answer);
void ReadChanges(RecordSource& source, const ReadRequest& request, const Sink& sink, int32_t* answer);

/** Of one request: an answer has no room for more. Long values come only for who answers them. `limits.frameBytesMax` */
constexpr size_t kPrefetchBytesMax = 16u << 20;
inline rocksdb::Status PrefetchTooLarge() { return rocksdb::Status::MemoryLimit("locks and values of more than 16 MiB at once"); }
void Prefetch(RecordSource& source, NewestVersions& newest, const ReadRequest& request, const Sink& sink, int32_t* answer);

}  // namespace karst
