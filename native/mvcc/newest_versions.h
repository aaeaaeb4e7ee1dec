// A cache of each key's newest commit record, so that gets and prewrites of recently read keys need no RocksDB iterator.
#pragma once
#include <string>

#include "mvcc_record.h"

namespace karst {

/** What a cache hit costs, in the steps of RecordSource::Spend. */
constexpr uint32_t kCachedSteps = 4;

/**
 * One read's access to Engine::newestVersions(). Only a Put without a GC fence is cached, because it answers a get or a prewrite above it
 * without any older record. A write removes its keys before it begins, so an entry holds for every state since the one it was read in.
 *
 * An entry is: sequence number of that state, commit timestamp, record.
 */
class NewestVersions {
 public:
  /** Construct it before the read's iterators, so that it notices every change that they may have missed. */
  NewestVersions(const Engine& engine, const rocksdb::ReadOptions& options)
      : cache_(engine.newestVersions()), version_(cache_.version()), isUsed_(options.snapshot != nullptr && engine.readsFromCache()),
        sequence_(isUsed_ ? options.snapshot->GetSequenceNumber() : 0),
        isCurrent_(isUsed_ && sequence_ == engine.db()->GetLatestSequenceNumber()) {}

  /** @returns whether the key's newest record is cached, and was committed at or below `ts` */
  bool Find(const Slice& engineKey, const char* ts) {
    if (!isUsed_) return false;
    uint64_t unused = 0;
    bytes_ = cache_.FindOne(engineKey, reinterpret_cast<uint8_t*>(entry_), sizeof entry_, &unused);
    return bytes_ != RowCache::kUnknown && Load<uint64_t>(entry_) <= sequence_ && !IsNewer(commitTs(), ts);
  }

  /** Both are valid after a successful Find, until the next call. */
  const char* commitTs() const { return entry_ + sizeof(uint64_t); }
  Slice record() const { return {entry_ + kHeaderBytes, static_cast<size_t>(bytes_) - kHeaderBytes}; }

  /** False for a read of an older state, or after a concurrent write. */
  bool accepts() const { return isCurrent_; }

  /** @param record  the key's newest record in this read's state */
  void Offer(const Slice& engineKey, const char* commitTs, const Slice& record) {
    WriteRecord parsed;
    if (!isCurrent_ || record.size() > sizeof entry_ - kHeaderBytes || !parsed.Parse(record)) return;
    if (parsed.type() != WriteRecord::kPut || parsed.gcFence() != nullptr) return;
    Store<uint64_t>(entry_, sequence_);
    std::memcpy(entry_ + sizeof(uint64_t), commitTs, kTimestampBytes);
    std::memcpy(entry_ + kHeaderBytes, record.data(), record.size());
    isCurrent_ = cache_.RememberOne(version_, engineKey, Slice(entry_, kHeaderBytes + record.size()));
  }

 private:
  static constexpr size_t kHeaderBytes = sizeof(uint64_t) + kTimestampBytes;
  RowCache& cache_;
  const uint64_t version_;
  const bool isUsed_;
  const uint64_t sequence_;
  bool isCurrent_;
  int32_t bytes_ = 0;
  char entry_[2048];
};

}  // namespace karst
