// Rows of CF default that were read by their keys lately. A look-up in RocksDB takes some twenty cache misses, one here three.
#pragma once
#include <rocksdb/slice.h>

#include <cstdint>
#include <cstdlib>
#include <functional>
#include <memory>
#include <mutex>
#include <string>
#include <utility>
#include <vector>

#include "knobs.h"

namespace karst {

/**
 * A ring of rows, where new ones overwrite the oldest, and an index of hashes. Its memory is fixed, and part of what was given to the
 * block cache; it comes with its first use, so a store that only follows has none.
 *
 * What it answers is what RocksDB would answer in that moment: a write forgets its keys before it begins, and nothing is remembered
 * that was read beside a write. Any thread.
 */
class RowCache {
 public:
  /** @param bytes  0: it keeps no row */
  RowCache(uint64_t bytes, const EngineKnobs& knobs);
  RowCache(const RowCache&) = delete;

  /** Around whatever changes CF default. Before it begins, its keys are forgotten. */
  class Writing {
   public:
    explicit Writing(RowCache& rows);
    ~Writing();
    Writing(const Writing&) = delete;
    void Forget(const rocksdb::Slice& key);
    /** [start, end); an empty end is no bound. */
    void ForgetRange(const rocksdb::Slice& start, const rocksdb::Slice& end);
    void ForgetAll();
    /**
     * Lets `change` edit the key's value, if it is cached. The key is forgotten instead if `change` returns false, or if another write has
     * overlapped with this one. Readers see the new value at once.
     */
    void Change(const rocksdb::Slice& key, const std::function<bool(std::string*)>& change);

   private:
    RowCache& rows_;
    bool isEmpty_;
    /** The cache's version when this write began. 0: another one was under way. */
    uint64_t aloneAt_;
    std::string value_;
  };

  static constexpr int32_t kUnknown = -1;

  /** What was found for some keys, and what is needed to bring back the others. */
  struct Look {
    /** The values found, back to back. */
    std::string bytes;
    /** Of each key its value's length; kUnknown: ask RocksDB. */
    std::vector<int32_t> lengths;
    uint64_t version = 0;
  };

  /** One state for all keys. @param bytesMax nothing is copied once the values have more. @returns false: somebody writes, look elsewhere */
  bool Find(const std::vector<rocksdb::Slice>& keys, uint64_t bytesMax, Look* look);
  /** @returns the length of the value, copied to `to` if there is room for it; kUnknown: ask RocksDB */
  int32_t FindOne(const rocksdb::Slice& key, uint8_t* to, size_t room, uint64_t* version);
  /** What RocksDB answered behind the look with this version. @returns false: written since, so look and answers may be of two states */
  bool Remember(uint64_t version, const std::vector<std::pair<rocksdb::Slice, rocksdb::Slice>>& rows);
  bool RememberOne(uint64_t version, const rocksdb::Slice& key, const rocksdb::Slice& value);
  /** For a caller that reads RocksDB without a look first. */
  uint64_t version();

 private:
  /** Positions grow for ever; a row lies in the ring at the rest of its own. */
  struct Slot {
    /** Of the hash, in the upper bits; in the lower ones the position, in units of 8 bytes. */
    uint64_t word;
  };
  struct Row {
    uint16_t keyBytes;
    uint16_t valueBytes;
    const char* key() const { return reinterpret_cast<const char*>(this + 1); }
    const char* value() const { return key() + keyBytes; }
  };
  /** Rows of the range that lie below the position are gone. */
  struct Forgotten {
    std::string start;
    std::string end;
    uint64_t position;
  };
  struct Free {
    void operator()(void* memory) const { std::free(memory); }
  };
  static constexpr size_t kSlotsInBucket = 8;
  /** Nothing is at 0, where free slots point. */
  static constexpr uint64_t kStart = 8;

  Slot* BucketOf(uint64_t hash) const { return index_.get() + (hash & bucketMask_) * kSlotsInBucket; }
  const Row* RowAt(uint64_t position) const { return reinterpret_cast<const Row*>(ring_.get() + position % ringBytes_); }
  bool IsThere(uint64_t position) const { return position >= floor_ && position + ringBytes_ >= head_; }
  bool IsForgotten(const rocksdb::Slice& key, uint64_t position) const;
  Slot* SlotOf(uint64_t hash, const rocksdb::Slice& key) const;
  void Add(const rocksdb::Slice& key, const rocksdb::Slice& value);

  const uint64_t ringBytes_;
  const uint64_t rowBytesMax_;
  const uint64_t forgottenMax_;
  uint64_t bucketMask_ = 0;
  std::mutex mutex_;
  /** Zeroes, which the system gives out page by page. */
  std::unique_ptr<uint8_t, Free> ring_;
  std::unique_ptr<Slot, Free> index_;
  /** Where the next row goes. What lies below the floor, or a ring behind the head, is gone. */
  uint64_t head_ = kStart;
  uint64_t floor_ = kStart;
  /** Oldest first. The index cannot be searched by range, so rows are compared with these when they are found. */
  std::vector<Forgotten> forgotten_;
  uint32_t writers_ = 0;
  /** Moves with the begin and the end of each write. */
  uint64_t version_ = 0;
};

}  // namespace karst
