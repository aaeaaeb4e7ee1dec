// Key ranges in which scans have found nothing visible (docs/design/empty-ranges.md).
#pragma once
#include <atomic>
#include <cstdint>
#include <list>
#include <map>
#include <mutex>
#include <optional>
#include <string>
#include <vector>

#include "../engine/knobs.h"
#include "../engine/write_tracker.h"
#include "write_journal.h"

namespace rocksdb {
class Cache;
}  // namespace rocksdb

namespace karst {

/** What a read sees: its timestamp, and its snapshot's sequence number and `EngineSnapshot::finishedWrites`. */
struct ScanPoint {
  uint64_t ts = 0;
  uint64_t sequence = 0;
  uint64_t writes = 0;

  bool Includes(const ScanPoint& other) const {
    return ts >= other.ts && sequence >= other.sequence && writes >= other.writes;
  }
};

/**
 * The empty ranges of one column family. A range has nothing visible, and no record above its timestamp, for every read
 * that includes its ScanPoint. A write is cut out of the ranges before RocksDB applies it. The ranges are disjoint, and
 * no bound divides the versions of a key. Thread-safe.
 *
 * The ranges of CF default are *raw*: their keys have no versions, and they ignore writes until a scan wants to add one.
 */
class EmptyRanges {
 public:
  /** [start, end), and the newest timestamp of its records. Neither bound is empty. */
  struct Found {
    std::string start;
    std::string end;
    uint64_t ts;
  };
  /** The bounds of adjacent ranges, in the order in which a scan reaches them. */
  struct Jump {
    std::string from;
    std::string to;
  };
  struct Figures {
    uint64_t ranges = 0;
    uint64_t bytes = 0;
    uint64_t jumps = 0;
  };

  /** @param rawWrites  the engine's tracker if the ranges are raw */
  EmptyRanges(const EngineKnobs& knobs, size_t bytesMax, size_t journalBytes, const WriteTracker* rawWrites = nullptr)
      : knobs_(knobs), bytesMax_(bytesMax), rawWrites_(rawWrites), isListening_(rawWrites == nullptr), journal_(journalBytes) {}

  /** Call it before RocksDB applies the change. */
  void OnWrite(const WriteJournal::Entry& change);

  /** @returns nothing unless a scan at `position` is about to enter, or is within, a range that is empty for `read` */
  std::optional<Jump> Find(const rocksdb::Slice& position, bool isReverse, const ScanPoint& read);

  /** Adds what a scan of the snapshot of `read` has found, less the keys that were written after that snapshot. */
  void Add(const std::vector<Found>& found, const ScanPoint& read);

  Figures figures() const;

 private:
  struct Range;
  /** By start. */
  using Ranges = std::map<std::string, Range, std::less<>>;
  using Queue = std::list<const std::string*>;
  struct Range {
    std::string end;
    ScanPoint since;
    /** The lowest sequence number among the ranges that were merged into this one. */
    uint64_t firstSequence;
    /** How often it was cut since a scan last used it. It is in `cut_` unless this is 0. */
    uint32_t cuts;
    Queue::iterator queued;
  };

  bool isRaw() const { return rawWrites_ != nullptr; }

  // With the mutex held.
  void Listen();
  Ranges::iterator FirstEndingAfter(const rocksdb::Slice& position);
  void Invalidate(const WriteJournal::Entry& change);
  /** Removes [start, end) from the ranges whose snapshot lacks the write of this number. */
  void Cut(const rocksdb::Slice& start, const rocksdb::Slice& end, uint64_t write);
  void MergeAround(const std::string& position, uint64_t sequence);
  void Insert(std::string start, Range range, Queue::iterator before);
  void SetEnd(Range& range, std::string end);
  void Touch(Range& range);
  Ranges::iterator Remove(Ranges::iterator range);
  void Evict();
  Queue& QueueOf(const Range& range) { return range.cuts == 0 ? used_ : cut_; }

  const EngineKnobs knobs_;
  const size_t bytesMax_;
  const WriteTracker* const rawWrites_;
  mutable std::mutex mutex_;
  /** Changes only with the mutex held. While it is false, there are no ranges and the journal misses writes. */
  std::atomic<bool> isListening_;
  /** The last write that may have been missed. */
  uint64_t lastMissed_ = 0;
  WriteJournal journal_;
  Ranges ranges_;
  /** The starts of the ranges, newest first. Writes can leave many useless pieces, which must not evict the others. */
  Queue used_;
  Queue cut_;
  size_t bytes_ = 0;
  uint64_t jumps_ = 0;
};

class Versions;

/** What the scans of one engine remember. */
class ScanMemory final : public WriteListener {
 public:
  /** @param scale  divides the limits, like EngineOptions::scale */
  ScanMemory(const Versions& versions, const WriteTracker& tracker, const EngineKnobs& knobs, uint64_t scale);

  void OnKey(uint64_t write, size_t family, bool isPut, const rocksdb::Slice& key) override;
  void OnRange(uint64_t write, const rocksdb::Slice& start, const rocksdb::Slice& end) override;

  /** Of CF default, CF lock or CF write. */
  EmptyRanges& RangesOf(size_t family);
  /** The sums for all families. */
  EmptyRanges::Figures figures() const;
  /** The tombstones between two pauses of a scan that uses the ranges. */
  uint64_t pauseSteps() const { return pauseSteps_; }

  /** The work of all scans, as RecordSource::Spend counts it. */
  uint64_t steps() const { return steps_.load(std::memory_order_relaxed); }
  void CountSteps(uint64_t steps) { steps_.fetch_add(steps, std::memory_order_relaxed); }

  /** RocksDB's block cache, once a direct scan has looked it up. */
  std::atomic<rocksdb::Cache*>& blockCache() { return blockCache_; }

 private:
  const Versions& versions_;
  const uint64_t pauseSteps_;
  EmptyRanges writes_;
  EmptyRanges locks_;
  EmptyRanges raw_;
  std::atomic<uint64_t> steps_{0};
  std::atomic<rocksdb::Cache*> blockCache_{nullptr};
};

}  // namespace karst
