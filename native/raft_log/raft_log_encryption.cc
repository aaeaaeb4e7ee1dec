// Turns the log's encryption on and off, counts its bytes by key, and moves records out of segments that have another key.
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <utility>

#include "raft_log.h"

namespace karst {
namespace {

/** A region's log moves in one group, which the JS thread copies. A longer one waits until its owner has truncated it. */
constexpr uint64_t kMovedRegionBytesMax = uint64_t{32} << 20U;

}  // namespace

Failure RaftLog::BeginRun(const uint8_t* body, Position at) {
  const auto keyId = Load<uint64_t>(body);
  Keystream stream{options_.keys == nullptr ? nullptr : options_.keys->Find(keyId), {}};
  if (stream.key == nullptr) return Failure::Of(Code::io, MissingKeyText(keyId, options_.dir + "/" + SegmentName(at.segment)));
  std::memcpy(stream.iv.data(), body + sizeof keyId, kIvBytes);
  writer_.BeginRun(at, std::move(stream));
  return {};
}

/**
 * A file that was used without encryption can have plaintext anywhere: in a torn tail, or from before it was recycled. So encryption
 * begins in a new file, and the secret names it. The secret's version also keeps older releases out while any key is needed.
 */
Failure RaftLog::RecordEncryption(uint32_t nextSegment) {
  const bool isOn = options_.keys != nullptr && options_.keys->currentId() != kPlaintextKey;
  if (!isOn) return secret_.SetEncryption(options_.dir, options_.keys != nullptr, LogSecret::kNoSegment);
  if (secret_.firstEncrypted() != LogSecret::kNoSegment) return {};
  if (Failure failure = writer_.DeleteSpares(); !failure.ok()) return failure;
  if (Failure failure = writer_.EmptySegment(nextSegment); !failure.ok()) return failure;
  if (Failure failure = SyncFolder(options_.dir); !failure.ok()) return failure;
  return secret_.SetEncryption(options_.dir, true, nextSegment);
}

Failure RaftLog::RewriteOutdated(bool isFirstStep, RewriteProgress* progress) {
  if (!open_) return Failure::Of(Code::closed, "raft log is closed");
  if (isFirstStep && options_.keys != nullptr) {
    if (Failure failure = writer_.RetireAll(); !failure.ok()) return failure;
  }
  const uint32_t newest = writer_.RetireOutdated();
  progress->isDone = newest == 0;
  if (progress->isDone) return {};
  if (newest >= writer_.ActiveSegment()) {
    if (Failure failure = writer_.DeleteSpares(); !failure.ok()) return failure;
    writer_.EndSegment();
  } else if (!index_.segments().empty() && index_.segments().begin()->first <= newest) {
    const bool isReady = rewriteReader_.IsIdle() && rewriteSequence_ <= writer_.DurableSequence();
    if (isReady) progress->bytes = RewriteRegions(index_.segments().begin()->first, kMovedRegionBytesMax, false);
  }
  // A segment is freed once what made it obsolete is durable.
  uint64_t sequence = 0;
  return Append(nullptr, 0, true, &sequence);
}

void LogWriter::BeginRun(Position at, Keystream stream) {
  const std::lock_guard<std::mutex> lock(mutex_);
  ciphers_.Begin(at, std::move(stream));
}

Keystream LogWriter::KeystreamAt(Position at) {
  const std::lock_guard<std::mutex> lock(mutex_);
  return ciphers_.At(at);
}

Failure LogWriter::DeleteSpares() {
  std::unique_lock<std::mutex> lock(mutex_);
  const std::deque<Spare> spares = std::exchange(spares_, {});
  lock.unlock();
  for (const Spare& spare : spares) {
    const std::string path = options_.dir + "/" + spare.name;
    if (unlink(path.c_str()) != 0 && errno != ENOENT) return Failure::OfErrno(errno, "unlink " + path);
  }
  return {};
}

Failure LogWriter::EmptySegment(uint32_t segment) {
  const auto found = files_.find(segment);
  if (found == files_.end()) return {};
  if (Failure failure = Reopen(segment, &found->second); !failure.ok()) return failure;
  if (ftruncate(found->second->fd, 0) != 0 || fsync(found->second->fd) != 0) {
    return Failure::OfErrno(errno, "truncate " + options_.dir + "/" + SegmentName(segment));
  }
  found->second->bytes = 0;
  return {};
}

void LogWriter::EndSegment() {
  const std::lock_guard<std::mutex> lock(mutex_);
  endedSegment_ = next_.segment;
}

/** Under mutex_. */
std::map<uint32_t, uint64_t> LogWriter::SegmentSizes() const {
  std::map<uint32_t, uint64_t> sizes;
  if (freeing_.first != 0) sizes.insert(freeing_);
  for (const auto& [segment, file] : files_) sizes[segment] = file->bytes;
  // The files of queued groups may not exist yet.
  for (uint32_t segment = writtenEnd_.segment + 1; segment < next_.segment; segment++) sizes.emplace(segment, options_.segmentBytes);
  sizes[next_.segment] = next_.offset;
  return sizes;
}

std::map<uint64_t, uint64_t> LogWriter::BytesByKey() {
  const std::lock_guard<std::mutex> lock(mutex_);
  std::map<uint64_t, uint64_t> bytes;
  for (const auto& [segment, size] : SegmentSizes()) {
    const uint64_t encrypted = ciphers_.Count(segment, size, &bytes);
    if (segment < secret_.firstEncrypted()) bytes[kPlaintextKey] += std::max(size, encrypted + 1) - encrypted;
  }
  return bytes;
}

Failure LogWriter::RetireAll() {
  const auto retire = [this] {
    const std::lock_guard<std::mutex> lock(mutex_);
    retiredThrough_ = SegmentSizes().rbegin()->first;
    firstRecycled_ = std::max(firstRecycled_, retiredThrough_ + 1);
  };
  retire();
  Failure failure = DeleteSpares();
  // An idle mark may have begun a segment in a spare meanwhile.
  retire();
  return failure;
}

uint32_t LogWriter::RetireOutdated() {
  const std::lock_guard<std::mutex> lock(mutex_);
  uint32_t newest = ciphers_.NewestWithOtherKey(options_.keys == nullptr ? kPlaintextKey : options_.keys->currentId());
  if (encrypts_ && SegmentSizes().begin()->first < secret_.firstEncrypted()) newest = std::max(newest, secret_.firstEncrypted() - 1);
  if (SegmentSizes().begin()->first <= retiredThrough_) newest = std::max(newest, retiredThrough_);
  firstRecycled_ = std::max(firstRecycled_, newest + 1);
  return newest;
}

}  // namespace karst
