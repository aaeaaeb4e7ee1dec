#include "read_pool.h"

#include <rocksdb/perf_context.h>

#include <algorithm>
#include <utility>

#include "../common/args.h"
#include "../mvcc/mvcc_reader.h"
#include "range.h"

namespace karst {
namespace {

constexpr size_t kReadsMax = 4096;
/** Of keys that wait. One request that is larger alone is let in. */
constexpr size_t kQueuedBytesMax = 16u << 20;
/** Of answers that JS has not taken: then the threads wait. Each may be in the middle of one answer more. */
constexpr size_t kDoneBytesMax = 16u << 20;
/** The threads start on a long burst of reads before it ends. */
constexpr int kUnannouncedMax = 32;
/** A result up to this size is built in a buffer of its thread, and then allocated once. */
constexpr size_t kScratchBytes = 64u << 10;
/** Small results of gets share ArrayBuffers. The sizes are those of ByteSlab, from which the same reads are served on the event loop. */
constexpr size_t kSharedPieceBytesMax = 2u << 10;
constexpr size_t kSharedBytesMax = 16u << 10;
/** Like kMany, for the rows of a committed entry. It counts as upkeep, and JS sends one at a time for each region. */
constexpr int32_t kManyForApply = ColdRead::kPersisted + 1;

/** Like ReadMany, for the flushed state. It reads key by key, because RocksDB 7.8's MultiGet finds only empty values there. */
Failure ReadPersisted(const Engine& engine, rocksdb::ColumnFamilyHandle* family, ColdRead& read) {
  std::vector<rocksdb::Slice> keys;
  Failure failure = KeysOf(reinterpret_cast<const uint8_t*>(read.first.data()), read.first.size(), read.count, &keys);
  rocksdb::ReadOptions options;
  options.read_tier = rocksdb::kPersistedTier;
  // RocksDB includes the memtables in this tier until its first write, which may come during the read.
  options.snapshot = read.snapshot->snapshot;
  // The header of a page of values (LAYOUT.md).
  const uint32_t header[] = {static_cast<uint32_t>(keys.size()), 0};
  read.answer.assign(reinterpret_cast<const char*>(header), sizeof header);
  for (size_t i = 0; i < keys.size() && failure.ok(); i++) {
    std::string value;
    int32_t found = kNone;
    failure = ReadOne(engine, options, family, keys[i], UINT64_MAX, {nullptr, 0, &value}, &found);
    const int32_t length = found == kNone ? kNone : static_cast<int32_t>(value.size());
    read.answer.append(reinterpret_cast<const char*>(&length), sizeof length).append(value);
  }
  return failure;
}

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
  {
    const std::lock_guard<std::mutex> lock(mutex_);
    // Upkeep goes ahead of the clients' reads, keeps its own order, and takes none of their places.
    const auto isUpkeep = [](const std::shared_ptr<ColdRead>& one) { return one->isUpkeep(); };
    const auto upkeepEnd = std::partition_point(queue_.begin(), queue_.end(), isUpkeep);
    const size_t readsMax = kReadsMax + static_cast<size_t>(upkeepEnd - queue_.begin());
    const bool isFull = open_.size() >= readsMax || (queuedBytes_ > 0 && queuedBytes_ + read->inputBytes() > kQueuedBytesMax);
    if (stopping_ || (isFull && !read->isUpkeep())) return 0;
    do {
      lastId_ = lastId_ == 0x7fffffff ? 1 : lastId_ + 1;
    } while (open_.count(lastId_) > 0);
    id = read->id = lastId_;
    queuedBytes_ += read->inputBytes();
    std::shared_ptr<ColdRead> shared(std::move(read));
    open_.emplace(id, shared);
    const auto place = shared->isUpkeep() ? upkeepEnd : queue_.end();
    queue_.insert(place, std::move(shared));
  }
  if (static_cast<int>(threads_.size()) < threadsMax_) threads_.emplace_back([this] { Loop(); });
  if (++unannounced_ == kUnannouncedMax) Wake();
  completion_.Hold(true);
  return id;
}

void ReadPool::Wake() {
  present_.reset();
  const int reads = std::exchange(unannounced_, 0);
  if (reads >= threadsMax_) return wake_.notify_all();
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

void ReadPool::Loop() {
  rocksdb::SetPerfLevel(rocksdb::PerfLevel::kEnableCount);
  std::vector<uint8_t> scratch(kScratchBytes);
  std::unique_lock<std::mutex> lock(mutex_);
  for (;;) {
    wake_.wait(lock, [this] { return stopping_ || !queue_.empty(); });
    if (stopping_) return;
    const std::shared_ptr<ColdRead> read = std::move(queue_.front());
    queue_.pop_front();
    queuedBytes_ -= read->inputBytes();
    if (read->cancelled.load(std::memory_order_relaxed)) continue;
    drained_.wait(lock, [this] { return stopping_ || doneBytes_ < kDoneBytesMax; });
    if (stopping_) return;
    lock.unlock();
    Run(*read, scratch);
    lock.lock();
    doneBytes_ += read->answer.size();
    done_.push_back(read);
    completion_.Signal();
  }
}

void ReadPool::Run(ColdRead& read, std::vector<uint8_t>& scratch) {
  rocksdb::ReadOptions options;
  options.fill_cache = !read.once;
  if (read.snapshot != nullptr) options.snapshot = read.snapshot->snapshot;
  rocksdb::ColumnFamilyHandle* family = engine_->Family(read.cf);
  const Sink sink{scratch.data(), scratch.size(), &read.answer};
  uint64_t& blocksRead = rocksdb::get_perf_context()->block_read_count;  // of this thread
  blocksRead = 0;
  try {
    if (read.kind == ColdRead::kOne) {
      read.failure = ReadOne(*engine_, options, family, read.first, read.limits.tailBytes, sink, &read.length);
    } else if (read.kind == ColdRead::kMany || read.kind == kManyForApply) {
      std::vector<rocksdb::Slice> keys;
      read.failure = KeysOf(reinterpret_cast<const uint8_t*>(read.first.data()), read.first.size(), read.count, &keys);
      if (read.failure.ok()) read.failure = ReadMany(*engine_, options, family, keys, read.limits.bytesMax, sink, &read.length);
    } else if (read.kind == ColdRead::kPersisted) {
      read.failure = ReadPersisted(*engine_, family, read);
    } else if (read.kind == ColdRead::kSizes) {
      read.failure = EstimateRanges(*engine_, read.first, read.count, &read.answer);
    } else if (read.kind == ColdRead::kHidden) {
      read.failure = EstimateHidden(*engine_, read.first, read.count, read.second, &read.answer);
    } else if (read.kind == ColdRead::kMiddle) {
      read.failure = FindMiddle(*engine_, options, family, read.first, read.second, &read.answer);
    } else if (read.kind == ColdRead::kRecords) {
      read.failure = ReadRecords(*engine_, options, read.snapshot.get(), read.first, &read.cancelled, sink, &read.length);
    } else {
      RangeIterator range;
      range.start = read.first;
      range.end = read.second;
      range.reverse = read.reverse;
      range.snapshot = read.snapshot;
      range.usesEmptyRanges = read.usesEmptyRanges;
      options.max_skippable_internal_keys = kHiddenStep;
      range.Place(*engine_, family, options);
      read.failure = ReadPage(range, read.limits, &read.cancelled, sink, &read.length);
    }
    if (read.failure.ok() && read.length > 0) read.answer.assign(reinterpret_cast<const char*>(scratch.data()), static_cast<size_t>(read.length));
  } catch (const std::exception& error) {
    read.failure = Failure::Of(Code::io, error.what());
  }
  read.blocksRead = static_cast<int32_t>(blocksRead);
  read.snapshot.reset();
}

/** JS thread. A bounded part of what is done, as [id, answer, error, blocks read, …]; the rest in a turn of its own. */
void ReadPool::Tell(napi_env env, napi_value callback) {
  std::vector<std::shared_ptr<ColdRead>> told;
  {
    const std::lock_guard<std::mutex> lock(mutex_);
    if (stopping_) return;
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
  drained_.notify_all();
  if (told.empty()) return;
  napi_value list = nullptr;
  Results results(env, told);
  napi_create_array_with_length(env, told.size() * 4, &list);
  for (uint32_t i = 0; i < told.size(); i++) {
    const ColdRead& read = *told[i];
    const bool found = read.failure.ok() && read.length != kNone;
    napi_set_element(env, list, i * 4, Int(env, static_cast<int32_t>(read.id)));
    if (found) napi_set_element(env, list, i * 4 + 1, results.Of(read));
    if (!read.failure.ok()) napi_set_element(env, list, i * 4 + 2, MakeError(env, read.failure));
    napi_set_element(env, list, i * 4 + 3, Int(env, read.blocksRead));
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
  drained_.notify_all();
  for (auto& thread : threads_) thread.join();
  threads_.clear();
  queue_.clear();
  done_.clear();
  open_.clear();
  completion_.Hold(false);
}

}  // namespace karst
