#include "deleted_runs.h"

#include <utility>

#include "../mvcc/record_source.h"

namespace karst {

DeletedRuns::DeletedRuns(const Engine& engine, const EngineSnapshot* snapshot, bool isReverse)
    : engine_(engine), ranges_(engine.scans().RangesOf(kFamilyDefault)), hasSnapshot_(snapshot != nullptr), isReverse_(isReverse) {
  read_.writes = snapshot != nullptr ? snapshot->finishedWrites : engine.writes()->finished();
  read_.sequence = snapshot != nullptr ? snapshot->snapshot->GetSequenceNumber() : engine.db()->GetLatestSequenceNumber();
}

bool DeletedRuns::Start(std::string* position) {
  sequenceMax_ = hasSnapshot_ ? read_.sequence : engine_.db()->GetLatestSequenceNumber();
  from_ = *position;
  return Jump(position);
}

void DeletedRuns::PassRow(const rocksdb::Slice& key) {
  from_.assign(key.data(), key.size());
  if (!isReverse_) from_.push_back('\0');
}

void DeletedRuns::Pause(std::string* position) {
  steps_ += engine_.scans().pauseSteps() + kSeekSteps;
  if (Jump(position)) return;
  AddPiece(*position);
  from_ = *position;
}

void DeletedRuns::Remember() {
  if (steps_ == 0) return;
  engine_.scans().CountSteps(steps_);
  ranges_.Add(found_, {0, sequenceMax_, read_.writes});
}

bool DeletedRuns::Jump(std::string* position) {
  std::optional<EmptyRanges::Jump> jump = ranges_.Find(*position, isReverse_, read_);
  if (!jump) return false;
  AddPiece(jump->from);
  *position = from_ = std::move(jump->to);
  return true;
}

void DeletedRuns::AddPiece(const std::string& to) {
  const std::string& start = isReverse_ ? to : from_;
  const std::string& end = isReverse_ ? from_ : to;
  if (start.empty() || start >= end) return;
  if (!found_.empty()) {
    std::string& farEnd = isReverse_ ? found_.back().start : found_.back().end;
    if (farEnd == from_) {
      farEnd = to;
      return;
    }
  }
  if (found_.size() < engine_.knobs().runsFoundMax) found_.push_back({start, end, 0});
}

}  // namespace karst
