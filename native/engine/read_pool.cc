#include "read_pool.h"

#include <rocksdb/perf_context.h>

#include <algorithm>
#include <utility>

#include "../common/args.h"

namespace karst {
namespace {

constexpr size_t kReadsMax = 4096;
/** Of keys that wait. One request that is larger alone is let in. */
constexpr size_t kQueuedBytesMax = 16u << 20;
/** Of answers that JS has not taken: then the threads wait. Each may be in the middle of one answer more. */
constexpr size_t kDoneBytesMax = 16u << 20;
/** Of the results of batches that wait for their next slice. A batch that does not fit keeps its thread. */
constexpr size_t kPartialBytesMax = 16u << 20;
/** A wake-up is costly, and a thread that begins to wait for the disk wakes another one. */
constexpr int kWokenThreadsMax = 4;
/** The threads start on a long burst of reads before it ends. */
constexpr int kUnannouncedMax = 32;
/** Small results of gets share ArrayBuffers. The sizes are those of ByteSlab, from which the same reads are served on the event loop. */
constexpr size_t kSharedPieceBytesMax = 2u << 10;
constexpr size_t kSharedBytesMax = 16u << 10;

bool SharesBuffer(const ColdRead& read) {
  return (read.kind == ColdRead::kOne || read.kind == ColdRead::kRecords) && read.answer.size() <= kSharedPieceBytesMax;
}

/** Copies the results of one delivery to JavaScript. An ArrayBuffer costs much more than a view of one. */
class Results {
 public:
  Results(napi_env env, const std::vector<std::shared_ptr<ColdRead>>& reads) : env_(env) {
    for (const auto& read : reads) sharedLeft_ += SharesBuffer(*read) ? read->answer.size() : 0;
  }

  napi_value Of(const ColdRead& read) {
    const std::string& answer = read.answer;
    if (!SharesBuffer(read) || answer.empty()) return Bytes(env_, answer.data(), answer.size());
    if (used_ + answer.size() > size_) {
      const size_t size = std::min(sharedLeft_, kSharedBytesMax);
      if (napi_create_arraybuffer(env_, size, &data_, &buffer_) != napi_ok) return nullptr;
      size_ = size;
      used_ = 0;
    }
    answer.copy(static_cast<char*>(data_) + used_, answer.size());
    napi_value view = nullptr;
    napi_create_typedarray(env_, napi_uint8_array, answer.size(), buffer_, used_, &view);
    used_ += answer.size();
    sharedLeft_ -= answer.size();
    return view;
  }

 private:
  const napi_env env_;
  napi_value buffer_ = nullptr;
  void* data_ = nullptr;
  size_t size_ = 0;
  size_t used_ = 0;
  size_t sharedLeft_ = 0;
};

}  // namespace

ReadPool::~ReadPool() {
  Stop();
  completion_.Close();
}

bool ReadPool::Open(napi_env env, napi_value onRead) {
  return completion_.Open(
      env, onRead, "karst.reads", [this](napi_env turnEnv, napi_value callback) { Tell(turnEnv, callback); }, [this] { Stop(); });
}

std::shared_ptr<EngineSnapshot> ReadPool::PresentState() {
  rocksdb::DB* db = engine_->db();
  const WriteTracker& writes = *engine_->writes();
  std::shared_ptr<EngineSnapshot> last = present_.lock();
  const bool isPresent =
      last != nullptr && last->finishedWrites == writes.finished() && last->snapshot->GetSequenceNumber() == db->GetLatestSequenceNumber();
  if (!isPresent) present_ = last = std::make_shared<EngineSnapshot>(db, writes);
  return last;
}

uint32_t ReadPool::Add(std::unique_ptr<ColdRead> read) {
  uint32_t id = 0;
  read->Classify(engine_->knobs());
  {
    const std::lock_guard<std::mutex> lock(mutex_);
    // Upkeep goes ahead of the clients' reads, keeps its own order, and takes none of their places.
    const size_t readsMax = kReadsMax + lanes_.upkeepCount();
    const bool isFull = open_.size() >= readsMax || (queuedBytes_ > 0 && queuedBytes_ + read->inputBytes() > kQueuedBytesMax);
    if (stopping_ || (isFull && !read->isUpkeep())) return 0;
    do {
      lastId_ = lastId_ == 0x7fffffff ? 1 : lastId_ + 1;
    } while (open_.count(lastId_) > 0);
    id = read->id = lastId_;
    queuedBytes_ += read->inputBytes();
    std::shared_ptr<ColdRead> shared(std::move(read));
    open_.emplace(id, shared);
    lanes_.Push(std::move(shared));
  }
  if (threads_.size() < ReadLanes::kThreads) threads_.emplace_back([this] { Loop(); });
  if (++unannounced_ == kUnannouncedMax) Wake();
  completion_.Hold(true);
  return id;
}

void ReadPool::Wake() {
  present_.reset();
  const int reads = std::min(std::exchange(unannounced_, 0), kWokenThreadsMax);
  for (int i = 0; i < reads; i++) wake_.notify_one();
}

void ReadPool::Cancel(uint32_t id) {
  const std::lock_guard<std::mutex> lock(mutex_);
  const auto found = open_.find(id);
  if (found == open_.end()) return;
  found->second->cancelled.store(true, std::memory_order_relaxed);
  open_.erase(found);
  if (open_.empty()) completion_.Hold(false);
}

size_t ReadPool::waiting() {
  const std::lock_guard<std::mutex> lock(mutex_);
  return open_.size();
}

uint32_t ReadPool::ProgressOf(uint32_t id) {
  const std::lock_guard<std::mutex> lock(mutex_);
  const auto found = open_.find(id);
  return found == open_.end() ? 0 : lanes_.ProgressOf(*found->second);
}

void ReadPool::Loop() {
  rocksdb::SetPerfLevel(rocksdb::PerfLevel::kEnableCount);
  ReadRunner runner(*engine_);
  std::unique_lock<std::mutex> lock(mutex_);
  for (;;) {
    wake_.wait(lock, [this] { return stopping_ || (doneBytes_ < kDoneBytesMax && lanes_.HasWork()); });
    if (stopping_) return;
    std::shared_ptr<ColdRead> read = lanes_.Pop();
    const Lane lane = read->lane;
    if (lane != Lane::kNew && lanes_.HasWork()) wake_.notify_one();
    partialBytes_ -= read->partialBytes();
    const auto isWanted = [&read] { return read->lane != Lane::kDone && !read->cancelled.load(std::memory_order_relaxed); };
    while (isWanted()) {
      lock.unlock();
      runner.Step(*read);
      lock.lock();
      if (partialBytes_ + read->partialBytes() <= kPartialBytesMax) break;
    }
    lanes_.Release(lane);
    if (isWanted()) {
      partialBytes_ += read->partialBytes();
      lanes_.Push(std::move(read));
      continue;
    }
    queuedBytes_ -= read->inputBytes();
    if (read->lane != Lane::kDone) continue;
    doneBytes_ += read->answer.size();
    done_.push_back(std::move(read));
    completion_.Signal();
  }
}

/** JS thread. A bounded part of what is done, as [id, answer, error, blocks read, was resident, …]; the rest in a turn of its own. */
void ReadPool::Tell(napi_env env, napi_value callback) {
  std::vector<std::shared_ptr<ColdRead>> told;
  {
    const std::lock_guard<std::mutex> lock(mutex_);
    if (stopping_) return;
    if (doneBytes_ >= kDoneBytesMax) wake_.notify_all();
    const EngineKnobs& knobs = engine_->knobs();
    for (size_t bytes = 0; told.size() < knobs.deliveredReads && bytes < knobs.deliveredBytes && !done_.empty(); done_.pop_front()) {
      std::shared_ptr<ColdRead>& read = done_.front();
      doneBytes_ -= read->answer.size();
      if (open_.erase(read->id) == 0) continue;  // cancelled meanwhile
      bytes += read->answer.size();
      told.push_back(std::move(read));
    }
    if (open_.empty()) completion_.Hold(false);
    if (!done_.empty()) completion_.Signal();
  }
  if (told.empty()) return;
  napi_value list = nullptr;
  Results results(env, told);
  napi_create_array_with_length(env, told.size() * 5, &list);
  for (uint32_t i = 0; i < told.size(); i++) {
    const ColdRead& read = *told[i];
    const bool found = read.failure.ok() && read.length != kNone;
    napi_set_element(env, list, i * 5, Int(env, static_cast<int32_t>(read.id)));
    if (found) napi_set_element(env, list, i * 5 + 1, results.Of(read));
    if (!read.failure.ok()) napi_set_element(env, list, i * 5 + 2, MakeError(env, read.failure));
    napi_set_element(env, list, i * 5 + 3, Int(env, read.blocksRead));
    napi_set_element(env, list, i * 5 + 4, Int(env, read.wasResident ? 1 : 0));
  }
  told.clear();
  // Last: the callback may close the engine, and this pool with it.
  Completion::CallBack(env, callback, 1, &list);
}

void ReadPool::Stop() {
  {
    const std::lock_guard<std::mutex> lock(mutex_);
    stopping_ = true;
    for (auto& [id, read] : open_) read->cancelled.store(true, std::memory_order_relaxed);
  }
  wake_.notify_all();
  for (auto& thread : threads_) thread.join();
  threads_.clear();
  lanes_ = {};
  done_.clear();
  open_.clear();
  completion_.Hold(false);
}

}  // namespace karst
