// Finds the commit records above a timestamp without reading the older ones (docs/design/change-stream.md). Memtables of CF write keep
// their entries in insertion order, and each table file lists its newest versions in the property `karst.recent` (LAYOUT.md).
#pragma once
#include <rocksdb/table_properties.h>

#include <atomic>
#include <cstdint>
#include <functional>
#include <memory>
#include <mutex>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

namespace karst {

/** The version keys in [start, end) with a commit timestamp above `afterTs`. It may find a key twice, or one that was deleted. */
struct VersionSearch {
  std::string start;
  /** Empty: unbounded. */
  std::string end;
  uint64_t afterTs = 0;
  /** The number of a memtable's entries that the search examines at most. */
  uint64_t insertionsMax = 0;
  std::vector<std::string> found;
  /** The number of keys that were offered. */
  uint32_t examined = 0;

  void Offer(const rocksdb::Slice& key);
};

/** The entries of one memtable, in insertion order. One thread adds entries, and others search without a lock. */
class InsertionLog {
 public:
  /** @param allocate  returns memory, aligned or not, that lives as long as the log */
  explicit InsertionLog(std::function<char*(size_t)> allocate) : allocate_(std::move(allocate)) {}

  void Add(const char* entry);
  /** @returns false if too many entries are newer. Iterating over the search's range is cheaper then. */
  bool Search(VersionSearch* search) const;

  struct Totals {
    uint64_t entries;
    /** None of those entries has a higher sequence number. */
    uint64_t lastSequence;
  };
  Totals totals() const;
  /** Lowers `end` so that the memtable has no point tombstone in [start, end). */
  void EndAtDeletion(const std::string& start, std::string* end) const;

 private:
  struct Block;
  void AddDeletion(std::string_view key);

  std::function<char*(size_t)> allocate_;
  std::atomic<Block*> newest_{nullptr};
  std::atomic<uint64_t> entries_{0};
  std::atomic<uint64_t> lastSequence_{0};
  mutable std::mutex deletionsMutex_;
  /** The keys of the point tombstones, until there are too many. */
  std::set<std::string_view> deletions_;
  bool hasManyDeletions_ = false;
};

/** The logs of all memtables of CF write that exist. Any thread may call it. */
class InsertionLogs {
 public:
  void Register(const InsertionLog* log);
  void Unregister(const InsertionLog* log);
  /** @returns false if the memtables must be iterated instead */
  bool Search(VersionSearch* search) const;
  /** Nothing while there are several memtables. */
  std::optional<InsertionLog::Totals> OfOnlyMemtable() const;
  /** A key of [start, end] before which no memtable has a point tombstone of that range. */
  std::string FirstDeletion(const std::string& start, std::string end) const;

 private:
  mutable std::mutex mutex_;
  std::vector<const InsertionLog*> logs_;
};

std::shared_ptr<rocksdb::TablePropertiesCollectorFactory> NewRecentVersionsFactory(size_t listedMax);

/** Searches a table file's properties. @returns false if they do not suffice, so that the file must be iterated */
bool SearchTable(const rocksdb::TableProperties& table, VersionSearch* search);

}  // namespace karst
