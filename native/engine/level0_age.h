// Compacts level 0 early under slow, steady writes.
//
// A short scan reads a block of every file in level 0, and slow writes take hours to fill that level. A lower trigger would rewrite the
// base level more often under fast writes too, where that limits their rate. So level 0 is also compacted once it has gathered a few
// files for some minutes. Files that together are smaller than a memtable are left: they are not worth a rewrite, and tend to stay cached.
//
// The newest file is marked for compaction. RocksDB then merges it into the base level with all files that it overlaps, and only when no
// level is above its target. Lowering the trigger instead would allow merges within level 0: see Engine::IngestInSequenceOrder.
#pragma once
#include <rocksdb/listener.h>
#include <rocksdb/table_properties.h>

#include <chrono>
#include <cstdint>
#include <memory>
#include <mutex>
#include <string>
#include <utility>

namespace karst {

/** Watches one column family. Add it to the family's collector factories, and to the listeners. */
class Level0Age : public rocksdb::TablePropertiesCollectorFactory {
  using Clock = std::chrono::steady_clock;
  static constexpr std::chrono::microseconds kAgeMin = std::chrono::minutes(6);
  /** Without the file that is being written. */
  static constexpr int kFilesMin = 2;

  class Listener : public rocksdb::EventListener {
   public:
    Listener(std::string family, Clock::duration ageMin, uint64_t bytesMin)
        : family_(std::move(family)), ageMin_(ageMin), bytesMin_(bytesMin) {}

    /** OnFlushCompleted can come after the start of the compaction that takes the file. */
    void OnTableFileCreated(const rocksdb::TableFileCreationInfo& file) override {
      if (file.cf_name != family_ || file.reason != rocksdb::TableFileCreationReason::kFlush || !file.status.ok()) return;
      const std::lock_guard<std::mutex> lock(mutex_);
      gathered_.files++;
      gathered_.bytes += file.file_size;
    }
    void OnCompactionBegin(rocksdb::DB* /*db*/, const rocksdb::CompactionJobInfo& job) override {
      if (job.cf_name != family_ || job.base_input_level != 0) return;
      const std::lock_guard<std::mutex> lock(mutex_);
      gathered_ = {};
    }
    bool IsDue() {
      const std::lock_guard<std::mutex> lock(mutex_);
      return gathered_.files >= kFilesMin && gathered_.bytes >= bytesMin_ && Clock::now() - gathered_.since >= ageMin_;
    }

   private:
    /** The flushes since the last compaction of level 0 began, or the engine opened. */
    struct Gathered {
      int files = 0;
      uint64_t bytes = 0;
      Clock::time_point since = Clock::now();
    };

    const std::string family_;
    const Clock::duration ageMin_;
    const uint64_t bytesMin_;
    std::mutex mutex_;
    Gathered gathered_;
  };

  class Mark : public rocksdb::TablePropertiesCollector {
   public:
    explicit Mark(bool isDue) : isDue_(isDue) {}
    const char* Name() const override { return "karst.Level0Age"; }
    rocksdb::Status AddUserKey(const rocksdb::Slice&, const rocksdb::Slice&, rocksdb::EntryType, rocksdb::SequenceNumber, uint64_t) override {
      return rocksdb::Status::OK();
    }
    rocksdb::Status Finish(rocksdb::UserCollectedProperties*) override { return rocksdb::Status::OK(); }
    rocksdb::UserCollectedProperties GetReadableProperties() const override { return {}; }
    bool NeedCompact() const override { return isDue_; }

   private:
    const bool isDue_;
  };

 public:
  /** @param scale  divides the time, because a scaled-down store fills its levels that much sooner */
  Level0Age(std::string family, uint64_t memtableBytes, uint64_t scale)
      : listener_(std::make_shared<Listener>(std::move(family), kAgeMin / scale, memtableBytes)) {}

  std::shared_ptr<rocksdb::EventListener> listener() const { return listener_; }

  const char* Name() const override { return "karst.Level0Age"; }
  rocksdb::TablePropertiesCollector* CreateTablePropertiesCollector(Context context) override {
    return new Mark(context.level_at_creation == 0 && listener_->IsDue());
  }

 private:
  const std::shared_ptr<Listener> listener_;
};

}  // namespace karst
