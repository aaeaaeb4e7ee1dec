// Reads the next batch of a scan, from RocksDB or through the column cache.
#pragma once
#include "column_cache.h"

namespace karst::coprocessor {

/** What a batch's summary reports, apart from the position. `RangeScan` describes the fields. */
struct BatchResult {
  RangeScan::Status status = RangeScan::kMore;
  size_t rows = 0;
  size_t heapBytes = 0;
  bool hasMetNewer = false;
  uint32_t steps = 0;
  uint32_t totalVersions = 0;
  uint64_t processedBytes = 0;
  std::string stopKey;
  std::string stopReason;
  std::string rangeEnds;
};

/** Both ways of reading advance `position`. Their result is void if `source` has failed. */
class BatchReader {
 public:
  BatchReader(RecordSource& source, const ReadRequest& request, const RangeList& ranges, RowDecoder& decoder, Span heap,
              size_t rowsMax)
      : source_(source), request_(request), ranges_(ranges), decoder_(decoder), heap_(heap), rowsMax_(rowsMax),
        order_{request.Has(ReadRequest::kReverse)} {}

  BatchResult Read(Position* position) { return Scan(ranges_, position, nullptr); }
  /** @param columns  the column list that the decoder has parsed */
  BatchResult ReadThrough(ColumnCache& cache, const Engine& engine, const EngineSnapshot& snapshot, const Slice& columns,
                          Position* position);

 private:
  BatchResult Scan(const RangeList& ranges, Position* position, RowLog* log);
  /** Scans from the position to at most `limit`, which lies inside the current range. */
  BatchResult ScanUpTo(const Slice& limit, Position* position, RowLog* log);
  /** Takes the batch's rows from the position to at most the end of the current range. */
  BatchResult Replay(const CachedBatch& batch, Position* position);

  RecordSource& source_;
  const ReadRequest& request_;
  const RangeList& ranges_;
  RowDecoder& decoder_;
  const Span heap_;
  const size_t rowsMax_;
  const ScanOrder order_;
};

}  // namespace karst::coprocessor
