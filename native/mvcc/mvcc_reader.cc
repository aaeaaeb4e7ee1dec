#include "mvcc_reader.h"

#include <algorithm>
#include <optional>

namespace karst {

bool IsVersionOf(Rows& rows, const Slice& engineKey) {
  const auto isOne = [&engineKey](const Slice& key) {
    return key.size() == engineKey.size() + kTimestampBytes && std::memcmp(key.data(), engineKey.data(), engineKey.size()) == 0;
  };
  while (!rows.stoppedAt().empty() && isOne(rows.stoppedAt())) rows.GoOn();
  return rows.valid() && isOne(rows.key());
}

KeyReader::Met KeyReader::Meet(const Slice& key, const Slice& record) {
  LockRecord lock;
  if (!lock.Parse(record)) {
    source_.FailRecord("not a lock record", key);
    return Met::kPass;
  }
  const auto has = [&lock](const std::vector<uint64_t>& list) {
    return !list.empty() && std::binary_search(list.begin(), list.end(), Load<uint64_t>(lock.startTs()));
  };
  if (request_.isolation == ReadRequest::kCommitted || lock.type() > LockRecord::kDelete) return Met::kPass;
  if (IsSameTs(lock.startTs(), request_.ts) && has(request_.committed)) return Met::kCommitted;
  if (request_.isolation == ReadRequest::kSnapshot && !MayCommitBelow(key, lock)) return Met::kPass;
  if (has(request_.resolved)) return Met::kPass;
  return has(request_.committed) ? Met::kCommitted : Met::kBlocks;
}

bool KeyReader::MayCommitBelow(const Slice& key, const LockRecord& lock) const {
  if (IsNewer(lock.startTs(), request_.ts) || IsNewer(lock.minCommitTs(), request_.ts)) return false;
  const bool isUndecided = IsTsMax(request_.ts) && !lock.usesAsyncCommit() && !request_.Has(ReadRequest::kReplicaRead);
  return !(isUndecided && lock.primary() == key);
}

KeyReader::Found KeyReader::ReadLock(const Slice& engineKey, const Slice& record) {
  LockRecord lock;
  if (!lock.Parse(record) || lock.type() != LockRecord::kPut) return kNothing;
  commitTs_ = nullptr;
  return Value(lock, engineKey);
}

KeyReader::Found KeyReader::ReadCached(const NewestVersions& newest, const Slice& engineKey) {
  WriteRecord record;
  if (!source_.Spend(kCachedSteps) || !record.Parse(newest.record())) return kNothing;
  totalVersions++;
  commitTs_ = newest.commitTs();
  return Value(record, engineKey);
}

void KeyReader::SeekNewest(Rows& rows, const Slice& engineKey, NewestVersions& newest) {
  SeekNewest(rows, engineKey);
  if (IsVersionOf(rows, engineKey)) newest.Offer(engineKey, VersionTs(rows), rows.value());
}

void KeyReader::SeekVersions(Rows& rows, const Slice& engineKey) {
  rows.Seek(VersionKey(engineKey, request_.isolation == ReadRequest::kCommittedCheckTs ? kTsMax : request_.ts));
}

KeyReader::Found KeyReader::ReadVersions(Rows& rows, const Slice& engineKey) {
  newestTs_ = 0;
  for (uint64_t steps = 0; IsVersionOf(rows, engineKey); steps++) {
    if (steps == 0) newestTs_ = TsAt(VersionTs(rows));
    if (!IsNewer(VersionTs(rows), request_.ts)) break;
    if (request_.isolation == ReadRequest::kCommittedCheckTs) {
      commitTs_ = VersionTs(rows);
      return kNewer;
    }
    if (steps < source_.engine().knobs().stepsBeforeSeek) rows.Next();
    else rows.Seek(VersionKey(engineKey, request_.ts));
  }
  while (IsVersionOf(rows, engineKey)) {
    WriteRecord record;
    if (!record.Parse(rows.value())) {
      source_.FailRecord("not a write record", rows.key());
      return kNothing;
    }
    totalVersions++;
    const char* fence = record.gcFence();
    if (fence != nullptr) newestTs_ = std::max(newestTs_, TsAt(fence));
    if (fence != nullptr && !IsTsZero(fence) && !IsNewer(fence, request_.ts)) return kNothing;
    if (record.type() == WriteRecord::kDelete) return kNothing;
    if (record.type() == WriteRecord::kPut) {
      commitTs_ = VersionTs(rows);
      return Value(record, engineKey);
    }
    if (!StepBack(rows, engineKey, record)) return kNothing;
  }
  return kNothing;
}

/** Below a record that changed nothing. @returns false: there is nothing below */
bool KeyReader::StepBack(Rows& rows, const Slice& engineKey, const WriteRecord& record) {
  const char* change = record.lastChange();
  if (change != nullptr && IsTsZero(change)) return false;
  if (change == nullptr || LoadBig32(change + kTimestampBytes) < source_.engine().knobs().changeJumpMin) {
    rows.Next();
    return true;
  }
  const Slice target = VersionKey(engineKey, change);
  rows.Seek(target);
  return rows.valid() && rows.key() == target;
}

/** Of a Put: a commit record, or a lock that counts as one. */
template <typename Record>
KeyReader::Found KeyReader::Value(const Record& record, const Slice& engineKey) {
  value_ = request_.Has(ReadRequest::kKeysOnly) ? Slice() : record.shortValue();
  if (record.hasShortValue() || request_.Has(ReadRequest::kKeysOnly)) return kValue;
  const Slice key = VersionKey(engineKey, record.startTs());
  if (!source_.Get(kFamilyDefault, key, &pinned_)) {
    source_.FailRecord("no value in CF default for", key);
    return kNothing;
  }
  value_ = pinned_;
  return kValue;
}

Slice KeyReader::VersionKey(const Slice& engineKey, const char* ts) {
  versionKey_.assign(engineKey.data(), engineKey.size());
  versionKey_.append(ts, kTimestampBytes);
  return versionKey_;
}

void RowsAnswer::AddError(const Slice& key, const Slice& why) {
  const uint32_t lengths[2] = {static_cast<uint32_t>(key.size()), static_cast<uint32_t>(why.size())};
  error_.append(reinterpret_cast<const char*>(lengths), sizeof lengths);
  error_.append(key.data(), key.size());
  error_.append(why.data(), why.size());
  errors_++;
}

void RowsAnswer::Restore(const Mark& mark) {
  out_.Cut(mark.used);
  error_.resize(mark.errorBytes);
  commitTs_.resize(mark.commitTsBytes);
  rows_ = mark.rows;
  errors_ = mark.errors;
}

int32_t RowsAnswer::Finish(uint32_t flags, uint32_t keysRead, uint32_t totalVersions, const Slice& resume) {
  const uint32_t header[] = {rows_, static_cast<uint32_t>(out_.used() - kHeaderBytes), errors_, keysRead, totalVersions, flags};
  static_assert(sizeof header == kHeaderBytes);
  std::memcpy(out_.Data(), header, sizeof header);
  out_.Append(commitTs_);
  out_.Append(error_);
  out_.Append(resume);
  return out_.Finish();
}

namespace {

/** Keys in the order that was asked: its lock, then its versions. */
void GetKeys(RecordSource& source, NewestVersions& newest, const ReadRequest& request, const Sink& sink, int32_t* answer) {
  KeyReader reader(source, request);
  std::optional<Rows> versions;
  RowsAnswer rows(sink);
  const bool tellsCommitTs = request.Has(ReadRequest::kCommitTs);
  std::string engineKey;
  rocksdb::PinnableSlice lock;
  Slice rest = request.rest;
  uint64_t bytes = 0;
  uint32_t keysRead = 0;
  for (; keysRead < request.count && !source.isOver(); keysRead++) {
    Slice key;
    if (!TakeBytes(&rest, &key)) return source.Fail(rocksdb::Status::InvalidArgument("a request of records is cut"));
    EncodeKey(key, &engineKey);
    KeyReader::Found found = KeyReader::kNothing;
    const bool isLocked = request.isolation != ReadRequest::kCommitted && source.GetLock(engineKey, &lock);
    const KeyReader::Met met = isLocked ? reader.Meet(key, lock) : KeyReader::Met::kPass;
    if (met == KeyReader::Met::kBlocks) {
      found = KeyReader::kLocked;
    } else if (met == KeyReader::Met::kCommitted) {
      found = reader.ReadLock(engineKey, lock);
    } else if (newest.Find(engineKey, request.ts)) {
      found = reader.ReadCached(newest, engineKey);
    } else {
      if (!versions) versions.emplace(source);
      if (newest.accepts()) reader.SeekNewest(*versions, engineKey, newest);
      else reader.SeekVersions(*versions, engineKey);
      found = reader.ReadVersions(*versions, engineKey);
    }
    const Slice told = found == KeyReader::kNothing  ? Slice()
                       : found == KeyReader::kValue  ? reader.value()
                       : found == KeyReader::kLocked ? Slice(lock)
                                                     : Slice(reader.commitTs(), kTimestampBytes);
    if (found != KeyReader::kNothing) bytes += key.size() + told.size();
    if ((keysRead > 0 || request.Has(ReadRequest::kContinued)) && bytes > request.bytesMax) break;
    if (found == KeyReader::kValue) rows.AddRow(key, told, tellsCommitTs ? reader.commitTs() : nullptr);
    else if (found != KeyReader::kNothing) rows.AddError(key, told);
  }
  *answer = rows.Finish(0, keysRead, reader.totalVersions, Slice());
}

}  // namespace

Failure ReadRecords(const Engine& engine, const rocksdb::ReadOptions& options, const EngineSnapshot* snapshot, const Slice& data,
                    const std::atomic<bool>* cancelled, const Sink& sink, int32_t* answer) {
  ReadRequest request;
  if (!request.Parse(reinterpret_cast<const uint8_t*>(data.data()), data.size())) {
    return Failure::Of(Code::invalid, "not a request of records");
  }
  RecordSource source(engine, options, cancelled, snapshot);
  if (request.Has(ReadRequest::kOnce)) source.ScanOnce();
  NewestVersions newest(engine, options);
  if (request.kind == ReadRequest::kGet) GetKeys(source, newest, request, sink, answer);
  else if (request.kind == ReadRequest::kScan) ScanRows(source, request, sink, answer);
  else if (request.kind == ReadRequest::kNewer) ScanNewer(source, options, request, sink, answer);
  else if (request.kind == ReadRequest::kChanges) ReadChanges(source, request, sink, answer);
  else Prefetch(source, newest, request, sink, answer);
  return source.Outcome(answer);
}

}  // namespace karst
