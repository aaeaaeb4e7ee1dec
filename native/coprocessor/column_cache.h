// Decoded batches by key range, shared by all workers of a store. docs/design/coprocessor.md has the rules.
#pragma once
#include <list>
#include <map>
#include <memory>
#include <mutex>
#include <unordered_map>

#include "cached_rows.h"

namespace karst::coprocessor {

/** What a scan reads: an engine snapshot, at a timestamp. */
struct ReadPoint {
  /** `EngineSnapshot::finishedWrites`. */
  uint64_t finishedWrites;
  uint64_t ts;
};

/** All rows between two positions. The scan met no lock there, and no version above its timestamp. */
struct CachedBatch {
  std::string from;
  std::string to;
  ReadPoint readAt;
  /** Only large batches have lasting bounds. A small one is absorbed when the batch before it is read again. */
  bool isLarge;
  CachedRows rows;
  /** The scan's statistics, for each row. */
  double versionsPerRow;
  double bytesPerRow;
};

/** Thread-safe. It evicts the least recently used batches. */
class ColumnCache {
 public:
  struct Figures {
    uint64_t bytes = 0;
    uint64_t hits = 0;
    uint64_t misses = 0;
    uint64_t evictions = 0;
  };

  struct Found {
    /** The valid batch that contains the position, if any. The other fields describe a miss. */
    std::shared_ptr<const CachedBatch> batch;
    /** The start of the next large batch, valid or not. A scan that ends there keeps the later bounds in place. */
    std::optional<std::string> nextLarge;
    /** A large batch ends at the position, or an invalid small one starts there. */
    bool isInLongScan = false;
  };

  /** @param largeSteps  a batch is large if its scan took this many steps */
  ColumnCache(size_t bytesMax, uint32_t largeSteps) : bytesMax_(bytesMax), largeSteps_(largeSteps) {}

  /** @param shape  identifies the engine, the columns and the direction */
  Found Find(const std::string& shape, const Slice& position, ReadPoint readAt, size_t heapBytesMax);
  /** Replaces the batches that it overlaps, unless one of them is from a later snapshot. */
  void Insert(const std::string& shape, ScanOrder order, const std::shared_ptr<WriteTracker>& writes, CachedBatch batch);
  uint32_t largeSteps() const { return largeSteps_; }
  Figures figures() const;

 private:
  struct Entry {
    Entry(std::string shape, ScanOrder order, const std::shared_ptr<WriteTracker>& writes, CachedBatch cached);
    bool IsValidAt(ReadPoint readAt) const;

    const std::string shape;
    const std::shared_ptr<const CachedBatch> batch;
    const WriteTracker::Watch watch;
    const size_t bytes;
  };
  using Entries = std::list<Entry>;
  /** The disjoint batches of one shape, by `from`. */
  using Batches = std::map<Slice, Entries::iterator, ScanOrder>;

  /** The first batch that ends after the position. */
  static Batches::iterator FirstFrom(Batches& batches, const Slice& position);
  void Remove(Entries::iterator entry);

  const size_t bytesMax_;
  const uint32_t largeSteps_;
  mutable std::mutex mutex_;
  /** Most recently used first. */
  Entries entries_;
  /** Only shapes that have batches. */
  std::unordered_map<std::string, Batches> shapes_;
  Figures figures_;
};

}  // namespace karst::coprocessor
