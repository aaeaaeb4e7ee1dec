// Files of one engine that cannot be read any more. A damaged file costs the replicas that have rows in it, not the engine.
#pragma once
#include <rocksdb/db.h>
#include <rocksdb/listener.h>

#include <atomic>
#include <chrono>
#include <functional>
#include <mutex>
#include <set>
#include <string>
#include <vector>

namespace karst {

struct Damage {
  std::string family;
  std::string file;
  /** First and last key that the file may hold. */
  std::string smallest;
  std::string largest;
  std::string reason;
};

/**
 * Told by RocksDB on its own threads. A compaction that meets a damaged block would make the whole DB read-only: it is
 * given up instead (RocksDB tries it again every second) and the files that it read are looked through. The same with a
 * disk that is full: nothing is lost that was not written, so it is tried again (Healer) and memtables take writes meanwhile.
 */
class DamageListener : public rocksdb::EventListener {
 public:
  void OnBackgroundError(rocksdb::BackgroundErrorReason reason, rocksdb::Status* error) override;
  /** RocksDB asserts that it never recovers by itself from what we have called fatal. */
  void OnErrorRecoveryBegin(rocksdb::BackgroundErrorReason, rocksdb::Status error, bool* isAutomatic) override {
    if (error.severity() >= rocksdb::Status::kFatalError) *isAutomatic = false;
  }
  void OnCompactionCompleted(rocksdb::DB* db, const rocksdb::CompactionJobInfo& job) override;
  void OnFlushCompleted(rocksdb::DB*, const rocksdb::FlushJobInfo&) override { owesFlush_.store(false); }
  void OnMemTableSealed(const rocksdb::MemTableInfo&) override { rangeTombstones.store(0, std::memory_order_relaxed); }

  /** After an opening that RocksDB refused in its strict mode: which files cannot even be opened? */
  void LookThroughAll(rocksdb::DB* db);
  /** After a compaction has failed with Corruption: verifies every block of its input files, given by path. */
  void LookThroughFiles(rocksdb::DB* db, const std::vector<std::string>& paths);
  /** @param name  as in RocksDB's file metadata */
  bool IsDamaged(const std::string& name);
  /** What was found since the last call. Any thread. */
  std::vector<Damage> Take();

  /** A flush or a compaction found no room a moment ago, and has not been made up for. */
  bool IsOutOfSpace() const;
  /** A flush has failed and no later one has come through: nobody but us would try it again. */
  bool owesFlush() const { return owesFlush_.load(); }
  /** Set before the DB opens. Called on RocksDB's threads when it finds no room. */
  std::function<void()> onOutOfSpace = [] {};

  /** Range tombstones in the memtables that are written to. */
  std::atomic<uint32_t> rangeTombstones{0};

 private:
  using Clock = std::chrono::steady_clock;
  std::atomic<bool> owesFlush_{false};
  std::atomic<Clock::rep> noSpaceAt_{0};
  void LookThrough(rocksdb::DB* db, const rocksdb::LiveFileMetaData& file, bool everyBlock);
  std::mutex mutex_;
  std::set<std::string> known_;
  std::vector<Damage> found_;
};

}  // namespace karst
