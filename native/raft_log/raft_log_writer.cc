#include "raft_log_writer.h"

#include <fcntl.h>
#include <sys/uio.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <chrono>
#include <cstdio>
#include <cstdlib>

namespace karst {
namespace {

constexpr uint64_t kStepBytesMin = 64 << 10;
constexpr uint64_t kStepBytesMax = 4 << 20;
constexpr int kExitCode = 70;
constexpr std::chrono::seconds kReportTime{2};

constexpr uint64_t kPageBytes = 4096;

}  // namespace

/**
 * A page at a time: what is written in one go may become one large folio of the page cache, and each small group that is
 * synced into it later would make all of it dirty.
 */
bool WriteZeros(int fd, uint64_t from, uint64_t to) {
  static const uint8_t zeros[kPageBytes] = {};
  while (from < to) {
    const uint64_t count = std::min(kPageBytes - from % kPageBytes, to - from);
    if (!WriteFully(fd, zeros, count, from)) return false;
    from += count;
  }
  return true;
}

/**
 * A log that could not be written or synced is over: after a failed fsync the kernel may have dropped the dirty pages,
 * so trying again can report success for bytes that are gone. Whoever was not told "durable" learns the truth at restart.
 * With `reportsFailure`, the JS thread first gets a moment to log the error and exit. It may be waiting for this thread.
 */
void LogWriter::Die(const std::string& what, int error) {
  const Failure failure = Failure::OfErrno(error, what);
  if (options_.reportsFailure) {
    {
      const std::lock_guard<std::mutex> lock(failureMutex_);
      failure_ = failure;
    }
    onDurable_();
    std::this_thread::sleep_for(kReportTime);
  }
  std::fprintf(stderr, "raft-log.fatal what=\"%s\" errno=%d exit=%d\n", failure.text.c_str(), error, kExitCode);
  std::fflush(stderr);
  _exit(kExitCode);
}

Failure LogWriter::FatalFailure() {
  const std::lock_guard<std::mutex> lock(failureMutex_);
  return failure_;
}

bool WriteFully(int fd, const uint8_t* from, uint64_t bytes, uint64_t offset) {
  while (bytes > 0) {
    const ssize_t count = pwrite(fd, from, bytes, static_cast<off_t>(offset));
    if (count < 0 && errno == EINTR) continue;
    if (count == 0) errno = EIO;
    if (count <= 0) return false;
    from += count;
    offset += static_cast<uint64_t>(count);
    bytes -= static_cast<uint64_t>(count);
  }
  return true;
}

SegmentFile::~SegmentFile() {
  if (fd >= 0) close(fd);
}

std::string SegmentName(uint32_t segment) {
  char name[32];
  std::snprintf(name, sizeof name, "%010u.seg", segment);
  return name;
}

std::string SpareName(uint64_t number) { return "spare-" + std::to_string(number) + ".tmp"; }

/** Only the newest segments keep their descriptors, so that a long log cannot reach the open-file limit. */
void LogWriter::Adopt(uint32_t segment, std::shared_ptr<SegmentFile> file) {
  constexpr uint32_t kOpenSegmentsMax = 4;
  files_[segment] = std::move(file);
  const auto old = files_.find(segment - kOpenSegmentsMax);
  if (old != files_.end()) old->second = std::make_shared<SegmentFile>(-1, old->second->bytes);
}

/** Replaces `file` with an open one, if it has no descriptor. */
Failure LogWriter::Reopen(uint32_t segment, std::shared_ptr<SegmentFile>* file) const {
  if ((*file)->fd >= 0) return {};
  const std::string path = options_.dir + "/" + SegmentName(segment);
  const int fd = open(path.c_str(), O_RDWR | O_NONBLOCK | O_CLOEXEC);
  if (fd < 0) return Failure::OfErrno(errno, "open " + path);
  *file = std::make_shared<SegmentFile>(fd, (*file)->bytes);
  return {};
}

Failure LogWriter::Rewrite(Position from, const std::vector<uint8_t>& bytes) {
  const auto found = files_.find(from.segment);
  if (found == files_.end() || bytes.empty()) return {};
  if (Failure failure = Reopen(from.segment, &found->second); !failure.ok()) return failure;
  const int fd = found->second->fd;
  if (WriteFully(fd, bytes.data(), bytes.size(), from.offset) && fdatasync(fd) == 0) return {};
  return Failure::OfErrno(errno, "write and sync " + options_.dir + "/" + SegmentName(from.segment));
}

void LogWriter::ForgetCached(uint32_t segment) {
  const auto found = files_.find(segment);
  if (found != files_.end()) posix_fadvise(found->second->fd, 0, 0, POSIX_FADV_DONTNEED);
}

void LogWriter::AdoptSpare(uint64_t number, uint64_t bytes) {
  spareNumber_ = std::max(spareNumber_, number);
  spares_.push_back({SpareName(number), bytes});
}

void LogWriter::Start(Position end, Position next, uint64_t sequence, uint32_t incarnation, const LogSecret& secret) {
  secret_ = secret;
  seal_ = secret.Of(next.segment);
  next_ = next;
  writtenEnd_ = durableEnd_ = end;
  encrypts_ = secret.firstEncrypted() != LogSecret::kNoSegment;
  if (encrypts_) firstRecycled_ = secret.firstEncrypted();
  ciphers_.Begin(next, {});
  sequence_ = writtenSequence_ = durableSequence_ = sequence;
  incarnation_ = incarnation;
  markedDurable_ = end.Packed();
  started_ = true;
  // From here on groups of earlier lives that never became durable, and may lie behind `end`, are out of date.
  Queue(nullptr, 0, 0, kOpenMark, false);
  writer_ = std::thread([this] { WriteLoop(); });
  preparer_ = std::thread([this] { PrepareLoop(); });
}

Position LogWriter::Append(const uint8_t* records, uint64_t bytes, uint32_t count, uint32_t flags, bool sync, uint64_t* sequence,
                           const Gap& gap) {
  Position at;
  {
    const std::lock_guard<std::mutex> lock(mutex_);
    at = Queue(records, bytes, count, flags, sync, gap);
    *sequence = sequence_;
  }
  wake_.notify_one();
  return at;
}

/** Under mutex_ (or before the threads). */
Position LogWriter::Queue(const uint8_t* records, uint64_t bytes, uint32_t count, uint32_t flags, bool sync, const Gap& gap) {
  const auto needsMark = [&] { return encrypts_ && count > 0 && stream_.keyId() != options_.keys->currentId(); };
  const uint64_t total = kGroupHeaderBytes + bytes + (needsMark() ? kGroupHeaderBytes + CipherMark::kBytes : 0);
  if (next_.offset > 0 && (next_.offset + total > options_.segmentBytes || next_.segment == endedSegment_)) {
    next_ = {next_.segment + 1, 0};
    seal_ = secret_.Of(next_.segment);
    stream_ = {};
  }
  if (needsMark()) {
    if (!options_.keys->NewKeystream(&stream_)) Die("RAND_bytes", EIO);
    ciphers_.Begin(next_, stream_);
    Place(CipherMark::Of(stream_, seal_).data(), CipherMark::kBytes, 0, kCipherMark, false);
  }
  return Place(records, bytes, count, flags, sync, gap);
}

/** Under mutex_: queues a group at `next_`. */
Position LogWriter::Place(const uint8_t* records, uint64_t bytes, uint32_t count, uint32_t flags, bool sync, const Gap& gap) {
  const uint64_t total = kGroupHeaderBytes + bytes;
  const bool extends = !queue_.empty() && queue_.back().start.segment == next_.segment;
  if (!extends) {
    Chunk chunk;
    if (!recycled_.empty()) {
      chunk = std::move(recycled_.back());
      recycled_.pop_back();
    }
    chunk.bytes.clear();
    chunk.start = next_;
    queue_.push_back(std::move(chunk));
  }
  std::vector<uint8_t>& out = queue_.back().bytes;
  const size_t start = out.size();
  out.resize(start + total);
  uint8_t* body = out.data() + start + kGroupHeaderBytes;
  if (gap.size > 0) {
    const uint64_t after = gap.at + gap.size;
    std::memcpy(body, records, gap.at);
    std::memcpy(body + gap.at, gap.data, gap.size);
    std::memcpy(body + after, records + after, bytes - after);
  } else if (bytes > 0) {
    std::memcpy(body, records, bytes);
  }
  for (uint64_t at = 0; count > 0 && at < bytes; at += Record{body + at}.bytes()) {
    if (encrypts_ && !ApplyToPayload(stream_, body + at, next_.offset + kGroupHeaderBytes + at)) Die("AES", EIO);
    Record::Close(body + at, seal_);
  }
  GroupHeader header;
  header.epoch = next_.segment;
  header.bodyBytes = static_cast<uint32_t>(bytes);
  if (writtenSequence_ == sequence_) movedAt_ = std::chrono::steady_clock::now();
  header.sequence = ++sequence_;
  header.durable = durableEnd_.Packed();
  header.incarnation = incarnation_;
  header.flags = flags;
  header.records = count;
  header.Write(out.data() + start, seal_);
  const Position at{next_.segment, static_cast<uint32_t>(next_.offset + kGroupHeaderBytes)};
  next_.offset += static_cast<uint32_t>(total);
  syncWanted_ = syncWanted_ || sync;
  return at;
}

void LogWriter::WriteLoop() {
  std::unique_lock<std::mutex> lock(mutex_);
  for (;;) {
    const auto ready = [this] { return stopping_ || !queue_.empty(); };
    if (options_.idleMarkMs > 0 && durableEnd_.Packed() > markedDurable_ && writtenSequence_ == durableSequence_) {
      if (!wake_.wait_for(lock, std::chrono::milliseconds(options_.idleMarkMs), ready)) {
        Queue(nullptr, 0, 0, kIdleMark, false);
      }
    } else {
      wake_.wait(lock, ready);
    }
    // The closing mark is written when everything before it is durable, so that it can say so.
    const bool last = stopping_ && queue_.empty() && writtenSequence_ == durableSequence_;
    if (last) Queue(nullptr, 0, 0, kCloseMark, true);
    else if (stopping_) syncWanted_ = true;
    std::vector<Chunk> chunks = std::move(queue_);
    queue_.clear();
    const bool sync = syncWanted_;
    syncWanted_ = false;
    const uint64_t sequence = sequence_;
    const Position end = next_;
    lock.unlock();
    WriteChunks(chunks, sync);
    lock.lock();
    uint64_t bytes = 0;
    for (const Chunk& chunk : chunks) bytes += chunk.bytes.size();
    stats_.groupBytes += bytes;
    PaceSpare(bytes);
    for (Chunk& chunk : chunks) {
      if (recycled_.size() < 2 && chunk.bytes.capacity() <= (4u << 20)) recycled_.push_back(std::move(chunk));
    }
    writtenEnd_ = end;
    writtenSequence_ = sequence;
    movedAt_ = std::chrono::steady_clock::now();
    if (sync) {
      durableEnd_ = end;
      durableSequence_ = sequence;
    } else {
      markedDurable_ = durableEnd_.Packed();  // the group just written carries it
    }
    written_.notify_all();
    if (sync) onDurable_();
    if (last) return;
    if (queue_.empty() && file_->bytes < options_.segmentBytes && end.offset + kStepBytesMin > file_->bytes) {
      lock.unlock();
      EnsureZeroed(end.offset + kStepBytesMin);  // while nobody waits
      lock.lock();
    }
  }
}

void LogWriter::WriteChunks(std::vector<Chunk>& chunks, bool sync) {
  for (Chunk& chunk : chunks) {
    if (chunk.start.segment != openSegment_) OpenSegment(chunk.start.segment);
    const uint64_t end = chunk.start.offset + chunk.bytes.size();
    EnsureZeroed(end);
    // Pad a write that begins a page to its end. Otherwise the kernel first reads that page from the disk, unless it is cached.
    const bool beginsPage = AlignUp(chunk.start.offset, kPageBytes) < end;
    if (beginsPage) chunk.bytes.resize(std::min(AlignUp(end, kPageBytes), file_->bytes) - chunk.start.offset);
    if (!WriteFully(file_->fd, chunk.bytes.data(), chunk.bytes.size(), chunk.start.offset)) Die("pwrite " + options_.dir, errno);
    chunk.bytes.resize(end - chunk.start.offset);
    dirty_ = true;
  }
  if (sync) Sync();
}

void LogWriter::Sync() {
  if (fdatasync(file_->fd) != 0) Die("fdatasync " + options_.dir, errno);
  dirty_ = false;
  const std::lock_guard<std::mutex> lock(mutex_);
  stats_.syncs++;
}

/** A group of the next segment must not become durable before all of this one: sync, then move on. */
void LogWriter::OpenSegment(uint32_t segment) {
  if (file_ != nullptr && dirty_) Sync();
  const std::string path = options_.dir + "/" + SegmentName(segment);
  std::shared_ptr<SegmentFile> file;
  Spare spare{"", 0};
  {
    const std::lock_guard<std::mutex> lock(mutex_);
    const auto known = files_.find(segment);
    if (known != files_.end()) {
      if (const Failure failure = Reopen(segment, &known->second); !failure.ok()) Die(failure.text, errno);
      file = known->second;
    } else if (!spares_.empty()) {
      spare = spares_.back();
      spares_.pop_back();
    }
  }
  if (file == nullptr) {
    if (!spare.name.empty() && rename((options_.dir + "/" + spare.name).c_str(), path.c_str()) != 0) Die("rename to " + path, errno);
    const int fd = open(path.c_str(), O_RDWR | O_CREAT | O_CLOEXEC, 0644);
    if (fd < 0) Die("open " + path, errno);
    file = std::make_shared<SegmentFile>(fd, spare.bytes);
    if (const Failure failure = SyncFolder(options_.dir); !failure.ok()) Die(failure.text, errno);
    const std::lock_guard<std::mutex> lock(mutex_);
    Adopt(segment, file);
  }
  openSegment_ = segment;
  file_ = std::move(file);
}

/**
 * Bytes are written as zeros before they are written as records: a growing file costs a journal commit at nearly every
 * sync. Steps begin small and grow with the rate: a fresh store starts at once, a trickle writes little for nothing.
 */
void LogWriter::EnsureZeroed(uint64_t end) {
  if (end <= file_->bytes) return;
  const auto now = std::chrono::steady_clock::now();
  const bool isBusy = now - steppedAt_ < std::chrono::seconds(1);
  stepBytes_ = isBusy ? std::min(stepBytes_ * 2, kStepBytesMax) : kStepBytesMin;
  steppedAt_ = now;
  Extend(std::max(end, std::min(AlignUp(end + stepBytes_, kStepBytesMin), options_.segmentBytes)));
}

void LogWriter::Extend(uint64_t to) {
  if (!WriteZeros(file_->fd, file_->bytes, to)) Die("pwrite zeros " + options_.dir, errno);
  const std::lock_guard<std::mutex> lock(mutex_);
  stats_.zeroBytes += to - file_->bytes;
  file_->bytes = to;
  dirty_ = true;
}

Failure LogWriter::Read(Position position, uint8_t* to, uint64_t bytes) {
  std::shared_ptr<SegmentFile> file;
  {
    std::unique_lock<std::mutex> lock(mutex_);
    written_.wait(lock, [&] { return HasWritten(position, bytes); });
    const auto found = files_.find(position.segment);
    if (found == files_.end()) return Failure::Of(Code::corruption, "raft log segment is missing: " + SegmentName(position.segment));
    file = found->second;
  }
  if (Failure failure = Reopen(position.segment, &file); !failure.ok()) return failure;
  return ReadFully(file->fd, to, bytes, position.offset);
}

uint64_t LogWriter::DurableSequence() {
  const std::lock_guard<std::mutex> lock(mutex_);
  return durableSequence_;
}

uint32_t LogWriter::ActiveSegment() {
  const std::lock_guard<std::mutex> lock(mutex_);
  return next_.segment;
}

bool LogWriter::IsExhausted() {
  const std::lock_guard<std::mutex> lock(mutex_);
  return sequence_ >= kSequenceMax || next_.segment >= kSegmentMax;
}

WriterStats LogWriter::Stats() {
  const std::lock_guard<std::mutex> lock(mutex_);
  WriterStats stats = stats_;
  stats.spareBytes = madeBytes_;
  for (const Spare& spare : spares_) stats.spareBytes += spare.bytes;
  stats.diskBytes = stats.spareBytes;
  for (const auto& [segment, file] : files_) stats.diskBytes += file->bytes;
  for (const Chunk& chunk : queue_) stats.memoryBytes += chunk.bytes.capacity();
  for (const Chunk& chunk : recycled_) stats.memoryBytes += chunk.bytes.capacity();
  stats.files = files_.size() + spares_.size() + toFree_.size();
  return stats;
}

uint64_t LogWriter::WaitsMs() {
  const std::lock_guard<std::mutex> lock(mutex_);
  if (writtenSequence_ == sequence_) return 0;
  const auto waits = std::chrono::steady_clock::now() - movedAt_;
  return static_cast<uint64_t>(std::chrono::duration_cast<std::chrono::milliseconds>(waits).count());
}

void LogWriter::Stop() {
  if (!started_) return;
  {
    const std::lock_guard<std::mutex> lock(mutex_);
    stopping_ = true;
  }
  wake_.notify_all();
  if (writer_.joinable()) writer_.join();
  {
    const std::lock_guard<std::mutex> lock(mutex_);
    preparerStops_ = true;
  }
  wakePreparer_.notify_all();
  if (preparer_.joinable()) preparer_.join();
  started_ = false;
}

}  // namespace karst
