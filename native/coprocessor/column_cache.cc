#include "column_cache.h"

#include <algorithm>

namespace karst::coprocessor {
namespace {

/** An estimate of an entry's structures, and of its nodes in the list and the maps. */
constexpr size_t kEntryOverheadBytes = 768;

}  // namespace

ColumnCache::Entry::Entry(std::string shape, ScanOrder order, const std::shared_ptr<WriteTracker>& writes,
                          CachedBatch cached)
    : shape(std::move(shape)),
      batch(std::make_shared<const CachedBatch>(std::move(cached))),
      watch(writes, order.isReverse ? batch->to : batch->from, order.isReverse ? batch->from : batch->to),
      bytes(kEntryOverheadBytes + 2 * this->shape.size() + batch->from.size() + batch->to.size() + batch->rows.bytes() +
            watch.bytes()) {}

bool ColumnCache::Entry::IsValidAt(ReadPoint readAt) const {
  const uint64_t inBothSnapshots = std::min(batch->readAt.finishedWrites, readAt.finishedWrites);
  return batch->readAt.ts <= readAt.ts && watch.LastWrite() <= inBothSnapshots;
}

ColumnCache::Found ColumnCache::Find(const std::string& shape, const Slice& position, ReadPoint readAt,
                                     size_t heapBytesMax) {
  const std::lock_guard lock(mutex_);
  Found found;
  if (const auto known = shapes_.find(shape); known != shapes_.end()) {
    Batches& batches = known->second;
    auto at = FirstFrom(batches, position);
    if (at != batches.begin()) {
      const CachedBatch& before = *std::prev(at)->second->batch;
      found.isInLongScan = before.isLarge && position == before.to;
    }
    if (at != batches.end() && !batches.key_comp()(position, at->first)) {
      const Entries::iterator entry = at++->second;
      const CachedRows& rows = entry->batch->rows;
      if (entry->IsValidAt(readAt) && rows.HeapBytes(0, rows.size()) <= heapBytesMax) {
        entries_.splice(entries_.begin(), entries_, entry);
        figures_.hits++;
        found.batch = entry->batch;
        return found;
      }
      if (!entry->batch->isLarge && position == entry->batch->from) found.isInLongScan = true;
    }
    at = std::find_if(at, batches.end(), [](const auto& next) { return next.second->batch->isLarge; });
    if (at != batches.end()) found.nextLarge = at->first.ToString();
  }
  figures_.misses++;
  return found;
}

void ColumnCache::Insert(const std::string& shape, ScanOrder order, const std::shared_ptr<WriteTracker>& writes,
                         CachedBatch batch) {
  // Its watch exists before the replaced ones end, so the range does not inherit the writes around it.
  Entries added;
  const auto entry = added.emplace(added.end(), shape, order, writes, std::move(batch));
  if (entry->bytes > bytesMax_) return;
  const std::lock_guard lock(mutex_);
  std::vector<Entries::iterator> replaced;
  if (const auto known = shapes_.find(shape); known != shapes_.end()) {
    Batches& batches = known->second;
    for (auto at = FirstFrom(batches, entry->batch->from); at != batches.end(); ++at) {
      if (!order(at->first, entry->batch->to)) break;
      if (at->second->batch->readAt.finishedWrites > entry->batch->readAt.finishedWrites) return;
      replaced.push_back(at->second);
    }
  }
  for (const Entries::iterator old : replaced) Remove(old);
  for (; figures_.bytes + entry->bytes > bytesMax_; figures_.evictions++) Remove(std::prev(entries_.end()));
  shapes_.try_emplace(shape, order).first->second.emplace(entry->batch->from, entry);
  entries_.splice(entries_.begin(), added);
  figures_.bytes += entry->bytes;
}

ColumnCache::Figures ColumnCache::figures() const {
  const std::lock_guard lock(mutex_);
  return figures_;
}

ColumnCache::Batches::iterator ColumnCache::FirstFrom(Batches& batches, const Slice& position) {
  const auto after = batches.upper_bound(position);
  if (after == batches.begin()) return after;
  const auto before = std::prev(after);
  return batches.key_comp()(position, before->second->batch->to) ? before : after;
}

void ColumnCache::Remove(Entries::iterator entry) {
  const auto shape = shapes_.find(entry->shape);
  shape->second.erase(entry->batch->from);
  if (shape->second.empty()) shapes_.erase(shape);
  figures_.bytes -= entry->bytes;
  entries_.erase(entry);
}

}  // namespace karst::coprocessor
