#include "batch_reader.h"

#include <algorithm>

#include "../mvcc/key_positions.h"

namespace karst::coprocessor {
namespace {

template <typename Number>
void Append(std::string* bytes, Number number) {
  bytes->append(reinterpret_cast<const char*>(&number), sizeof number);
}

/** The range list of LAYOUT.md. */
std::string PackRange(const Slice& start, const Slice& end) {
  constexpr size_t kHeaderBytes = 4 * sizeof(uint32_t);
  std::string packed;
  for (const size_t word : {size_t{1}, kHeaderBytes, kHeaderBytes + start.size(), kHeaderBytes + start.size() + end.size()}) {
    Append(&packed, static_cast<uint32_t>(word));
  }
  return packed.append(start.data(), start.size()).append(end.data(), end.size());
}

/** The tracker's address identifies the engine. It is not reused while a cached batch watches a range. */
std::string ShapeOf(const Engine& engine, ScanOrder order, const Slice& columns) {
  std::string shape(1, order.isReverse ? 'r' : 'f');
  Append(&shape, reinterpret_cast<uintptr_t>(engine.writes().get()));
  return shape.append(columns.data(), columns.size());
}

}  // namespace

BatchResult BatchReader::ReadThrough(ColumnCache& cache, const Engine& engine, const EngineSnapshot& snapshot,
                                     const Slice& columns, Position* position) {
  if (position->isDone()) return Read(position);
  const uint32_t rangesDone = position->rangesDone();
  const size_t range = position->range();
  const Slice rangeStart = position->near();
  const Slice rangeEnd = position->far();
  const std::string from = position->key();
  // One row is cheaper to read than to find in the cache.
  if (decoder_.IsOneRow(ranges_.start(range), ranges_.end(range))) return Read(position);
  // A client can send a bound among the versions of one key. Other scans must not use the rows of such a scan, or stop at its bounds.
  if (!order_(from, rangeEnd) || DividesVersions(rangeStart) || DividesVersions(rangeEnd)) return Read(position);

  const std::string shape = ShapeOf(engine, order_, columns);
  const ReadPoint readAt{snapshot.finishedWrites, ~LoadBig64(request_.ts)};
  const ColumnCache::Found found = cache.Find(shape, from, readAt, heap_.size);
  if (found.batch) return Replay(*found.batch, position);

  RowLog log;
  const bool isLimited = found.nextLarge && order_(*found.nextLarge, rangeEnd);
  BatchResult result = isLimited ? ScanUpTo(*found.nextLarge, position, &log) : Scan(ranges_, position, &log);
  if (source_.isOver() || result.hasMetNewer || result.status > RangeScan::kDone) return result;
  if (request_.Has(ReadRequest::kOnce)) return result;

  // A batch may go on into later ranges. Only its part in the first one is cached.
  const bool endsRange = position->rangesDone() > rangesDone;
  const Slice to = endsRange ? rangeEnd : Slice(position->key());
  const size_t rows = endsRange ? Load<uint32_t>(result.rangeEnds.data()) : result.rows;
  const bool spansRanges = endsRange && rangesDone + 1 < ranges_.size();
  const bool isLarge = (spansRanges ? rows : result.steps) >= cache.largeSteps();
  // The engine remembers a long run of deleted rows, and one jump over it costs less than a replay of its batches.
  if (isLarge && rows == 0) return result;
  // A small batch is cheap to read again, unless it is a gap in a long scan.
  const bool isGap = found.isInLongScan || (found.nextLarge && to == *found.nextLarge);
  if ((isLarge || isGap) && order_(from, to)) {
    const auto scanned = static_cast<double>(std::max<size_t>(result.rows, 1));
    cache.Insert(shape, order_, engine.writes(),
                 {from, to.ToString(), readAt, isLarge, CachedRows(decoder_.cells(), heap_, log, rows),
                  result.totalVersions / scanned, static_cast<double>(result.processedBytes) / scanned});
  }
  return result;
}

BatchResult BatchReader::Scan(const RangeList& ranges, Position* position, RowLog* log) {
  ColumnWriter out(heap_);
  RangeScan scan(source_, request_, ranges, decoder_, out);
  scan.LogRows(log);
  const RangeScan::Status status = scan.Run(rowsMax_, position);
  return {status, out.rows(), out.heapBytes(), scan.hasMetNewer(), scan.steps(), scan.totalVersions(),
          scan.processedBytes(), scan.stopKey(), scan.stopReason(), scan.rangeEnds()};
}

BatchResult BatchReader::ScanUpTo(const Slice& limit, Position* position, RowLog* log) {
  const Slice from = position->key();
  const std::string packed = order_.isReverse ? PackRange(limit, from) : PackRange(from, limit);
  RangeList part;
  part.Parse(packed);
  // What this scan learns about locks holds only up to the limit, so it has a position of its own.
  Position inPart(part, order_);
  BatchResult result = Scan(part, &inPart, log);
  position->AdvanceTo(inPart.key());
  if (result.status == RangeScan::kDone) result.status = RangeScan::kMore;
  result.rangeEnds.clear();
  return result;
}

BatchResult BatchReader::Replay(const CachedBatch& batch, Position* position) {
  const Slice from = position->key();
  const Slice rangeEnd = position->far();
  const CachedRows& rows = batch.rows;
  const bool reachesRangeEnd = !order_(batch.to, rangeEnd);
  const size_t first = from == batch.from ? 0 : rows.CountBefore(from, order_.isReverse);
  const size_t available = reachesRangeEnd ? rows.CountBefore(rangeEnd, order_.isReverse) : rows.size();
  const size_t end = std::min(available, first + rowsMax_);
  rows.Restore(first, end, decoder_.cells(), heap_);

  BatchResult result;
  result.rows = end - first;
  result.heapBytes = rows.HeapBytes(first, end);
  result.totalVersions = static_cast<uint32_t>(std::llround(batch.versionsPerRow * static_cast<double>(result.rows)));
  result.processedBytes = static_cast<uint64_t>(std::llround(batch.bytesPerRow * static_cast<double>(result.rows)));
  result.steps = static_cast<uint32_t>(1 + result.rows + result.heapBytes / 512);
  if (end < available) {
    position->AdvanceTo(order_.isReverse ? PastVersions(rows.key(end)) : rows.key(end));
  } else if (!reachesRangeEnd) {
    position->AdvanceTo(batch.to);
  } else {
    position->FinishRange();
    Append(&result.rangeEnds, static_cast<uint32_t>(result.rows));
    if (position->isDone()) result.status = RangeScan::kDone;
  }
  return result;
}

}  // namespace karst::coprocessor
