// Manual compactions of key ranges, one at a time, on a thread of their own.
//
// They use CompactFiles, never CompactRange. Before RocksDB 8.1, CompactRange picks the column families for its atomic flush before it stops
// writers, so the flush can persist half of a batch: an applied index without its rows.
#pragma once
#include <atomic>
#include <condition_variable>
#include <deque>
#include <mutex>
#include <string>
#include <thread>

#include "engine.h"
#include "garbage_pass.h"

namespace karst {

class Compactor {
 public:
  explicit Compactor(Engine* engine) : engine_(engine), passes_{{engine, kFamilyWrite}, {engine, kFamilyDefault}} {}
  ~Compactor() { Stop(); }

  /** JS thread. @param end empty: no bound @returns false when enough of them wait */
  bool Add(int32_t cf, std::string start, std::string end);
  /**
   * JS thread. Both update their part of GarbagePass::Rules, and start a pass.
   * @returns false: the previous pass is still running
   */
  bool Tidy(uint64_t horizonMs, uint64_t restSeconds);
  bool Reclaim(uint64_t restSeconds);
  struct Counts {
    /** Added ranges that are queued or running. */
    size_t pending;
    /** Added ranges that were given up. */
    size_t failed;
    bool isTidying;
  };
  Counts counts();
  /** JS thread. Waits for the current CompactFiles call, and joins. Idempotent. */
  void Stop();

 private:
  struct Job {
    int32_t cf;
    std::string start;
    std::string end;
  };
  void Loop();
  /** @returns false: it was stopped, or met damage */
  bool Compact(int32_t cf, const std::string& start, const std::string& end);
  /** With `mutex_` held. */
  bool StartPass();
  void TidyUp(const GarbagePass::Rules& rules);

  Engine* const engine_;
  GarbagePass passes_[2];
  std::mutex mutex_;
  std::condition_variable wake_;
  std::deque<Job> jobs_;
  /** A job was added since the last flush, so its deletes may be in memtables. */
  bool needsFlush_ = false;
  bool isTidying_ = false;
  bool isRunningJob_ = false;
  size_t failedJobs_ = 0;
  GarbagePass::Rules rules_;
  std::atomic<bool> stopping_{false};
  std::thread thread_;
};

}  // namespace karst
