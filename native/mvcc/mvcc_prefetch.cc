// What a command must see of its keys before it decides. The reference, and what each part is for: src/mvcc/prefetch.ts.
#include <algorithm>
#include <optional>

#include "mvcc_reader.h"

namespace karst {
namespace {

enum Part : uint32_t { kVersions = 1, kNewestValue = 2, kValueAt = 4 };
constexpr uint8_t kNoRow = 0xff;

/** The few versions of a key that can matter, whatever number there is. */
class KeyVersions {
 public:
  enum Role { kNewest, kNewestCommit, kData, kOwn, kAtStart, kDataAfterStart, kRoles };
  struct Row {
    char commitTs[kTimestampBytes];
    std::string record;
  };

  KeyVersions() { std::fill_n(slotOf_, kRoles, kNoRow); }

  /** The version that is meant from now on. */
  void Arrive(const char* commitTs, const Slice& record) {
    commitTs_ = commitTs;
    record_ = record;
    slot_ = kNoRow;
  }
  void Keep(Role role) {
    if (slot_ == kNoRow) {
      slot_ = 0;
      while (std::find(slotOf_, slotOf_ + kRoles, slot_) != slotOf_ + kRoles) slot_++;
      std::memcpy(slots_[slot_].commitTs, commitTs_, kTimestampBytes);
      slots_[slot_].record.assign(record_.data(), record_.size());
    }
    slotOf_[role] = slot_;
  }
  void KeepFirst(Role role) {
    if (!Has(role)) Keep(role);
  }
  bool Has(Role role) const { return slotOf_[role] != kNoRow; }
  const Row& Get(Role role) const { return slots_[slotOf_[role]]; }

  /** From the newest to the newest Put or Delete. */
  uint64_t versionsToData = 0;

 private:
  /** One more than can be in use. */
  Row slots_[kRoles + 1];
  uint8_t slotOf_[kRoles];
  uint8_t slot_ = kNoRow;
  const char* commitTs_ = nullptr;
  Slice record_;
};

struct KeyRead {
  uint32_t parts = 0;
  const char* startTs = nullptr;
  const char* valueTs = nullptr;
  Slice engineKey;

  bool Take(Slice* from) {
    if (from->size() < 20) return false;
    parts = Load<uint32_t>(from->data());
    startTs = from->data() + 4;
    valueTs = from->data() + 12;
    from->remove_prefix(20);
    return TakeBytes(from, &engineKey);
  }
};

std::string VersionKey(const Slice& engineKey, const char* ts) {
  std::string key;
  key.reserve(engineKey.size() + kTimestampBytes);
  return key.append(engineKey.data(), engineKey.size()).append(ts, kTimestampBytes);
}

/** What FindVersions finds when the newest record is a Put at or below the start timestamp. */
void TakeCached(RecordSource& source, const NewestVersions& newest, const KeyRead& read, KeyVersions* found) {
  WriteRecord record;
  if (!source.Spend(kCachedSteps) || !record.Parse(newest.record())) return;
  found->Arrive(newest.commitTs(), newest.record());
  for (const auto role : {KeyVersions::kNewest, KeyVersions::kNewestCommit, KeyVersions::kData, KeyVersions::kAtStart}) found->Keep(role);
  if (IsSameTs(record.startTs(), read.startTs)) found->Keep(KeyVersions::kOwn);
  found->versionsToData = 1;
}

void FindVersions(RecordSource& source, Rows& rows, NewestVersions& newest, const KeyRead& read, KeyVersions* found) {
  rows.Seek(VersionKey(read.engineKey, kTsMax));
  // A row that is only ever read with a lock gets into the cache here.
  if ((read.parts & kNewestValue) && IsVersionOf(rows, read.engineKey)) newest.Offer(read.engineKey, VersionTs(rows), rows.value());
  for (; IsVersionOf(rows, read.engineKey); rows.Next()) {
    WriteRecord record;
    if (!record.Parse(rows.value())) return source.FailRecord("not a write record", rows.key());
    const bool isAbove = IsNewer(VersionTs(rows), read.startTs);
    found->Arrive(VersionTs(rows), rows.value());
    found->KeepFirst(KeyVersions::kNewest);
    if (record.type() != WriteRecord::kRollback) found->KeepFirst(KeyVersions::kNewestCommit);
    if (!found->Has(KeyVersions::kData)) found->versionsToData++;
    if (record.isData()) found->KeepFirst(KeyVersions::kData);
    if (record.isData() && isAbove) found->Keep(KeyVersions::kDataAfterStart);
    if (IsSameTs(record.startTs(), read.startTs)) found->Keep(KeyVersions::kOwn);
    if (isAbove) continue;
    found->KeepFirst(KeyVersions::kAtStart);
    if (found->Has(KeyVersions::kData)) return;
    const char* change = record.lastChange();
    if (change == nullptr) continue;
    found->versionsToData += LoadBig32(change + kTimestampBytes);
    if (IsTsZero(change)) return;
    const std::string target = VersionKey(read.engineKey, change);
    rows.Seek(target);
    if (!rows.valid() || rows.key() != Slice(target)) return;
    found->Arrive(VersionTs(rows), rows.value());
    return found->Keep(KeyVersions::kData);
  }
}

/** Where the value is that was asked for; empty: nowhere. */
std::string ValueKey(RecordSource& source, const KeyRead& read, const KeyVersions& versions) {
  if (read.parts & kValueAt) return VersionKey(read.engineKey, read.valueTs);
  if (!(read.parts & kNewestValue) || !versions.Has(KeyVersions::kData)) return {};
  WriteRecord record;
  if (!record.Parse(versions.Get(KeyVersions::kData).record)) source.FailRecord("not a write record", read.engineKey);
  else if (record.type() == WriteRecord::kPut && !record.hasShortValue()) return VersionKey(read.engineKey, record.startTs());
  return {};
}

class PrefetchAnswer {
 public:
  explicit PrefetchAnswer(const Sink& sink) : out_(sink) {}

  /** @param lock, value  nullptr: there is none */
  void Add(const KeyRead& read, const rocksdb::PinnableSlice* lock, const KeyVersions& versions, const std::string& valueKey,
           const rocksdb::PinnableSlice* value) {
    const size_t at = out_.used();
    out_.Grow(kHeaderBytes);
    if (lock != nullptr) out_.Append(*lock);
    uint8_t header[kHeaderBytes];
    Store<int32_t>(header, lock == nullptr ? kNone : static_cast<int32_t>(lock->size()));
    Store<uint32_t>(header + 4, static_cast<uint32_t>(std::min<uint64_t>(versions.versionsToData, UINT32_MAX)));
    uint8_t rows = 0;
    for (int role = 0; role < KeyVersions::kRoles; role++) {
      header[8 + role] = kNoRow;
      if (!versions.Has(static_cast<KeyVersions::Role>(role))) continue;
      const KeyVersions::Row& row = versions.Get(static_cast<KeyVersions::Role>(role));
      for (int earlier = 0; earlier < role && header[8 + role] == kNoRow; earlier++) {
        if (header[8 + earlier] != kNoRow && &versions.Get(static_cast<KeyVersions::Role>(earlier)) == &row) header[8 + role] = header[8 + earlier];
      }
      if (header[8 + role] != kNoRow) continue;
      header[8 + role] = rows++;
      out_.AppendRow(VersionKey(read.engineKey, row.commitTs), row.record);
    }
    header[14] = rows;
    header[15] = value != nullptr ? 1 : 0;
    if (value != nullptr) out_.AppendRow(valueKey, *value);
    std::memcpy(out_.Data() + at, header, kHeaderBytes);
  }

  size_t used() const { return out_.used(); }
  int32_t Finish() const { return out_.Finish(); }

 private:
  static constexpr size_t kHeaderBytes = 16;
  Output out_;
};

}  // namespace

void Prefetch(RecordSource& source, NewestVersions& newest, const ReadRequest& request, const Sink& sink, int32_t* answer) {
  PrefetchAnswer out(sink);
  // A commit looks at locks alone, and an iterator costs as much as they do.
  std::optional<Rows> rows;
  Slice rest = request.rest;
  rocksdb::PinnableSlice lock;
  rocksdb::PinnableSlice value;
  for (uint32_t i = 0; i < request.count && !source.isOver(); i++) {
    KeyRead read;
    if (!read.Take(&rest)) return source.Fail(rocksdb::Status::InvalidArgument("a request of records is cut"));
    KeyVersions versions;
    const bool isLocked = source.GetLock(read.engineKey, &lock);
    if (read.parts & kVersions) {
      if (newest.Find(read.engineKey, read.startTs)) TakeCached(source, newest, read, &versions);
      else FindVersions(source, rows ? *rows : rows.emplace(source), newest, read, &versions);
    }
    const std::string valueKey = ValueKey(source, read, versions);
    const bool hasValue = !valueKey.empty() && source.Get(kFamilyDefault, valueKey, &value);
    out.Add(read, isLocked ? &lock : nullptr, versions, valueKey, hasValue ? &value : nullptr);
    if (out.used() > kPrefetchBytesMax) return source.Fail(PrefetchTooLarge());
    if (source.isHot() && out.used() > source.engine().knobs().hotPrefetchBytes && i + 1 < request.count) return source.Fail(rocksdb::Status::Incomplete());
  }
  *answer = out.Finish();
}

}  // namespace karst
