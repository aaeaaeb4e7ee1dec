#include "compactor.h"

#include <rocksdb/options.h>

#include <algorithm>
#include <utility>

#include "range_compaction.h"

namespace karst {
namespace {
constexpr size_t kJobsMax = 256;
/** A range is given up after its files have been busy for a minute. */
constexpr int kBusyTriesMax = 600;
constexpr std::chrono::milliseconds kBusyPause{100};
}

bool Compactor::Add(int32_t cf, std::string start, std::string end) {
  {
    const std::lock_guard<std::mutex> lock(mutex_);
    needsFlush_ = true;
    const auto same = [&](const Job& job) { return job.cf == cf && job.start == start && job.end == end; };
    if (std::any_of(jobs_.begin(), jobs_.end(), same)) return true;
    if (stopping_ || jobs_.size() >= kJobsMax) return false;
    jobs_.push_back({cf, std::move(start), std::move(end)});
  }
  if (!thread_.joinable()) thread_ = std::thread([this] { Loop(); });
  wake_.notify_one();
  return true;
}

Compactor::Counts Compactor::counts() {
  const std::lock_guard<std::mutex> lock(mutex_);
  return {jobs_.size() + (isRunningJob_ ? 1 : 0), failedJobs_, isTidying_};
}

void Compactor::Loop() {
  std::unique_lock<std::mutex> lock(mutex_);
  for (;;) {
    wake_.wait(lock, [this] { return stopping_ || isTidying_ || !jobs_.empty(); });
    if (stopping_) return;
    if (jobs_.empty()) {
      const GarbagePass::Rules rules = rules_;
      lock.unlock();
      TidyUp(rules);
      lock.lock();
      isTidying_ = false;
      continue;
    }
    const Job job = std::move(jobs_.front());
    jobs_.pop_front();
    isRunningJob_ = true;
    const bool needsFlush = std::exchange(needsFlush_, false);
    lock.unlock();
    // Nobody waits for the result. A failed disk shows in the next write.
    if (needsFlush) engine_->db()->Flush(rocksdb::FlushOptions(), engine_->families()).PermitUncheckedError();
    const bool isDone = Compact(job.cf, job.start, job.end);
    lock.lock();
    isRunningJob_ = false;
    if (!isDone) failedJobs_++;
  }
}

bool Compactor::Compact(int32_t cf, const std::string& start, const std::string& end) {
  RangeCompaction compaction(engine_, static_cast<size_t>(cf), {start, end});
  for (int busy = 0; !compaction.isDone();) {
    if (stopping_) return false;
    const rocksdb::Status status = compaction.Advance();
    if (status.ok()) {
      busy = 0;
      continue;
    }
    if (!IsBusy(status) || ++busy == kBusyTriesMax) return false;
    std::unique_lock<std::mutex> lock(mutex_);
    wake_.wait_for(lock, kBusyPause, [this] { return stopping_.load(); });
  }
  return compaction.isComplete();
}

bool Compactor::Tidy(uint64_t horizonMs, uint64_t restSeconds) {
  const std::lock_guard<std::mutex> lock(mutex_);
  rules_.horizonMs = horizonMs;
  rules_.versionRestSeconds = restSeconds;
  return StartPass();
}

bool Compactor::Reclaim(uint64_t restSeconds) {
  const std::lock_guard<std::mutex> lock(mutex_);
  rules_.tombstoneRestSeconds = restSeconds;
  return StartPass();
}

bool Compactor::StartPass() {
  if (stopping_ || isTidying_) return false;
  isTidying_ = true;
  if (!thread_.joinable()) thread_ = std::thread([this] { Loop(); });
  wake_.notify_one();
  return true;
}

/** A queued range ends the pass. The next one finds what is left. */
void Compactor::TidyUp(const GarbagePass::Rules& rules) {
  const auto mustYield = [this] {
    const std::lock_guard<std::mutex> lock(mutex_);
    return stopping_ || !jobs_.empty();
  };
  for (GarbagePass& pass : passes_) pass.Run(rules, mustYield);
  engine_->files().DeleteObsoleteFiles();
}

void Compactor::Stop() {
  {
    const std::lock_guard<std::mutex> lock(mutex_);
    stopping_ = true;
  }
  wake_.notify_all();
  if (thread_.joinable()) thread_.join();
}

}  // namespace karst
