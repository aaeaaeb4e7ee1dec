// Tells caches whether a key range has been written since a snapshot was taken.
#pragma once
#include <rocksdb/slice.h>

#include <atomic>
#include <cstdint>
#include <map>
#include <memory>
#include <mutex>
#include <string>
#include <vector>

namespace karst {

/** Receives each key and range with the number of its write, on the writing thread, before RocksDB changes it. */
class WriteListener {
 public:
  virtual ~WriteListener() = default;
  virtual void OnKey(uint64_t write, size_t family, bool isPut, const rocksdb::Slice& key) = 0;
  /** [start, end) may change in any family; an empty end is no bound. */
  virtual void OnRange(uint64_t write, const rocksdb::Slice& start, const rocksdb::Slice& end) = 0;
};

/**
 * Numbers the writes of CF default, CF lock and CF write. The bounds of the watched ranges divide the key space into
 * segments, and each segment has the number of the last write that began to change it. A new segment inherits the
 * number of the one that contained it, so a watch also covers the writes before its creation. Its number may then be
 * too high, but never too low.
 *
 * Two snapshots have the same rows in a range if `Watch::LastWrite` is at most `EngineSnapshot::finishedWrites` of
 * both. RocksDB's sequence numbers cannot show that: an ingest or a deletion of files may leave them unchanged.
 *
 * Thread-safe. Its memory is that of the watches, which their owners count.
 */
class WriteTracker {
  struct Segment {
    uint64_t lastWrite;
    /** The watches that begin or end at the segment's start. */
    size_t watches;
  };
  /** By start key. */
  using Segments = std::map<std::string, Segment, std::less<>>;

 public:
  /** Held around a write. Report each stored key or range to it before RocksDB changes it. */
  class Writing {
   public:
    explicit Writing(WriteTracker& tracker) : tracker_(tracker) {}
    Writing(const Writing&) = delete;
    ~Writing();

    void Key(size_t family, bool isPut, const rocksdb::Slice& key);
    /** [start, end); an empty end is no bound. */
    void Range(const rocksdb::Slice& start, const rocksdb::Slice& end);

   private:
    void Begin();
    void Mark(Segment& segment) const;

    WriteTracker& tracker_;
    /** 0 until the first key. */
    uint64_t number_ = 0;
    /** Nothing was watched, so the first key has marked the whole key space. */
    bool hasMarkedAll_ = false;
  };

  /** Keeps [low, high) apart from its surroundings. To replace a watch, create the new one first. */
  class Watch {
   public:
    /** `low` must be below `high`. */
    Watch(std::shared_ptr<WriteTracker> tracker, const rocksdb::Slice& low, const rocksdb::Slice& high);
    Watch(const Watch&) = delete;
    ~Watch();

    /** No write with a higher number has begun to change the range. */
    uint64_t LastWrite() const;
    /** An estimate of the tracker's memory for this watch. */
    size_t bytes() const { return 2 * kSegmentBytes + low_->first.size() + high_->first.size(); }

   private:
    static constexpr size_t kSegmentBytes = 112;
    const std::shared_ptr<WriteTracker> tracker_;
    Segments::iterator low_;
    Segments::iterator high_;
  };

  /** Call it before the first write. The listener must outlive the last one. */
  void SetListener(WriteListener* listener) { listener_ = listener; }

  /** All writes up to this number have finished, so a snapshot that is taken afterwards includes them. */
  uint64_t finished() const { return finished_.load(std::memory_order_acquire); }
  /** No write with a higher number has reached the listener. */
  uint64_t begun() const { return begun_; }

 private:
  // With the mutex held.
  Segments::iterator SegmentOf(const rocksdb::Slice& key);
  Segments::iterator AddBound(const rocksdb::Slice& key);
  void RemoveBound(Segments::iterator segment);

  WriteListener* listener_ = nullptr;
  std::mutex mutex_;
  /** The first segment starts at the empty key, and is never removed. */
  Segments segments_{{std::string(), Segment{0, 1}}};
  /** Changes only with the mutex held. */
  std::atomic<uint64_t> begun_{0};
  /** In ascending order; at most one for each thread. */
  std::vector<uint64_t> running_;
  std::atomic<uint64_t> finished_{0};
};

}  // namespace karst
