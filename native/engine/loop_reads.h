// Decides which reads on the event loop may take blocks from the page cache, which saves the hand-over to a read thread.
#pragma once
#include <uv.h>

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <optional>
#include <utility>

#include "knobs.h"
#include "no_wait.h"

namespace karst {

/** One for each session. A read that it does not admit uses only the engine's own caches. */
class LoopReads {
 public:
  /** Lasts for one read. */
  class Attempt {
   public:
    explicit Attempt(LoopReads& reads) : reads_(reads) {
      if (const uint64_t blocks = reads.Admit(); blocks > 0) scope_.emplace(blocks);
    }
    Attempt(const Attempt&) = delete;
    Attempt& operator=(const Attempt&) = delete;
    ~Attempt() {
      if (scope_) reads_.Record(*scope_);
    }

   private:
    LoopReads& reads_;
    std::optional<NoWaitScope> scope_;
  };

  void Open(uv_loop_t* loop, const EngineKnobs& knobs) {
    loop_ = loop;
    readBlocksMax_ = knobs.loopReadBlocks;
    turnBlocksMax_ = knobs.loopTurnBlocks;
  }

 private:
  /** A small block may decompress to a large value, so an iteration is also limited in time. */
  static constexpr std::chrono::milliseconds kTurnTimeMax{2};
  static constexpr uint32_t kPauseReadsMax = 63;

  /** @returns the blocks that the next read may take */
  uint64_t Admit() {
    uv_metrics_t metrics{};
    if (loop_ == nullptr || uv_metrics_info(loop_, &metrics) != 0) return 0;
    if (metrics.loop_count != turn_) {
      turn_ = metrics.loop_count;
      turnBlocks_ = 0;
      turnTime_ = {};
    }
    if (pausedReads_ > 0) {
      pausedReads_--;
      return 0;
    }
    return turnTime_ < kTurnTimeMax ? std::min(readBlocksMax_, turnBlocksMax_ - turnBlocks_) : 0;
  }

  void Record(const NoWaitScope& scope) {
    if (scope.blocks() == 0 && !scope.hasRefused()) return;
    turnBlocks_ += scope.blocks();
    turnTime_ += scope.sinceFirstBlock();
    if (scope.refusal() == NoWaitScope::Refusal::kUnsupported) loop_ = nullptr;
    // A refused read has cost the loop its blocks, or the submission to the disk. So each refusal in a row doubles a pause.
    if (scope.hasRefused()) pausedReads_ = std::exchange(nextPause_, std::min((2 * nextPause_) + 1, kPauseReadsMax));
    else nextPause_ /= 2;
  }

  /** nullptr once the file system has refused the mode. */
  uv_loop_t* loop_ = nullptr;
  uint64_t readBlocksMax_ = 0;
  uint64_t turnBlocksMax_ = 0;
  uint64_t turn_ = 0;
  uint64_t turnBlocks_ = 0;
  std::chrono::nanoseconds turnTime_{};
  uint32_t pausedReads_ = 0;
  uint32_t nextPause_ = 0;
};

}  // namespace karst
