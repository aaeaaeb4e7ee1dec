#include "raft_log_reader.h"

#include <algorithm>
#include <utility>

namespace karst {

void LogReader::Submit(ReadJob job) {
  {
    const std::lock_guard<std::mutex> lock(mutex_);
    jobs_.push_back(std::move(job));
  }
  if (!thread_.joinable()) thread_ = std::thread([this] { Loop(); });
  wake_.notify_one();
}

std::optional<ReadJob> LogReader::Take() {
  if (IsIdle()) return std::nullopt;
  const std::lock_guard<std::mutex> lock(mutex_);
  if (finished_ == 0) return std::nullopt;
  ReadJob job = std::move(jobs_.front());
  jobs_.pop_front();
  finished_--;
  return job;
}

bool LogReader::Needs(uint32_t segment) const {
  return std::ranges::any_of(jobs_, [segment](const ReadJob& job) { return job.oldest <= segment; });
}

void LogReader::Stop() {
  {
    const std::lock_guard<std::mutex> lock(mutex_);
    stopping_ = true;
  }
  wake_.notify_one();
  if (thread_.joinable()) thread_.join();
  jobs_.clear();
  finished_ = 0;
}

void LogReader::Loop() {
  std::unique_lock<std::mutex> lock(mutex_);
  for (;;) {
    wake_.wait(lock, [this] { return stopping_ || finished_ < jobs_.size(); });
    if (stopping_) return;
    // A deque keeps references valid while other elements are added or removed at its ends.
    ReadJob& job = jobs_[finished_];
    lock.unlock();
    for (ReadJob::Part& part : job.parts) {
      if (job.failure.ok()) job.failure = ReadPart(&part);
    }
    lock.lock();
    finished_++;
    onDone_();
  }
}

/** Reads in steps, so that `Stop` does not wait for a long log. */
Failure LogReader::ReadPart(ReadJob::Part* part) {
  constexpr size_t kStepEntries = 64;
  const std::span<const EntryAt> all = part->entries;
  for (size_t at = 0; at < all.size() && !stopping_; at += kStepEntries) {
    Failure failure = read_(all.subspan(at, std::min(kStepEntries, all.size() - at)), &part->records);
    if (failure.code == Code::corruption) failure.regions.push_back(part->region);
    if (!failure.ok()) return failure;
  }
  return {};
}

}  // namespace karst
