// Decoded batches of regions that have not changed, shared by all workers of a store.
#pragma once
#include <list>
#include <memory>
#include <mutex>
#include <unordered_map>

#include "range_scan.h"

namespace karst::coprocessor {

/** A batch whose scan met no lock and no version above `readTs`. Any read at or above `readTs` gets the same rows. */
struct CachedBatch {
  uint64_t readTs = 0;
  /** The summary as it was returned, and the number of ranges that were finished before the batch. */
  std::string summary;
  uint32_t rangesBefore = 0;
  /** From `SaveColumns`. */
  std::string columns;
  std::string heap;
};

/** The state of a region: its id and its applied index. */
struct RegionVersion {
  uint64_t region;
  uint64_t index;
};

/** Thread-safe. It keeps one version of each region, and evicts the least recently used batches. */
class ColumnCache {
 public:
  struct Figures {
    uint64_t bytes = 0;
    uint64_t hits = 0;
    uint64_t misses = 0;
    uint64_t evictions = 0;
  };

  explicit ColumnCache(size_t bytesMax) : bytesMax_(bytesMax) {}

  std::shared_ptr<const CachedBatch> Find(RegionVersion version, const std::string& key, uint64_t readTs);
  void Insert(RegionVersion version, const std::string& key, std::shared_ptr<const CachedBatch> batch);
  Figures figures() const;

 private:
  struct Entry {
    uint64_t region;
    std::string key;
    std::shared_ptr<const CachedBatch> batch;
    size_t bytes;
  };
  using Entries = std::list<Entry>;
  struct Region {
    uint64_t index = 0;
    std::unordered_map<std::string, Entries::iterator> entries;
  };

  /** Drops the batches of an older version. @returns false if the cache holds a newer one */
  bool Advance(RegionVersion version);
  void Remove(Entries::iterator entry);

  const size_t bytesMax_;
  mutable std::mutex mutex_;
  /** Most recently used first. */
  Entries entries_;
  /** Only regions that have entries. */
  std::unordered_map<uint64_t, Region> regions_;
  Figures figures_;
};

/** Copies the parts of the column blocks that JavaScript reads. */
std::string SaveColumns(const std::vector<Cell>& cells, size_t rows);
void RestoreColumns(const std::string& saved, const std::vector<Cell>& cells, size_t rows);

}  // namespace karst::coprocessor
