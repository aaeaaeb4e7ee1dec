// A thread that reads old entries, which may have left the page cache, so that the JS thread never waits for them.
#pragma once
#include <atomic>
#include <condition_variable>
#include <cstdint>
#include <deque>
#include <functional>
#include <mutex>
#include <optional>
#include <span>
#include <string>
#include <thread>
#include <vector>

#include "../common/errors.h"
#include "raft_log_index.h"

namespace karst {

/** A read for the owner of the log, or for a rewrite. It has a copy of the index's positions, because the index keeps changing. */
struct ReadJob {
  /** Consecutive entries of one region, from the index `first` on. */
  struct Part {
    uint64_t region = 0;
    uint64_t first = 0;
    std::vector<EntryAt> entries;
    std::string records;
  };

  /** Identifies the job to the owner. 0: the log has started it by itself. */
  uint64_t ticket = 0;
  /** The oldest segment that the job reads. It is not freed meanwhile. A rewrite empties it. */
  uint32_t oldest = 0;
  std::vector<Part> parts;
  bool isRewrite = false;
  /** A rewrite has left a region where it was, and may be repeated. */
  bool isPostponed = false;
  Failure failure;
};

/** Runs jobs in order. Its thread starts with the first one. All methods are for the JS thread. */
class LogReader {
 public:
  /** Appends the checked and decrypted records of some entries. */
  using Read = std::function<Failure(std::span<const EntryAt>, std::string*)>;

  /** Both functions run on the reader's thread. */
  LogReader(Read read, std::function<void()> onDone) : read_(std::move(read)), onDone_(std::move(onDone)) {}
  ~LogReader() { Stop(); }

  void Submit(ReadJob job);
  /** The oldest job, if it is finished. */
  std::optional<ReadJob> Take();
  bool IsIdle() const { return jobs_.empty(); }
  /** Whether a job that was not taken yet reads this segment or an older one. */
  bool Needs(uint32_t segment) const;
  /** Abandons all jobs, and joins the thread. Idempotent. */
  void Stop();

 private:
  void Loop();
  Failure ReadPart(ReadJob::Part* part);

  const Read read_;
  const std::function<void()> onDone_;
  std::mutex mutex_;
  std::condition_variable wake_;
  /** Only the JS thread adds and removes jobs, under `mutex_`. The first `finished_` are its own again. */
  std::deque<ReadJob> jobs_;
  size_t finished_ = 0;
  std::atomic<bool> stopping_{false};
  std::thread thread_;
};

}  // namespace karst
