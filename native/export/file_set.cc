#include "file_set.h"

#include <algorithm>

#include "../common/keyspace.h"

namespace karst::exporting {
namespace {

/** TiKV keeps a longer value in CF default. */
constexpr size_t kTikvShortValueBytes = 255;
/** The mode and the keyspace of a stored key. */
constexpr size_t kKeyspacePrefixBytes = 4;
constexpr size_t kExpiryBytes = 8;
/** karst's raw rows have no versions. TiKV gives timestamp 1 to the rows that it converts from API V1. */
constexpr const char* kRawTs = "\xff\xff\xff\xff\xff\xff\xff\xfe";

uint64_t LoadBig64(const char* at) { return __builtin_bswap64(Load<uint64_t>(at)); }

std::string Shown(const Slice& key) { return Slice(key.data(), std::min<size_t>(key.size(), 64)).ToString(true); }

/** Fails the export at a valid row that the file format cannot hold. */
void FailRow(RecordSource& source, const char* what, const Slice& key) { source.Fail(rocksdb::Status::InvalidArgument(what, Shown(key))); }

/** CF default also holds the long values of transactions, whose keys end in a timestamp. */
bool IsLongValueKey(const Slice& key) { return key.size() % (kKeyGroup + 1) == kTimestampBytes; }

ReadRequest KeysAt(const char* ts) {
  ReadRequest request;
  request.flags = ReadRequest::kKeysOnly;
  request.ts = ts;
  return request;
}

}  // namespace

FileSet::FileSet(const FileSpec& spec)
    : spec_(spec), files_{{{spec.compression, false}, {spec.compression, true}, {spec.compression, true}}} {}

void FileSet::Step(RecordSource& source, const std::string& start, const std::string& end, uint64_t stepBytes) {
  const ReadRequest now = KeysAt(spec_.timestamps.data());
  const ReadRequest before = KeysAt(spec_.timestamps.data() + kTimestampBytes);
  Rows rows(source, isRaw() ? kFamilyDefault : kFamilyWrite, start, end);
  Readers readers{source, rows, std::nullopt, {source, now}, {source, before}, end};
  bytesRead_ = 0;
  resume_.clear();
  for (rows.Seek(start); !source.isOver() && (rows.valid() || !rows.stoppedAt().empty());) {
    // The iterator pauses in a long run of tombstones. The step ends behind the key at which it paused.
    const bool isPaused = !rows.stoppedAt().empty();
    const Slice key = isPaused ? Slice(rows.stoppedAt()) : rows.key();
    engineKey_.assign(key.data(), key.size() - (isRaw() ? 0 : std::min(key.size(), kTimestampBytes)));
    const bool isSkipped = isRaw() && IsLongValueKey(key);
    isFull_ = bytes_ >= spec_.bytesMax || (!isSkipped && !FitsSpace());
    if (isFull_ || bytesRead_ >= stepBytes) {
      resume_ = engineKey_;
      break;
    }
    bytesRead_ += isPaused ? stepBytes : key.size();
    if (!isRaw()) {
      ReadVersions(readers);
      continue;
    }
    while (rows.stoppedAt() == engineKey_) rows.GoOn();
    if (!rows.valid() || rows.key() != engineKey_) continue;
    bytesRead_ += rows.value().size();
    if (!isSkipped) AddRaw(source, rows.value());
    rows.Next();
  }
  // It may pin a block of the engine, which can close between steps.
  pinned_.Reset();
}

/** Must match `spaceOf` in src/backup/spaces.ts. The first eight bytes of an engine key are those of its stored key. */
bool FileSet::FitsSpace() {
  if (!spec_.isNative) return true;
  if (bytes_ == 0) space_.assign(engineKey_, 0, engineKey_[0] == 'r' || engineKey_[0] == 'x' ? kKeyspacePrefixBytes : 1);
  return Slice(engineKey_).starts_with(space_);
}

/** Reads the versions of `engineKey_`, and moves the iterator behind them. */
void FileSet::ReadVersions(Readers& readers) {
  RecordSource& source = readers.source;
  Rows& rows = readers.rows;
  if (!DecodeKey(engineKey_, &storedKey_)) return source.FailRecord("not a transactional key", engineKey_);
  if (spec_.digestKeyspace != 0 && HasKeyspace(storedKey_)) SetKeyspace(&storedKey_, spec_.digestKeyspace - 1);
  const char* sinceTs = spec_.timestamps.data() + kTimestampBytes;
  const bool isIncremental = !IsTsZero(sinceTs);
  const bool exists = readers.now.ReadVersions(rows, engineKey_) == KeyReader::kValue;
  WriteRecord record;
  // A leader that had collected a Delete wrote Lock records that point to no change, and the read stopped there. This replica's safe
  // point may be lower, so that the export needs the Delete.
  while (isIncremental && IsVersionOf(rows, engineKey_) && IsNewer(VersionTs(rows), sinceTs) && record.Parse(rows.value()) &&
         !record.isData()) {
    bytesRead_ += rows.value().size();
    rows.Next();
  }
  // The iterator is on the record that decided the read, if there is one.
  const bool isChanged = IsVersionOf(rows, engineKey_) && record.Parse(rows.value()) && IsNewer(VersionTs(rows), sinceTs);
  const bool isDeleted = isChanged && isIncremental && record.type() == WriteRecord::kDelete;
  std::array<char, 2 * kTimestampBytes> deletedAt{};
  if (isDeleted) {
    std::copy_n(VersionTs(rows), kTimestampBytes, deletedAt.begin());
    std::copy_n(record.startTs(), kTimestampBytes, deletedAt.begin() + kTimestampBytes);
  }
  if (spec_.isNative && exists) digests_[0].AddVersion(storedKey_, {VersionTs(rows), kTimestampBytes}, &digests_[3]);
  const char* onlyTs = sinceTs + kTimestampBytes;
  if (exists && isChanged && (IsTsZero(onlyTs) || IsSameTs(VersionTs(rows), onlyTs))) AddPut(readers, record);
  const bool existed = spec_.isNative && isIncremental && readers.before.ReadVersions(rows, engineKey_) == KeyReader::kValue;
  if (isDeleted && (existed || !spec_.isNative)) AddDelete(source, deletedAt.data(), deletedAt.data() + kTimestampBytes);
  if (existed) digests_[1].AddVersion(storedKey_, {VersionTs(rows), kTimestampBytes}, &digests_[4]);
  for (uint64_t steps = 0; IsVersionOf(rows, engineKey_); steps++) {
    bytesRead_ += rows.value().size();
    if (steps < source.engine().knobs().stepsBeforeSeek) rows.Next();
    else rows.Seek(engineKey_ + std::string(kTimestampBytes + 1, '\xff'));
  }
}

void FileSet::AddPut(Readers& readers, const WriteRecord& record) {
  Slice value = record.shortValue();
  if (!TranslateTxnKey(readers.source) || (!record.hasShortValue() && !FindValue(readers, record.startTs(), &value))) return;
  const bool isShort = value.size() <= kTikvShortValueBytes;
  BeginRecord('P', record.startTs());
  if (isShort) record_.append({'v', static_cast<char>(value.size())}).append(value.data(), value.size());
  else Put(readers.source, kDefault, record.startTs(), value);
  Put(readers.source, kWrite, VersionTs(readers.rows), record_);
  Count(isShort ? kWrite : kDefault, clientKey_, value);
}

/** Long values lie in the order of their keys, so an iterator reads each block once. */
bool FileSet::FindValue(Readers& readers, const char* startTs, Slice* value) {
  scratchKey_.assign(engineKey_).append(startTs, kTimestampBytes);
  if (!readers.values) readers.values.emplace(readers.source, kFamilyDefault, std::string(), readers.end);
  Rows& values = *readers.values;
  const uint64_t stepsMax = readers.source.engine().knobs().stepsBeforeSeek;
  for (uint64_t steps = 0; steps < stepsMax && values.valid() && values.key().compare(scratchKey_) < 0; steps++) values.Next();
  if (!values.valid() || values.key() != scratchKey_) values.Seek(scratchKey_);
  if (values.valid() && values.key() == scratchKey_) {
    *value = values.value();
  } else if (readers.source.Get(kFamilyDefault, scratchKey_, &pinned_)) {
    *value = pinned_;
  } else {
    readers.source.FailRecord("no value in CF default for", scratchKey_);
    return false;
  }
  bytesRead_ += value->size();
  return true;
}

void FileSet::AddDelete(RecordSource& source, const char* commitTs, const char* startTs) {
  if (!TranslateTxnKey(source)) return;
  const Part part = spec_.isNative ? kDeletes : kWrite;
  BeginRecord('D', startTs);
  Put(source, part, commitTs, record_);
  Count(part, clientKey_, Slice(), true);
}

/** @param stored  value ‖ [expiry] ‖ flags, which is also TiKV's format in API V2 */
void FileSet::AddRaw(RecordSource& source, const Slice& stored) {
  const size_t flags = stored.empty() ? SIZE_MAX : static_cast<uint8_t>(stored[stored.size() - 1]);
  if (flags > 1 || stored.size() < 1 + flags * kExpiryBytes) return source.FailRecord("not a raw value at", engineKey_);
  const Slice value(stored.data(), stored.size() - 1 - flags * kExpiryBytes);
  if (flags == 1 && LoadBig64(value.data() + value.size()) <= spec_.nowSeconds) return;
  if (!DecodeKey(engineKey_, &storedKey_) || storedKey_.size() < kKeyspacePrefixBytes) return source.FailRecord("not a raw key", engineKey_);
  if (spec_.digestKeyspace != 0) SetKeyspace(&storedKey_, spec_.digestKeyspace - 1);
  if (spec_.layout == Layout::kRaw || spec_.layout == Layout::kRawV1AsV2) {
    clientKey_ = storedKey_;
    if (spec_.layout == Layout::kRawV1AsV2) clientKey_.replace(0, kKeyspacePrefixBytes, {'r', 0, 0, 0});
    EncodeKey(clientKey_, &scratchKey_);
    fileKey_.assign("z").append(scratchKey_);
    Put(source, kDefault, kRawTs, stored);
  } else {
    clientKey_.assign(storedKey_, kKeyspacePrefixBytes);
    fileKey_.assign("z").append(clientKey_);
    record_.assign(stored.data(), stored.size() - 1);
    // With TTL every value ends in its expiry time, which is 0 if it has none.
    record_.resize(value.size() + (spec_.layout == Layout::kRawV1Ttl ? kExpiryBytes : 0), '\0');
    Put(source, kDefault, nullptr, record_);
  }
  Count(kDefault, clientKey_, spec_.isNative ? stored : value);
}

/** In the V1 view, a stored key is a prefix and the client's key in memcomparable form. */
bool FileSet::TranslateTxnKey(RecordSource& source) {
  if (spec_.layout == Layout::kTxn) {
    clientKey_ = storedKey_;
    fileKey_.assign("z").append(engineKey_);
    return true;
  }
  fileKey_.assign("z").append(storedKey_, std::min(kKeyspacePrefixBytes, storedKey_.size()));
  if (DecodeKey(Slice(fileKey_.data() + 1, fileKey_.size() - 1), &clientKey_)) return true;
  FailRow(source, "not a key of an API V1 client", storedKey_);
  return false;
}

/** TiKV's commit record starts with its type and its start timestamp as a varint. */
void FileSet::BeginRecord(char type, const char* startTs) {
  record_.assign(1, type);
  uint64_t rest = ~LoadBig64(startTs);
  for (; rest >= 0x80U; rest >>= 7U) record_.push_back(static_cast<char>(rest | 0x80U));
  record_.push_back(static_cast<char>(rest));
}

/** @param ts  appended to `fileKey_`; nullptr: nothing is */
void FileSet::Put(RecordSource& source, Part part, const char* ts, const Slice& value) {
  if (spec_.isDigestOnly) return;
  const size_t keyBytes = fileKey_.size();
  if (ts != nullptr) fileKey_.append(ts, kTimestampBytes);
  if (const rocksdb::Status status = files_[part].builder.Put(fileKey_, value); !status.ok()) {
    FailRow(source, status.ToString().c_str(), fileKey_);
  }
  fileKey_.resize(keyBytes);
}

void FileSet::Count(Part part, const Slice& key, const Slice& value, bool isDelete) {
  ExportedFile& file = files_[part];
  file.rows++;
  file.rowBytes += key.size() + value.size();
  bytes_ += storedKey_.size() + value.size();
  if (!spec_.isNative) file.crc64Xor ^= Crc64::Of(key, value);
  else if (!isDelete) digests_[2].Add(key, value);
  if (std::string& first = firstKeys_[isDelete ? 1 : 0]; first.empty()) first = storedKey_;
}

rocksdb::Status FileSet::Finish() {
  for (ExportedFile& file : files_) {
    if (const rocksdb::Status status = file.builder.Finish(&file.bytes); !status.ok()) {
      return rocksdb::Status::InvalidArgument(status.ToString());
    }
  }
  return rocksdb::Status::OK();
}

}  // namespace karst::exporting
