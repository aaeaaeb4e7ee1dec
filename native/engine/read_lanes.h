// The order in which the read threads take their work (docs/design/storage.md). ReadPool's mutex guards it.
#pragma once
#include <array>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <memory>
#include <unordered_map>
#include <utility>

#include "cold_read.h"

namespace karst {

/** Keyspaces take turns, and the reads of one keyspace keep their order. */
class FairQueue {
 public:
  bool empty() const { return turns_.empty(); }

  void Push(std::shared_ptr<ColdRead> read) {
    auto& queue = byKeyspace_[read->keyspace];
    if (queue.empty()) turns_.push_back(read->keyspace);
    queue.push_back(std::move(read));
  }

  std::shared_ptr<ColdRead> Pop() {
    const auto found = byKeyspace_.find(turns_.front());
    turns_.pop_front();
    std::shared_ptr<ColdRead> read = std::move(found->second.front());
    found->second.pop_front();
    if (found->second.empty()) byKeyspace_.erase(found);
    else turns_.push_back(found->first);
    return read;
  }

 private:
  std::unordered_map<uint32_t, std::deque<std::shared_ptr<ColdRead>>> byKeyspace_;
  std::deque<uint32_t> turns_;
};

class ReadLanes {
 public:
  static constexpr int kLongThreads = 4;
  /** One more thread may wait for started reads, and another one is always left to start new ones. */
  static constexpr int kThreads = kLongThreads + 2;

  size_t upkeepCount() const { return upkeep_.size(); }
  bool HasWork() const { return !upkeep_.empty() || IsOpen(Lane::kNew) || IsOpen(Lane::kStarted) || IsOpen(Lane::kLong); }

  /** It changes while the read finishes slices, or waits in a lane that moves. So it stands still only if a thread does. */
  uint32_t ProgressOf(const ColdRead& read) const {
    const uint32_t waitingFor = read.queuedAt ? popped_[std::to_underlying(read.lane)] - *read.queuedAt : 0;
    return read.slices.load(std::memory_order_relaxed) + read.waitedFor + waitingFor;
  }

  void Push(std::shared_ptr<ColdRead> read) {
    read->queuedAt = popped_[std::to_underlying(read->lane)];
    if (read->lane == Lane::kUpkeep) return upkeep_.push_back(std::move(read));
    if (read->lane != Lane::kStarted) return (read->lane == Lane::kNew ? new_ : long_).Push(std::move(read));
    startedBlocks_ += read->started.size();
    started_.push_back(std::move(read));
  }

  /** Upkeep goes first, and the other lanes take turns. It needs `HasWork`. Call `Release` with the read's lane afterwards. */
  std::shared_ptr<ColdRead> Pop() {
    std::shared_ptr<ColdRead> read = PopNext();
    read->waitedFor += popped_[std::to_underlying(read->lane)]++ - std::exchange(read->queuedAt, std::nullopt).value_or(0);
    return read;
  }

  void Release(Lane lane) {
    if (lane == Lane::kStarted || lane == Lane::kLong) waitingThreads_--;
    if (lane == Lane::kLong) longThreads_--;
  }

 private:
  /** No new read begins while the queued ones have started so many blocks. A deeper queue at the disk would only delay other keyspaces. */
  static constexpr size_t kStartedBlocksMax = 128;

  static std::shared_ptr<ColdRead> PopFront(std::deque<std::shared_ptr<ColdRead>>& queue) {
    std::shared_ptr<ColdRead> read = std::move(queue.front());
    queue.pop_front();
    return read;
  }

  std::shared_ptr<ColdRead> PopNext() {
    if (!upkeep_.empty()) return PopFront(upkeep_);
    constexpr std::array kTurns{Lane::kNew, Lane::kStarted, Lane::kLong};
    do {
      turn_ = (turn_ + 1) % kTurns.size();
    } while (!IsOpen(kTurns[turn_]));
    if (kTurns[turn_] == Lane::kNew) return new_.Pop();
    waitingThreads_++;
    if (kTurns[turn_] == Lane::kLong) {
      longThreads_++;
      return long_.Pop();
    }
    startedBlocks_ -= started_.front()->started.size();
    return PopFront(started_);
  }

  bool IsOpen(Lane lane) const {
    if (lane == Lane::kNew) return !new_.empty() && startedBlocks_ < kStartedBlocksMax;
    if (waitingThreads_ == kThreads - 1) return false;
    return lane == Lane::kStarted ? !started_.empty() : !long_.empty() && longThreads_ < kLongThreads;
  }

  std::deque<std::shared_ptr<ColdRead>> upkeep_;
  FairQueue new_;
  /** In the order in which the disk got their blocks. */
  std::deque<std::shared_ptr<ColdRead>> started_;
  FairQueue long_;
  /** The reads that have left each lane. */
  std::array<uint32_t, std::to_underlying(Lane::kDone)> popped_{};
  size_t startedBlocks_ = 0;
  int waitingThreads_ = 0;
  int longThreads_ = 0;
  size_t turn_ = 0;
};

}  // namespace karst
