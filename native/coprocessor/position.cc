#include "position.h"

#include <algorithm>

#include "../common/bytes.h"

namespace karst::coprocessor {

bool RangeList::Parse(const Slice& packed) {
  if (packed.size() < 4) return false;
  packed_ = packed;
  count_ = Load<uint32_t>(packed.data());
  return count_ > 0 && 4 * (2 * count_ + 2) <= packed.size();
}

Slice RangeList::Bound(size_t at) const {
  const size_t end = std::min<size_t>(Load<uint32_t>(packed_.data() + 4 * (at + 2)), packed_.size());
  const size_t start = std::min<size_t>(Load<uint32_t>(packed_.data() + 4 * (at + 1)), end);
  return {packed_.data() + start, end - start};
}

void Position::AdvanceTo(const Slice& key) {
  // A range may begin among the versions of a key. The position before that key then lies outside the range.
  if (order_(key_, key)) key_.assign(key.data(), key.size());
}

void Position::FinishRange() {
  const Slice end = far();
  rangesDone_++;
  const Slice next = isDone() ? end : near();
  key_.assign(next.data(), next.size());
}

bool Position::Restore(uint32_t rangesDone, const Slice& key) {
  if (rangesDone > ranges_.size()) return false;
  rangesDone_ = rangesDone;
  key_.assign(key.data(), key.size());
  return isDone() || !order_(key, near());
}

}  // namespace karst::coprocessor
