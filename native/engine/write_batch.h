#pragma once
#include <rocksdb/write_batch.h>

#include <cstdint>

#include "../mvcc/newest_versions.h"
#include "engine.h"

namespace karst {

constexpr size_t kBatchHeaderBytes = 12;
enum BatchOp : uint8_t { kPut = 1, kDelete = 2, kDeleteRange = 3 };

/**
 * Turns a packed batch (LAYOUT.md) into RocksDB's. Any thread; reads the DB for a DeleteRange: its caches, and the disk
 * only when it has no end. A range of few rows becomes deletes of rows.
 *
 * @param rowCache    forgets what the batch changes in CF default; `newestVersions` follows CF write
 * @param locks       hears what changes in CF lock
 * @param written     receives the keys and ranges of all families but CF raft
 * @param tombstones  is increased by the range tombstones in the batch
 * Malformed bytes give InvalidArgument and leave nothing written.
 */
rocksdb::Status ParseBatch(const Engine& engine, const uint8_t* data, size_t size, rocksdb::WriteBatch* batch,
                           RowCache::Writing* rowCache, NewestVersions::Writing* newestVersions, LiveLocks::Writing* locks,
                           WriteTracker::Writing* written, uint32_t* tombstones);

}  // namespace karst
