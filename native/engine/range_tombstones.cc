#include "range_tombstones.h"

#include <algorithm>
#include <random>
#include <utility>

#include "../common/bytes.h"
#include "../mvcc/mvcc_record.h"
#include "engine.h"

namespace karst {
namespace {

const char* const kRangeTombstonesProperty = "karst.range-tombstones";
/**
 * RocksDB keeps properties in memory. Tombstones beyond this size are not listed, and wait for ordinary compactions.
 */
constexpr size_t kTombstoneListBytesMax = size_t{256} << 10;
/** The sequence number, and the lengths of both keys. */
constexpr size_t kTombstoneHeaderBytes = 16;
constexpr size_t kGuardRandomWords = 4;
/** A guard extends at most this much of a key, so that it stays within the limit on key sizes. */
constexpr size_t kGuardStemBytesMax = 2048;

class RangeTombstoneCollector : public rocksdb::TablePropertiesCollector {
 public:
  const char* Name() const override { return kRangeTombstonesProperty; }

  rocksdb::Status AddUserKey(const Slice& key, const Slice& value, rocksdb::EntryType type,
                             rocksdb::SequenceNumber sequence, uint64_t /*fileBytes*/) override {
    if (type != rocksdb::kEntryRangeDeletion || list_.size() >= kTombstoneListBytesMax) return {};
    char header[kTombstoneHeaderBytes];
    Store<uint64_t>(header, sequence);
    Store<uint32_t>(header + 8, static_cast<uint32_t>(key.size()));
    Store<uint32_t>(header + 12, static_cast<uint32_t>(value.size()));
    list_.append(header, sizeof header).append(key.data(), key.size()).append(value.data(), value.size());
    return {};
  }

  rocksdb::Status Finish(rocksdb::UserCollectedProperties* properties) override {
    if (!list_.empty()) (*properties)[kRangeTombstonesProperty] = list_;
    return {};
  }

  rocksdb::UserCollectedProperties GetReadableProperties() const override { return {}; }

 private:
  std::string list_;
};

class RangeTombstoneCollectorFactory : public rocksdb::TablePropertiesCollectorFactory {
 public:
  const char* Name() const override { return kRangeTombstonesProperty; }
  rocksdb::TablePropertiesCollector* CreateTablePropertiesCollector(Context /*context*/) override {
    return new RangeTombstoneCollector();
  }
};

/** @param tombstones  those that overlap the file, ordered by their start */
bool AreCovering(const std::vector<const RangeTombstone*>& tombstones, const TableFile& file) {
  const std::string* uncovered = &file.smallest;
  for (const RangeTombstone* tombstone : tombstones) {
    if (tombstone->start > *uncovered) break;
    if (tombstone->sequence > file.largestSequence && tombstone->end > *uncovered) uncovered = &tombstone->end;
  }
  return *uncovered > file.largest;
}

/**
 * An unused key shortly after `key`. Scans can pause on a tombstone and decode its key, so the result is well-formed
 * if `key` is: a memcomparable key, followed by a timestamp in CF write.
 */
std::string UnusedKeyAfter(const std::string& key, size_t family) {
  std::string random;
  std::random_device device;
  for (size_t i = 0; i < kGuardRandomWords; i++) {
    const uint32_t word = device();
    random.append(reinterpret_cast<const char*>(&word), sizeof word);
  }
  std::string stem;
  const bool hasTimestamp = key.size() > kTimestampBytes && DecodeKey({key.data(), key.size() - kTimestampBytes}, &stem);
  if (!hasTimestamp && !DecodeKey(key, &stem)) return key + '\0' + random;
  if (stem.size() > kGuardStemBytesMax) {
    stem.resize(kGuardStemBytesMax);
    stem.push_back('\xff');
  }
  std::string unused;
  EncodeKey(stem + '\0' + random, &unused);
  if (hasTimestamp || family == kFamilyWrite) unused.append(kTimestampBytes, '\xff');
  return unused;
}

}  // namespace

std::shared_ptr<rocksdb::TablePropertiesCollectorFactory> NewRangeTombstoneCollectorFactory() {
  return std::make_shared<RangeTombstoneCollectorFactory>();
}

std::vector<RangeTombstone> RangeTombstonesOf(const TableFile& file) {
  std::vector<RangeTombstone> tombstones;
  if (file.properties == nullptr || file.properties->num_range_deletions == 0) return tombstones;
  const std::string* list = file.Property(kRangeTombstonesProperty);
  for (Slice rest = list == nullptr ? Slice() : Slice(*list); rest.size() >= kTombstoneHeaderBytes;) {
    const auto sequence = Load<uint64_t>(rest.data());
    const size_t startBytes = Load<uint32_t>(rest.data() + 8);
    const size_t endBytes = Load<uint32_t>(rest.data() + 12);
    rest.remove_prefix(kTombstoneHeaderBytes);
    if (startBytes + endBytes > rest.size()) break;
    // A compaction copies a whole tombstone into each file that it touches, but it applies only within their bounds.
    RangeTombstone tombstone{std::max(std::string(rest.data(), startBytes), file.smallest),
                             std::min(std::string(rest.data() + startBytes, endBytes), file.largest), sequence};
    rest.remove_prefix(startBytes + endBytes);
    if (tombstone.start < tombstone.end) tombstones.push_back(std::move(tombstone));
  }
  return tombstones;
}

std::vector<const TableFile*> CoveredFiles(const FileTree& tree, size_t level, uint64_t sequenceMax) {
  std::vector<RangeTombstone> tombstones;
  for (size_t above = 0; above < level; above++) {
    for (const TableFile& file : tree.levels[above]) {
      for (RangeTombstone& tombstone : RangeTombstonesOf(file)) {
        if (tombstone.sequence <= sequenceMax) tombstones.push_back(std::move(tombstone));
      }
    }
  }
  std::vector<const TableFile*> covered;
  if (tombstones.empty()) return covered;
  std::sort(tombstones.begin(), tombstones.end(), [](const auto& left, const auto& right) { return left.start < right.start; });
  auto next = tombstones.cbegin();
  std::vector<const RangeTombstone*> overlapping;
  for (const TableFile& file : tree.levels[level]) {
    for (; next != tombstones.cend() && next->start <= file.largest; ++next) overlapping.push_back(&*next);
    const auto hasEnded = [&](const RangeTombstone* tombstone) { return tombstone->end <= file.smallest; };
    overlapping.erase(std::remove_if(overlapping.begin(), overlapping.end(), hasEnded), overlapping.end());
    if (!AreCovering(overlapping, file)) continue;
    const rocksdb::TableProperties* table = file.properties.get();
    if (table == nullptr || table->num_range_deletions > 0 || table->num_entries == table->num_deletions) continue;
    const FileRun touching = tree.Overlapping(level, file.smallest, file.largest);
    if (touching.begin() + 1 == touching.end()) covered.push_back(&file);
  }
  return covered;
}

std::vector<std::string> GuardKeys(const FileTree& tree, size_t family, const std::string& start) {
  std::vector<std::string> guards;
  // A higher level adds a guard only if that is nearer to the range.
  for (size_t level = tree.bottom(); level > 0; level--) {
    const FileRun files = tree.Level(level);
    const auto beginsBefore = [&](const TableFile& file) { return file.smallest < start; };
    const TableFile* file = std::partition_point(files.begin(), files.end(), beginsBefore);
    // The nearest file has no space for a guard if the range begins right after its first key.
    for (int tries = 0; tries < 2 && file != files.begin(); tries++) {
      --file;
      if (!guards.empty() && file->smallest <= guards.back()) break;
      std::string guard = UnusedKeyAfter(file->smallest, family);
      if (guard >= start || guard > file->largest) continue;
      guards.push_back(std::move(guard));
      break;
    }
  }
  return guards;
}

}  // namespace karst
