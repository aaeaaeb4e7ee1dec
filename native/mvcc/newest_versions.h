// A cache of each key's newest commit record, so that gets and prewrites of recently read keys need no RocksDB iterator.
#pragma once
#include <string>
#include <vector>

#include "mvcc_record.h"

namespace karst {

/** What a cache hit costs, in the steps of RecordSource::Spend. */
constexpr uint32_t kCachedSteps = 4;

/**
 * One read's access to Engine::newestVersions(). Only a Put without a GC fence is cached, because it answers a get or a prewrite above it
 * without any older record. A write replaces or removes its keys before it begins, so an entry holds for every state since its own.
 *
 * An entry is: sequence number of that state, commit timestamp, record.
 */
class NewestVersions {
 public:
  /** Around a batch. It is told of each change of CF write, in order, before the batch is written. Keys and records are borrowed. */
  class Writing {
   public:
    explicit Writing(RowCache& cache) : cache_(cache) {}
    Writing(const Writing&) = delete;
    ~Writing() {
      for (const Slice& engineKey : replaced_) cache_.Forget(engineKey);
    }

    /** A newer Put takes the place of a cached one, so that a key that is read and written in turn stays cached. */
    void Put(const Slice& key, const Slice& record) {
      if (key.size() < kTimestampBytes) return;
      const Slice engineKey(key.data(), key.size() - kTimestampBytes);
      const auto replace = [&](std::string* entry) {
        const char* commitTs = key.data() + engineKey.size();
        if (!IsNewer(commitTs, entry->data() + sizeof(uint64_t)) || !IsCacheable(record)) return false;
        // No reader has the highest sequence number, so none uses the entry before `Done`.
        entry->assign(sizeof(uint64_t), '\xff').append(commitTs, kTimestampBytes).append(record.data(), record.size());
        replaced_.push_back(engineKey);
        return true;
      };
      cache_.Change(engineKey, std::ref(replace));
    }

    void Delete(const Slice& key) {
      if (key.size() >= kTimestampBytes) cache_.Forget({key.data(), key.size() - kTimestampBytes});
    }

    void DeleteRange() { cache_.ForgetAll(); }

    /** The batch is written, and part of every state from `sequence` on. */
    void Done(uint64_t sequence) {
      for (const Slice& engineKey : replaced_) {
        cache_.Change(engineKey, [sequence](std::string* entry) {
          Store<uint64_t>(entry->data(), sequence);
          return true;
        });
      }
      replaced_.clear();
    }

   private:
    RowCache::Writing cache_;
    std::vector<Slice> replaced_;
  };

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
    if (!isCurrent_ || !IsCacheable(record)) return;
    Store<uint64_t>(entry_, sequence_);
    std::memcpy(entry_ + sizeof(uint64_t), commitTs, kTimestampBytes);
    std::memcpy(entry_ + kHeaderBytes, record.data(), record.size());
    isCurrent_ = cache_.RememberOne(version_, engineKey, Slice(entry_, kHeaderBytes + record.size()));
  }

 private:
  static constexpr size_t kHeaderBytes = sizeof(uint64_t) + kTimestampBytes;
  static constexpr size_t kEntryBytesMax = 2048;

  static bool IsCacheable(const Slice& record) {
    WriteRecord parsed;
    if (record.size() > kEntryBytesMax - kHeaderBytes || !parsed.Parse(record)) return false;
    return parsed.type() == WriteRecord::kPut && parsed.gcFence() == nullptr;
  }

  RowCache& cache_;
  const uint64_t version_;
  const bool isUsed_;
  const uint64_t sequence_;
  bool isCurrent_;
  int32_t bytes_ = 0;
  char entry_[kEntryBytesMax];
};

}  // namespace karst
