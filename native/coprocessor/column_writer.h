// Writes decoded values into the column blocks and the heap that JavaScript reads (LAYOUT.md, "Columnar scan").
#pragma once
#include <cmath>

#include "../common/args.h"
#include "compact_row.h"

namespace karst::coprocessor {

constexpr size_t kBatchRows = 1024;

enum class Kind : uint8_t { kSigned, kUnsigned, kReal, kBytes, kDecimal, kTime, kJson, kVector };

struct ColumnBlock {
  double numbers[kBatchRows];
  /** 64 raw bits, or the start (low half) and end of the value in the heap. */
  uint64_t words[kBatchRows];
  uint8_t nulls[kBatchRows];
  /** Some integer of the batch is not a safe integer, and must be read from `words`. */
  uint64_t hasWide;
};

/** One value of the row that is being written. */
struct Cell {
  ColumnBlock* block;
  Kind kind;
};

/** The `Put` functions return false if the value does not fit the column's kind. */
class ColumnWriter {
 public:
  explicit ColumnWriter(Span heap) : heap_(heap) {}

  size_t rows() const { return row_; }
  size_t heapBytes() const { return used_; }
  /** The current row did not fit. `heapBytes` is the size that it needs. */
  bool isOverflowing() const { return used_ > heap_.size; }
  void EndRow() {
    row_++;
    usedByRows_ = used_;
  }
  /** Forgets what was written of the current row. */
  void DropRow() { used_ = usedByRows_; }

  bool PutNull(Cell cell) {
    cell.block->nulls[row_] = 1;
    return true;
  }

  bool PutInteger(Cell cell, uint64_t bits) {
    const double number = cell.kind == Kind::kSigned ? static_cast<double>(static_cast<int64_t>(bits)) : static_cast<double>(bits);
    if (std::fabs(number) >= 0x1p53) cell.block->hasWide = 1;
    cell.block->numbers[row_] = number;
    PutWord(cell, bits);
    return cell.kind == Kind::kSigned || cell.kind == Kind::kUnsigned || cell.kind == Kind::kTime;
  }

  bool PutBytes(Cell cell, const Slice& bytes) {
    const size_t start = used_;
    if (char* to = Grow(bytes.size())) std::memcpy(to, bytes.data(), bytes.size());
    return PutWord(cell, start | used_ << 32);
  }

  /** Extends the string that was written last. */
  void AppendSpaces(Cell cell, size_t count) {
    if (char* to = Grow(count)) std::memset(to, ' ', count);
    cell.block->words[row_] += count << 32;
  }

  /** A value of row format 2. */
  bool PutCompact(Cell cell, const Slice& value) {
    uint64_t bits = 0;
    switch (cell.kind) {
      case Kind::kSigned: case Kind::kUnsigned: case Kind::kTime:
        return CompactInteger(value, cell.kind == Kind::kSigned, &bits) && PutInteger(cell, bits);
      case Kind::kReal: return value.size() == 8 && PutReal(cell, LoadBig64(value.data()));
      case Kind::kDecimal: return !value.empty() && DecimalBytes(value) == value.size() && PutDecimal(cell, value);
      default: return PutBytes(cell, value);
    }
  }

  bool PutDatum(Cell cell, const Datum& datum) {
    switch (datum.type) {
      case Datum::kNull: return PutNull(cell);
      case Datum::kInteger: return PutInteger(cell, datum.bits);
      case Datum::kReal: return cell.kind == Kind::kReal && PutReal(cell, datum.bits);
      case Datum::kBytes: return cell.kind == Kind::kBytes && PutBytes(cell, datum.bytes);
      case Datum::kComparableBytes: return cell.kind == Kind::kBytes && PutComparable(cell, datum.bytes);
      case Datum::kDecimal: return cell.kind == Kind::kDecimal && PutDecimal(cell, datum.bytes);
      case Datum::kJson: return cell.kind == Kind::kJson && PutBytes(cell, datum.bytes);
      case Datum::kVector: return cell.kind == Kind::kVector && PutBytes(cell, datum.bytes);
    }
    return false;
  }

 private:
  /** @returns nullptr if the heap is full; the bytes are counted anyway */
  char* Grow(size_t bytes) {
    used_ += bytes;
    return isOverflowing() || bytes == 0 ? nullptr : reinterpret_cast<char*>(heap_.data) + (used_ - bytes);
  }

  bool PutWord(Cell cell, uint64_t word) {
    cell.block->words[row_] = word;
    cell.block->nulls[row_] = 0;
    return true;
  }

  bool PutReal(Cell cell, uint64_t ordered) {
    const uint64_t bits = ordered & kSignBit ? ordered ^ kSignBit : ~ordered;
    cell.block->numbers[row_] = Load<double>(&bits);
    return PutWord(cell, bits);
  }

  /** Most decimals fit a double exactly, and then need no bytes. */
  bool PutDecimal(Cell cell, const Slice& decimal) {
    const double unscaled = cell.block->numbers[row_] = UnscaledDecimal(decimal);
    return std::isnan(unscaled) ? PutBytes(cell, decimal) : PutWord(cell, ByteAt(decimal, 1));
  }

  bool PutComparable(Cell cell, const Slice& encoded) {
    const size_t start = used_;
    if (char* to = Grow(encoded.size())) {
      const ptrdiff_t length = DecodeComparable(encoded, to);
      if (length < 0) return false;
      used_ = start + static_cast<size_t>(length);
    }
    return PutWord(cell, start | used_ << 32);
  }

  const Span heap_;
  size_t used_ = 0;
  size_t row_ = 0;
  size_t usedByRows_ = 0;
};

}  // namespace karst::coprocessor
