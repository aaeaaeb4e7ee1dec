#include "column_cache.h"

namespace karst::coprocessor {
namespace {

/** An estimate of the list node, the hash node and the string headers of an entry. */
constexpr size_t kEntryOverheadBytes = 384;

/** Calls `visit(memory, bytes)` for each part of a block that is in use. `hasWide` comes first, because it decides on the others. */
template <typename Visit>
void VisitParts(Cell cell, size_t rows, const Visit& visit) {
  ColumnBlock& block = *cell.block;
  const bool isNumber = cell.kind == Kind::kSigned || cell.kind == Kind::kUnsigned || cell.kind == Kind::kReal;
  visit(&block.hasWide, sizeof block.hasWide);
  visit(block.nulls, rows);
  if (isNumber || cell.kind == Kind::kDecimal) visit(block.numbers, rows * sizeof(double));
  if (!isNumber || block.hasWide != 0) visit(block.words, rows * sizeof(uint64_t));
}

}  // namespace

std::string SaveColumns(const std::vector<Cell>& cells, size_t rows) {
  size_t total = 0;
  for (const Cell cell : cells) VisitParts(cell, rows, [&total](const void*, size_t bytes) { total += bytes; });
  std::string saved;
  saved.reserve(total);
  for (const Cell cell : cells) {
    VisitParts(cell, rows, [&saved](const void* part, size_t bytes) { saved.append(static_cast<const char*>(part), bytes); });
  }
  return saved;
}

void RestoreColumns(const std::string& saved, const std::vector<Cell>& cells, size_t rows) {
  const char* from = saved.data();
  for (const Cell cell : cells) {
    VisitParts(cell, rows, [&from](void* part, size_t bytes) {
      std::memcpy(part, from, bytes);
      from += bytes;
    });
  }
}

std::shared_ptr<const CachedBatch> ColumnCache::Find(RegionVersion version, const std::string& key, uint64_t readTs) {
  const std::lock_guard lock(mutex_);
  const auto region = Advance(version) ? regions_.find(version.region) : regions_.end();
  if (region != regions_.end()) {
    const auto found = region->second.entries.find(key);
    if (found != region->second.entries.end() && found->second->batch->readTs <= readTs) {
      entries_.splice(entries_.begin(), entries_, found->second);
      figures_.hits++;
      return found->second->batch;
    }
  }
  figures_.misses++;
  return nullptr;
}

void ColumnCache::Insert(RegionVersion version, const std::string& key, std::shared_ptr<const CachedBatch> batch) {
  const size_t bytes = kEntryOverheadBytes + 2 * key.size() + batch->summary.size() + batch->columns.size() + batch->heap.size();
  const std::lock_guard lock(mutex_);
  if (bytes > bytesMax_ || !Advance(version)) return;
  if (const auto region = regions_.find(version.region); region != regions_.end()) {
    if (const auto known = region->second.entries.find(key); known != region->second.entries.end()) Remove(known->second);
  }
  for (; figures_.bytes + bytes > bytesMax_; figures_.evictions++) Remove(std::prev(entries_.end()));
  entries_.push_front({version.region, key, std::move(batch), bytes});
  Region& region = regions_[version.region];
  region.index = version.index;
  region.entries.emplace(key, entries_.begin());
  figures_.bytes += bytes;
}

ColumnCache::Figures ColumnCache::figures() const {
  const std::lock_guard lock(mutex_);
  return figures_;
}

bool ColumnCache::Advance(RegionVersion version) {
  const auto region = regions_.find(version.region);
  if (region == regions_.end() || region->second.index == version.index) return true;
  if (region->second.index > version.index) return false;
  for (const auto& [key, entry] : region->second.entries) {
    figures_.bytes -= entry->bytes;
    entries_.erase(entry);
  }
  regions_.erase(region);
  return true;
}

void ColumnCache::Remove(Entries::iterator entry) {
  const auto region = regions_.find(entry->region);
  region->second.entries.erase(entry->key);
  if (region->second.entries.empty()) regions_.erase(region);
  figures_.bytes -= entry->bytes;
  entries_.erase(entry);
}

}  // namespace karst::coprocessor
