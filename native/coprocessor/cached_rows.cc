#include "cached_rows.h"

#include <algorithm>

namespace karst::coprocessor {
namespace {

bool IsNumber(Kind kind) { return kind == Kind::kSigned || kind == Kind::kUnsigned || kind == Kind::kReal; }

/** Calls `visit(array, bytesPerRow)` for each array of the block that JavaScript reads. It depends on `hasWide`. */
template <typename Visit>
void VisitArrays(Cell cell, const Visit& visit) {
  ColumnBlock& block = *cell.block;
  visit(block.nulls, sizeof(uint8_t));
  if (IsNumber(cell.kind) || cell.kind == Kind::kDecimal) visit(block.numbers, sizeof(double));
  if (!IsNumber(cell.kind) || block.hasWide != 0) visit(block.words, sizeof(uint64_t));
}

/** Adjusts a column's heap offsets after its values have moved down by `bytes`. */
void ShiftHeapOffsets(Cell cell, size_t rows, uint64_t bytes) {
  if (bytes == 0 || IsNumber(cell.kind) || cell.kind == Kind::kTime) return;
  for (size_t row = 0; row < rows; row++) {
    const bool isInHeap = cell.kind != Kind::kDecimal || std::isnan(cell.block->numbers[row]);
    if (isInHeap) cell.block->words[row] -= bytes | bytes << 32;
  }
}

}  // namespace

PackedKeys::PackedKeys(const RowLog& log, size_t count) {
  if (count == 0) return;
  const Slice first = log.key(0);
  // The keys are sorted, so the first and the last have the shortest common prefix.
  const size_t prefix = first.difference_offset(log.key(count - 1));
  size_t suffix = first.size() - prefix;
  bool hasOneLength = true;
  for (size_t row = 1; row < count; row++) {
    const Slice key = log.key(row);
    hasOneLength = hasOneLength && key.size() == first.size();
    const size_t most = std::min(suffix, key.size() - prefix);
    for (suffix = 0; suffix < most && key[key.size() - 1 - suffix] == first[first.size() - 1 - suffix];) suffix++;
  }
  prefix_.assign(first.data(), prefix);
  suffix_.assign(first.data() + first.size() - suffix, suffix);
  middleBytes_ = first.size() - prefix - suffix;
  middles_.reserve(log.rows[count - 1].keyEnd - count * (prefix + suffix));
  if (!hasOneLength) ends_.reserve(count);
  for (size_t row = 0; row < count; row++) {
    const Slice key = log.key(row);
    middles_.append(key.data() + prefix, key.size() - prefix - suffix);
    if (!hasOneLength) ends_.push_back(static_cast<uint32_t>(middles_.size()));
  }
}

std::string PackedKeys::At(size_t row) const {
  const size_t start = ends_.empty() || row == 0 ? row * middleBytes_ : ends_[row - 1];
  const size_t end = ends_.empty() ? start + middleBytes_ : ends_[row];
  return std::string(prefix_).append(middles_, start, end - start).append(suffix_);
}

size_t PackedKeys::bytes() const {
  return prefix_.size() + suffix_.size() + middles_.size() + ends_.size() * sizeof(uint32_t);
}

CachedRows::CachedRows(const std::vector<Cell>& cells, Span heap, const RowLog& log, size_t count)
    : count_(count), keys_(log, count) {
  size_t total = cells.size();
  for (const Cell cell : cells) VisitArrays(cell, [&](const void*, size_t width) { total += count * width; });
  columns_.reserve(total);
  for (const Cell cell : cells) {
    columns_.push_back(static_cast<char>(cell.block->hasWide));
    VisitArrays(cell, [&](const void* array, size_t width) {
      columns_.append(static_cast<const char*>(array), count * width);
    });
  }
  if (count == 0 || log.rows[count - 1].heapEnd == 0) return;
  heap_.assign(reinterpret_cast<const char*>(heap.data), log.rows[count - 1].heapEnd);
  heapEnds_.reserve(count);
  for (size_t row = 0; row < count; row++) heapEnds_.push_back(log.rows[row].heapEnd);
}

size_t CachedRows::bytes() const {
  return keys_.bytes() + columns_.size() + heap_.size() + heapEnds_.size() * sizeof(uint32_t);
}

size_t CachedRows::CountBefore(const Slice& position, bool isReverse) const {
  size_t low = 0;
  for (size_t high = count_; low < high;) {
    const size_t middle = (low + high) / 2;
    const bool isBelow = Slice(key(middle)).compare(position) < 0;
    if (isBelow != isReverse) low = middle + 1;
    else high = middle;
  }
  return low;
}

void CachedRows::Restore(size_t first, size_t end, const std::vector<Cell>& cells, Span heap) const {
  const char* from = columns_.data();
  for (const Cell cell : cells) {
    cell.block->hasWide = static_cast<uint8_t>(*from++);
    VisitArrays(cell, [&](void* array, size_t width) {
      std::memcpy(array, from + first * width, (end - first) * width);
      from += count_ * width;
    });
    ShiftHeapOffsets(cell, end - first, HeapStart(first));
  }
  if (HeapBytes(first, end) > 0) std::memcpy(heap.data, heap_.data() + HeapStart(first), HeapBytes(first, end));
}

}  // namespace karst::coprocessor
