// One read's way into the engine, whatever number of keys and column families it looks at.
#pragma once
#include <rocksdb/iterator.h>
#include <rocksdb/options.h>

#include <atomic>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "../engine/engine.h"
#include "../engine/reads.h"
#include "direct_rows.h"

namespace karst {

/**
 * The first thing that goes wrong ends the read: from then on nothing is found any more, so that loops come to their end, and
 * what was found until then counts for nothing. Who is done asks `Outcome`.
 */
class RecordSource {
 public:
  /** @param options  with the snapshot; cache tier: only a bounded amount of work is done, too much of it is kCold */
  RecordSource(const Engine& engine, const rocksdb::ReadOptions& options, const std::atomic<bool>* cancelled,
               const EngineSnapshot* snapshot = nullptr)
      : engine_(engine), options_(options), cancelled_(cancelled), isHot_(options.read_tier == rocksdb::kBlockCacheTier),
        snapshot_(options.read_tier == rocksdb::kPersistedTier ? nullptr : snapshot) {}

  const Engine& engine() const { return engine_; }
  /** The snapshot of the options. Without it, scans do not use the engine's empty ranges. */
  const EngineSnapshot* snapshot() const { return snapshot_; }
  uint64_t steps() const { return steps_; }

  /** Scans then add no data blocks to the block cache. Lookups of single rows still do, because the next row is often in the same block. */
  void ScanOnce() { isOnce_ = true; }
  /** Ranges of CF write are then read through DirectRows where possible. Only for a long forward scan at a snapshot, off the JS thread. */
  void ScanDirectly() { isDirect_ = engine_.caches().directScans; }
  /** The rows that such scans have passed without RocksDB's iterator. It counts when they are destroyed. */
  uint32_t directMoves() const { return directMoves_; }

  /** @returns false: there is no such row, or the read is over */
  bool Get(size_t family, const rocksdb::Slice& key, rocksdb::PinnableSlice* value);
  /** Of CF lock. Most keys have none, and that is known without a look. */
  bool GetLock(const rocksdb::Slice& engineKey, rocksdb::PinnableSlice* record);
  /** Keys in [low, high) that may be locked: LiveLocks. Where too little is known, reads off the JS thread see to it that the next one knows. */
  LiveLocks::Answer FindLocks(const std::string& low, const std::string& high, bool isDownwards, size_t max, std::vector<std::string>* keys);
  /** Has the disk start on the blocks that a later seek to the key's versions will need. @returns whether the page cache lacked any */
  bool StartSeek(const rocksdb::Slice& engineKey) const;
  /** One step is about what it takes to go from row to row. @returns false: the read is over */
  bool Spend(uint32_t steps);
  void Fail(const rocksdb::Status& status) {
    if (status_.ok()) status_ = status;
  }
  /** Ends the read at a row that is malformed or missing. Never use Status::Corruption for that: it gets the replica rebuilt. */
  void FailRecord(const char* what, const rocksdb::Slice& bytes);
  const rocksdb::Status& status() const { return status_; }
  bool isOver() const { return !status_.ok(); }
  /** On the JS thread, where only a bounded amount of work is done. */
  bool isHot() const { return isHot_; }
  /** @param answer  kCold in place of what is in there, when something was in no cache */
  Failure Outcome(int32_t* answer) const;

 private:
  friend class Rows;
  const Engine& engine_;
  const rocksdb::ReadOptions options_;
  const std::atomic<bool>* cancelled_;
  const bool isHot_;
  const EngineSnapshot* const snapshot_;
  bool isOnce_ = false;
  bool isDirect_ = false;
  uint32_t directMoves_ = 0;
  uint64_t steps_ = 0;
  rocksdb::Status status_;
  /** The message of FailRecord, if that ended the read. */
  std::string badRecord_;
};

constexpr uint32_t kSeekSteps = 8;

/** Rows of one column family, in any order. */
class Rows {
 public:
  /** [low, high); empty: no bound. */
  Rows(RecordSource& source, size_t family, const std::string& low, const std::string& high) : Rows(source, family, low, high, 0) {}
  /** Of CF write, one key's versions at a time: files and memtables that do not have the key are not looked into. */
  explicit Rows(RecordSource& source);
  Rows(const Rows&) = delete;
  ~Rows() { EndDirect(); }

  /** To the first row at or above. */
  void Seek(const rocksdb::Slice& at);
  /** To the last row below; empty: to the very last. */
  void SeekBelow(const rocksdb::Slice& end);
  void Next();
  void Previous();
  /** Many `Next` calls on the bare iterator, which must be valid. `walk` takes a rocksdb::Iterator or DirectRows, and returns their number. */
  template <typename Steps>
  void Walk(Steps walk) {
    if (direct_ == nullptr) WalkIterator(std::ref(walk));
    else if (source_.Spend(walk(*direct_))) Settle(true);
  }
  /** From where it stopped. */
  void GoOn();
  /** A new walk begins. */
  void ForgetHidden() { hidden_ = 0; }

  bool valid() const { return (direct_ ? direct_->Valid() : it_->Valid()) && !source_.isOver(); }
  rocksdb::Slice key() const { return direct_ ? direct_->key() : it_->key(); }
  rocksdb::Slice value() const { return direct_ ? direct_->value() : it_->value(); }
  /** So many deleted rows lay in the way that it stopped among them, at this key; empty otherwise. */
  const std::string& stoppedAt() const { return stoppedAt_; }

 protected:
  /** @param pauseSteps  unless 0, it stops after every so many deleted rows */
  Rows(RecordSource& source, size_t family, const std::string& low, const std::string& high, uint64_t pauseSteps);
  /** Whether the walk has passed so many deleted rows that its caller should get a response. */
  bool hasPassedMany() const;
  const std::string& low() const { return low_; }
  const std::string& high() const { return high_; }

 private:
  rocksdb::ReadOptions BoundedOptions() const;
  void WalkIterator(const std::function<uint32_t(rocksdb::Iterator&)>& walk);
  void Settle(bool isUpwards);
  void LeaveDirect();
  void EndDirect();

  RecordSource& source_;
  const bool isBounded_;
  const uint64_t pauseSteps_ = 0;
  const std::string low_;
  const std::string high_;
  rocksdb::Slice lowSlice_;
  rocksdb::Slice highSlice_;
  /** Exactly one of the two exists. */
  std::unique_ptr<DirectRows> direct_;
  std::unique_ptr<rocksdb::Iterator> it_;
  bool isUpwards_ = true;
  std::string stoppedAt_;
  uint64_t hidden_ = 0;
};

}  // namespace karst
