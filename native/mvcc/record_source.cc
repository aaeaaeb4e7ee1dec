#include "record_source.h"

#include <algorithm>

#include "../engine/checked_iterator.h"
#include "../engine/read_options.h"

namespace karst {
namespace {

constexpr uint32_t kCancelPollSteps = 1024;
/** How much of a key or record an error message shows. */
constexpr size_t kShownBytes = 64;

}  // namespace

bool RecordSource::Get(size_t family, const rocksdb::Slice& key, rocksdb::PinnableSlice* value) {
  if (!Spend(kSeekSteps)) return false;
  value->Reset();
  const rocksdb::Status status = GetRow(engine_.db(), options_, engine_.families()[family], key, value);
  if (status.ok()) return true;
  if (!status.IsNotFound()) Fail(status);
  return false;
}

bool RecordSource::GetLock(const rocksdb::Slice& engineKey, rocksdb::PinnableSlice* record) {
  if (options_.snapshot == nullptr || engine_.locks().MayHave(engineKey, options_.snapshot->GetSequenceNumber())) {
    return Get(kFamilyLock, engineKey, record);
  }
  Spend(1);
  return false;
}

LiveLocks::Answer RecordSource::FindLocks(const std::string& low, const std::string& high, bool isDownwards, size_t max,
                                          std::vector<std::string>* keys) {
  if (options_.snapshot == nullptr) return LiveLocks::Answer::kUnknown;
  const LiveLocks::Answer answer = engine_.locks().Find(low, high, isDownwards, options_.snapshot->GetSequenceNumber(), max, keys);
  if (answer == LiveLocks::Answer::kUnknown && !isHot_) NoWaitScope::Suspended([this] { engine_.FillLocks(); });
  return answer;
}

bool RecordSource::StartSeek(const rocksdb::Slice& engineKey) const {
  std::vector<FileRange> started;
  const NoWaitScope scope(&started);
  rocksdb::ReadOptions options = options_;
  options.max_skippable_internal_keys = 1;
  // Timestamps are stored inverted, so this is the position of the newest version.
  NewVersionsIterator(engine_.db(), options, engine_.families()[kFamilyWrite])->Seek(engineKey.ToString().append(kTimestampBytes, '\0'));
  return scope.hasRefused();
}

bool RecordSource::Spend(uint32_t steps) {
  const uint64_t before = steps_;
  steps_ += steps;
  if (isHot_ && steps_ > engine_.knobs().hotSteps) Fail(rocksdb::Status::Incomplete());
  if (before / kCancelPollSteps != steps_ / kCancelPollSteps && cancelled_ != nullptr && cancelled_->load(std::memory_order_relaxed)) {
    Fail(rocksdb::Status::Aborted("the read was cancelled"));
  }
  return !isOver();
}

void RecordSource::FailRecord(const char* what, const rocksdb::Slice& bytes) {
  // After an earlier failure every row seems to be missing.
  if (isOver()) return;
  badRecord_ = std::string(what) + ": " + rocksdb::Slice(bytes.data(), std::min(bytes.size(), kShownBytes)).ToString(true);
  status_ = rocksdb::Status::Aborted();
}

Failure RecordSource::Outcome(int32_t* answer) const {
  if (!badRecord_.empty()) return Failure::Of(Code::badRecord, badRecord_);
  if (!status_.IsIncomplete()) return Failure::Of(status_);
  *answer = kCold;
  return {};
}

Rows::Rows(RecordSource& source, size_t family, const std::string& low, const std::string& high, uint64_t pauseSteps)
    : source_(source), isBounded_(true), pauseSteps_(pauseSteps), low_(low), high_(high), lowSlice_(low_), highSlice_(high_) {
  if (source.isDirect_ && family == kFamilyWrite && !low_.empty() && !high_.empty()) direct_ = DirectRows::Open(source.engine_, BoundedOptions());
  if (direct_ == nullptr) it_ = NewCheckedIterator(source.engine_.db(), BoundedOptions(), source.engine_.families()[family]);
}

rocksdb::ReadOptions Rows::BoundedOptions() const {
  rocksdb::ReadOptions options = source_.options_;
  if (source_.isOnce_) options.fill_cache = false;
  options.max_skippable_internal_keys = pauseSteps_ > 0 ? pauseSteps_ : kHiddenStep;
  if (!low_.empty()) options.iterate_lower_bound = &lowSlice_;
  if (!high_.empty()) options.iterate_upper_bound = &highSlice_;
  return options;
}

Rows::Rows(RecordSource& source) : source_(source), isBounded_(false) {
  rocksdb::ReadOptions options = source.options_;
  options.max_skippable_internal_keys = kHiddenStep;
  it_ = NewVersionsIterator(source.engine_.db(), options, source.engine_.families()[kFamilyWrite]);
}

void Rows::Seek(const rocksdb::Slice& at) {
  if (!source_.Spend(kSeekSteps)) return;
  if (direct_) direct_->Seek(at);
  else it_->Seek(at);
  Settle(true);
}

void Rows::SeekBelow(const rocksdb::Slice& end) {
  if (!source_.Spend(kSeekSteps)) return;
  if (end.empty()) {
    it_->SeekToLast();
  } else {
    it_->SeekForPrev(end);
    if (it_->Valid() && it_->key() == end) it_->Prev();
  }
  Settle(false);
}

void Rows::Next() {
  if (!source_.Spend(1)) return;
  if (direct_) direct_->Next();
  else it_->Next();
  Settle(true);
}

void Rows::Previous() {
  if (!source_.Spend(1)) return;
  it_->Prev();
  Settle(false);
}

void Rows::WalkIterator(const std::function<uint32_t(rocksdb::Iterator&)>& walk) {
  uint32_t steps = 0;
  CheckTogether(*it_, [&](rocksdb::Iterator& it) { steps = walk(it); });
  if (source_.Spend(steps)) Settle(true);
}

bool Rows::hasPassedMany() const { return hidden_ >= source_.engine_.Scaled(source_.engine_.knobs().hiddenRowsMax); }

void Rows::GoOn() {
  const std::string at = stoppedAt_;
  if (isUpwards_) it_->Seek(at);
  else it_->SeekForPrev(at);
  Settle(isUpwards_);
}

/** RocksDB's iterator reads the rest of the range. */
void Rows::LeaveDirect() {
  it_ = NewCheckedIterator(source_.engine_.db(), BoundedOptions(), source_.engine_.families()[kFamilyWrite]);
  it_->Seek(direct_->key());
  EndDirect();
}

void Rows::EndDirect() {
  if (direct_) source_.directMoves_ += direct_->moves();
  direct_.reset();
}

/**
 * An iterator stops after some thousand deleted rows, and is sent on from there. It never stops at the row that it came from:
 * RocksDB leaves a key after eight of its overwritten values.
 */
void Rows::Settle(bool isUpwards) {
  isUpwards_ = isUpwards;
  stoppedAt_.clear();
  if (direct_) {
    if (!direct_->isBlocked()) return;
    LeaveDirect();
  }
  while (!it_->Valid()) {
    const rocksdb::Status status = it_->status();
    if (status.ok()) return;
    std::string at;
    const bool mayContinue = status.IsIncomplete() && HasSkippedTooMany(status);
    if (!mayContinue || !it_->GetProperty("rocksdb.iterator.internal-key", &at).ok()) {
      return source_.Fail(status);
    }
    const uint64_t passed = pauseSteps_ > 0 ? pauseSteps_ : kHiddenStep;
    if (!source_.Spend(static_cast<uint32_t>(passed))) return;
    hidden_ += passed;
    if (pauseSteps_ > 0 || (isBounded_ && hasPassedMany())) {
      stoppedAt_ = at;
      return;
    }
    if (isUpwards) it_->Seek(at);
    else it_->SeekForPrev(at);
  }
}

}  // namespace karst
