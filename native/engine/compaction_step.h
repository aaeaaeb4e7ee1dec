// One CompactFiles call of bounded size: which files it takes, and where it cuts its output.
//
// A compaction rewrites every file of its output level between its first and its last key. A small file with distant
// keys can thus drag a whole level into one job. Such a file is cut into narrow ones before it moves down.
#pragma once
#include <rocksdb/compaction_filter.h>
#include <rocksdb/sst_partitioner.h>

#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "engine.h"
#include "file_tree.h"

namespace karst {

/** [start, end). An empty end is unbounded. */
struct KeyRange {
  std::string start;
  std::string end;

  bool Overlaps(const TableFile& file) const { return file.largest >= start && (end.empty() || file.smallest < end); }
};

struct CompactionStep {
  enum Kind : uint8_t {
    /** Merges the files into the next level that they overlap. */
    kMove,
    /** Rewrites the files alone, in their level. Files of level 0 go to a level in which they overlap nothing. */
    kRewrite,
    /** Removes files that range tombstones cover, without reading their rows. */
    kPurge,
  };
  Kind kind = kMove;
  size_t level = 0;
  size_t outputLevel = 0;
  FileRun upper;
  /** The files of the output level that a move rewrites. */
  FileRun lower;
  /** The bounds of `upper`. */
  std::string smallest;
  std::string largest;

  uint64_t Bytes() const { return upper.Bytes() + lower.Bytes(); }
};

/** Plans and runs steps on one listing of a column family. */
class StepPlanner {
 public:
  /** @param range  outputs are also cut at its bounds, so that only its own keys move further down */
  StepPlanner(Engine* engine, size_t family, KeyRange range = {});

  const FileTree& tree() const { return *tree_; }
  /** The input size that a step should not exceed. */
  uint64_t bytesMax() const;

  /** Like RocksDB, both add the files that must go along: older ones in level 0, and neighbours that share a key. */
  CompactionStep Move(size_t level, FileRun files) const;
  CompactionStep Rewrite(size_t level, FileRun files) const;
  /** The bytes that a move would rewrite in files outside the range. */
  uint64_t BytesOutside(const CompactionStep& move) const;
  /** Whether the files of a move should be cut first, by running `Cut(move)`. */
  bool IsTooWide(const CompactionStep& move) const;
  CompactionStep Cut(const CompactionStep& move) const;

  /** @param outputs  receives the numbers of the new files */
  rocksdb::Status Run(const CompactionStep& step, std::vector<uint64_t>* outputs) const;
  /** Purges some files that range tombstones cover and no snapshot reads. @returns NotFound if there are none */
  rocksdb::Status PurgeSome() const;

 private:
  Engine* const engine_;
  const size_t family_;
  const KeyRange range_;
  const std::shared_ptr<const FileTree> tree_;
};

/** Whether a step failed only because other work had its files. It may succeed on a new listing. */
bool IsBusy(const rocksdb::Status& status);

/**
 * Cuts the outputs of steps. RocksDB cuts those of its own compactions in a similar way, but not those of CompactFiles.
 */
std::shared_ptr<rocksdb::SstPartitionerFactory> NewStepPartitionerFactory();

/** Filters purges. @param others  filters all other compactions; may be null */
std::shared_ptr<rocksdb::CompactionFilterFactory> NewPurgeFilterFactory(std::shared_ptr<rocksdb::CompactionFilterFactory> others);

}  // namespace karst
