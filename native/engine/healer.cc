#include <rocksdb/env.h>

#include <algorithm>

#include "engine.h"

namespace karst {
namespace {

constexpr std::chrono::milliseconds kFirstPause{500};
/** Each try begins new memtables, of which there may be few: without a sign of room they are far between. */
constexpr std::chrono::milliseconds kPauseMax{10000};
/** In effect no limit. It holds only for the moment that it takes to start a flush. */
constexpr int kMemtablesWhileHealing = 1 << 20;
/** This much beyond the unflushed rows is enough free space, even if the memtables could hold more. */
constexpr uint64_t kSpareBytes = 64 << 20;

}  // namespace

void Healer::Start(rocksdb::DB* db, const std::vector<rocksdb::ColumnFamilyHandle*>* families, const DamageListener* damage) {
  const std::lock_guard<std::mutex> lock(mutex_);
  db_ = db;
  families_ = families;
  damage_ = damage;
}

void Healer::Wake() {
  const std::lock_guard<std::mutex> lock(mutex_);
  if (db_ == nullptr || stopping_) return;
  if (!thread_.joinable()) thread_ = std::thread([this] { Run(); });
  wake_.notify_all();
}

bool Healer::HasRoom() const {
  uint64_t unflushedBytes = 0;
  db_->GetAggregatedIntProperty(rocksdb::DB::Properties::kCurSizeAllMemTables, &unflushedBytes);
  uint64_t freeBytes = 0;
  return db_->GetEnv()->GetFreeSpace(path_, &freeBytes).ok() && freeBytes >= std::min(roomBytes_, unflushedBytes + kSpareBytes);
}

void Healer::Run() {
  std::unique_lock<std::mutex> lock(mutex_);
  while (!stopping_) {
    if (!damage_->owesFlush()) {
      wake_.wait(lock);
      continue;
    }
    auto pause = kFirstPause;
    auto next = std::chrono::steady_clock::now() + pause;
    while (!stopping_ && damage_->owesFlush()) {
      wake_.wait_for(lock, kFirstPause, [this] { return stopping_; });
      const auto now = std::chrono::steady_clock::now();
      if (stopping_ || (now < next && !HasRoom())) continue;
      lock.unlock();
      Flush();
      lock.lock();
      pause = std::min(2 * pause, kPauseMax);
      next = now + pause;
    }
  }
}

/** The listener learns whether the flush succeeds. */
void Healer::Flush() {
  rocksdb::FlushOptions options;
  options.wait = false;
  options.allow_write_stall = true;
  if (!db_->Flush(options, *families_).IsTryAgain() || !HasRoom()) return;
  // Failed flushes have used up the memtables. RocksDB has stopped writes until a flush succeeds, and starts none while they are stopped.
  const auto allowMemtables = [this](int count) {
    for (auto* family : *families_) db_->SetOptions(family, {{"max_write_buffer_number", std::to_string(count)}}).PermitUncheckedError();
  };
  allowMemtables(kMemtablesWhileHealing);
  db_->Flush(options, *families_).PermitUncheckedError();
  allowMemtables(kMemtablesMax);
}

void Healer::Stop() {
  {
    const std::lock_guard<std::mutex> lock(mutex_);
    stopping_ = true;
  }
  wake_.notify_all();
  if (thread_.joinable()) thread_.join();
}

}  // namespace karst
