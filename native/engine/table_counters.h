// Counts the bytes of table files that an engine reads and writes in the background.
#pragma once
#include <rocksdb/listener.h>

#include <atomic>
#include <cstdint>

namespace karst {

/** All counters start at 0 when the engine opens. Any thread may read them. */
class TableCounters : public rocksdb::EventListener {
 public:
  void OnTableFileCreated(const rocksdb::TableFileCreationInfo& file) override {
    if (!file.status.ok()) return;
    (file.reason == rocksdb::TableFileCreationReason::kCompaction ? compactionWritten : flushed) += file.file_size;
  }

  void OnExternalFileIngested(rocksdb::DB* /*db*/, const rocksdb::ExternalFileIngestionInfo& file) override {
    ingested += file.table_properties.data_size + file.table_properties.index_size + file.table_properties.filter_size;
  }

  /** RocksDB does not call this for CompactFiles, so its caller must. */
  void OnCompactionCompleted(rocksdb::DB* /*db*/, const rocksdb::CompactionJobInfo& job) override {
    const uint64_t bytes = job.stats.total_input_bytes;
    compactionRead += bytes;
    uint64_t largest = largestCompaction;
    while (bytes > largest && !largestCompaction.compare_exchange_weak(largest, bytes)) {
    }
  }

  std::atomic<uint64_t> flushed{0};
  std::atomic<uint64_t> ingested{0};
  std::atomic<uint64_t> compactionRead{0};
  std::atomic<uint64_t> compactionWritten{0};
  /** The largest input of one compaction. */
  std::atomic<uint64_t> largestCompaction{0};
};

}  // namespace karst
