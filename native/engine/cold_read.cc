#include "cold_read.h"

#include <rocksdb/perf_context.h>

#include <algorithm>

#include "../common/bytes.h"
#include "../common/keyspace.h"
#include "../mvcc/mvcc_reader.h"
#include "range.h"

namespace karst {
namespace {

/** A scan that misses a block after so many others gets no further pass, because each one would read them all again. */
constexpr uint64_t kPassBlocksMax = 32;
/** A pass reads ahead at most about so much, because the result may have no space for the large values of later keys. */
constexpr uint64_t kAheadBytesMax = 2u << 20;
/** Like kMany, for the rows of a committed entry. It counts as upkeep, and JS sends one at a time for each region. */
constexpr int32_t kManyForApply = ColdRead::kPersisted + 1;

/** Like ReadMany, for the flushed state. It reads key by key, because RocksDB 7.8's MultiGet finds only empty values there. */
Failure ReadPersisted(const Engine& engine, rocksdb::ColumnFamilyHandle* family, ColdRead& read) {
  std::vector<rocksdb::Slice> keys;
  Failure failure = KeysOf(reinterpret_cast<const uint8_t*>(read.first.data()), read.first.size(), read.count, &keys);
  rocksdb::ReadOptions options;
  options.read_tier = rocksdb::kPersistedTier;
  // RocksDB includes the memtables in this tier until its first write, which may come during the read.
  options.snapshot = read.snapshot->snapshot;
  // The header of a page of values (LAYOUT.md).
  const uint32_t header[] = {static_cast<uint32_t>(keys.size()), 0};
  read.answer.assign(reinterpret_cast<const char*>(header), sizeof header);
  for (size_t i = 0; i < keys.size() && failure.ok(); i++) {
    std::string value;
    int32_t found = kNone;
    failure = ReadOne(engine, options, family, keys[i], UINT64_MAX, {nullptr, 0, &value}, &found);
    const int32_t length = found == kNone ? kNone : static_cast<int32_t>(value.size());
    read.answer.append(reinterpret_cast<const char*>(&length), sizeof length).append(value);
  }
  return failure;
}

}  // namespace

void ColdRead::Classify(const EngineKnobs& knobs) {
  if (kind == kMany) outline = KeyBatch::OfValues(input());
  else if (kind == kRecords) outline = KeyBatch::OfRecords(first);
  else outline.firstKey = first;
  const std::string prefix(outline.firstKey.data(), std::min(outline.firstKey.size(), sizeof keyspace));
  if (HasKeyspace(prefix)) keyspace = Load<uint32_t>(prefix.data());
  if (isUpkeep()) lane = Lane::kUpkeep;
  else if (once || outline.isBackground || outline.keys > knobs.sliceKeys) lane = Lane::kLong;
}

void ReadRunner::Step(ColdRead& read) {
  uint64_t& blocksRead = rocksdb::get_perf_context()->block_read_count;  // of this thread
  blocksRead = 0;
  try {
    read.lane = StepOf(read);
  } catch (const std::exception& error) {
    read.failure = Failure::Of(Code::io, error.what());
    read.lane = Lane::kDone;
  }
  read.blocksRead += static_cast<int32_t>(blocksRead);
  if (read.lane != Lane::kDone) return;
  read.batch.reset();
  read.snapshot.reset();
}

Lane ReadRunner::StepOf(ColdRead& read) {
  if (read.lane == Lane::kNew || read.lane == Lane::kStarted) {
    const Pass pass = RunPass(read, read.input(), read.outline.keys);
    if (pass == Pass::kFinished) return Lane::kDone;
    return pass == Pass::kMissed ? Lane::kStarted : Lane::kLong;
  }
  if (read.lane == Lane::kLong && read.outline.keys > engine_.knobs().sliceKeys) {
    if (read.batch == nullptr) read.batch = KeyBatch::Parse(read.input(), read.outline);
    if (read.batch != nullptr) return ReadSlice(read);
  }
  Run(read, read.input());
  return Lane::kDone;
}

/** The slice's passes follow each other on this thread, so the long reads have at most one slice for each thread at the disk. */
Lane ReadRunner::ReadSlice(ColdRead& read) {
  KeyBatch& batch = *read.batch;
  const size_t keys = std::min<size_t>(batch.keysLeft(), engine_.knobs().sliceKeys);
  const ReadInput slice = batch.SliceOf(batch.keysRead(), keys, &slice_);
  read.passes = 0;
  read.started.clear();
  Pass pass = Pass::kMissed;
  while (pass == Pass::kMissed) pass = RunPass(read, slice, keys);
  if (pass == Pass::kGivenUp) Run(read, slice);
  if (read.failure.ok()) read.failure = batch.Add(keys, read.answer);
  read.answer = std::string();
  read.slices.fetch_add(1, std::memory_order_relaxed);
  if (!read.failure.ok()) return Lane::kDone;
  if (!batch.isComplete()) return Lane::kLong;
  read.answer = batch.TakeResult();
  return Lane::kDone;
}

/** @param keys  of the input, which are the next ones of the read; 0 for a single key or a scan */
ReadRunner::Pass ReadRunner::RunPass(ColdRead& read, const ReadInput& input, size_t keys) {
  const EngineKnobs& knobs = engine_.knobs();
  NoWaitScope scope(&read.started);
  Run(read, input);
  read.passes++;
  if (!scope.hasRefused()) {
    const bool isPlainGet = read.kind == ColdRead::kOne || read.kind == ColdRead::kMany;
    read.wasResident = isPlainGet && read.lane == Lane::kNew && !scope.mayHaveWaited() && scope.blocks() <= knobs.loopReadBlocks;
    return Pass::kFinished;
  }
  if (keys > 1) StartEachKey(read, keys, scope);
  read.answer = std::string();
  read.failure = {};
  // RocksDB has counted the refused reads too.
  uint64_t& blocksRead = rocksdb::get_perf_context()->block_read_count;
  blocksRead -= std::min(blocksRead, scope.refusedReads());
  const bool isLongScan = keys == 0 && scope.blocks() > kPassBlocksMax;
  return read.passes >= knobs.readPasses || isLongScan ? Pass::kGivenUp : Pass::kMissed;
}

/** A read of many keys stops at its first miss. Reading each key alone, and discarding the result, starts the blocks of all of them. */
void ReadRunner::StartEachKey(ColdRead& read, size_t keys, NoWaitScope& scope) {
  if (read.batch == nullptr) read.batch = KeyBatch::Parse(read.input(), read.outline);
  if (read.batch == nullptr) return;
  uint64_t resultBytes = 0;
  for (size_t i = 0; i < keys && resultBytes + scope.startedBytes() < kAheadBytesMax; i++) {
    scope.NextLookup();
    Run(read, read.batch->SliceOf(read.batch->keysRead() + i, 1, &lookup_));
    resultBytes += read.answer.size();
  }
}

/** Sets the read's answer, length and failure. */
void ReadRunner::Run(ColdRead& read, const ReadInput& input) {
  rocksdb::ReadOptions options;
  options.fill_cache = !read.once;
  if (read.snapshot != nullptr) options.snapshot = read.snapshot->snapshot;
  rocksdb::ColumnFamilyHandle* family = engine_.Family(read.cf);
  read.answer.clear();
  read.length = 0;
  const Sink sink{scratch_.data(), scratch_.size(), &read.answer};
  if (read.kind == ColdRead::kOne) {
    read.failure = ReadOne(engine_, options, family, read.first, read.limits.tailBytes, sink, &read.length);
  } else if (read.kind == ColdRead::kMany || read.kind == kManyForApply) {
    std::vector<rocksdb::Slice> keys;
    read.failure = KeysOf(reinterpret_cast<const uint8_t*>(input.bytes.data()), input.bytes.size(), input.count, &keys);
    if (read.failure.ok()) read.failure = ReadMany(engine_, options, family, keys, input.bytesMax, sink, &read.length);
  } else if (read.kind == ColdRead::kPersisted) {
    read.failure = ReadPersisted(engine_, family, read);
  } else if (read.kind == ColdRead::kSizes) {
    read.failure = EstimateRanges(engine_, read.first, read.count, &read.answer);
  } else if (read.kind == ColdRead::kHidden) {
    read.failure = EstimateHidden(engine_, read.first, read.count, read.second, &read.answer);
  } else if (read.kind == ColdRead::kMiddle) {
    read.failure = FindMiddle(engine_, options, family, read.first, read.second, &read.answer);
  } else if (read.kind == ColdRead::kRecords) {
    read.failure = ReadRecords(engine_, options, read.snapshot.get(), input.bytes, &read.cancelled, sink, &read.length);
  } else {
    RangeIterator range;
    range.start = read.first;
    range.end = read.second;
    range.reverse = read.reverse;
    range.snapshot = read.snapshot;
    range.usesEmptyRanges = read.usesEmptyRanges;
    options.max_skippable_internal_keys = kHiddenStep;
    range.Place(engine_, family, options);
    read.failure = ReadPage(range, read.limits, &read.cancelled, sink, &read.length);
  }
  if (!read.failure.ok()) return;
  if (read.length > 0) read.answer.assign(reinterpret_cast<const char*>(scratch_.data()), static_cast<size_t>(read.length));
  // Its empty answer must never be taken for a result. After a refusal, the pass discards this failure.
  if (read.length == kCold) read.failure = Failure::Of(Code::io, "RocksDB left a read incomplete");
}

}  // namespace karst
