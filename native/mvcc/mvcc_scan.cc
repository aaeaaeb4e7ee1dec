// A page of rows at a timestamp, in either direction.
//
// Locks come and go with every commit, and each leaves a deleted row in CF lock; live ones are few. So the versions of some keys
// are read first, and then locks are looked for among these keys alone: where it is known which there may be, one by one, else by
// walking. If there are any, the same keys are read once more, with them.
#include <algorithm>
#include <optional>

#include "key_positions.h"
#include "mvcc_reader.h"
#include "skipping_rows.h"

namespace karst {
namespace {

Slice EngineKeyOf(const Slice& versionKey) { return {versionKey.data(), versionKey.size() - std::min(versionKey.size(), kTimestampBytes)}; }

struct HeldLock {
  std::string engineKey;
  std::string record;
};

class Scan {
 public:
  Scan(RecordSource& source, const ReadRequest& request, const Slice& start, const Slice& end, const Sink& sink)
      : source_(source), knobs_(source.engine().knobs()),
        request_(request), isReverse_(request.Has(ReadRequest::kReverse)), farEnd_((isReverse_ ? start : end).ToString()),
        reader_(source, request), keys_(source, kFamilyWrite, start.ToString(), end.ToString(), request.ts), answer_(sink),
        from_((isReverse_ ? end : start).ToString()) {}

  int32_t Run();

 private:
  /** What a second reading of the same keys takes back. */
  struct Progress {
    uint32_t keys = 0;
    uint32_t visible = 0;
    uint64_t bytes = 0;
  };

  bool Walk(bool isBounded);
  bool FindLocks();
  bool WalkLocks(SkippingRows& rows, const std::string& low, const std::string& high);
  bool LookAtLocks(const std::vector<std::string>& keys, bool hasMore);
  bool CollectLocks(SkippingRows& rows, const std::string& from, bool isDownwards);
  KeyReader::Found Read(const HeldLock* lock, bool hasVersions);
  bool Take(KeyReader::Found found, const HeldLock* lock);
  void Leave();
  bool End(std::string resume) {
    resume_ = std::move(resume);
    return true;
  }
  bool Damaged(const Slice& key) {
    source_.FailRecord("not a key of records", key);
    return true;
  }
  int32_t Finish(uint32_t flags) {
    keys_.Remember();
    return answer_.Finish(flags, 0, reader_.totalVersions, resume_);
  }

  /** Where somebody goes on who is through with the key: upwards at this place, downwards below it. */
  std::string Behind(const Slice& engineKey) const { return isReverse_ ? engineKey.ToString() : PastVersions(engineKey); }
  /** Where somebody goes on who has the key still before him. */
  std::string Before(const Slice& engineKey) const { return isReverse_ ? PastVersions(engineKey) : engineKey.ToString(); }
  /** Where he stands who comes to the key that is being read. */
  std::string Here() const { return previousKey_.empty() ? from_ : Behind(previousKey_); }
  bool IsInside(const Slice& engineKey) const {
    return isReverse_ ? engineKey.compare(seen_) >= 0 : seen_.empty() || engineKey.compare(seen_) < 0;
  }

  RecordSource& source_;
  const EngineKnobs& knobs_;
  const ReadRequest& request_;
  const bool isReverse_;
  const std::string farEnd_;
  KeyReader reader_;
  /** Stands on a version of the next key: upwards the newest, downwards the oldest. */
  SkippingRows keys_;
  /** Downwards the versions of a key are read apart from the walk. */
  std::optional<Rows> versions_;
  RowsAnswer answer_;
  Progress progress_;

  /** Keys are read from here up to `seen_`, with the locks that are there. */
  std::string from_;
  std::string seen_;
  std::vector<HeldLock> locks_;
  bool isAtFarEnd_ = false;
  /** Deleted rows: the page ends at `seen_`. */
  bool isTired_ = false;

  std::string engineKey_;
  std::string previousKey_;
  std::string userKey_;
  std::string resume_;
  bool isConflict_ = false;
};

int32_t Scan::Run() {
  for (;;) {
    const Progress before = progress_;
    const RowsAnswer::Mark mark = answer_.mark();
    const uint32_t versionsBefore = reader_.totalVersions;
    locks_.clear();
    bool isOver = Walk(false);
    if (request_.isolation != ReadRequest::kCommitted && FindLocks()) {
      progress_ = before;
      answer_.Restore(mark);
      reader_.totalVersions = versionsBefore;
      isOver = Walk(true);
    }
    if (source_.isOver()) return 0;
    if (isConflict_) return Finish(RowsAnswer::kConflict);
    if (isOver) return Finish(RowsAnswer::kResume);
    if (isAtFarEnd_) return Finish(0);
    from_ = seen_;
    if (!isTired_) continue;
    resume_ = seen_;
    return Finish(RowsAnswer::kResume);
  }
}

/**
 * Reads keys from `from_` on, with `locks_`.
 *
 * @param isBounded  up to `seen_`; else some, and `seen_` says how far it came
 * @returns          the page is over
 */
bool Scan::Walk(bool isBounded) {
  keys_.ForgetHidden();
  keys_.Start(from_, isReverse_);
  // A page that began among the deleted versions of one key gets behind them, or nobody ever would.
  while (!keys_.stoppedAt().empty() && Before(EngineKeyOf(keys_.stoppedAt())) == from_) keys_.GoOn();
  previousKey_.clear();
  resume_.clear();
  isConflict_ = false;
  const HeldLock* lock = locks_.data();
  const HeldLock* const locksEnd = lock + locks_.size();
  for (uint32_t looked = 0;; looked++) {
    // The first walk may have jumped over an empty range that is gone by now, and the second one must get as far.
    while (isBounded && !keys_.stoppedAt().empty() && IsInside(EngineKeyOf(keys_.stoppedAt()))) keys_.GoOn();
    const bool isThere = keys_.valid() && (!isBounded || IsInside(EngineKeyOf(keys_.key())));
    if (!isBounded && (!isThere || looked == knobs_.scanKeys)) {
      isAtFarEnd_ = !isThere && keys_.stoppedAt().empty();
      isTired_ = !isThere && !isAtFarEnd_;
      if (isAtFarEnd_) seen_ = farEnd_;
      else seen_ = isTired_ ? Before(EngineKeyOf(keys_.stoppedAt())) : Here();
      return false;
    }
    if (!isThere && lock == locksEnd) return false;
    if (isThere && keys_.key().size() <= kTimestampBytes) return Damaged(keys_.key());
    const int order = lock == locksEnd ? 1 : !isThere ? -1 : Slice(lock->engineKey).compare(EngineKeyOf(keys_.key())) * (isReverse_ ? -1 : 1);
    const HeldLock* held = order <= 0 ? lock++ : nullptr;
    const Slice engineKey = held != nullptr ? Slice(held->engineKey) : EngineKeyOf(keys_.key());
    engineKey_.assign(engineKey.data(), engineKey.size());
    const bool isOver = progress_.keys == request_.keysMax ? End(Here()) : Take(Read(held, order >= 0), held);
    progress_.keys++;
    if (isOver && !isBounded) {
      isAtFarEnd_ = isTired_ = false;
      seen_ = Behind(engineKey_);
    }
    if (isOver || source_.isOver()) return true;
    if (order >= 0) Leave();
    previousKey_.swap(engineKey_);
  }
}

KeyReader::Found Scan::Read(const HeldLock* lock, bool hasVersions) {
  if (lock != nullptr) {
    if (!DecodeKey(engineKey_, &userKey_)) Damaged(engineKey_);
    const KeyReader::Met met = reader_.Meet(userKey_, lock->record);
    if (met != KeyReader::Met::kPass) keys_.EndRun();
    if (met == KeyReader::Met::kBlocks) return KeyReader::kLocked;
    if (met == KeyReader::Met::kCommitted) return reader_.ReadLock(engineKey_, lock->record);
  }
  if (!hasVersions) return KeyReader::kNothing;
  if (isReverse_) reader_.SeekNewest(versions_ ? *versions_ : versions_.emplace(source_), engineKey_);
  const KeyReader::Found found = reader_.ReadVersions(versions_ ? *versions_ : keys_, engineKey_);
  if (found == KeyReader::kNothing) keys_.PassEmpty(engineKey_, reader_.newestTs());
  else keys_.EndRun();
  return found;
}

/** @returns the page is over */
bool Scan::Take(KeyReader::Found found, const HeldLock* lock) {
  if (found == KeyReader::kNothing) return false;
  if (found == KeyReader::kValue && request_.sampleStep > 1 && progress_.visible++ % request_.sampleStep != 0) return false;
  if (!DecodeKey(engineKey_, &userKey_)) return Damaged(engineKey_);
  const bool isValue = found == KeyReader::kValue;
  isConflict_ = !isValue && request_.isolation == ReadRequest::kCommittedCheckTs;
  const Slice told = isValue ? reader_.value() : found == KeyReader::kLocked ? Slice(lock->record) : Slice(reader_.commitTs(), kTimestampBytes);
  progress_.bytes += userKey_.size() + told.size();
  if (!isConflict_ && answer_.count() > 0 && progress_.bytes > request_.bytesMax) return End(Here());
  if (isValue) answer_.AddRow(userKey_, told, request_.Has(ReadRequest::kCommitTs) ? reader_.commitTs() : nullptr);
  else answer_.AddError(userKey_, told);
  if (isConflict_) return true;
  return answer_.count() == request_.count && End(Behind(engineKey_));
}

/** Behind all versions of the key. */
void Scan::Leave() {
  for (uint64_t steps = 0; IsVersionOf(keys_, engineKey_); steps++) {
    if (steps == knobs_.stepsBeforeSeek) {
      if (isReverse_) keys_.SeekBelow(engineKey_);
      else keys_.Seek(PastVersions(engineKey_));
    } else if (isReverse_) {
      keys_.Previous();
    } else {
      keys_.Next();
    }
  }
  keys_.Skip();
}

/** @param keys  that may be locked. @returns whether the keys that were read must be read again */
bool Scan::LookAtLocks(const std::vector<std::string>& keys, bool hasMore) {
  locks_.clear();
  rocksdb::PinnableSlice record;
  size_t bytes = 0;
  for (const std::string& key : keys) {
    if (!source_.Get(kFamilyLock, key, &record)) continue;
    locks_.push_back({key, record.ToString()});
    bytes += key.size() + record.size();
    if (bytes <= knobs_.scanLockBytes || &key == &keys.back()) continue;
    seen_ = Behind(key);
    isTired_ = isAtFarEnd_ = false;
    return true;
  }
  if (!hasMore) return !locks_.empty();
  seen_ = Behind(keys.back());
  isTired_ = isAtFarEnd_ = false;
  return true;
}

/** @returns false: there are more, from the last one on, or from where `rows` stopped */
bool Scan::CollectLocks(SkippingRows& rows, const std::string& from, bool isDownwards) {
  locks_.clear();
  rows.ForgetHidden();
  rows.Start(from, isDownwards);
  for (size_t bytes = 0; rows.valid(); rows.Skip()) {
    rows.EndRun();
    if (locks_.size() == knobs_.scanLocks || bytes > knobs_.scanLockBytes) return false;
    locks_.push_back({rows.key().ToString(), rows.value().ToString()});
    bytes += rows.key().size() + rows.value().size();
    isDownwards ? rows.Previous() : rows.Next();
  }
  return rows.stoppedAt().empty();
}

/**
 * Live locks among the keys that were read. If they are many, or deleted ones are, `seen_` comes nearer.
 *
 * @returns whether these keys must be read again
 */
bool Scan::FindLocks() {
  const std::string& low = isReverse_ ? seen_ : from_;
  const std::string& high = isReverse_ ? from_ : seen_;
  if (source_.isOver() || (!high.empty() && low >= high)) return false;
  std::vector<std::string> keys;
  const LiveLocks::Answer known = source_.FindLocks(low, high, isReverse_, knobs_.scanLocks, &keys);
  if (known != LiveLocks::Answer::kUnknown) return LookAtLocks(keys, known == LiveLocks::Answer::kMore);
  SkippingRows rows(source_, kFamilyLock, low, high, kTsMax);
  const bool isReadAgain = WalkLocks(rows, low, high);
  rows.Remember();
  return isReadAgain;
}

bool Scan::WalkLocks(SkippingRows& rows, const std::string& low, const std::string& high) {
  // Deleted rows of a memtable cost ten times as much on the way down.
  if (isReverse_ && CollectLocks(rows, low, false)) {
    std::reverse(locks_.begin(), locks_.end());
    return !locks_.empty();
  }
  if (CollectLocks(rows, isReverse_ ? high : low, isReverse_)) return !locks_.empty();
  isTired_ = !rows.stoppedAt().empty();
  isAtFarEnd_ = false;
  seen_ = isTired_ ? Before(rows.stoppedAt()) : Behind(locks_.back().engineKey);
  return true;
}

}  // namespace

void ScanRows(RecordSource& source, const ReadRequest& request, const Sink& sink, int32_t* answer) {
  Slice rest = request.rest;
  Slice start;
  Slice end;
  if (!TakeBytes(&rest, &start) || !TakeBytes(&rest, &end) || request.count == 0) {
    return source.Fail(rocksdb::Status::InvalidArgument("a request of records is cut"));
  }
  if (!end.empty() && start.compare(end) >= 0) *answer = RowsAnswer(sink).Finish(0, 0, 0, Slice());
  else *answer = Scan(source, request, start, end, sink).Run();
  source.engine().scans().CountSteps(source.steps());
}

}  // namespace karst
