// Reads that may wait for a disk, on threads of their own. One pool per session, started at the first read.
#pragma once
#include <node_api.h>

#include <condition_variable>
#include <deque>
#include <memory>
#include <mutex>
#include <thread>
#include <unordered_map>
#include <vector>

#include "../common/completion.h"
#include "cold_read.h"
#include "read_lanes.h"

namespace karst {

class ReadPool {
 public:
  explicit ReadPool(Engine* engine) : engine_(engine) {}
  ~ReadPool();

  /** JS thread. @param onRead ([id, answer | undefined, error | undefined, blocks read, was resident, …]), in a later turn */
  bool Open(napi_env env, napi_value onRead);
  /** JS thread. A snapshot for a new read. Reads share one until the next write or Wake. */
  std::shared_ptr<EngineSnapshot> PresentState();
  /** JS thread. The read may not start before the next Wake. @returns its number, or 0 when the queue is full */
  uint32_t Add(std::unique_ptr<ColdRead> read);
  /** JS thread. Wakes threads for the reads added since the last call. A wake-up costs about as much as a read from the page cache. */
  void Wake();
  /** JS thread. A read that waits is dropped, one that runs stops at its next poll; neither is told of. */
  void Cancel(uint32_t id);
  /** JS thread. Joins; what is not answered never will be. Idempotent. */
  void Stop();

  size_t waiting();
  /** See ReadLanes::ProgressOf; 0 for an unknown read. */
  uint32_t ProgressOf(uint32_t id);

 private:
  void Loop();
  void Tell(napi_env env, napi_value callback);

  Engine* const engine_;
  Completion completion_;
  std::mutex mutex_;
  std::condition_variable wake_;
  ReadLanes lanes_;
  std::deque<std::shared_ptr<ColdRead>> done_;
  /** Every read that is not told yet, by number. */
  std::unordered_map<uint32_t, std::shared_ptr<ColdRead>> open_;
  size_t queuedBytes_ = 0;
  size_t partialBytes_ = 0;
  size_t doneBytes_ = 0;
  uint32_t lastId_ = 0;
  /** JS thread: the reads added since the last Wake. */
  int unannounced_ = 0;
  /** JS thread: the last result of PresentState. */
  std::weak_ptr<EngineSnapshot> present_;
  bool stopping_ = false;
  std::vector<std::thread> threads_;
};

}  // namespace karst
