#include "row_cache.h"

#include <algorithm>
#include <cstring>
#include <functional>
#include <string_view>

namespace karst {
namespace {

/** One slot of 8 for so many bytes of rows, or up to twice as many: with fewer, buckets would run over before the ring is full. */
constexpr uint64_t kBytesPerSlot = 64;
/** Of a word's 64 bits. The others count 2^51 bytes of rows. */
constexpr uint32_t kTagBits = 16;
constexpr uint64_t kTagMask = ~uint64_t{0} << (64 - kTagBits);
constexpr uint64_t kPositionMax = ~kTagMask * 8;

uint64_t HashOf(const rocksdb::Slice& key) { return std::hash<std::string_view>()(std::string_view(key.data(), key.size())); }

uint64_t PowerOfTwoBelow(uint64_t value) {
  uint64_t power = 1;
  while (power * 2 <= value) power *= 2;
  return power;
}

uint64_t PositionOf(uint64_t word) { return (word & ~kTagMask) * 8; }

}  // namespace

RowCache::RowCache(uint64_t bytes, const EngineKnobs& knobs)
    : ringBytes_(std::max<uint64_t>(std::min(bytes, knobs.rowCacheBytes) / 9, 1 << 10) * 8),
      rowBytesMax_(bytes == 0 ? 0 : knobs.cachedRowBytesMax), forgottenMax_(knobs.forgottenRangesMax) {
  const uint64_t slots = std::max<uint64_t>(PowerOfTwoBelow(ringBytes_ / kBytesPerSlot), kSlotsInBucket);
  bucketMask_ = slots / kSlotsInBucket - 1;
  ring_.reset(static_cast<uint8_t*>(std::calloc(ringBytes_, 1)));
  index_.reset(static_cast<Slot*>(std::calloc(slots, sizeof(Slot))));
}

RowCache::Writing::Writing(RowCache& rows) : rows_(rows) {
  const std::lock_guard<std::mutex> lock(rows_.mutex_);
  rows_.writers_++;
  rows_.version_++;
  aloneAt_ = rows_.writers_ == 1 ? rows_.version_ : 0;
  // Nothing is added while somebody writes.
  isEmpty_ = rows_.head_ == rows_.floor_;
}

RowCache::Writing::~Writing() {
  const std::lock_guard<std::mutex> lock(rows_.mutex_);
  rows_.writers_--;
  rows_.version_++;
}

void RowCache::Writing::Forget(const rocksdb::Slice& key) {
  if (isEmpty_) return;
  const uint64_t hash = HashOf(key);
  const std::lock_guard<std::mutex> lock(rows_.mutex_);
  if (Slot* slot = rows_.SlotOf(hash, key); slot != nullptr) slot->word = 0;
}

void RowCache::Writing::Change(const rocksdb::Slice& key, const std::function<bool(std::string*)>& change) {
  if (isEmpty_) return;
  const uint64_t hash = HashOf(key);
  const std::lock_guard<std::mutex> lock(rows_.mutex_);
  Slot* slot = rows_.SlotOf(hash, key);
  if (slot == nullptr) return;
  const Row* row = rows_.RowAt(PositionOf(slot->word));
  const bool isKept = aloneAt_ == rows_.version_ && change(&value_.assign(row->value(), row->valueBytes));
  if (isKept && value_.size() == row->valueBytes) {
    value_.copy(const_cast<char*>(row->value()), value_.size());
    return;
  }
  slot->word = 0;
  if (isKept) rows_.Add(key, value_);
}

void RowCache::Writing::ForgetRange(const rocksdb::Slice& start, const rocksdb::Slice& end) {
  if (isEmpty_) return;
  const std::lock_guard<std::mutex> lock(rows_.mutex_);
  auto& forgotten = rows_.forgotten_;
  if (forgotten.size() == rows_.forgottenMax_) {
    rows_.floor_ = std::max(rows_.floor_, forgotten.front().position);
    forgotten.erase(forgotten.begin());
  }
  forgotten.push_back({start.ToString(), end.ToString(), rows_.head_});
}

void RowCache::Writing::ForgetAll() {
  const std::lock_guard<std::mutex> lock(rows_.mutex_);
  rows_.floor_ = rows_.head_;
}

bool RowCache::IsForgotten(const rocksdb::Slice& key, uint64_t position) const {
  for (auto range = forgotten_.rbegin(); range != forgotten_.rend() && position < range->position; ++range) {
    if (key.compare(range->start) >= 0 && (range->end.empty() || key.compare(range->end) < 0)) return true;
  }
  return false;
}

RowCache::Slot* RowCache::SlotOf(uint64_t hash, const rocksdb::Slice& key) const {
  Slot* bucket = BucketOf(hash);
  for (size_t i = 0; i < kSlotsInBucket; i++) {
    const uint64_t word = bucket[i].word;
    if (((word ^ hash) & kTagMask) != 0 || !IsThere(PositionOf(word))) continue;
    const Row* row = RowAt(PositionOf(word));
    if (rocksdb::Slice(row->key(), row->keyBytes) == key && !IsForgotten(key, PositionOf(word))) return bucket + i;
  }
  return nullptr;
}

bool RowCache::Find(const std::vector<rocksdb::Slice>& keys, uint64_t bytesMax, Look* look) {
  look->lengths.assign(keys.size(), kUnknown);
  std::vector<uint64_t> hashes(keys.size());
  for (size_t i = 0; i < keys.size(); i++) hashes[i] = HashOf(keys[i]);
  const std::lock_guard<std::mutex> lock(mutex_);
  if (writers_ > 0) return false;
  look->version = version_;
  if (head_ == floor_) return true;
  // The memory of all keys is on its way before the first is looked at.
  for (const uint64_t hash : hashes) __builtin_prefetch(BucketOf(hash));
  for (const uint64_t hash : hashes) {
    const Slot* bucket = BucketOf(hash);
    for (size_t i = 0; i < kSlotsInBucket; i++) {
      if (((bucket[i].word ^ hash) & kTagMask) != 0 || bucket[i].word == 0) continue;
      const auto* row = reinterpret_cast<const uint8_t*>(RowAt(PositionOf(bucket[i].word)));
      for (size_t line = 0; line < 5; line++) __builtin_prefetch(row + 64 * line);
    }
  }
  for (size_t i = 0; i < keys.size() && look->bytes.size() <= bytesMax; i++) {
    const Slot* slot = SlotOf(hashes[i], keys[i]);
    if (slot == nullptr) continue;
    const Row* row = RowAt(PositionOf(slot->word));
    look->bytes.append(row->value(), row->valueBytes);
    look->lengths[i] = row->valueBytes;
  }
  return true;
}

int32_t RowCache::FindOne(const rocksdb::Slice& key, uint8_t* to, size_t room, uint64_t* version) {
  const uint64_t hash = HashOf(key);
  const std::lock_guard<std::mutex> lock(mutex_);
  *version = version_;
  const Slot* slot = SlotOf(hash, key);
  if (slot == nullptr) return kUnknown;
  const Row* row = RowAt(PositionOf(slot->word));
  if (row->valueBytes > room) return kUnknown;
  std::memcpy(to, row->value(), row->valueBytes);
  return row->valueBytes;
}

bool RowCache::Remember(uint64_t version, const std::vector<std::pair<rocksdb::Slice, rocksdb::Slice>>& rows) {
  const std::lock_guard<std::mutex> lock(mutex_);
  if (writers_ > 0 || version_ != version) return false;
  for (const auto& [key, value] : rows) Add(key, value);
  return true;
}

bool RowCache::RememberOne(uint64_t version, const rocksdb::Slice& key, const rocksdb::Slice& value) {
  const std::lock_guard<std::mutex> lock(mutex_);
  if (writers_ > 0 || version_ != version) return false;
  Add(key, value);
  return true;
}

uint64_t RowCache::version() {
  const std::lock_guard<std::mutex> lock(mutex_);
  return version_;
}

void RowCache::Add(const rocksdb::Slice& key, const rocksdb::Slice& value) {
  if (sizeof(Row) + key.size() + value.size() > rowBytesMax_ || ring_ == nullptr || index_ == nullptr) return;
  const uint64_t size = (sizeof(Row) + key.size() + value.size() + 7) & ~uint64_t{7};
  const uint64_t hash = HashOf(key);
  // A key may come twice in one batch.
  if (SlotOf(hash, key) != nullptr) return;
  if (head_ + ringBytes_ > kPositionMax) {
    std::memset(index_.get(), 0, (bucketMask_ + 1) * kSlotsInBucket * sizeof(Slot));
    head_ = floor_ = kStart;
    forgotten_.clear();
  }
  const uint64_t left = ringBytes_ - head_ % ringBytes_;
  const uint64_t position = size > left ? head_ + left : head_;
  head_ = position + size;
  Row* row = const_cast<Row*>(RowAt(position));
  row->keyBytes = static_cast<uint16_t>(key.size());
  row->valueBytes = static_cast<uint16_t>(value.size());
  std::memcpy(row + 1, key.data(), key.size());
  if (!value.empty()) std::memcpy(reinterpret_cast<char*>(row + 1) + key.size(), value.data(), value.size());
  // The oldest goes, or one that is gone already: its position is the lowest.
  Slot* bucket = BucketOf(hash);
  Slot* slot = std::min_element(bucket, bucket + kSlotsInBucket,
                                [](const Slot& left, const Slot& right) { return PositionOf(left.word) < PositionOf(right.word); });
  slot->word = (hash & kTagMask) | position / 8;
}

}  // namespace karst
