// The decoded rows of a cached batch, with their keys, so that a scan can take any part of them.
#pragma once
#include "range_scan.h"

namespace karst::coprocessor {

/** Stores keys without their common prefix and suffix. That leaves two or three bytes of a row key with an integer handle. */
class PackedKeys {
 public:
  /** Takes the first `count` keys of the log. */
  PackedKeys(const RowLog& log, size_t count);
  std::string At(size_t row) const;
  size_t bytes() const;

 private:
  std::string prefix_;
  std::string suffix_;
  std::string middles_;
  /** Empty if all keys have the same length. */
  std::vector<uint32_t> ends_;
  size_t middleBytes_ = 0;
};

class CachedRows {
 public:
  /** Copies the first `count` rows of the batch that a scan has just written. */
  CachedRows(const std::vector<Cell>& cells, Span heap, const RowLog& log, size_t count);

  size_t size() const { return count_; }
  std::string key(size_t row) const { return keys_.At(row); }
  size_t bytes() const;

  /** The number of rows that a scan passes before it reaches `position`. */
  size_t CountBefore(const Slice& position, bool isReverse) const;
  size_t HeapBytes(size_t first, size_t end) const { return HeapStart(end) - HeapStart(first); }
  /** Writes the rows [first, end) as a batch. The heap must hold `HeapBytes`. */
  void Restore(size_t first, size_t end, const std::vector<Cell>& cells, Span heap) const;

 private:
  size_t HeapStart(size_t row) const { return row == 0 || heapEnds_.empty() ? 0 : heapEnds_[row - 1]; }

  size_t count_;
  PackedKeys keys_;
  std::string columns_;
  std::string heap_;
  /** Empty if the heap is. */
  std::vector<uint32_t> heapEnds_;
};

}  // namespace karst::coprocessor
