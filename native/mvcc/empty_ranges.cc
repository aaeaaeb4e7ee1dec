#include "empty_ranges.h"

#include <algorithm>
#include <limits>
#include <utility>

#include "key_positions.h"
#include "versions.h"

namespace karst {
namespace {

/** Even a scaled-down engine has space for a few ranges and keys. */
constexpr size_t kScaledBytesMin = 1024;
/** An estimate of the tree node, the list node and the string headers of a range. */
constexpr size_t kRangeOverheadBytes = 208;
/** The least number of tombstones between two pauses, also in a scaled engine. RocksDB steps over fewer within one key. */
constexpr uint64_t kPauseStepsMin = 32;

size_t ScaledBytes(size_t bytes, uint64_t scale) { return std::max<size_t>(bytes / scale, kScaledBytesMin); }

}  // namespace

void EmptyRanges::OnWrite(const WriteJournal::Entry& change) {
  if (!isListening_) return;
  const std::lock_guard lock(mutex_);
  journal_.Add(change);
  Invalidate(change);
  Evict();
  // The scan that began the listening gets the length of the journal to add its range.
  if (isRaw() && ranges_.empty() && !journal_.HasAllAfter(lastMissed_)) isListening_ = false;
}

std::optional<EmptyRanges::Jump> EmptyRanges::Find(const Slice& position, bool isReverse, const ScanPoint& read) {
  if (!isListening_) return std::nullopt;
  const std::lock_guard lock(mutex_);
  auto range = isReverse ? ranges_.lower_bound(position.ToStringView()) : ranges_.upper_bound(position.ToStringView());
  if (range == ranges_.begin()) return std::nullopt;
  --range;
  const int order = position.compare(range->second.end);
  if ((isReverse ? order > 0 : order >= 0) || !read.Includes(range->second.since)) return std::nullopt;
  const auto first = range;
  for (;;) {
    Touch(range->second);
    if (range == (isReverse ? ranges_.begin() : std::prev(ranges_.end()))) break;
    const auto next = isReverse ? std::prev(range) : std::next(range);
    const bool isAdjacent = isReverse ? next->second.end == range->first : next->first == range->second.end;
    if (!isAdjacent || !read.Includes(next->second.since)) break;
    range = next;
  }
  jumps_++;
  return isReverse ? Jump{first->second.end, range->first} : Jump{first->first, range->second.end};
}

void EmptyRanges::Add(const std::vector<Found>& found, const ScanPoint& read) {
  const std::lock_guard lock(mutex_);
  if (!isListening_) Listen();
  if (found.empty() || !journal_.HasAllAfter(read.writes)) return;
  Slice low = found.front().start;
  Slice high = found.front().end;
  try {
    for (const auto& [start, end, ts] : found) {
      Cut(start, end, std::numeric_limits<uint64_t>::max());
      Insert(start, {end, {ts, read.sequence, read.writes}, read.sequence, 0, {}}, used_.begin());
      if (low.compare(start) > 0) low = start;
      if (high.compare(end) < 0) high = end;
    }
    journal_.ForEachAfter(read.writes, [&](const WriteJournal::Entry& change) {
      if (change.isRange || (change.start.compare(low) >= 0 && change.start.compare(high) < 0)) Invalidate(change);
    });
  } catch (const std::bad_alloc&) {
    // The new ranges may still contain written keys.
    while (!ranges_.empty()) Remove(ranges_.begin());
    return;
  }
  for (const Found& one : found) MergeAround(one.start, read.sequence);
  Evict();
}

EmptyRanges::Figures EmptyRanges::figures() const {
  const std::lock_guard lock(mutex_);
  return {ranges_.size(), bytes_ + journal_.bytes(), jumps_};
}

/**
 * A write takes its number and then reads the flag, while this sets the flag and then reads the last number. All four
 * accesses are sequentially consistent, so every write with a higher number sees the flag.
 */
void EmptyRanges::Listen() {
  isListening_ = true;
  lastMissed_ = rawWrites_->begun();
  journal_.MissUpTo(lastMissed_);
}

EmptyRanges::Ranges::iterator EmptyRanges::FirstEndingAfter(const Slice& position) {
  const auto above = ranges_.upper_bound(position.ToStringView());
  if (above == ranges_.begin()) return above;
  const auto below = std::prev(above);
  return position.compare(below->second.end) < 0 ? below : above;
}

/** Always cuts out whole keys: a scan that resumed among a key's versions would miss the newest. */
void EmptyRanges::Invalidate(const WriteJournal::Entry& change) {
  if (change.isRange) {
    if (isRaw()) return Cut(change.start, change.end, change.write);
    const std::string end = DividesVersions(change.end) ? PastVersions(LeadingKey(change.end)) : change.end.ToString();
    return Cut(LeadingKey(change.start), end, change.write);
  }
  const auto range = FirstEndingAfter(change.start);
  if (range == ranges_.end() || change.start.compare(range->first) < 0) return;
  if (isRaw()) return Cut(change.start, change.start.ToString() + '\0', change.write);
  const Slice key = LeadingKey(change.start);
  Cut(key, PastVersions(key), change.write);
}

void EmptyRanges::Cut(const Slice& start, const Slice& end, uint64_t write) {
  if (!end.empty() && start.compare(end) >= 0) return;
  for (auto at = FirstEndingAfter(start); at != ranges_.end() && (end.empty() || end.compare(at->first) > 0);) {
    Range& range = at->second;
    if (range.since.writes >= write) {
      ++at;
      continue;
    }
    if (range.cuts++ == 0) cut_.splice(cut_.begin(), used_, range.queued);
    const bool isKept = range.cuts <= knobs_.cutsMax;
    if (isKept && !end.empty() && end.compare(range.end) < 0) Insert(end.ToString(), range, range.queued);
    if (isKept && start.compare(at->first) > 0) {
      SetEnd(range, start.ToString());
      ++at;
    } else {
      at = Remove(at);
    }
  }
}

/**
 * A merged range is valid only from the later of its two ScanPoints. If a queue had one range, every read that began
 * before the latest delete would lose all of it. So the ranges that are merged first are those whose sequence numbers
 * differ least, relative to their age. A queue keeps a few ranges, which become smaller towards its head.
 */
void EmptyRanges::MergeAround(const std::string& position, uint64_t sequence) {
  auto at = FirstEndingAfter(position);
  if (at == ranges_.end()) return;
  for (size_t steps = 0; steps < 2 * knobs_.adjacentRangesMax && at != ranges_.begin(); steps++, --at) {
    if (std::prev(at)->second.end != at->first) break;
  }
  std::vector<Ranges::iterator> chain{at};
  for (++at; at != ranges_.end() && chain.size() < 4 * knobs_.adjacentRangesMax && chain.back()->second.end == at->first; ++at) {
    chain.push_back(at);
  }
  const auto lossAt = [&](size_t index) {
    const Range& left = chain[index]->second;
    const Range& right = chain[index + 1]->second;
    const uint64_t last = std::max(left.since.sequence, right.since.sequence);
    const uint64_t span = last - std::min(left.firstSequence, right.firstSequence);
    return static_cast<double>(span) / static_cast<double>(std::max(sequence, last) - last + 1);
  };
  while (chain.size() > 1) {
    size_t best = 0;
    for (size_t index = 1; index + 1 < chain.size(); index++) best = lossAt(index) < lossAt(best) ? index : best;
    if (lossAt(best) >= 1 && chain.size() <= knobs_.adjacentRangesMax) return;
    Range& left = chain[best]->second;
    const Range& right = chain[best + 1]->second;
    left.since.ts = std::max(left.since.ts, right.since.ts);
    left.since.sequence = std::max(left.since.sequence, right.since.sequence);
    left.since.writes = std::max(left.since.writes, right.since.writes);
    left.firstSequence = std::min(left.firstSequence, right.firstSequence);
    SetEnd(left, right.end);
    if (right.cuts == 0) Touch(left);
    Remove(chain[best + 1]);
    chain.erase(chain.begin() + static_cast<std::ptrdiff_t>(best) + 1);
  }
}

void EmptyRanges::Insert(std::string start, Range range, Queue::iterator before) {
  // Both allocations come first, so that a failure changes nothing.
  Queue node{nullptr};
  range.queued = node.begin();
  const auto at = ranges_.emplace(std::move(start), std::move(range)).first;
  node.front() = &at->first;
  QueueOf(at->second).splice(before, node);
  bytes_ += kRangeOverheadBytes + at->first.size() + at->second.end.size();
}

void EmptyRanges::SetEnd(Range& range, std::string end) {
  bytes_ = bytes_ - range.end.size() + end.size();
  range.end.swap(end);
}

void EmptyRanges::Touch(Range& range) {
  used_.splice(used_.begin(), QueueOf(range), range.queued);
  range.cuts = 0;
}

EmptyRanges::Ranges::iterator EmptyRanges::Remove(Ranges::iterator range) {
  bytes_ -= kRangeOverheadBytes + range->first.size() + range->second.end.size();
  QueueOf(range->second).erase(range->second.queued);
  return ranges_.erase(range);
}

void EmptyRanges::Evict() {
  while (cut_.size() > knobs_.cutPiecesMax) Remove(ranges_.find(*cut_.back()));
  while (bytes_ > bytesMax_) Remove(ranges_.find(*(used_.empty() ? cut_ : used_).back()));
}

ScanMemory::ScanMemory(const Versions& versions, const WriteTracker& tracker, const EngineKnobs& knobs, uint64_t scale)
    : versions_(versions),
      pauseSteps_(std::max(kPauseStepsMin, knobs.runPauseSteps / scale)),
      writes_(knobs, ScaledBytes(knobs.writeRangesBytes, scale), ScaledBytes(knobs.journalBytes, scale)),
      locks_(knobs, ScaledBytes(knobs.lockRangesBytes, scale), ScaledBytes(knobs.journalBytes, scale)),
      raw_(knobs, ScaledBytes(knobs.rawRangesBytes, scale), ScaledBytes(knobs.journalBytes, scale), &tracker) {}

void ScanMemory::OnKey(uint64_t write, size_t family, bool isPut, const Slice& key) {
  if (family == kFamilyDefault && isPut) raw_.OnWrite({write, key, {}, false});
  if (family == kFamilyLock && isPut) locks_.OnWrite({write, key, {}, false});
  if (family != kFamilyWrite) return;
  // Only GC deletes a Put or a Delete record, and it uncovers nothing. Its tombstones must stay within their range.
  const bool isCollected =
      !isPut && key.size() > kTimestampBytes && TsAt(key.data() + key.size() - kTimestampBytes) <= ~versions_.horizon();
  if (!isCollected) writes_.OnWrite({write, key, {}, false});
}

void ScanMemory::OnRange(uint64_t write, const Slice& start, const Slice& end) {
  writes_.OnWrite({write, start, end, true});
  locks_.OnWrite({write, start, end, true});
  raw_.OnWrite({write, start, end, true});
}

EmptyRanges& ScanMemory::RangesOf(size_t family) {
  if (family == kFamilyDefault) return raw_;
  return family == kFamilyLock ? locks_ : writes_;
}

EmptyRanges::Figures ScanMemory::figures() const {
  const EmptyRanges::Figures writes = writes_.figures();
  const EmptyRanges::Figures locks = locks_.figures();
  const EmptyRanges::Figures raw = raw_.figures();
  return {writes.ranges + locks.ranges + raw.ranges, writes.bytes + locks.bytes + raw.bytes, writes.jumps + locks.jumps + raw.jumps};
}

}  // namespace karst
