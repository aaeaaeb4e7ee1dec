// Old versions of transactional keys: which of them compactions leave out, and which files are worth one.
#pragma once
#include <rocksdb/compaction_filter.h>
#include <rocksdb/table_properties.h>

#include <atomic>
#include <cstdint>
#include <memory>
#include <mutex>
#include <string>

#include "../engine/engine.h"

#include "../engine/knobs.h"

namespace karst {

/**
 * What the event loop has to see to, because a filter neither writes nor knows what other files hold: the keys that had a Delete or an
 * obsolete long value below the horizon, as u32 length and engine key each. They may have changed since.
 */
using Garbage = std::string;

/**
 * What filters and loop have between them. A timestamp is the number that its eight bytes are (src/mvcc/LAYOUT.md), so that newer is less.
 */
class Versions {
 public:
  static constexpr uint64_t kNone = UINT64_MAX;

  explicit Versions(const EngineKnobs& knobs) : knobs_(knobs) {}
  const EngineKnobs& knobs() const { return knobs_; }

  /** Call it before a horizon is set. Both must stay valid until the last compaction has ended. */
  void Attach(rocksdb::DB* db, rocksdb::ColumnFamilyHandle* family) {
    db_ = db;
    family_ = family;
  }
  /** An iterator over the current commit records, for seeks to a single key. */
  std::unique_ptr<rocksdb::Iterator> LiveRecords() const;

  /** Any thread. Only ever newer. */
  void SetHorizon(uint64_t horizon);
  uint64_t horizon() const { return horizon_.load(std::memory_order_acquire); }
  /** @returns false: enough is waiting, and what was found is found again by the next compaction */
  bool Add(const Garbage& garbage);
  /** All that is waiting. */
  Garbage Take();

 private:
  const EngineKnobs knobs_;
  rocksdb::DB* db_ = nullptr;
  rocksdb::ColumnFamilyHandle* family_ = nullptr;
  std::atomic<uint64_t> horizon_{kNone};
  std::mutex mutex_;
  Garbage waiting_;
};

/** For CF write: leaves out what src/mvcc/gc.ts calls `drop`, as far as the records that meet in a compaction tell. */
std::shared_ptr<rocksdb::CompactionFilterFactory> NewVersionFilterFactory(std::shared_ptr<Versions> versions);

}  // namespace karst
