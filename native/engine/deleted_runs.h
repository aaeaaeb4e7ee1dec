// Lets a page of raw rows seek past the empty ranges of CF default, and add those that it walks through (docs/design/empty-ranges.md).
#pragma once
#include <string>
#include <vector>

#include "../mvcc/empty_ranges.h"
#include "engine.h"

namespace karst {

/**
 * A *run* is a stretch of RocksDB's tombstones. Every stored row ends it, even an expired one or a transaction's value. The page
 * learns of a run only when its iterator pauses there, so rows and short runs cost nothing.
 *
 * A *position* lies between keys: a forward scan has passed the keys below it, and a reverse scan all others.
 */
class DeletedRuns {
 public:
  /** Construct it before the iterator. @param snapshot  nullptr: the iterator reads the present state */
  DeletedRuns(const Engine& engine, const EngineSnapshot* snapshot, bool isReverse);

  /** Call it once the iterator exists. @param position  moves to the far end of a range that contains it. @returns whether it moved */
  bool Start(std::string* position);
  /** The scan has met rows since its last pause, and this one was the last. */
  void PassRow(const rocksdb::Slice& key);
  /** The iterator has paused at `position`, which moves as in `Start`. */
  void Pause(std::string* position);
  /** Call it when the page ends, unless it has failed. */
  void Remember();

 private:
  bool Jump(std::string* position);
  void AddPiece(const std::string& to);

  const Engine& engine_;
  EmptyRanges& ranges_;
  const bool hasSnapshot_;
  const bool isReverse_;
  /** The iterator sees at least this state, and no sequence number above `sequenceMax_`. */
  ScanPoint read_;
  uint64_t sequenceMax_ = 0;
  /** The scan has met no row and made no jump since this position. */
  std::string from_;
  std::vector<EmptyRanges::Found> found_;
  uint64_t steps_ = 0;
};

}  // namespace karst
