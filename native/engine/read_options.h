// The read options that the layout of tables dictates. Callers choose only the snapshot, the tier, bounds and whether a scan is cached.
#pragma once
#include <rocksdb/db.h>

#include <utility>

#include "no_wait.h"
#include "rocks_version.h"

namespace karst {

/**
 * A scan ignores the prefix filter of CF write. It crosses keys, and before RocksDB 9.5 a partitioned prefix filter can hide rows
 * from a backward seek.
 */
inline rocksdb::ReadOptions ForScan(rocksdb::ReadOptions options) {
  options.total_order_seek = true;
  return options;
}

/** A lookup of one key, or of its versions, always fills the cache. Otherwise each key would read a filter and an index again. */
inline rocksdb::ReadOptions ForLookup(rocksdb::ReadOptions options) {
  options.fill_cache = true;
  options.prefix_same_as_start = true;
  return options;
}

/** Before 9.4, RocksDB reads the partitions of an index from the disk even for a read from the cache alone. */
constexpr bool kIgnoresCacheTier = kRocksVersion < 904;

/** Wraps each call into RocksDB that may be for the cache alone. On such versions, TableFiles then refuses this thread's reads. */
class CacheTierScope {
 public:
  explicit CacheTierScope(rocksdb::ReadTier tier) {
    if (kIgnoresCacheTier) wasActive_ = std::exchange(isActive_, tier == rocksdb::kBlockCacheTier);
  }
  ~CacheTierScope() {
    if (kIgnoresCacheTier) isActive_ = wasActive_;
  }
  CacheTierScope(const CacheTierScope&) = delete;

  static bool IsActive() { return kIgnoresCacheTier && isActive_; }

 private:
  static inline thread_local bool isActive_ = false;
  bool wasActive_ = false;
};

/** Within a NoWaitScope, the page cache counts as a cache too. */
inline rocksdb::ReadOptions WithPageCache(rocksdb::ReadOptions options) {
  if (options.read_tier == rocksdb::kBlockCacheTier) options.read_tier = rocksdb::kReadAllTier;
  return options;
}

/** In place of DB::Get. */
inline rocksdb::Status GetRow(rocksdb::DB* db, const rocksdb::ReadOptions& options, rocksdb::ColumnFamilyHandle* family,
                              const rocksdb::Slice& key, rocksdb::PinnableSlice* value) {
  if (const NoWaitScope* noWait = NoWaitScope::Current(); noWait != nullptr) {
    rocksdb::Status status = db->Get(WithPageCache(ForLookup(options)), family, key, value);
    // The event loop leaves a damaged block to a read thread, whose failure its callers expect.
    const bool isVoid = noWait->hasRefused() || (noWait->isOnLoop() && !status.ok() && !status.IsNotFound());
    return isVoid ? rocksdb::Status::Incomplete() : status;
  }
  const CacheTierScope scope(options.read_tier);
  return options.fill_cache ? db->Get(options, family, key, value) : db->Get(ForLookup(options), family, key, value);
}

}  // namespace karst
