// The key ranges of a scan, and its position in them.
#pragma once
#include <rocksdb/slice.h>

#include <cstdint>
#include <string>

namespace karst::coprocessor {

using rocksdb::Slice;

/** Orders engine keys as a scan reaches them. */
struct ScanOrder {
  bool isReverse;
  bool operator()(const Slice& left, const Slice& right) const {
    return isReverse ? left.compare(right) > 0 : left.compare(right) < 0;
  }
};

/** Sorted, disjoint, non-empty ranges of engine keys (LAYOUT.md). */
class RangeList {
 public:
  /** @returns false if the offsets are truncated */
  bool Parse(const Slice& packed);
  size_t size() const { return count_; }
  Slice start(size_t range) const { return Bound(2 * range); }
  Slice end(size_t range) const { return Bound(2 * range + 1); }

 private:
  Slice Bound(size_t at) const;
  Slice packed_;
  size_t count_ = 0;
};

/**
 * Where a scan continues. It is always a real engine key, from the first batch to the last: no value stands for "at the start" or
 * "not set". So code that stops without moving the position leaves the scan where it was, and a position can be copied from one range
 * list to another. A position never moves back, since that would return rows twice.
 */
class Position {
 public:
  enum Locks : uint32_t { kUnknown, kNext, kNone };

  /** The start of a scan. It borrows `ranges`. */
  Position(const RangeList& ranges, ScanOrder order) : ranges_(ranges), order_(order), key_(near().ToString()) {}

  /** Ranges that are finished, counted in scan order. */
  uint32_t rangesDone() const { return rangesDone_; }
  bool isDone() const { return rangesDone_ == ranges_.size(); }
  /** The rest of the scan starts here, or in reverse ends here. */
  const std::string& key() const { return key_; }

  /** The current range's index in the list, and its bounds in scan order. The scan must not be done. */
  size_t range() const { return order_.isReverse ? ranges_.size() - 1 - rangesDone_ : rangesDone_; }
  Slice near() const { return order_.isReverse ? ranges_.end(range()) : ranges_.start(range()); }
  Slice far() const { return order_.isReverse ? ranges_.start(range()) : ranges_.end(range()); }

  /** Moves forward within the current range. A key that the scan has passed already changes nothing. */
  void AdvanceTo(const Slice& key);
  /** Moves to the start of the next range, or to the end of the last. */
  void FinishRange();
  /** Continues where an earlier batch has ended. @returns false if that is no position in these ranges */
  bool Restore(uint32_t rangesDone, const Slice& key);

  Locks locks = kUnknown;
  /** With `kNext`: no key before this one, in scan order, is locked. */
  std::string nextLock;

 private:
  const RangeList& ranges_;
  const ScanOrder order_;
  uint32_t rangesDone_ = 0;
  std::string key_;
};

}  // namespace karst::coprocessor
