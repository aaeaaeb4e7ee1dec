// Range tombstones in table files: which ranges they delete, which files they cover, and how to keep their files
// narrow.
#pragma once
#include <rocksdb/table_properties.h>

#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "file_tree.h"

namespace karst {

/** Deletes the keys of [start, end) that have a lower sequence number. */
struct RangeTombstone {
  std::string start;
  std::string end;
  uint64_t sequence = 0;
};

/** Lists the range tombstones of each new file in a table property. */
std::shared_ptr<rocksdb::TablePropertiesCollectorFactory> NewRangeTombstoneCollectorFactory();

/** The tombstones that the file's property lists, clipped to its bounds. Files of older releases have no list. */
std::vector<RangeTombstone> RangeTombstonesOf(const TableFile& file);

/**
 * The files of `level` whose keys are all deleted by range tombstones in higher levels. It omits files without rows,
 * files with range tombstones of their own, and files that share a key with a neighbour.
 * @param sequenceMax  newer tombstones are ignored
 */
std::vector<const TableFile*> CoveredFiles(const FileTree& tree, size_t level, uint64_t sequenceMax);

/**
 * Keys to delete along with a range that begins at `start`. None of them exists, because each has 128 random bits.
 *
 * RocksDB ends an output file only before a point key. A range tombstone therefore shares its file with the preceding
 * key, however distant, and compacting that file rewrites everything between the two. A guard is a point tombstone
 * shortly before the range, at which the file can be cut. It lies within a deeper file, because a compaction drops a
 * point tombstone that overlaps none.
 */
std::vector<std::string> GuardKeys(const FileTree& tree, size_t family, const std::string& start);

}  // namespace karst
