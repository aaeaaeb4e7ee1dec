#include "range_scan.h"

#include <algorithm>

#include "../engine/table_reads.h"
#include "../mvcc/key_positions.h"

namespace karst::coprocessor {
namespace {

constexpr size_t kPrefetchBytes = 512;
/** If the page cache has the blocks of so many look-ups, it probably has those of the following ones too. */
constexpr size_t kResidentLookUps = 4;

Slice WithoutTs(const Slice& versionKey) { return {versionKey.data(), versionKey.size() - std::min(versionKey.size(), kTimestampBytes)}; }

/** Neighbouring keys nearly always differ in their last two groups, which saves a call. */
bool IsSameKey(const Slice& left, const Slice& right) {
  const size_t size = left.size();
  if (size != right.size()) return false;
  const auto isSameWord = [&](size_t back) { return Load<uint64_t>(left.data() + size - back) == Load<uint64_t>(right.data() + size - back); };
  return (size < 18 || (isSameWord(9) && isSameWord(18))) && left == right;
}

[[gnu::always_inline]] inline bool IsShortPut(const Slice& record, WriteRecord* write) {
  return write->Parse(record) && write->type() == WriteRecord::kPut && write->hasShortValue() && write->gcFence() == nullptr;
}

}  // namespace

RangeScan::RangeScan(RecordSource& source, const ReadRequest& request, const RangeList& ranges, RowDecoder& decoder, ColumnWriter& out)
    : source_(source), request_(request), ranges_(ranges), decoder_(decoder), out_(out), isReverse_(request.Has(ReadRequest::kReverse)),
      stepsBeforeSeek_(source.engine().knobs().stepsBeforeSeek),
      low_(ranges.start(0).ToString()), high_(ranges.end(ranges.size() - 1).ToString()), reader_(source, request) {}

std::string RangeScan::PositionBefore(const Slice& engineKey) const { return isReverse_ ? PastVersions(engineKey) : engineKey.ToString(); }
std::string RangeScan::PositionAfter(const Slice& engineKey) const { return isReverse_ ? engineKey.ToString() : PastVersions(engineKey); }

RangeScan::Status RangeScan::Run(size_t rowsMax, Position* position) {
  position_ = position;
  rowsMax_ = rowsMax;
  const Status status = ScanRanges();
  if (writes_) writes_->Remember();
  if (locks_) locks_->Remember();
  source_.engine().scans().CountSteps(source_.steps());
  return status;
}

RangeScan::Status RangeScan::ScanRanges() {
  Position* const position = position_;
  for (; !position->isDone(); position->FinishRange()) {
    if (steps_ >= request_.keysMax || source_.isOver()) return kMore;
    const size_t range = position->range();
    const Slice from = position->key();
    const Slice far = position->far();
    if (position->locks == Position::kUnknown || (position->locks == Position::kNext && IsBefore(position->nextLock, from))) FindLock(from);
    const bool mayBeLocked = position->locks == Position::kNext && IsBefore(position->nextLock, far);
    const bool isLookUp = !mayBeLocked && decoder_.IsOneRow(ranges_.start(range), ranges_.end(range)) && from == position->near();
    if (const auto status = isLookUp ? LookUp(ranges_.start(range)) : ScanRange(from, far)) return *status;
    const auto rows = static_cast<uint32_t>(out_.rows());
    rangeEnds_.append(reinterpret_cast<const char*>(&rows), sizeof rows);
  }
  return kDone;
}

/** Reads one unlocked key. Unlike a scan's seek, this skips the files and memtables whose Bloom filters exclude the key. */
std::optional<RangeScan::Status> RangeScan::LookUp(const Slice& engineKey) {
  if (out_.rows() == rowsMax_) return kMore;
  key_.assign(engineKey.data(), engineKey.size());
  steps_++;
  const uint64_t readsBefore = TableReads::ofThread;
  const std::optional<Status> status = Deliver(SeekVersions());
  if (!status && TableReads::ofThread != readsBefore && position_->rangesDone() >= startedRanges_) StartNextLookUps();
  return status;
}

/** After a look-up that missed the block cache. The disk then reads the blocks of the next ones together, instead of one by one. */
void RangeScan::StartNextLookUps() {
  const size_t rangesLeft = ranges_.size() - position_->rangesDone() - 1;
  const size_t count = std::min({size_t{source_.engine().knobs().sliceKeys}, rangesLeft, rowsMax_ - out_.rows()});
  startedRanges_ = position_->rangesDone() + count;
  bool hasMissed = false;
  for (size_t ahead = 1; ahead <= count && (hasMissed || ahead <= kResidentLookUps); ahead++) {
    const size_t range = isReverse_ ? position_->range() - ahead : position_->range() + ahead;
    if (decoder_.IsOneRow(ranges_.start(range), ranges_.end(range))) hasMissed |= source_.StartSeek(ranges_.start(range));
  }
}

std::optional<RangeScan::Status> RangeScan::ScanRange(const Slice& from, const Slice& to) {
  SeekTo(from);
  while (!source_.isOver()) {
    if (!isReverse_) ReadPlainRows(position_->locks == Position::kNext && IsBefore(position_->nextLock, to) ? Slice(position_->nextLock) : to);
    // After a long run of tombstones the iterator pauses on one. That key is read like any other, and counts as a whole batch of work.
    const bool isPaused = !writes_->stoppedAt().empty();
    bool hasVersions = isPaused || writes_->valid();
    const Slice written = !hasVersions ? Slice() : WithoutTs(isPaused ? Slice(writes_->stoppedAt()) : writes_->key());
    hasVersions = hasVersions && IsBefore(written, to);
    bool mayBeLocked = position_->locks == Position::kNext && IsBefore(position_->nextLock, to);
    if (!hasVersions && !mayBeLocked) return std::nullopt;
    if (hasVersions && mayBeLocked) {
      const int order = written.compare(position_->nextLock) * (isReverse_ ? -1 : 1);
      hasVersions = order <= 0;
      mayBeLocked = order >= 0;
    }
    if (hasVersions) key_.assign(written.data(), written.size());
    else key_ = position_->nextLock;
    const bool isFull = out_.rows() == rowsMax_ || steps_ >= request_.keysMax;
    if (isFull) writes_->Suspend();
    steps_ += isPaused && hasVersions ? request_.keysMax : 1;
    if (const auto status = isFull ? kMore : ReadKey(hasVersions, mayBeLocked)) {
      position_->AdvanceTo(PositionBefore(key_));
      return status;
    }
    if (mayBeLocked) FindLock(PositionAfter(key_));
  }
  return kMore;
}

/**
 * The fast path of a forward scan: unlocked keys below `to` whose newest version is a visible Put that holds its value. It stops before
 * any other key. Each call on the iterator passes through virtual layers, so it makes each only once per row.
 */
void RangeScan::ReadPlainRows(const Slice& to) {
  if (!writes_->valid()) return;
  const size_t rowsBefore = out_.rows();
  writes_->Walk([&](auto& it) {
    const bool endsBeforeIterator = to != Slice(high_);
    uint32_t moves = 0;
    for (uint64_t olderVersions = 0; out_.rows() < rowsMax_ && steps_ < request_.keysMax && it.Valid(); it.Next(), moves++) {
      const Slice key = WithoutTs(it.key());
      if (moves > 0 && IsSameKey(key, key_)) {
        if (++olderVersions > stepsBeforeSeek_) break;
        continue;
      }
      if (key.empty() || (endsBeforeIterator && key.compare(to) >= 0) || !ReadPlainRow(key, it.value())) break;
      olderVersions = 0;
    }
    return moves;
  });
  if (out_.rows() == rowsBefore) return;
  writes_->EndRun();
  SkipVersions();
}

/** @param key  is followed by the version's timestamp */
[[gnu::always_inline]] inline bool RangeScan::ReadPlainRow(const Slice& key, const Slice& record) {
  // The following rows lie behind this one in its block.
  __builtin_prefetch(record.data() + kPrefetchBytes);
  __builtin_prefetch(record.data() + kPrefetchBytes + 64);
  WriteRecord write;
  // Timestamps are stored inverted.
  if (LoadBig64(key.data() + key.size()) < LoadBig64(request_.ts) || !IsShortPut(record, &write)) return false;
  if (!decoder_.Decode(key, write.shortValue(), out_) || out_.isOverflowing()) {
    out_.DropRow();
    return false;
  }
  if (key_.size() != key.size()) key_.resize(key.size());
  std::memcpy(key_.data(), key.data(), key.size());
  value_ = write.shortValue();
  reader_.totalVersions++;
  steps_++;
  EndRow();
  return true;
}

inline void RangeScan::EndRow() {
  out_.EndRow();
  if (log_ != nullptr) log_->Add(key_, out_.heapBytes());
  processedBytes_ += key_.size() + value_.size();
  // Long values take time even if few of their columns are copied.
  steps_ += static_cast<uint32_t>(value_.size() >> 9);
}

/** Neighbouring ranges, as in an index look-up, often need no seek. */
void RangeScan::SeekTo(const Slice& from) {
  if (writes_) {
    const bool isPaused = !writes_->stoppedAt().empty();
    if (!isPaused && !writes_->valid()) return;
    if (!IsBefore(isPaused ? Slice(writes_->stoppedAt()) : writes_->key(), from)) return;
  } else {
    writes_ = std::make_unique<SkippingRows>(source_, kFamilyWrite, low_, high_, request_.ts);
  }
  steps_ += 2;
  writes_->Start(from, isReverse_);
}

/** Finds the next key that may be locked. Every commit leaves a tombstone in CF lock, so iterating it is the last resort. */
void RangeScan::FindLock(const Slice& from) {
  const std::string near = from.ToString();
  const std::string& low = isReverse_ ? low_ : near;
  const std::string& high = isReverse_ ? near : high_;
  std::vector<std::string> keys;
  if (low < high && (locks_ || source_.FindLocks(low, high, isReverse_, 1, &keys) == LiveLocks::Answer::kUnknown)) {
    if (!locks_) locks_.emplace(source_, kFamilyLock, low_, high_, kTsMax);
    locks_->ForgetHidden();
    locks_->Start(from, isReverse_);
    keys.clear();
    if (locks_->valid()) keys.push_back(locks_->key().ToString());
    else if (!locks_->stoppedAt().empty()) keys.push_back(locks_->stoppedAt());
  }
  position_->locks = keys.empty() ? Position::kNone : Position::kNext;
  position_->nextLock = keys.empty() ? std::string() : std::move(keys.front());
}

std::optional<RangeScan::Status> RangeScan::ReadKey(bool hasVersions, bool mayBeLocked) {
  KeyReader::Met met = KeyReader::Met::kPass;
  if (mayBeLocked && source_.Get(kFamilyLock, key_, &lock_)) {
    hasMetNewer_ = true;
    std::string storedKey;
    if (!DecodeKey(key_, &storedKey)) return Stop(kCorrupt, "the key is not a transactional key");
    met = reader_.Meet(storedKey, lock_);
    if (met == KeyReader::Met::kBlocks) return Stop(kLocked, lock_);
  }
  KeyReader::Found found = KeyReader::kNothing;
  if (met == KeyReader::Met::kCommitted) {
    found = reader_.ReadLock(key_, lock_);
    value_ = reader_.value();
    writes_->EndRun();
  } else if (hasVersions && (writes_->stoppedAt().empty() || IsVersionOf(*writes_, key_))) {
    if (writes_->key().size() <= kTimestampBytes) return Stop(kCorrupt, "the key is not a transactional key");
    found = isReverse_ ? ReadBackward() : ReadForward();
    if (found == KeyReader::kNothing) writes_->PassEmpty(key_, reader_.newestTs());
    else writes_->EndRun();
  }
  if (const auto status = Deliver(found)) return status;
  if (hasVersions) SkipVersions();
  return std::nullopt;
}

/** Adds the row of `key_`, if it has one. */
std::optional<RangeScan::Status> RangeScan::Deliver(KeyReader::Found found) {
  if (found == KeyReader::kNewer) return Stop(kNewer, Slice(reader_.commitTs(), kTimestampBytes));
  if (found == KeyReader::kValue) {
    if (!decoder_.Decode(key_, value_, out_)) return Stop(kCorrupt, decoder_.problem());
    if (out_.isOverflowing()) return Stop(kHeapTooSmall, Slice());
    EndRow();
  }
  return std::nullopt;
}

/** The rows before an obstacle are delivered first: a LIMIT may be satisfied without reaching it. */
std::optional<RangeScan::Status> RangeScan::Stop(Status status, const Slice& reason) {
  if (out_.rows() > 0) return kMore;
  stopReason_ = reason.ToString();
  return status;
}

/** The common case: the visible version is a Put that holds its value. */
bool RangeScan::TakeShortValue(const Slice& record) {
  WriteRecord write;
  if (!IsShortPut(record, &write)) return false;
  reader_.totalVersions++;
  value_ = write.shortValue();
  return true;
}

KeyReader::Found RangeScan::ReadForward() {
  if (IsNewer(VersionTs(*writes_), request_.ts)) hasMetNewer_ = true;
  else if (TakeShortValue(writes_->value())) return KeyReader::kValue;
  const KeyReader::Found found = reader_.ReadVersions(*writes_, key_);
  value_ = reader_.value();
  return found;
}

/** Versions arrive oldest first, so the visible one is only known once the iterator has left it. */
KeyReader::Found RangeScan::ReadBackward() {
  uint64_t steps = 0;
  do {
    if (steps++ == stepsBeforeSeek_ || IsNewer(VersionTs(*writes_), request_.ts)) {
      record_.clear();
      break;
    }
    const Slice record = writes_->value();
    record_.assign(record.data(), record.size());
    writes_->Previous();
  } while (IsVersionOf(*writes_, key_));
  return TakeShortValue(record_) ? KeyReader::kValue : SeekVersions();
}

/** Reads `key_` through an iterator of its own. */
KeyReader::Found RangeScan::SeekVersions() {
  if (!versions_) versions_.emplace(source_);
  steps_ += 2;
  reader_.SeekNewest(*versions_, key_);
  if (IsVersionOf(*versions_, key_) && IsNewer(VersionTs(*versions_), request_.ts)) hasMetNewer_ = true;
  const KeyReader::Found found = reader_.ReadVersions(*versions_, key_);
  value_ = reader_.value();
  return found;
}

void RangeScan::SkipVersions() {
  for (uint64_t steps = 0; IsVersionOf(*writes_, key_); steps++) {
    if (steps < stepsBeforeSeek_) isReverse_ ? writes_->Previous() : writes_->Next();
    else if (isReverse_) writes_->SeekBelow(key_);
    else writes_->Seek(PastVersions(key_));
  }
  writes_->Skip();
}

}  // namespace karst::coprocessor
