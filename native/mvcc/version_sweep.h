// Finds obsolete versions by looking up the keys of one table file. Unlike a compaction, that costs nothing for the
// keys between them, and it sees the versions in all other files.
#pragma once
#include <cstdint>
#include <string>

#include "../engine/engine.h"

namespace karst {

/** Estimates from a sample how many keys of a file of CF write have versions that are obsolete at the horizon. */
rocksdb::Status SampleObsoleteKeys(Engine* engine, const TableFile& file, uint64_t* keys);

struct SweepProgress {
  /** The keys before this one are done. */
  std::string from;
  bool hasReported = false;
};

/**
 * Reports the file's keys that have obsolete versions to `Engine::versions()`, for the store to delete these.
 * @param budget  the number of keys that may be looked up; decreased
 * @returns Incomplete if the budget is spent or the store is behind
 */
rocksdb::Status SweepObsoleteKeys(Engine* engine, const TableFile& file, SweepProgress* progress, uint64_t* budget);

}  // namespace karst
