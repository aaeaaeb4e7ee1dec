#include "raft_log.h"

#include <unistd.h>

#include <algorithm>
#include <functional>
#include <utility>

namespace karst {

RaftLog::RaftLog(const LogOptions& options, const std::function<void()>& onProgress)
    : options_(options),
      writer_(options, onProgress),
      reader_(std::bind_front(&RaftLog::ReadEntries, this), onProgress),
      rewriteReader_(std::bind_front(&RaftLog::ReadEntries, this), onProgress) {}

RaftLog::~RaftLog() { Close(); }

Failure RaftLog::Open() {
  if (Failure failure = LockFolder(); !failure.ok()) return failure;
  std::vector<uint32_t> segments;
  if (Failure failure = ListFolder(&segments); !failure.ok()) return failure;
  if (Failure failure = Recover(segments); !failure.ok()) return failure;
  open_ = true;
  Collect();
  return {};
}

void RaftLog::Close() {
  open_ = false;
  // A reader may be waiting for the writer.
  reader_.Stop();
  rewriteReader_.Stop();
  writer_.Stop();
  if (lockFd_ >= 0) close(lockFd_);  // gives the lock back
  lockFd_ = -1;
}

Failure RaftLog::Append(const uint8_t* records, uint64_t bytes, bool sync, uint64_t* sequence, const Gap& gap) {
  if (!open_) return Failure::Of(Code::closed, "raft log is closed");
  uint32_t count = 0;
  bool gapFits = gap.size == 0;
  for (uint64_t at = 0; at < bytes; count++) {
    const Record record{records + at};
    if (!record.Fits(bytes - at)) return Failure::Of(Code::invalid, "raft log batch is malformed");
    if (!record.Plausible()) return Failure::Of(Code::invalid, "raft log batch has a number above 2^53");
    if (gap.at == at + kRecordHeaderBytes && record.kind() == kEntry && gap.size == record.payloadBytes()) gapFits = true;
    at += record.bytes();
  }
  if (!gapFits) return Failure::Of(Code::invalid, "raft log batch has a gap that is not the payload of an entry");
  const uint64_t markBytes = options_.keys == nullptr ? 0 : kGroupHeaderBytes + CipherMark::kBytes;
  if (bytes + markBytes > kBodyBytesMax) return Failure::Of(Code::invalid, "raft log batch is larger than a segment can be");
  if (writer_.IsExhausted()) return Failure::Of(Code::invalid, "raft log has no sequence or segment numbers left");
  // A new log's first segment may hold only its opening mark. It must be freed too, or it would stay in front of a gap.
  if (index_.segments().empty()) index_.Reached(writer_.ActiveSegment());
  Position position = writer_.Append(records, bytes, count, 0, sync, sequence, gap);
  index_.Reached(position.segment);
  for (uint64_t at = 0; at < bytes;) {
    const Record record{records + at};
    index_.Apply(record, position, *sequence);
    collectLater_ = collectLater_ || record.kind() >= kCompact;
    at += record.bytes();
    position.offset += static_cast<uint32_t>(record.bytes());
  }
  index_.segments()[position.segment].usedBytes = position.offset;
  return {};
}

Failure RaftLog::ReadEntries(std::span<const EntryAt> entries, std::string* records) {
  for (size_t at = 0; at < entries.size();) {
    // Neighbours in the file are read in one go.
    const Position start = entries[at].position;
    uint64_t bytes = entries[at].bytes;
    size_t end = at + 1;
    for (; end < entries.size(); end++) {
      const EntryAt& next = entries[end];
      if (next.position.segment != start.segment || next.position.offset != start.offset + bytes) break;
      bytes += next.bytes;
    }
    const size_t used = records->size();
    records->resize(used + bytes);
    auto* out = reinterpret_cast<uint8_t*>(records->data()) + used;
    if (Failure failure = writer_.Read(start, out, bytes); !failure.ok()) return failure;
    const Seal seal = secret_.Of(start.segment);
    const Keystream stream = options_.keys == nullptr ? Keystream{} : writer_.KeystreamAt(start);
    for (uint64_t offset = 0; offset < bytes;) {
      const Record record{out + offset};
      if (!record.Fits(bytes - offset) || !record.Intact(seal)) {
        Failure failure = Failure::Of(Code::corruption, "raft log record is damaged: " + SegmentName(start.segment));
        failure.segment = start.segment;
        failure.offset = start.offset + offset;
        return failure;
      }
      if (!ApplyToPayload(stream, out + offset, start.offset + offset)) return Failure::Of(Code::io, "OpenSSL failed to run AES");
      offset += record.bytes();
    }
    at = end;
  }
  return {};
}

Failure RaftLog::PlanRead(uint64_t id, uint64_t low, uint64_t high, uint64_t bytesMax, ReadJob::Part* part) const {
  if (!open_) return Failure::Of(Code::closed, "raft log is closed");
  const RegionState* region = index_.Find(id);
  if (region == nullptr || low < region->first || low >= high || high > region->last() + 1) {
    return Failure::Of(Code::invalid, "raft log has not all of these entries");
  }
  const size_t from = static_cast<size_t>(low - region->first);
  size_t to = from;
  uint64_t bytes = 0;
  while (to < static_cast<size_t>(high - region->first)) {
    bytes += region->entries[to].payloadBytes;
    if (to > from && bytes > bytesMax) break;
    to++;
  }
  const auto begin = region->entries.begin();
  *part = {id, low, {begin + static_cast<std::ptrdiff_t>(from), begin + static_cast<std::ptrdiff_t>(to)}, {}};
  return {};
}

Failure RaftLog::Read(uint64_t id, uint64_t low, uint64_t high, uint64_t bytesMax, std::string* records) {
  ReadJob::Part part;
  if (Failure failure = PlanRead(id, low, high, bytesMax, &part); !failure.ok()) return failure;
  Failure failure = ReadEntries(part.entries, records);
  if (failure.code == Code::corruption) failure.regions.push_back(id);
  return failure;
}

Failure RaftLog::ReadLater(uint64_t ticket, uint64_t id, uint64_t low, uint64_t high, uint64_t bytesMax) {
  ReadJob job;
  ReadJob::Part& part = job.parts.emplace_back();
  if (Failure failure = PlanRead(id, low, high, bytesMax, &part); !failure.ok()) return failure;
  job.ticket = ticket;
  job.oldest = part.entries.front().position.segment;
  reader_.Submit(std::move(job));
  return {};
}

std::optional<ReadJob> RaftLog::TakeFinished() {
  if (finishedRewrites_.empty()) return reader_.Take();
  ReadJob job = std::move(finishedRewrites_.front());
  finishedRewrites_.pop_front();
  return job;
}

namespace {

void Put(std::string* out, uint64_t value) { out->append(reinterpret_cast<const char*>(&value), sizeof value); }

}  // namespace

std::string RaftLog::Dump() const {
  std::string out;
  Put(&out, index_.regions().size());
  for (const auto& [id, region] : index_.regions()) {
    Put(&out, id);
    Put(&out, region.truncatedIndex);
    Put(&out, region.truncatedTerm);
    Put(&out, region.last());
    Put(&out, region.hasHardState ? 1 : 0);
    Put(&out, region.term);
    Put(&out, region.vote);
    Put(&out, region.commit);
    Put(&out, region.states.size());
    for (const auto& [kind, state] : region.states) {
      Put(&out, kind);
      Put(&out, state.bytes.size());
      out.append(state.bytes);
      out.append(AlignUp(state.bytes.size(), kAlign) - state.bytes.size(), '\0');
    }
    const size_t countAt = out.size();
    uint64_t runs = 0;
    Put(&out, 0);
    for (size_t i = 0; i < region.entries.size(); i++) {
      if (i > 0 && region.entries[i].term == region.entries[i - 1].term) continue;
      Put(&out, region.first + i);
      Put(&out, region.entries[i].term);
      runs++;
    }
    std::memcpy(out.data() + countAt, &runs, sizeof runs);
  }
  return out;
}

std::vector<uint64_t> RaftLog::OldestRegions(size_t limit) {
  std::vector<std::pair<uint64_t, uint64_t>> found;
  for (const auto& [id, region] : index_.regions()) {
    if (!region.entries.empty()) found.emplace_back(region.entries.front().position.Packed(), id);
  }
  limit = std::min(limit, found.size());
  std::partial_sort(found.begin(), found.begin() + static_cast<std::ptrdiff_t>(limit), found.end());
  std::vector<uint64_t> regions;
  for (size_t i = 0; i < limit; i++) regions.push_back(found[i].second);
  return regions;
}

LogStats RaftLog::Stats() {
  LogStats stats;
  stats.writer = writer_.Stats();
  stats.liveBytes = index_.liveBytes();
  stats.liveEntries = index_.liveEntries();
  stats.regions = index_.regions().size();
  stats.segments = index_.segments().size();
  stats.rewrittenBytes = rewrittenBytes_;
  const uint32_t active = writer_.ActiveSegment();
  for (const auto& [segment, use] : index_.segments()) {
    if (segment < active) stats.pinnedBytes += use.usedBytes;
  }
  return stats;
}

}  // namespace karst
