// The iterator of an MVCC scan. It seeks past the engine's empty ranges, and adds those that the scan walks through.
#pragma once
#include <string>
#include <vector>

#include "empty_ranges.h"
#include "record_source.h"

namespace karst {

/**
 * A *run* is a stretch of the scan without a visible key. It consists of empty keys, RocksDB's tombstones and known
 * ranges. The scan reports each key that it reads with `PassEmpty` or `EndRun`, leaves its versions, and calls `Skip`.
 * The iterator pauses often among tombstones (`stoppedAt`), and `Skip` continues from there.
 */
class SkippingRows : public Rows {
 public:
  /** @param family  CF write or CF lock */
  SkippingRows(RecordSource& source, size_t family, const std::string& low, const std::string& high, const char* ts);

  /** Like Seek, or in reverse like SeekBelow, followed by `Skip`. */
  void Start(const rocksdb::Slice& from, bool isReverse);
  /** Moves past tombstones and empty ranges. It leaves the iterator paused only after very many tombstones. */
  void Skip() {
    if (isInRun_ || !stoppedAt().empty()) SkipRun();
  }
  /** @param newestTs  the key shows nothing from this timestamp on, and has no newer record */
  void PassEmpty(const rocksdb::Slice& engineKey, uint64_t newestTs);
  /** The scan stops before the iterator's key, and the next batch will continue the run there. */
  void Suspend();
  /** The scan has met a key that is visible, or whose versions it has not read. */
  void EndRun();
  /** Call it when the scan ends. A scan that has failed adds nothing. */
  void Remember();

 private:
  void SkipRun();
  void BeginRun(std::string position);
  bool JumpFrom(const rocksdb::Slice& position);
  void EndPiece();
  void MoveTo(const rocksdb::Slice& position);
  std::string Before(const rocksdb::Slice& key) const;

  RecordSource& source_;
  const EngineKnobs& knobs_;
  /** nullptr: this scan neither uses nor adds ranges. */
  EmptyRanges* ranges_ = nullptr;
  ScanPoint read_;
  bool isReverse_ = false;
  bool hasStarted_ = false;

  bool isInRun_ = false;
  /** The source's steps at the start of the run, at the last key that it passed, and at its last look-up. */
  uint64_t startSteps_ = 0;
  uint64_t endSteps_ = 0;
  uint64_t lookupSteps_ = 0;
  /** The current piece of the run: what was walked since the last jump, in scan order. */
  std::string pieceFrom_;
  std::string pieceTo_;
  uint64_t pieceTs_ = 0;
  /** The pieces of earlier runs, and from `runFirst_` on those of this one. */
  std::vector<EmptyRanges::Found> found_;
  size_t runFirst_ = 0;
};

}  // namespace karst
