// Iterators that never pass over what they could not read.
//
// RocksDB 7.7 to 8.6 forget the status of a level when they step into its next file or seek past a range tombstone (facebook/rocksdb#11782,
// #11786). If the block there is damaged, or a read from the cache alone misses it, the rest of the level is left out and the status is OK.
// RocksDB's statistics still tell: a block that was missed in the cache and not added to it has not been read.
//
// On every version, an iterator within a NoWaitScope is Incomplete from the scope's first refusal on.
#pragma once
#include <rocksdb/db.h>
#include <rocksdb/statistics.h>

#include <functional>
#include <memory>

namespace karst {

/** For DBOptions::statistics; nullptr where RocksDB needs no check. */
std::shared_ptr<rocksdb::Statistics> NewUnreadCounter();

/** In place of DB::NewIterator. Where it checks, it fills the cache whatever the options say, and after a failure it stays failed. */
std::unique_ptr<rocksdb::Iterator> NewCheckedIterator(rocksdb::DB* db, rocksdb::ReadOptions options, rocksdb::ColumnFamilyHandle* family);

/** The same for CF write, where each Seek finds the versions of one key and skips the files without it. It must never move backwards. */
std::unique_ptr<rocksdb::Iterator> NewVersionsIterator(rocksdb::DB* db, rocksdb::ReadOptions options, rocksdb::ColumnFamilyHandle* family);

/**
 * Runs many steps on the iterator inside `checked`, which is from NewCheckedIterator, and checks them once. What they saw is void if
 * `checked` has failed afterwards.
 */
void CheckTogether(rocksdb::Iterator& checked, const std::function<void(rocksdb::Iterator&)>& steps);

/** A read from the caches alone is also Incomplete when it misses a block, and only the message tells the two apart. */
inline bool HasSkippedTooMany(const rocksdb::Status& status) {
  return status.getState() != nullptr && rocksdb::Slice(status.getState()).starts_with("Too many internal keys");
}

}  // namespace karst
