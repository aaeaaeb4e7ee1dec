#include "write_tracker.h"

#include <algorithm>
#include <utility>

namespace karst {

using rocksdb::Slice;

WriteTracker::Writing::~Writing() {
  if (number_ == 0) return;
  const std::lock_guard lock(tracker_.mutex_);
  std::vector<uint64_t>& running = tracker_.running_;
  running.erase(std::find(running.begin(), running.end(), number_));
  tracker_.finished_.store(running.empty() ? tracker_.begun() : running.front() - 1, std::memory_order_release);
}

void WriteTracker::Writing::Key(size_t family, bool isPut, const Slice& key) {
  if (!hasMarkedAll_) {
    const std::lock_guard lock(tracker_.mutex_);
    Begin();
    Mark(tracker_.SegmentOf(key)->second);
    hasMarkedAll_ = tracker_.segments_.size() == 1;
  }
  tracker_.listener_->OnKey(number_, family, isPut, key);
}

void WriteTracker::Writing::Range(const Slice& start, const Slice& end) {
  const std::lock_guard lock(tracker_.mutex_);
  Begin();
  for (auto at = tracker_.SegmentOf(start); at != tracker_.segments_.end(); ++at) {
    if (!end.empty() && end.compare(at->first) <= 0) break;
    Mark(at->second);
  }
  tracker_.listener_->OnRange(number_, start, end);
}

void WriteTracker::Writing::Begin() {
  if (number_ != 0) return;
  tracker_.running_.push_back(tracker_.begun_ + 1);
  number_ = ++tracker_.begun_;
}

void WriteTracker::Writing::Mark(Segment& segment) const { segment.lastWrite = std::max(segment.lastWrite, number_); }

WriteTracker::Watch::Watch(std::shared_ptr<WriteTracker> tracker, const Slice& low, const Slice& high)
    : tracker_(std::move(tracker)) {
  const std::lock_guard lock(tracker_->mutex_);
  low_ = tracker_->AddBound(low);
  high_ = tracker_->AddBound(high);
}

WriteTracker::Watch::~Watch() {
  const std::lock_guard lock(tracker_->mutex_);
  tracker_->RemoveBound(low_);
  tracker_->RemoveBound(high_);
}

uint64_t WriteTracker::Watch::LastWrite() const {
  const std::lock_guard lock(tracker_->mutex_);
  uint64_t last = 0;
  for (auto at = low_; at != high_; ++at) last = std::max(last, at->second.lastWrite);
  return last;
}

WriteTracker::Segments::iterator WriteTracker::SegmentOf(const Slice& key) {
  // Keys below or above all watches, such as raw keys, need no search.
  const auto last = std::prev(segments_.end());
  if (key.compare(last->first) >= 0) return last;
  if (key.compare(std::next(segments_.begin())->first) < 0) return segments_.begin();
  return std::prev(segments_.upper_bound(key.ToStringView()));
}

WriteTracker::Segments::iterator WriteTracker::AddBound(const Slice& key) {
  auto segment = SegmentOf(key);
  if (key != Slice(segment->first)) {
    segment = segments_.emplace_hint(std::next(segment), key.ToString(), Segment{segment->second.lastWrite, 0});
  }
  segment->second.watches++;
  return segment;
}

void WriteTracker::RemoveBound(Segments::iterator segment) {
  if (--segment->second.watches > 0) return;
  Segment& before = std::prev(segment)->second;
  before.lastWrite = std::max(before.lastWrite, segment->second.lastWrite);
  segments_.erase(segment);
}

}  // namespace karst
