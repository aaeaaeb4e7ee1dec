// The coprocessor's exported functions.
#include <sys/resource.h>
#include <unistd.h>

#include <algorithm>

#include "../common/modules.h"
#include "../engine/reader.h"
#include "range_scan.h"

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
};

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
  *position = {summary.rangesDone, key.ToString(), static_cast<Position::Locks>(summary.locks), nextLock.ToString()};
  return true;
}

napi_value Packed(napi_env env, const Summary& summary, std::initializer_list<Slice> parts) {
  std::string bytes(reinterpret_cast<const char*>(&summary), sizeof summary);
  for (const Slice& part : parts) {
    const uint32_t length = Saturated(part.size());
    bytes.append(reinterpret_cast<const char*>(&length), sizeof length).append(part.data(), part.size());
  }
  return Bytes(env, bytes.data(), bytes.size());
}

bool IsBatchSize(int32_t rows, Span heap) { return rows >= 1 && static_cast<size_t>(rows) <= kBatchRows && heap.size <= UINT32_MAX; }

/**
 * scanColumns(engine, snapshot, read, columns, ranges, previous, rowsMax, blocks, heap, cancelled): fills `blocks` and `heap` with one
 * batch, and returns its summary. `cancelled` is one byte of shared memory. Reads the disk.
 */
napi_value ScanColumns(napi_env env, napi_callback_info info) {
  Args<10> args(env, info);
  Reader reader;
  if (Failure failure = ReaderOf(env, args.Int(0), args.Int(1), kFamilyWrite, &reader); !failure.ok()) return Throw(env, failure);
  const Span read = args.Bytes(2);
  const int32_t rowsMax = args.Int(6);
  const Span heap = args.Bytes(8);
  const Span cancelled = args.Bytes(9);
  ReadRequest request;
  RowDecoder decoder;
  RangeList ranges;
  Position position;
  if (reader.snapshot == nullptr || !request.Parse(read.data, read.size) || request.keysMax == 0 ||
      !decoder.Parse(SliceOf(args.Bytes(3)), args.Bytes(7)) || !ranges.Parse(SliceOf(args.Bytes(4))) ||
      !ParsePosition(SliceOf(args.Bytes(5)), &position) || !IsBatchSize(rowsMax, heap) || cancelled.size == 0) {
    return Throw(env, Failure::Of(Code::invalid, "the arguments of scanColumns are malformed"));
  }
  static_assert(sizeof(std::atomic<bool>) == 1);
  RecordSource source(*reader.engine, reader.options, reinterpret_cast<const std::atomic<bool>*>(cancelled.data));
  ColumnWriter out(heap);
  RangeScan scan(source, request, ranges, decoder, out);
  const RangeScan::Status status = scan.Run(static_cast<size_t>(rowsMax), &position);
  int32_t unused = 0;
  if (Failure failure = source.Outcome(&unused); !failure.ok()) return Throw(env, failure);
  const Summary summary{status, Saturated(out.rows()), Saturated(out.heapBytes()), scan.hasMetNewer(), scan.steps(), scan.totalVersions(),
                        Saturated(scan.processedBytes()), position.rangesDone, position.locks};
  return Packed(env, summary, {position.key, position.nextLock, scan.stopKey(), scan.stopReason(), scan.rangeEnds()});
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
  return Packed(env, summary, {Slice(), Slice(), engineKey, decoder.problem(), Slice()});
}

/** lowerThreadPriority(steps): adds to the nice value of the calling thread alone. */
napi_value LowerThreadPriority(napi_env env, napi_callback_info info) {
  Args<1> args(env, info);
  const auto thread = static_cast<id_t>(gettid());
  setpriority(PRIO_PROCESS, thread, getpriority(PRIO_PROCESS, thread) + std::clamp(args.Int(0), 0, 39));
  return nullptr;
}

}  // namespace
}  // namespace karst::coprocessor

void karst::InitCoprocessor(napi_env env, napi_value exports) {
  Export<coprocessor::ScanColumns>(env, exports, "scanColumns");
  Export<coprocessor::DecodeColumns>(env, exports, "decodeColumns");
  Export<coprocessor::LowerThreadPriority>(env, exports, "lowerThreadPriority");
}
