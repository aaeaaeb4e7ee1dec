#include "version_notes.h"

#include <algorithm>

#include "../common/bytes.h"
#include "mvcc_record.h"

namespace karst {
namespace {

const char* const kProperty = "karst.versions";
/** Keys of raw rows begin with it, in CF default beside the values of transactions (rawkv/codec.ts). */
constexpr char kRawMode = 'r';
constexpr unsigned kLogicalBits = 18;

uint64_t MsOf(const char* ts) { return ~__builtin_bswap64(Load<uint64_t>(ts)) >> kLogicalBits; }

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
  VersionCounts notes_;
  RowSizes sizes_;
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

}  // namespace

std::shared_ptr<rocksdb::TablePropertiesCollectorFactory> NewVersionNotesFactory(size_t family) {
  return std::make_shared<NotesFactory>(family == kFamilyWrite);
}

VersionNotes VersionNotesOf(const TableFile& file) {
  VersionNotes notes;
  const std::string* text = file.Property(kProperty);
  if (text == nullptr || text->size() < sizeof(VersionCounts)) return notes;
  std::memcpy(&notes.counts, text->data(), sizeof(VersionCounts));
  size_t at = sizeof(VersionCounts);
  for (int key = 0; key < 2; key++) {
    if (text->size() < at + 4) return {};
    at += 4 + static_cast<size_t>(Load<uint32_t>(text->data() + at));
  }
  if (text->size() >= at + sizeof(RowSizes)) {
    std::memcpy(&notes.sizes, text->data() + at, sizeof(RowSizes));
  } else {
    const rocksdb::TableProperties& table = *file.properties;
    notes.sizes.hiddenLong = notes.counts.hidden;
    notes.sizes.Add(notes.counts.rows, (table.raw_key_size + table.raw_value_size) / std::max<uint64_t>(1, table.num_entries) * notes.counts.rows);
  }
  return notes;
}

}  // namespace karst
