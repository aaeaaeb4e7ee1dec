// The coprocessor's exported functions.
#include <rocksdb/perf_level.h>

#include <algorithm>

#include "../common/modules.h"
#include "../engine/reader.h"
#include "batch_reader.h"

namespace karst::coprocessor {
namespace {

/** The start of a batch summary (LAYOUT.md). Five byte strings follow it. */
struct Summary {
  uint32_t status;
  uint32_t rows;
  uint32_t heapBytes;
  uint32_t hasMetNewer;
  uint32_t steps;
  uint32_t totalVersions;
  uint32_t processedBytes;
  uint32_t rangesDone;
  uint32_t locks;
  uint32_t directMoves;
  /** The batches until the scan reads directly (mvcc/direct_rows.h); 0 if the next one does. */
  uint32_t untilDirect;
};

/** A direct batch that was blocked early has read its first blocks twice. So this many batches follow without another attempt. */
constexpr uint32_t kBatchesAfterBlocked = 7;

/** A scan's first batch, and any after a short one, share their blocks with gets by reading through RocksDB. */
uint32_t UntilDirect(uint32_t before, const BatchResult& batch, const ReadRequest& request, uint32_t directMoves) {
  const bool isLong = batch.rangeEnds.empty() && batch.steps >= request.keysMax / 4;
  if (!isLong) return std::max(before, 1U);
  if (before > 0) return before - 1;
  return directMoves < batch.rows / 4 ? kBatchesAfterBlocked : 0;
}

Slice SliceOf(Span span) { return span.size == 0 ? Slice() : Slice(reinterpret_cast<const char*>(span.data), span.size); }
uint32_t Saturated(uint64_t value) { return static_cast<uint32_t>(std::min<uint64_t>(value, UINT32_MAX)); }

/** @param previous  the summary of the previous batch; empty at the start */
bool ParsePosition(Slice previous, Position* position) {
  if (previous.empty()) return true;
  if (previous.size() < sizeof(Summary)) return false;
  const auto summary = Load<Summary>(previous.data());
  previous.remove_prefix(sizeof summary);
  Slice key;
  Slice nextLock;
  if (summary.locks > Position::kNone || !TakeBytes(&previous, &key) || !TakeBytes(&previous, &nextLock)) return false;
  position->locks = static_cast<Position::Locks>(summary.locks);
  position->nextLock = nextLock.ToString();
  return position->Restore(summary.rangesDone, key);
}

std::string Packed(const Summary& summary, std::initializer_list<Slice> parts) {
  std::string bytes(reinterpret_cast<const char*>(&summary), sizeof summary);
  for (const Slice& part : parts) {
    const uint32_t length = Saturated(part.size());
    bytes.append(reinterpret_cast<const char*>(&length), sizeof length).append(part.data(), part.size());
  }
  return bytes;
}

napi_value BytesOf(napi_env env, const std::string& bytes) { return Bytes(env, bytes.data(), bytes.size()); }

/** The caches of this process, by a number that can be sent to a worker. */
class Caches {
 public:
  static Caches& All() {
    // Never destroyed: a worker may still be scanning when the process exits.
    static auto* const all = new Caches();
    return *all;
  }

  int32_t Open(size_t bytesMax, uint32_t largeSteps) {
    const std::lock_guard lock(mutex_);
    open_.emplace(++last_, std::make_shared<ColumnCache>(bytesMax, largeSteps));
    return last_;
  }

  std::shared_ptr<ColumnCache> Find(int32_t id) {
    const std::lock_guard lock(mutex_);
    const auto found = open_.find(id);
    return found == open_.end() ? nullptr : found->second;
  }

  void Close(int32_t id) {
    const std::lock_guard lock(mutex_);
    open_.erase(id);
  }

 private:
  std::mutex mutex_;
  std::unordered_map<int32_t, std::shared_ptr<ColumnCache>> open_;
  int32_t last_ = 0;
};

/** RocksDB's thread-local counters cost a tenth of a scan, and nothing reads those of a worker. */
void StopCounting() { rocksdb::SetPerfLevel(rocksdb::PerfLevel::kDisable); }

bool IsBatchSize(int32_t rows, Span heap) { return rows >= 1 && static_cast<size_t>(rows) <= kBatchRows && heap.size <= UINT32_MAX; }

/**
 * scanColumns(engine, snapshot, read, columns, ranges, previous, rowsMax, blocks, heap, cancelled, cache): fills `blocks`
 * and `heap` with one batch, and returns its summary. `cancelled` is one byte of shared memory. `cache` may be 0. Reads the disk.
 */
napi_value ScanColumns(napi_env env, napi_callback_info info) {
  Args<11> args(env, info);
  Reader reader;
  if (Failure failure = ReaderOf(env, args.Int(0), args.Int(1), kFamilyWrite, &reader); !failure.ok()) return Throw(env, failure);
  const Span read = args.Bytes(2);
  const int32_t rowsMax = args.Int(6);
  const Span heap = args.Bytes(8);
  const Span cancelled = args.Bytes(9);
  ReadRequest request;
  RowDecoder decoder;
  RangeList ranges;
  if (reader.snapshot == nullptr || !request.Parse(read.data, read.size) || request.keysMax == 0 ||
      !decoder.Parse(SliceOf(args.Bytes(3)), args.Bytes(7)) || !ranges.Parse(SliceOf(args.Bytes(4))) ||
      !IsBatchSize(rowsMax, heap) || cancelled.size == 0) {
    return Throw(env, Failure::Of(Code::invalid, "the arguments of scanColumns are malformed"));
  }
  Position position(ranges, {request.Has(ReadRequest::kReverse)});
  if (!ParsePosition(SliceOf(args.Bytes(5)), &position)) {
    return Throw(env, Failure::Of(Code::invalid, "the position of scanColumns is malformed"));
  }
  static_assert(sizeof(std::atomic<bool>) == 1);
  StopCounting();
  RecordSource source(*reader.engine, reader.options, reinterpret_cast<const std::atomic<bool>*>(cancelled.data), reader.snapshot.get());
  if (request.Has(ReadRequest::kOnce)) source.ScanOnce();
  const Slice previous = SliceOf(args.Bytes(5));
  const uint32_t untilDirect = previous.empty() || request.Has(ReadRequest::kReverse) ? 1 : Load<Summary>(previous.data()).untilDirect;
  if (untilDirect == 0) source.ScanDirectly();
  BatchReader batches(source, request, ranges, decoder, heap, static_cast<size_t>(rowsMax));
  const bool mayCache = ranges.size() <= reader.engine->knobs().cachedRangesMax;
  const std::shared_ptr<ColumnCache> cache = mayCache ? Caches::All().Find(args.Int(10)) : nullptr;
  const BatchResult batch = cache ? batches.ReadThrough(*cache, *reader.engine, *reader.snapshot, SliceOf(args.Bytes(3)), &position)
                                  : batches.Read(&position);
  int32_t unused = 0;
  if (Failure failure = source.Outcome(&unused); !failure.ok()) return Throw(env, failure);
  const Summary summary{batch.status, Saturated(batch.rows), Saturated(batch.heapBytes), batch.hasMetNewer, batch.steps,
                        batch.totalVersions, Saturated(batch.processedBytes), position.rangesDone(), position.locks,
                        source.directMoves(), UntilDirect(untilDirect, batch, request, source.directMoves())};
  return BytesOf(env, Packed(summary, {position.key(), position.nextLock, batch.stopKey, batch.stopReason, batch.rangeEnds}));
}

/** decodeColumns(columns, rows, rowsMax, blocks, heap): like scanColumns, for packed rows that another engine has read. */
napi_value DecodeColumns(napi_env env, napi_callback_info info) {
  Args<5> args(env, info);
  const Failure malformed = Failure::Of(Code::invalid, "the arguments of decodeColumns are malformed");
  const int32_t rowsMax = args.Int(2);
  RowDecoder decoder;
  if (!decoder.Parse(SliceOf(args.Bytes(0)), args.Bytes(3)) || !IsBatchSize(rowsMax, args.Bytes(4))) return Throw(env, malformed);
  ColumnWriter out(args.Bytes(4));
  Summary summary{};
  std::string engineKey;
  for (Slice rest = SliceOf(args.Bytes(1)); !rest.empty() && out.rows() < static_cast<size_t>(rowsMax); out.EndRow()) {
    if (rest.size() < 8) return Throw(env, malformed);
    const size_t keyBytes = Load<uint32_t>(rest.data());
    const size_t valueBytes = Load<uint32_t>(rest.data() + 4);
    if (8 + keyBytes + valueBytes > rest.size()) return Throw(env, malformed);
    EncodeKey(Slice(rest.data() + 8, keyBytes), &engineKey);
    const bool isDecoded = decoder.Decode(engineKey, Slice(rest.data() + 8 + keyBytes, valueBytes), out);
    if (!isDecoded || out.isOverflowing()) {
      if (out.rows() == 0) summary.status = isDecoded ? RangeScan::kHeapTooSmall : RangeScan::kCorrupt;
      break;
    }
    summary.processedBytes += Saturated(keyBytes + valueBytes);
    rest.remove_prefix(8 + keyBytes + valueBytes);
  }
  summary.rows = summary.steps = summary.totalVersions = Saturated(out.rows());
  summary.heapBytes = Saturated(out.heapBytes());
  return BytesOf(env, Packed(summary, {Slice(), Slice(), engineKey, decoder.problem(), Slice()}));
}

/** columnCacheOpen(bytesMax, largeSteps): returns the id of a new cache. */
napi_value ColumnCacheOpen(napi_env env, napi_callback_info info) {
  const Args<2> args(env, info);
  return Int(env, Caches::All().Open(args.U64(0), Saturated(args.U64(1))));
}

/** columnCacheClose(cache): its memory is freed when no scan uses it any more. */
napi_value ColumnCacheClose(napi_env env, napi_callback_info info) {
  Caches::All().Close(Args<1>(env, info).Int(0));
  return nullptr;
}

/** columnCacheFigures(cache): bytes, hits, misses and evictions as four u64. */
napi_value ColumnCacheFigures(napi_env env, napi_callback_info info) {
  const std::shared_ptr<ColumnCache> cache = Caches::All().Find(Args<1>(env, info).Int(0));
  const ColumnCache::Figures figures = cache ? cache->figures() : ColumnCache::Figures();
  return Bytes(env, &figures, sizeof figures);
}

}  // namespace
}  // namespace karst::coprocessor

void karst::InitCoprocessor(napi_env env, napi_value exports) {
  Export<coprocessor::ScanColumns>(env, exports, "scanColumns");
  Export<coprocessor::DecodeColumns>(env, exports, "decodeColumns");
  Export<coprocessor::ColumnCacheOpen>(env, exports, "columnCacheOpen");
  Export<coprocessor::ColumnCacheClose>(env, exports, "columnCacheClose");
  Export<coprocessor::ColumnCacheFigures>(env, exports, "columnCacheFigures");
}
