// The log's preparer thread: it writes spare segments, and recycles or deletes those that were freed.
#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdio>

#include "raft_log_writer.h"

namespace karst {
namespace {

constexpr uint64_t kSpareStepBytes = 1 << 20;

}  // namespace

/** Under mutex_. From a quarter of a segment on two bytes of the next file are made for each that is written. */
void LogWriter::PaceSpare(uint64_t written) {
  if (!spares_.empty() || next_.offset <= options_.segmentBytes / 4) return;
  spareCredit_ += 2 * written;
  if (spareCredit_ >= SpareStep()) wakePreparer_.notify_one();
}

/** Under mutex_: bytes of the next step of the spare that is being made. */
uint64_t LogWriter::SpareStep() const { return std::min(kSpareStepBytes, options_.segmentBytes - madeBytes_); }

void LogWriter::PrepareLoop() {
  std::unique_lock<std::mutex> lock(mutex_);
  while (!preparerStops_) {
    if (!toFree_.empty()) {
      const uint32_t segment = toFree_.front();
      toFree_.pop_front();
      FreeSegment(lock, segment);
    } else if (spares_.size() > 1) {
      const auto expiry = spares_.front().since + std::chrono::milliseconds(options_.spareMs);
      if (std::chrono::steady_clock::now() >= expiry) DeleteOldestSpare(lock);
      else wakePreparer_.wait_until(lock, expiry);
    } else if (!spares_.empty() || spareCredit_ < SpareStep()) {
      wakePreparer_.wait(lock);
    } else if (!ExtendSpare(lock)) {
      wakePreparer_.wait_for(lock, std::chrono::seconds(5), [this] { return preparerStops_; });
    }
  }
  if (!making_.empty()) unlink((options_.dir + "/" + making_).c_str());
}

void LogWriter::DeleteOldestSpare(std::unique_lock<std::mutex>& lock) {
  const std::string path = options_.dir + "/" + spares_.front().name;
  spares_.pop_front();
  lock.unlock();
  unlink(path.c_str());
  lock.lock();
}

/** Best effort: without a spare the writer makes its own file. Small synced steps leave the disk to the writer. */
bool LogWriter::ExtendSpare(std::unique_lock<std::mutex>& lock) {
  if (making_.empty()) making_ = SpareName(++spareNumber_);
  const uint64_t from = madeBytes_;
  const uint64_t count = SpareStep();
  spareCredit_ -= count;
  const std::string path = options_.dir + "/" + making_;
  lock.unlock();
  const int fd = open(path.c_str(), O_RDWR | O_CREAT | (from == 0 ? O_TRUNC : 0) | O_NOFOLLOW | O_CLOEXEC, 0644);
  const bool isWritten = fd >= 0 && WriteZeros(fd, from, from + count) && fdatasync(fd) == 0;
  const int error = errno;
  if (fd >= 0) close(fd);
  if (!isWritten) {
    // No room is no reason to die: the writer finds out when it needs some. A broken disk is one.
    if (error != ENOSPC && error != EDQUOT && error != EMFILE && error != ENFILE) Die("spare " + path, error);
    unlink(path.c_str());
  }
  lock.lock();
  madeBytes_ = isWritten ? from + count : 0;
  if (isWritten) stats_.zeroBytes += count;
  if (isWritten && madeBytes_ < options_.segmentBytes) return true;
  if (isWritten) spares_.push_back({making_, madeBytes_});
  making_.clear();
  madeBytes_ = 0;
  spareCredit_ = 0;
  return isWritten;
}

/** The folder is synced after each one, so that a crash never leaves a hole in the row of segments. */
void LogWriter::FreeSegment(std::unique_lock<std::mutex>& lock, uint32_t segment) {
  const auto found = files_.find(segment);
  if (found == files_.end()) return;
  const uint64_t bytes = found->second->bytes;
  files_.erase(found);
  freeing_ = {segment, bytes};
  const bool recycle = spares_.size() < options_.sparesMax && bytes == options_.segmentBytes && segment >= firstRecycled_;
  const std::string name = SpareName(++spareNumber_);
  lock.unlock();
  const std::string path = options_.dir + "/" + SegmentName(segment);
  const std::string to = options_.dir + "/" + name;
  const bool renamed = recycle && rename(path.c_str(), to.c_str()) == 0;
  if (!renamed) unlink(path.c_str());
  if (const Failure failure = SyncFolder(options_.dir); !failure.ok()) Die(failure.text, errno);
  lock.lock();
  freeing_ = {};
  ciphers_.Forget(segment);
  // The segment may have been retired meanwhile.
  if (renamed && segment < firstRecycled_) unlink(to.c_str());
  else if (renamed) spares_.push_back({name, bytes});
}

void LogWriter::Free(uint32_t segment) {
  {
    const std::lock_guard<std::mutex> lock(mutex_);
    toFree_.push_back(segment);
  }
  wakePreparer_.notify_one();
}

}  // namespace karst
