#include "expiry.h"

#include <algorithm>
#include <ctime>
#include <vector>

#include "../common/bytes.h"

namespace karst {
namespace {

const char* const kProperty = "karst.expiry";
/** Engine keys of raw rows begin with it, and their values end in [expiry: u64 BE, seconds] and flags (rawkv/codec.ts). */
constexpr char kRawMode = 'r';
constexpr size_t kTailBytes = 9;
constexpr uint8_t kHasExpiry = 1;

/** Seconds from the birth of a file to the end of a row: exact below 16, then eight steps for each doubling. */
constexpr size_t kSteps = 8;
/** Whoever lives longer, does not matter to us. */
constexpr uint64_t kSecondsMax = (1ull << 40) - 1;
constexpr size_t kBuckets = 2 * kSteps + (40 - 4) * kSteps;

size_t BucketOf(uint64_t seconds) {
  seconds = std::min(seconds, kSecondsMax);
  if (seconds < 2 * kSteps) return static_cast<size_t>(seconds);
  const size_t octave = 63 - static_cast<size_t>(__builtin_clzll(seconds));
  return 2 * kSteps + (octave - 4) * kSteps + ((seconds >> (octave - 3)) & (kSteps - 1));
}

/** The last second of a bucket. */
uint64_t EndOf(size_t bucket) {
  if (bucket < 2 * kSteps) return bucket;
  const size_t octave = 4 + (bucket - 2 * kSteps) / kSteps;
  const uint64_t step = 1ull << (octave - 3);
  return (kSteps + bucket % kSteps + 1) * step - 1;
}

struct Bucket {
  uint64_t rows = 0;
  uint64_t bytes = 0;
};

/** The property: u64 birth of the file in seconds, then for each bucket that has rows: u64 bucket, rows, bytes. Empty: none has. */
class ExpiryCollector : public rocksdb::TablePropertiesCollector {
 public:
  const char* Name() const override { return kProperty; }

  rocksdb::Status AddUserKey(const rocksdb::Slice& key, const rocksdb::Slice& value, rocksdb::EntryType type, rocksdb::SequenceNumber,
                             uint64_t) override {
    if (type != rocksdb::kEntryPut || value.size() < kTailBytes || (value[value.size() - 1] & kHasExpiry) == 0) return {};
    if (key.empty() || key[0] != kRawMode) return {};
    uint64_t expiry = 0;
    for (size_t i = value.size() - kTailBytes; i + 1 < value.size(); i++) expiry = expiry << 8 | static_cast<uint8_t>(value[i]);
    if (buckets_.empty()) buckets_.resize(kBuckets);
    Bucket& bucket = buckets_[BucketOf(expiry > birth_ ? expiry - birth_ : 0)];
    bucket.rows++;
    bucket.bytes += key.size() + value.size();
    return {};
  }

  rocksdb::Status Finish(rocksdb::UserCollectedProperties* properties) override {
    std::string text;
    const auto put = [&text](uint64_t value) { text.append(reinterpret_cast<const char*>(&value), sizeof value); };
    for (size_t i = 0; i < buckets_.size(); i++) {
      if (buckets_[i].rows == 0) continue;
      if (text.empty()) put(birth_);
      put(i);
      put(buckets_[i].rows);
      put(buckets_[i].bytes);
    }
    (*properties)[kProperty] = std::move(text);
    return {};
  }

  rocksdb::UserCollectedProperties GetReadableProperties() const override { return {}; }

 private:
  const uint64_t birth_ = static_cast<uint64_t>(std::time(nullptr));
  std::vector<Bucket> buckets_;
};

class ExpiryCollectorFactory : public rocksdb::TablePropertiesCollectorFactory {
 public:
  const char* Name() const override { return kProperty; }
  rocksdb::TablePropertiesCollector* CreateTablePropertiesCollector(Context) override { return new ExpiryCollector(); }
};

void Add(const rocksdb::TableProperties& file, uint64_t since, uint64_t until, ExpiryEstimate* sum) {
  const uint64_t rows = file.num_entries - std::min(file.num_entries, file.num_deletions);
  const uint64_t bytes = file.raw_key_size + file.raw_value_size;
  sum->rows += rows;
  sum->bytes += bytes;
  sum->deletions += file.num_deletions;
  const auto found = file.user_collected_properties.find(kProperty);
  if (found == file.user_collected_properties.end()) {
    // Of a version that took no notes: somebody has to look, once.
    sum->expiredRows += rows;
    sum->expiredBytes += bytes;
    if (since == 0) sum->freshBytes += bytes;
    return;
  }
  const auto* data = reinterpret_cast<const uint8_t*>(found->second.data());
  const size_t size = found->second.size();
  if (size < 8) return;
  const uint64_t birth = Load<uint64_t>(data);
  for (size_t at = 8; at + 24 <= size; at += 24) {
    const uint64_t expired = birth + EndOf(static_cast<size_t>(Load<uint64_t>(data + at)));
    if (expired > until) continue;
    sum->expiredRows += Load<uint64_t>(data + at + 8);
    sum->expiredBytes += Load<uint64_t>(data + at + 16);
    if (expired > since) sum->freshBytes += Load<uint64_t>(data + at + 16);
  }
}

}  // namespace

std::shared_ptr<rocksdb::TablePropertiesCollectorFactory> NewExpiryCollectorFactory() { return std::make_shared<ExpiryCollectorFactory>(); }

ExpiryEstimate EstimateExpired(const Engine& engine, const std::string& start, const std::string& end, uint64_t since, uint64_t until) {
  ExpiryEstimate estimate;
  const rocksdb::Range range(start, end);
  rocksdb::TablePropertiesCollection files;
  if (!engine.db()->GetPropertiesOfTablesInRange(engine.Family(0), &range, 1, &files).ok()) return estimate;
  for (const auto& [name, properties] : files) Add(*properties, since, until, &estimate);
  return estimate;
}

}  // namespace karst
