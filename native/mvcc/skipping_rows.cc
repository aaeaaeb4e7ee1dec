#include "skipping_rows.h"

#include <algorithm>
#include <utility>

#include "key_positions.h"

namespace karst {

SkippingRows::SkippingRows(RecordSource& source, size_t family, const std::string& low, const std::string& high,
                           const char* ts)
    : Rows(source, family, low, high, source.engine().scans().pauseSteps()),
      source_(source), knobs_(source.engine().knobs()) {
  const EngineSnapshot* snapshot = source.snapshot();
  // A scan that sees only some versions of a key cannot tell whether the key is empty.
  if (snapshot == nullptr || !source.engine().caches().emptyRanges || DividesVersions(low) || DividesVersions(high)) return;
  ranges_ = &source.engine().scans().RangesOf(family);
  read_ = {TsAt(ts), snapshot->snapshot->GetSequenceNumber(), snapshot->finishedWrites};
}

void SkippingRows::Start(const Slice& from, bool isReverse) {
  EndRun();
  isReverse_ = isReverse;
  if (DividesVersions(from)) ranges_ = nullptr;
  // An index look-up starts thousands of short ranges, so only the first one checks for a known range before it seeks.
  const bool isFirst = !std::exchange(hasStarted_, true);
  if (ranges_ != nullptr && !from.empty()) BeginRun(from.ToString());
  if (!isInRun_ || !isFirst || !JumpFrom(from)) MoveTo(from);
  Skip();
}

void SkippingRows::PassEmpty(const Slice& engineKey, uint64_t newestTs) {
  if (ranges_ == nullptr) return;
  if (newestTs > read_.ts) return EndRun();
  if (!isInRun_) BeginRun(Before(engineKey));
  pieceTo_.assign(engineKey.data(), engineKey.size());
  if (!isReverse_) pieceTo_.append(kTimestampBytes + 1, '\xff');
  pieceTs_ = std::max(pieceTs_, newestTs);
  endSteps_ = source_.steps();
}

void SkippingRows::Suspend() {
  if (isInRun_ && valid()) pieceTo_ = Before(key());
}

void SkippingRows::EndRun() {
  if (!std::exchange(isInRun_, false)) return;
  if (endSteps_ - startSteps_ >= source_.engine().Scaled(knobs_.runStepsMin)) EndPiece();
  else found_.resize(runFirst_);
}

void SkippingRows::Remember() {
  EndRun();
  if (ranges_ != nullptr && !found_.empty() && !source_.isOver()) ranges_->Add(found_, read_);
  found_.clear();
}

void SkippingRows::SkipRun() {
  while (!source_.isOver()) {
    if (stoppedAt().empty()) {
      if (!isInRun_ || !valid() || source_.steps() - lookupSteps_ <= source_.engine().Scaled(knobs_.runLookupSteps)) return;
      if (!JumpFrom(Before(key()))) return;
      continue;
    }
    if (ranges_ != nullptr) {
      if (!isInRun_) BeginRun(Before(stoppedAt()));
      pieceTo_ = Before(stoppedAt());
      endSteps_ = source_.steps();
    }
    if (hasPassedMany()) return;
    if (ranges_ == nullptr || !JumpFrom(pieceTo_)) GoOn();
  }
}

void SkippingRows::BeginRun(std::string position) {
  isInRun_ = true;
  startSteps_ = endSteps_ = lookupSteps_ = source_.steps();
  runFirst_ = found_.size();
  pieceFrom_ = std::move(position);
  pieceTo_.clear();
  pieceTs_ = 0;
}

/** @param position  the scan has passed everything before it */
bool SkippingRows::JumpFrom(const Slice& position) {
  if (ranges_ == nullptr) return false;
  lookupSteps_ = source_.steps();
  std::optional<EmptyRanges::Jump> jump = ranges_->Find(position, isReverse_, read_);
  if (!jump) return false;
  pieceTo_ = std::move(jump->from);
  EndPiece();
  pieceFrom_ = std::move(jump->to);
  // The range may extend beyond this scan, but the iterator must stay within its bounds.
  const std::string& bound = isReverse_ ? low() : high();
  const bool isBeyond = !bound.empty() && (isReverse_ ? pieceFrom_ < bound : pieceFrom_ > bound);
  MoveTo(isBeyond ? bound : pieceFrom_);
  endSteps_ = source_.steps();
  return true;
}

void SkippingRows::EndPiece() {
  const std::string& start = isReverse_ ? pieceTo_ : pieceFrom_;
  const std::string& end = isReverse_ ? pieceFrom_ : pieceTo_;
  // A malformed key may begin like another one, and its position would then lie among that key's versions.
  const bool isValid = !start.empty() && start < end && !DividesVersions(start) && !DividesVersions(end);
  if (isValid && found_.size() < knobs_.runsFoundMax) found_.push_back({start, end, pieceTs_});
  pieceTo_.clear();
  pieceTs_ = 0;
}

void SkippingRows::MoveTo(const Slice& position) {
  if (isReverse_) SeekBelow(position);
  else Seek(position);
}

/** The position from which the scan reaches all versions of `key`, which may have a timestamp. */
std::string SkippingRows::Before(const Slice& key) const {
  return isReverse_ ? PastVersions(LeadingKey(key)) : LeadingKey(key).ToString();
}

}  // namespace karst
