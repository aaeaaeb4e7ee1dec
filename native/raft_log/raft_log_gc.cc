// Garbage collection: whole segments from the oldest on. What little is still needed of an old segment is written
// again at the end, and the segment is freed when that is durable. A reader's thread reads the entries for such a rewrite.
#include <algorithm>
#include <utility>

#include "raft_log.h"

namespace karst {
namespace {

/** So many segments are left alone: what is in them mostly dies by itself. */
constexpr size_t kYoungSegments = 2;
/** A segment with more than a quarter of it alive is not worth copying. */
constexpr uint64_t kAliveShare = 4;
/** A region whose whole log is longer than this pins its segments; the store compacts it (oldestRegions). */
constexpr uint64_t kRegionBytesMax = 256 << 10;
constexpr uint64_t kGroupBytesMax = 1 << 20;

std::string NewRecord(uint8_t kind, uint8_t type, uint64_t region, uint64_t term, uint64_t index, const std::string& payload) {
  std::string bytes(AlignUp(kRecordHeaderBytes + payload.size(), kAlign), '\0');
  auto* at = reinterpret_cast<uint8_t*>(bytes.data());
  Store<uint32_t>(at + 4, static_cast<uint32_t>(payload.size()));
  at[12] = kind;
  at[13] = type;
  Store<uint64_t>(at + 16, region);
  Store<uint64_t>(at + 24, term);
  Store<uint64_t>(at + 32, index);
  std::memcpy(at + kRecordHeaderBytes, payload.data(), payload.size());
  return bytes;
}

bool HasEntriesIn(const RegionState& region, uint32_t oldest) {
  return !region.entries.empty() && region.entries.front().position.segment <= oldest;
}

bool Pins(const RegionState& region, uint32_t oldest, uint64_t bytesMax, bool isOnce) {
  return HasEntriesIn(region, oldest) && (region.entryBytes > bytesMax || (isOnce && region.isRewritten));
}

/**
 * No truncation frees the small records of idle or destroyed regions, and those of many regions can fill a segment. An oldest segment
 * without entries is therefore measured against all the dead bytes that it pins.
 */
bool IsWorthEmptying(const std::map<uint32_t, SegmentUse>& segments, uint64_t segmentBytes) {
  const SegmentUse& oldest = segments.begin()->second;
  if (oldest.liveBytes <= segmentBytes / kAliveShare) return true;
  if (oldest.liveEntries > 0) return false;
  uint64_t deadBytes = 0;
  for (const auto& [segment, use] : segments) deadBytes += use.usedBytes - std::min(use.usedBytes, use.liveBytes);
  return oldest.liveBytes <= deadBytes / kAliveShare;
}

/** The entries that move with a region when `oldest` is emptied: all or none. */
ReadJob::Part PartOf(uint64_t id, const RegionState& region, uint32_t oldest) {
  if (!HasEntriesIn(region, oldest)) return {id, region.first, {}, {}};
  return {id, region.first, {region.entries.begin(), region.entries.end()}, {}};
}

/** At most what a rewrite of the part writes. */
uint64_t MovedBytes(const ReadJob::Part& part, const RegionState& region) {
  uint64_t bytes = (2 * kRecordHeaderBytes) + sizeof region.vote + (part.entries.empty() ? 0 : region.entryBytes);
  for (const auto& [kind, state] : region.states) bytes += AlignUp(kRecordHeaderBytes + state.bytes.size(), kAlign);
  return bytes;
}

/**
 * While a part was read, its region may have been truncated at either end, or appended to. A position is never reused while the log
 * is open, so an entry at the same position is the same entry.
 * @param count  receives how many of the region's first entries the part has
 * @returns their records
 */
std::string_view StillValid(const ReadJob::Part& part, const RegionState& region, size_t* count) {
  uint64_t skippedBytes = 0;
  uint64_t bytes = 0;
  *count = 0;
  for (size_t at = 0; at < part.entries.size() && *count < region.entries.size(); at++) {
    const EntryAt& entry = part.entries[at];
    if (part.first + at < region.first) {
      skippedBytes += entry.bytes;
      continue;
    }
    if (entry.position.Packed() != region.entries[*count].position.Packed()) break;
    bytes += entry.bytes;
    ++*count;
  }
  return std::string_view(part.records).substr(skippedBytes, bytes);
}

}  // namespace

void RaftLog::Collect() {
  if (!open_) return;
  auto& segments = index_.segments();
  const uint64_t durable = writer_.DurableSequence();
  const uint32_t active = writer_.ActiveSegment();
  while (!segments.empty()) {
    const auto oldest = segments.begin();
    if (oldest->first >= active || oldest->second.liveRecords > 0 || oldest->second.deadSince > durable) break;
    if (reader_.Needs(oldest->first) || rewriteReader_.Needs(oldest->first)) break;
    writer_.Free(oldest->first);
    segments.erase(oldest);
    collectLater_ = true;
  }
  if (!collectLater_ || segments.size() <= kYoungSegments || rewriteSequence_ > durable || !rewriteReader_.IsIdle()) return;
  const auto oldest = segments.begin();
  if (oldest->first >= active || !IsWorthEmptying(segments, options_.segmentBytes)) return;
  const RegionState* pinning = index_.Find(pinningRegion_);
  if (pinning != nullptr && Pins(*pinning, oldest->first, kRegionBytesMax, rewritesOnce_)) return;
  if (pinning != nullptr && WaitsForWriter(*pinning, oldest->first)) return;
  pinningRegion_ = 0;
  // Not looked at again before something was compacted or freed.
  collectLater_ = false;
  RewriteRegions(oldest->first, kRegionBytesMax, rewritesOnce_);
}

Failure RaftLog::RewriteLater(uint64_t ticket, uint64_t id) {
  if (!open_) return Failure::Of(Code::closed, "raft log is closed");
  ReadJob job;
  job.ticket = ticket;
  job.isRewrite = true;
  job.oldest = UINT32_MAX;
  if (const RegionState* region = index_.Find(id); region != nullptr && !region->entries.empty()) {
    job.oldest = region->entries.front().position.segment;
    job.parts.push_back(PartOf(id, *region, job.oldest));
  }
  rewriteReader_.Submit(std::move(job));
  return {};
}

uint64_t RaftLog::EntryBytes(uint64_t id) const {
  const RegionState* region = index_.Find(id);
  return region == nullptr ? 0 : region->entryBytes;
}

/** Begins to move some of the regions that have records in the segment. @returns about how many bytes that writes */
uint64_t RaftLog::RewriteRegions(uint32_t oldest, uint64_t regionBytesMax, bool isOnce) {
  std::vector<uint64_t> ids;
  for (const auto& [id, region] : index_.regions()) {
    const bool entries = HasEntriesIn(region, oldest);
    if (Pins(region, oldest, regionBytesMax, isOnce)) {
      pinningRegion_ = id;
      return 0;
    }
    bool states = region.baseSegment == oldest || (region.hasHardState && region.hardStateSegment == oldest);
    for (const auto& [kind, state] : region.states) states = states || state.segment == oldest;
    if (entries || states) ids.push_back(id);
  }
  std::sort(ids.begin(), ids.end());
  ReadJob job;
  job.oldest = oldest;
  job.isRewrite = true;
  uint64_t bytes = 0;
  for (size_t at = 0; at < ids.size() && bytes < kGroupBytesMax; at++) {
    const RegionState& region = *index_.Find(ids[at]);
    bytes += MovedBytes(job.parts.emplace_back(PartOf(ids[at], region, oldest)), region);
  }
  const auto hasEntries = [](const ReadJob::Part& part) { return !part.entries.empty(); };
  if (std::ranges::any_of(job.parts, hasEntries)) rewriteReader_.Submit(std::move(job));
  else FinishRewrite(&job);
  return bytes;
}

void RaftLog::FinishRewrites() {
  while (std::optional<ReadJob> job = rewriteReader_.Take()) {
    FinishRewrite(&*job);
    job->parts.clear();
    if (job->ticket != 0) finishedRewrites_.push_back(std::move(*job));
  }
}

/** After a failure the segment stays, and is not checked again before a truncation. */
void RaftLog::FinishRewrite(ReadJob* job) {
  std::string records;
  for (const ReadJob::Part& part : job->parts) {
    if (job->failure.ok()) job->failure = RewriteRegion(part, job, &records);
  }
  if (!job->failure.ok() || job->parts.empty()) return;
  collectLater_ = true;
  if (records.empty()) return;
  rewrittenBytes_ += records.size();
  job->failure = Append(reinterpret_cast<const uint8_t*>(records.data()), records.size(), false, &rewriteSequence_);
}

/** Whether moving the region out of the segment would read an unwritten entry, and so block the JS thread while the disk hangs. */
bool RaftLog::WaitsForWriter(const RegionState& region, uint32_t oldest) {
  return HasEntriesIn(region, oldest) && !writer_.IsWritten(region.entries.back().position, region.entries.back().bytes);
}

/**
 * With entries in the segment, the region's whole log moves: a Reset first, so that replay forgets what it saw of the
 * region in the segments between. Without, only the small records that are in the segment.
 */
Failure RaftLog::RewriteRegion(const ReadJob::Part& part, ReadJob* job, std::string* records) {
  const uint64_t id = part.region;
  const uint32_t oldest = job->oldest;
  if (index_.Find(id) == nullptr) return {};
  const RegionState& region = *index_.Find(id);
  const bool whole = HasEntriesIn(region, oldest);
  size_t count = 0;
  const std::string_view read = whole ? StillValid(part, region, &count) : std::string_view();
  // The entries that were appended during the read are in the page cache, so this thread reads them, if they are few and written.
  const size_t newCount = whole ? region.entries.size() - count : 0;
  if (newCount > 0 && (region.entryBytes - read.size() > kGroupBytesMax || WaitsForWriter(region, oldest))) {
    job->isPostponed = true;
    pinningRegion_ = id;
    return {};
  }
  if (whole) records->append(NewRecord(kReset, 0, id, region.truncatedTerm, region.truncatedIndex, ""));
  else if (region.baseSegment == oldest) {
    records->append(NewRecord(kCompact, 0, id, region.truncatedTerm, region.truncatedIndex, ""));
  }
  if (region.hasHardState && (whole || region.hardStateSegment == oldest)) {
    const std::string vote(reinterpret_cast<const char*>(&region.vote), sizeof region.vote);
    records->append(NewRecord(kHardState, 0, id, region.term, region.commit, vote));
  }
  for (const auto& [kind, state] : region.states) {
    if (whole || state.segment == oldest) records->append(NewRecord(kState, kind, id, 0, 0, state.bytes));
  }
  records->append(read);
  return ReadEntries(std::vector<EntryAt>(region.entries.end() - static_cast<std::ptrdiff_t>(newCount), region.entries.end()), records);
}

}  // namespace karst
