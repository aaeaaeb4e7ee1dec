#include "write_batch.h"

#include <algorithm>
#include <memory>
#include <string_view>
#include <vector>

#include "../common/bytes.h"
#include "checked_iterator.h"
#include "range_tombstones.h"

namespace karst {
namespace {

/** No key is so long that it could begin like this (raw keys: 8 KiB of user key, encoded in groups that end below 0xff). */
const std::string kBehindEveryKey(64, '\xff');

/**
 * RocksDB has no open end of a range. The exact one is just behind the last key, which is either in the DB or earlier
 * in this batch. Batches are applied one after another, so nobody adds a later key between this look and the write.
 */
rocksdb::Status EndOfFamily(const Engine& engine, int32_t cf, const rocksdb::Slice& lastInBatch, std::string* end) {
  const auto it = NewCheckedIterator(engine.db(), {}, engine.Family(cf));
  it->SeekToLast();
  // An iterator that failed looks like one at the end: rows would stay here that are gone on other replicas. A damaged last
  // block must not keep its rows from being deleted.
  if (it->status().IsCorruption()) {
    *end = std::max(lastInBatch.ToString(), kBehindEveryKey) + '\0';
    return rocksdb::Status::OK();
  }
  if (!it->status().ok()) return it->status();
  *end = lastInBatch.ToString();
  if (it->Valid() && it->key().compare(*end) > 0) *end = it->key().ToString();
  end->push_back('\0');
  return rocksdb::Status::OK();
}

/** The rows of [start, end) when they are few and all in caches. @returns false: use a range tombstone */
bool FewKeys(const Engine& engine, int32_t cf, const rocksdb::Slice& start, const rocksdb::Slice& end, std::vector<std::string>* keys) {
  if (!engine.readsFromCache()) return false;
  rocksdb::ReadOptions options;
  options.iterate_upper_bound = &end;
  options.read_tier = rocksdb::kBlockCacheTier;
  options.max_skippable_internal_keys = 256;
  const auto it = NewCheckedIterator(engine.db(), options, engine.Family(cf));
  for (it->Seek(start); it->Valid(); it->Next()) {
    if (keys->size() == engine.knobs().pointDeletesMax) return false;
    keys->push_back(it->key().ToString());
  }
  return it->status().ok();
}

/**
 * Marks the locks that a batch both puts and deletes, as a follower's batch does for most transactions. No reader can see them, so
 * neither record is written.
 * @returns for each record of CF lock, in order: whether to skip it. Empty: none
 */
std::vector<bool> ShortLivedLocks(const Engine& engine, const uint8_t* data, size_t size) {
  struct Change {
    std::string_view key;
    bool isPut;
  };
  std::vector<Change> changes;
  size_t puts = 0;
  for (size_t at = 0; size - at >= kBatchHeaderBytes;) {
    const uint8_t* header = data + at;
    const uint64_t keyBytes = Load<uint32_t>(header + 4);
    at += kBatchHeaderBytes + keyBytes + Load<uint32_t>(header + 8);
    if (at > size) return {};
    if (header[1] != kFamilyLock) continue;
    if (header[0] != kPut && header[0] != kDelete) return {};
    changes.push_back({{reinterpret_cast<const char*>(header + kBatchHeaderBytes), keyBytes}, header[0] == kPut});
    puts += header[0] == kPut ? 1 : 0;
  }
  if (puts == 0 || puts == changes.size()) return {};
  size_t slots = 4;
  while (slots < 2 * changes.size()) slots *= 2;
  // Open addressing: for each key, 1 + the position of its latest change.
  std::vector<uint32_t> latest(slots);
  std::vector<bool> isSkipped(changes.size());
  const uint64_t sequence = engine.db()->GetLatestSequenceNumber();
  for (uint32_t at = 0; at < changes.size(); at++) {
    const auto& [key, isPut] = changes[at];
    size_t slot = std::hash<std::string_view>()(key) & (slots - 1);
    while (latest[slot] != 0 && changes[latest[slot] - 1].key != key) slot = (slot + 1) & (slots - 1);
    if (latest[slot] != 0) {
      // Only a key's last change counts. A delete must stay if the key had a lock before the batch.
      isSkipped[latest[slot] - 1] = true;
      isSkipped[at] = !isPut && !engine.locks().MayHave({key.data(), key.size()}, sequence);
    }
    latest[slot] = at + 1;
  }
  return isSkipped;
}

}  // namespace

rocksdb::Status ParseBatch(const Engine& engine, const uint8_t* data, size_t size, rocksdb::WriteBatch* batch, RowCache::Writing* rowCache,
                           NewestVersions::Writing* newestVersions, LiveLocks::Writing* locks, WriteTracker::Writing* written,
                           uint32_t* tombstones) {
  // Of the puts so far: views of `data`.
  rocksdb::Slice first[kFamilies];
  rocksdb::Slice last[kFamilies];
  bool hasPut[kFamilies] = {};
  const std::vector<bool> isLockSkipped = ShortLivedLocks(engine, data, size);
  size_t lockRecords = 0;
  size_t at = 0;
  while (at < size) {
    if (size - at < kBatchHeaderBytes) return rocksdb::Status::InvalidArgument("batch: cut record header");
    const uint8_t op = data[at];
    const int32_t cf = data[at + 1];
    const uint64_t keyBytes = Load<uint32_t>(data + at + 4);
    const uint64_t valueBytes = Load<uint32_t>(data + at + 8);
    at += kBatchHeaderBytes;
    if (keyBytes + valueBytes > size - at) return rocksdb::Status::InvalidArgument("batch: record longer than the batch");
    rocksdb::ColumnFamilyHandle* family = engine.Family(cf);
    if (family == nullptr) return rocksdb::Status::InvalidArgument("batch: unknown column family");
    const rocksdb::Slice key(reinterpret_cast<const char*>(data + at), keyBytes);
    const rocksdb::Slice value(reinterpret_cast<const char*>(data + at + keyBytes), valueBytes);
    at += keyBytes + valueBytes;
    rocksdb::Status status;
    const bool isCached = cf == kFamilyDefault;
    if (isCached && op != kDeleteRange) rowCache->Forget(key);
    if (cf == kFamilyWrite) {
      if (op == kPut) newestVersions->Put(key, value);
      else if (op == kDeleteRange) newestVersions->DeleteRange();
      else newestVersions->Delete(key);
    }
    const bool isLock = cf == kFamilyLock;
    if (isLock && !isLockSkipped.empty() && isLockSkipped[lockRecords++]) continue;
    if (cf != kFamilyRaft) {
      if (op == kDeleteRange) written->Range(key, value);
      else written->Key(static_cast<size_t>(cf), op == kPut, key);
    }
    if (op == kPut) {
      if (isLock) locks->Put(key);
      status = batch->Put(family, key, value);
      if (!hasPut[cf] || key.compare(last[cf]) > 0) last[cf] = key;
      if (!hasPut[cf] || key.compare(first[cf]) < 0) first[cf] = key;
      hasPut[cf] = true;
    } else if (op == kDelete) {
      if (isLock) locks->Delete(key);
      status = batch->Delete(family, key);
    } else if (op == kDeleteRange) {
      std::string end = value.ToString();
      if (value.empty()) status = EndOfFamily(engine, cf, last[cf], &end);
      if (!status.ok()) return status;
      if (key.compare(end) >= 0) continue;
      if (isLock) locks->DeleteRange(key, end);
      // What this batch puts is in no memtable yet: a range that it has touched goes as a range.
      const bool isTouched = hasPut[cf] && key.compare(last[cf]) <= 0 && first[cf].compare(end) < 0;
      std::vector<std::string> rows;
      if (!isTouched && FewKeys(engine, cf, key, end, &rows)) {
        for (const std::string& row : rows) {
          if (isCached) rowCache->Forget(row);
          if (status.ok()) status = batch->Delete(family, row);
        }
      } else {
        if (isCached) rowCache->ForgetRange(key, end);
        status = batch->DeleteRange(family, key, end);
        ++*tombstones;
        if (cf == kFamilyDefault || cf == kFamilyWrite) {
          for (const std::string& guard : GuardKeys(*engine.files().Recent(cf), cf, key.ToString())) {
            if (status.ok()) status = batch->Delete(family, guard);
          }
        }
      }
    } else {
      return rocksdb::Status::InvalidArgument("batch: unknown op");
    }
    if (!status.ok()) return status;
  }
  return rocksdb::Status::OK();
}

}  // namespace karst
