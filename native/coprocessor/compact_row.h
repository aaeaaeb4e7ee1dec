// TiDB's row format 2: sorted column ids, end offsets, and values without type information.
#pragma once
#include "datum.h"

namespace karst::coprocessor {

class CompactRow {
 public:
  static constexpr uint8_t kVersion = 0x80;
  enum Found { kValue, kNull, kAbsent, kCorrupt };

  /** @returns false if the header is truncated */
  bool Parse(const Slice& row) {
    if (row.size() < kHeaderBytes) return false;
    isLarge_ = (ByteAt(row, 1) & 1) != 0;
    values_ = Load<uint16_t>(row.data() + 2);
    nulls_ = Load<uint16_t>(row.data() + 4);
    const size_t offsetsAt = kHeaderBytes + (values_ + nulls_) * (isLarge_ ? 4 : 1);
    const size_t dataAt = offsetsAt + values_ * (isLarge_ ? 4 : 2);
    if (dataAt > row.size()) return false;
    ids_ = row.data() + kHeaderBytes;
    offsets_ = row.data() + offsetsAt;
    data_ = Slice(row.data() + dataAt, row.size() - dataAt);
    return true;
  }

  /** @param hint  the column's position in the previous row, which is nearly always its position in this one */
  Found Find(int64_t id, size_t* hint, Slice* value) const {
    if (*hint >= values_ || Id(*hint) != id) {
      const size_t at = Search(id, 0, values_);
      if (at == kNowhere) return Search(id, values_, values_ + nulls_) == kNowhere ? kAbsent : kNull;
      *hint = at;
    }
    const size_t start = *hint == 0 ? 0 : End(*hint - 1);
    const size_t end = End(*hint);
    if (start > end || end > data_.size()) return kCorrupt;
    *value = Slice(data_.data() + start, end - start);
    return kValue;
  }

 private:
  static constexpr size_t kHeaderBytes = 6;
  static constexpr size_t kNowhere = SIZE_MAX;

  int64_t Id(size_t at) const { return isLarge_ ? Load<uint32_t>(ids_ + 4 * at) : Load<uint8_t>(ids_ + at); }
  size_t End(size_t at) const { return isLarge_ ? Load<uint32_t>(offsets_ + 4 * at) : Load<uint16_t>(offsets_ + 2 * at); }

  size_t Search(int64_t id, size_t low, size_t high) const {
    while (low < high) {
      const size_t middle = (low + high) / 2;
      if (Id(middle) == id) return middle;
      if (Id(middle) < id) low = middle + 1;
      else high = middle;
    }
    return kNowhere;
  }

  bool isLarge_ = false;
  size_t values_ = 0;
  size_t nulls_ = 0;
  const char* ids_ = nullptr;
  const char* offsets_ = nullptr;
  Slice data_;
};

/** An integer of 1, 2, 4 or 8 bytes. @returns false for any other length */
inline bool CompactInteger(const Slice& value, bool isSigned, uint64_t* bits) {
  const char* at = value.data();
  switch (value.size()) {
    case 1: *bits = isSigned ? static_cast<uint64_t>(Load<int8_t>(at)) : Load<uint8_t>(at); return true;
    case 2: *bits = isSigned ? static_cast<uint64_t>(Load<int16_t>(at)) : Load<uint16_t>(at); return true;
    case 4: *bits = isSigned ? static_cast<uint64_t>(Load<int32_t>(at)) : Load<uint32_t>(at); return true;
    case 8: *bits = Load<uint64_t>(at); return true;
    default: return false;
  }
}

}  // namespace karst::coprocessor
