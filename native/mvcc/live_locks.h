// Which keys of CF lock may have a row.
#pragma once
#include <rocksdb/db.h>
#include <rocksdb/slice.h>

#include <cstdint>
#include <deque>
#include <map>
#include <mutex>
#include <string>
#include <string_view>
#include <unordered_map>
#include <utility>
#include <vector>

#include "../engine/knobs.h"

namespace karst {

/**
 * Locks come and go with every commit, and each leaves a deleted row, which costs whoever walks over it as much as one that is there.
 * Live ones are few: their keys are here, so a scan looks at them alone.
 *
 * What is told may be too much, never too little: a lock counts from before its write begins until its delete is over, and readers of
 * earlier states are told of those that went since. When they are too many, or files came or went, nothing is known until `Fill`
 * has looked through the family. Any thread.
 */
class LiveLocks {
 public:
  explicit LiveLocks(const EngineKnobs& knobs) : knobs_(knobs) {}
  LiveLocks(const LiveLocks&) = delete;

  /** Around whatever changes CF lock. It is told all changes in their order, before they are written. */
  class Writing {
   public:
    explicit Writing(LiveLocks& locks);
    ~Writing();
    Writing(const Writing&) = delete;
    void Put(const rocksdb::Slice& key);
    /** `key` and `start` are borrowed until `Done`. */
    void Delete(const rocksdb::Slice& key) { deletes_.push_back({key, std::string(), puts_}); }
    void DeleteRange(const rocksdb::Slice& start, const rocksdb::Slice& end) { deletes_.push_back({start, end.ToString(), puts_}); }
    /** Nobody can say what will be there. */
    void Anything();
    /** It is written, and seen by all who read at this sequence number or later. Without this call what was deleted still counts. */
    void Done(uint64_t sequence);

   private:
    struct Deleted {
      rocksdb::Slice key;
      /** Of a range; empty: one key. */
      std::string end;
      /** What was put later stays. */
      uint64_t puts;
    };
    LiveLocks& locks_;
    uint64_t puts_;
    /** 0: others were writing already. */
    uint64_t number_;
    std::vector<Deleted> deletes_;
  };

  enum class Answer { kAll, kMore, kUnknown };

  /**
   * Keys in [low, high) that may have a lock in the state of `sequence`, in order, or from the last one down; an empty bound is none.
   * @returns kMore: there are more than `max`; kUnknown: nothing is known of that state
   */
  Answer Find(const rocksdb::Slice& low, const rocksdb::Slice& high, bool isDownwards, uint64_t sequence, size_t max, std::vector<std::string>* keys);

  /** Whether the key may have a lock in the state of `sequence`. */
  bool MayHave(const rocksdb::Slice& key, uint64_t sequence);

  /** Looks through the family, if that is needed and may help. Reads the disk. */
  void Fill(rocksdb::DB* db, rocksdb::ColumnFamilyHandle* family);

 private:
  struct Key {
    /** Its latest put; 0: before it was known. */
    uint64_t put;
    /** Who reads at this sequence number or later sees no lock. */
    uint64_t goneAt;
  };
  using Keys = std::unordered_map<std::string, Key>;
  using Entry = Keys::value_type;
  using Sorted = std::map<std::string_view, Entry*>;
  enum class State { kUnknown, kFilling, kKnown };

  // With the mutex held.
  Entry* Lookup(const rocksdb::Slice& key);
  Entry* KeyOf(const rocksdb::Slice& key);
  Sorted& Sort();
  void Go(Entry* entry, uint64_t puts, uint64_t sequence);
  void ForgetOldest(size_t max);
  void Lose(uint64_t deletesBeforeFill);

  const EngineKnobs knobs_;
  std::mutex mutex_;
  State state_ = State::kUnknown;
  Keys keys_;
  /** Only ranges need the keys in order, and a tree costs each commit several times what the hash table does. */
  Sorted sorted_;
  /** `sorted_` is maintained for this many more new keys. 0: it is not in use. */
  size_t sortedFor_ = 0;
  /** Saves an allocation for each lookup. */
  std::string wanted_;
  uint64_t bytes_ = 0;
  /** In the order in which they went. A key is erased with the last entry that names it. */
  std::deque<std::pair<Entry*, uint64_t>> gone_;
  /** Of earlier states nothing is known. */
  uint64_t since_ = 0;
  uint64_t puts_ = 0;
  uint32_t writers_ = 0;
  uint64_t writes_ = 0;
  uint64_t deletesBeforeFill_ = 0;
};

}  // namespace karst
