#include <rocksdb/metadata.h>

#include <algorithm>
#include <array>
#include <unordered_map>
#include <vector>

#include "../common/bytes.h"
#include "mvcc_record.h"
#include "versions.h"

namespace karst {
namespace {

const char* const kProperty = "karst.versions";
/** Keys of raw rows begin with it, in CF default beside the values of transactions (rawkv/codec.ts). */
constexpr char kRawMode = 'r';
constexpr unsigned kLogicalBits = 18;
/** A file is worth a rewriting when one row in so many is of no use, or one byte in so many. */
constexpr uint64_t kUselessShare = 8;

uint64_t MsOf(const char* ts) { return ~__builtin_bswap64(Load<uint64_t>(ts)) >> kLogicalBits; }

/** Of versioned rows alone. Written as it stands, and the two keys behind it: u32 length each. */
struct Notes {
  uint64_t rows = 0;
  uint64_t deletes = 0;
  /** Versions that a newer one of this file hides, Locks, Rollbacks and Deletes: of no use to anybody who reads later than … */
  uint64_t hidden = 0;
  uint64_t hiddenFromMs = UINT64_MAX;
  uint64_t hiddenToMs = 0;
  uint64_t newestMs = 0;

  void Hide(uint64_t sinceMs) {
    hidden++;
    hiddenFromMs = std::min(hiddenFromMs, sinceMs);
    hiddenToMs = std::max(hiddenToMs, sinceMs);
  }

  /** As if they had come at an even pace. */
  uint64_t HiddenAt(uint64_t ms) const {
    if (hidden == 0 || ms < hiddenFromMs) return 0;
    if (ms >= hiddenToMs) return hidden;
    return static_cast<uint64_t>(static_cast<double>(hidden) * static_cast<double>(ms - hiddenFromMs) /
                                 static_cast<double>(hiddenToMs - hiddenFromMs));
  }
};

/** Bytes of versioned rows. Stored after the two keys; files of older releases lack it. */
struct Sizes {
  /** Of the rows that Notes::hidden counts. */
  uint64_t hiddenBytes = 0;
  /** Hidden rows that may keep a long value alive in CF default: Puts without a short value, and Deletes. */
  uint64_t hiddenLong = 0;
  /** A histogram of rows: bucket i has those of 2^i bytes or more. */
  struct Bucket {
    uint64_t rows = 0;
    uint64_t bytes = 0;
  };
  std::array<Bucket, 24> buckets;

  void Add(uint64_t rows, uint64_t bytes) {
    if (rows == 0) return;
    Bucket& bucket = buckets[std::min<size_t>(buckets.size() - 1, static_cast<size_t>(63 - __builtin_clzll(bytes / rows | 1)))];
    bucket.rows += rows;
    bucket.bytes += bytes;
  }

  /** Bytes of the `rows` largest rows. */
  double Largest(double rows) const {
    double bytes = 0;
    for (auto bucket = buckets.rbegin(); bucket != buckets.rend() && rows > 0; ++bucket) {
      if (bucket->rows > 0) bytes += static_cast<double>(bucket->bytes) * std::min(1.0, rows / static_cast<double>(bucket->rows));
      rows -= static_cast<double>(bucket->rows);
    }
    return bytes;
  }

  double Total() const { return Largest(static_cast<double>(UINT64_MAX)); }
};

class NotesCollector : public rocksdb::TablePropertiesCollector {
 public:
  explicit NotesCollector(bool hasRecords) : hasRecords_(hasRecords) {}
  const char* Name() const override { return kProperty; }

  rocksdb::Status AddUserKey(const Slice& key, const Slice& value, rocksdb::EntryType type, rocksdb::SequenceNumber, uint64_t) override {
    if (key.size() <= kTimestampBytes || (!hasRecords_ && key[0] == kRawMode)) return {};
    if (type != rocksdb::kEntryPut && type != rocksdb::kEntryDelete) return {};
    if (first_.empty()) first_ = key.ToString();
    last_.assign(key.data(), key.size());
    const char* ts = key.data() + key.size() - kTimestampBytes;
    if (type == rocksdb::kEntryDelete) {
      notes_.deletes++;
      return {};
    }
    notes_.rows++;
    sizes_.Add(1, key.size() + value.size());
    notes_.newestMs = std::max(notes_.newestMs, MsOf(ts));
    if (hasRecords_) Look({key.data(), key.size() - kTimestampBytes}, MsOf(ts), value);
    return {};
  }

  rocksdb::Status Finish(rocksdb::UserCollectedProperties* properties) override {
    std::string text;
    if (notes_.rows + notes_.deletes > 0) {
      text.assign(reinterpret_cast<const char*>(&notes_), sizeof notes_);
      for (const std::string& key : {first_, last_}) {
        const auto length = static_cast<uint32_t>(key.size());
        text.append(reinterpret_cast<const char*>(&length), sizeof length).append(key);
      }
      text.append(reinterpret_cast<const char*>(&sizes_), sizeof sizes_);
    }
    (*properties)[kProperty] = std::move(text);
    return {};
  }

  rocksdb::UserCollectedProperties GetReadableProperties() const override { return {}; }

 private:
  void Look(const Slice& engineKey, uint64_t commitMs, const Slice& value) {
    WriteRecord record;
    if (!record.Parse(value)) return;
    if (engineKey != Slice(engineKey_)) {
      engineKey_.assign(engineKey.data(), engineKey.size());
      newerMs_ = 0;
    }
    if (newerMs_ > 0 || record.type() != WriteRecord::kPut) {
      notes_.Hide(newerMs_ > 0 ? newerMs_ : commitMs);
      sizes_.hiddenBytes += engineKey.size() + kTimestampBytes + value.size();
      if (record.isData() && !record.hasShortValue()) sizes_.hiddenLong++;
    }
    if (record.isData()) newerMs_ = commitMs;
  }

  const bool hasRecords_;
  Notes notes_;
  Sizes sizes_;
  std::string first_;
  std::string last_;
  std::string engineKey_;
  /** Of the next newer change of the same key. */
  uint64_t newerMs_ = 0;
};

class NotesFactory : public rocksdb::TablePropertiesCollectorFactory {
 public:
  explicit NotesFactory(bool hasRecords) : hasRecords_(hasRecords) {}
  const char* Name() const override { return kProperty; }
  rocksdb::TablePropertiesCollector* CreateTablePropertiesCollector(Context) override { return new NotesCollector(hasRecords_); }

 private:
  const bool hasRecords_;
};

struct File {
  int level = 0;
  uint64_t bornAt = 0;
  Notes notes;
  Sizes sizes;
  KeyRange range;
};

/** @returns false: it has no versioned rows, or was written by a version that took no notes */
bool Read(const std::string& text, const rocksdb::TableProperties& table, File* file) {
  if (text.size() < sizeof(Notes) + 8) return false;
  std::memcpy(&file->notes, text.data(), sizeof(Notes));
  size_t at = sizeof(Notes);
  for (std::string* key : {&file->range.start, &file->range.end}) {
    if (text.size() < at + 4) return false;
    const size_t length = Load<uint32_t>(text.data() + at);
    if (text.size() - at - 4 < length) return false;
    key->assign(text, at + 4, length);
    at += 4 + length;
  }
  if (text.size() - at >= sizeof(Sizes)) {
    std::memcpy(&file->sizes, text.data() + at, sizeof(Sizes));
  } else {
    file->sizes.hiddenLong = file->notes.hidden;
    file->sizes.Add(file->notes.rows, (table.raw_key_size + table.raw_value_size) / std::max<uint64_t>(1, table.num_entries) * file->notes.rows);
  }
  return true;
}

std::vector<File> FilesOf(const Engine& engine, size_t family) {
  std::vector<File> files;
  rocksdb::TablePropertiesCollection tables;
  if (!engine.db()->GetPropertiesOfAllTables(engine.Family(static_cast<int32_t>(family)), &tables).ok()) return files;
  std::unordered_map<std::string, const rocksdb::TableProperties*> byName;
  for (const auto& [path, properties] : tables) byName[path.substr(path.rfind('/') + 1)] = properties.get();
  std::vector<rocksdb::LiveFileMetaData> live;
  engine.db()->GetLiveFilesMetaData(&live);
  for (const auto& one : live) {
    const auto table = byName.find(one.name.substr(one.name.rfind('/') + 1));
    if (table == byName.end()) continue;
    const auto notes = table->second->user_collected_properties.find(kProperty);
    File file;
    file.level = one.level;
    file.bornAt = one.file_creation_time;
    if (notes != table->second->user_collected_properties.end() && Read(notes->second, *table->second, &file)) {
      files.push_back(std::move(file));
    }
  }
  return files;
}

bool Overlap(const KeyRange& left, const KeyRange& right) { return left.start <= right.end && right.start <= left.end; }

/** Ignores timestamps, which differ between a commit record and its long value. */
bool OverlapInKeys(const KeyRange& left, const KeyRange& right) {
  const auto keyOf = [](const std::string& row) { return Slice(row.data(), row.size() - std::min(row.size(), kTimestampBytes)); };
  return keyOf(left.start).compare(keyOf(right.end)) <= 0 && keyOf(right.start).compare(keyOf(left.end)) <= 0;
}

/**
 * Versions of one key in several files hide each other, and no file's notes say so. They meet on their way down; the top level, where nothing
 * comes any more that would push them, is merged once all of it is old.
 */
bool IsLeftAbove(const File& file, const std::vector<File>& files, uint64_t horizonMs) {
  if (file.level > 0 || file.notes.newestMs > horizonMs) return false;
  return std::any_of(files.begin(), files.end(), [&](const File& other) { return &other != &file && Overlap(file.range, other.range); });
}

/**
 * Whether compacting `file` may free a large share of the bytes in its range, however few rows it drops. A commit record does not have the
 * size of its long value, nor a tombstone that of its row: they are assumed to be the largest of the range.
 * @param values  the files of CF default
 */
bool MayFreeManyBytes(const File& file, size_t family, const std::vector<File>& values, uint64_t horizonMs) {
  const double due = static_cast<double>(file.notes.HiddenAt(horizonMs)) / static_cast<double>(std::max<uint64_t>(1, file.notes.hidden));
  if (family == kFamilyWrite && due * static_cast<double>(file.sizes.hiddenBytes * kUselessShare) > file.sizes.Total()) return true;
  const double dead = family == kFamilyWrite ? due * static_cast<double>(file.sizes.hiddenLong) : static_cast<double>(file.notes.deletes);
  if (dead == 0) return false;
  Sizes sizes;
  for (const File& other : values) {
    if (!OverlapInKeys(file.range, other.range)) continue;
    for (const Sizes::Bucket& bucket : other.sizes.buckets) sizes.Add(bucket.rows, bucket.bytes);
  }
  return sizes.Largest(dead) * kUselessShare > sizes.Total() + (family == kFamilyWrite ? file.sizes.Total() : 0);
}

}  // namespace

std::shared_ptr<rocksdb::TablePropertiesCollectorFactory> NewVersionNotesFactory(size_t family) {
  return std::make_shared<NotesFactory>(family == kFamilyWrite);
}

bool FindUntidy(const Engine& engine, size_t family, uint64_t horizonMs, uint64_t bornBefore, KeyRange* range) {
  const std::vector<File> files = FilesOf(engine, family);
  const std::vector<File> values = family == kFamilyDefault ? files : FilesOf(engine, kFamilyDefault);
  const File* worst = nullptr;
  uint64_t most = 0;
  for (const File& file : files) {
    if (file.bornAt >= bornBefore) continue;
    const uint64_t useless = file.notes.HiddenAt(horizonMs) + file.notes.deletes;
    const bool isWorthIt = useless > 0 && (useless * kUselessShare >= file.notes.rows + file.notes.deletes ||
                                           MayFreeManyBytes(file, family, values, horizonMs));
    if (!isWorthIt && !(family == kFamilyWrite && IsLeftAbove(file, files, horizonMs))) continue;
    if (worst != nullptr && useless <= most) continue;
    worst = &file;
    most = useless;
  }
  if (worst == nullptr) return false;
  *range = worst->range;
  return true;
}

}  // namespace karst
