#include "reads.h"

#include <algorithm>
#include <cstring>
#include <optional>
#include <utility>

#include "../common/bytes.h"
#include "checked_iterator.h"
#include "read_options.h"

namespace karst {
namespace {

constexpr size_t kPageHeaderBytes = 8;
constexpr uint32_t kCancelPollRows = 256;
constexpr uint32_t kPageMore = 1;
constexpr uint32_t kPageResume = 2;

int32_t Put(const Sink& sink, const void* data, size_t size) {
  if (size <= sink.arenaBytes) {
    if (size > 0) std::memcpy(sink.arena, data, size);
    return static_cast<int32_t>(size);
  }
  sink.spill->assign(static_cast<const char*>(data), size);
  return kSpilled;
}

rocksdb::Slice TailOf(const rocksdb::Slice& value, uint64_t tailBytes) {
  if (value.size() <= tailBytes) return value;
  return {value.data() + (value.size() - tailBytes), static_cast<size_t>(tailBytes)};
}

class PageWriter {
 public:
  explicit PageWriter(const Sink& sink) : out_(sink) { out_.Grow(kPageHeaderBytes); }

  void Add(const rocksdb::Slice& key, const rocksdb::Slice& value) {
    lastRowAt_ = out_.used();
    out_.AppendRow(key, value);
    rows_++;
  }

  void Resume(const rocksdb::Slice& key) {
    Store<uint32_t>(out_.Grow(4), static_cast<uint32_t>(key.size()));
    out_.Append(key);
  }

  int32_t Finish(uint32_t flags) {
    Store<uint32_t>(out_.Data(), rows_);
    Store<uint32_t>(out_.Data() + 4, flags);
    return out_.Finish();
  }

  uint32_t rows() const { return rows_; }
  bool EndsWith(const rocksdb::Slice& key) { return rows_ > 0 && key == LastKey(); }
  rocksdb::Slice LastKey() {
    const uint8_t* row = out_.Data() + lastRowAt_;
    return {reinterpret_cast<const char*>(row) + 8, Load<uint32_t>(row)};
  }

 private:
  Output out_;
  size_t lastRowAt_ = 0;
  uint32_t rows_ = 0;
};

/** The prefix of the values that fits. */
template <typename Value>
Failure PutValues(const std::vector<Value>& values, const std::vector<rocksdb::Status>& statuses, uint64_t bytesMax, const Sink& sink,
                  int32_t* answer) {
  size_t total = kPageHeaderBytes;
  uint64_t bytes = 0;
  size_t count = 0;
  for (; count < values.size(); count++) {
    const rocksdb::Status& status = statuses[count];
    if (status.IsAborted()) break;
    if (status.IsIncomplete()) {
      *answer = kCold;
      return {};
    }
    if (!status.ok() && !status.IsNotFound()) return Failure::Of(status);
    const size_t size = status.ok() ? values[count].size() : 0;
    if (count > 0 && bytes + size > bytesMax) break;
    bytes += size;
    total += 4 + size;
  }
  const bool spills = total > sink.arenaBytes;
  if (spills) sink.spill->resize(total);
  uint8_t* out = spills ? reinterpret_cast<uint8_t*>(sink.spill->data()) : sink.arena;
  Store<uint32_t>(out, static_cast<uint32_t>(count));
  Store<uint32_t>(out + 4, count < values.size() ? kPageMore : 0);
  out += kPageHeaderBytes;
  for (size_t i = 0; i < count; i++) {
    const bool found = statuses[i].ok();
    Store<int32_t>(out, found ? static_cast<int32_t>(values[i].size()) : kNone);
    out += 4;
    if (!found || values[i].empty()) continue;
    std::memcpy(out, values[i].data(), values[i].size());
    out += values[i].size();
  }
  *answer = spills ? kSpilled : static_cast<int32_t>(total);
  return {};
}

bool HasDuplicate(std::vector<rocksdb::Slice> keys) {
  std::sort(keys.begin(), keys.end(), [](const rocksdb::Slice& left, const rocksdb::Slice& right) { return left.compare(right) < 0; });
  return std::adjacent_find(keys.begin(), keys.end()) != keys.end();
}

/** Rows of the present state, read on an event loop. nullptr: the read is of another kind. */
RowCache* RowsFor(const Engine& engine, const rocksdb::ReadOptions& options, const rocksdb::ColumnFamilyHandle* family) {
  const bool isServed = options.read_tier == rocksdb::kBlockCacheTier && options.snapshot == nullptr;
  return isServed && family == engine.Family(kFamilyDefault) ? &engine.rows() : nullptr;
}

/** As ReadMany, from caches alone. @returns false: something was written meanwhile, and nothing is answered */
bool ReadManyRows(const Engine& engine, RowCache& rows, const rocksdb::ReadOptions& options, const std::vector<rocksdb::Slice>& keys,
                  uint64_t bytesMax, const Sink& sink, int32_t* answer, Failure* failure) {
  RowCache::Look look;
  if (!rows.Find(keys, bytesMax, &look)) return false;
  std::vector<rocksdb::Slice> values(keys.size());
  std::vector<rocksdb::Status> statuses(keys.size());
  std::vector<rocksdb::PinnableSlice> read(static_cast<size_t>(std::count(look.lengths.begin(), look.lengths.end(), RowCache::kUnknown)));
  std::vector<std::pair<rocksdb::Slice, rocksdb::Slice>> found;
  found.reserve(read.size());
  const char* known = look.bytes.data();
  uint64_t bytes = 0;
  for (size_t i = 0, next = 0; i < keys.size(); i++) {
    if (look.lengths[i] != RowCache::kUnknown) {
      values[i] = {known, static_cast<size_t>(look.lengths[i])};
      known += look.lengths[i];
    } else if (i > 0 && bytes > bytesMax) {
      statuses[i] = rocksdb::Status::Aborted();
      break;
    } else {
      rocksdb::PinnableSlice& value = read[next++];
      statuses[i] = GetRow(engine.db(), options, engine.Family(kFamilyDefault), keys[i], &value);
      if (!statuses[i].ok() && !statuses[i].IsNotFound()) break;
      if (!statuses[i].ok()) continue;
      values[i] = value;
      found.emplace_back(keys[i], value);
    }
    bytes += values[i].size();
  }
  // Keys and answer share the arena: they are remembered first.
  if (!read.empty() && !rows.Remember(look.version, found)) return false;
  *failure = PutValues(values, statuses, bytesMax, sink, answer);
  return true;
}

/** As ReadMany, without MultiGet. */
Failure ReadOneByOne(const Engine& engine, rocksdb::ReadOptions options, rocksdb::ColumnFamilyHandle* family,
                     const std::vector<rocksdb::Slice>& keys, uint64_t bytesMax, const Sink& sink, int32_t* answer) {
  std::optional<rocksdb::ManagedSnapshot> snapshot;
  if (options.snapshot == nullptr) options.snapshot = snapshot.emplace(engine.db()).snapshot();
  std::vector<rocksdb::PinnableSlice> values(keys.size());
  std::vector<rocksdb::Status> statuses(keys.size(), rocksdb::Status::Aborted());
  uint64_t bytes = 0;
  for (size_t i = 0; i < keys.size() && bytes <= bytesMax; i++) {
    statuses[i] = GetRow(engine.db(), options, family, keys[i], &values[i]);
    if (statuses[i].ok()) bytes += values[i].size();
    else if (!statuses[i].IsNotFound()) break;
  }
  return PutValues(values, statuses, bytesMax, sink, answer);
}

}  // namespace

void RangeIterator::Place(const Engine& engine, rocksdb::ColumnFamilyHandle* family, rocksdb::ReadOptions options) {
  if (!end.empty()) {
    endSlice = end;
    options.iterate_upper_bound = &endSlice;
  }
  if (!start.empty()) {
    startSlice = start;
    options.iterate_lower_bound = &startSlice;
  }
  if (usesEmptyRanges && engine.caches().emptyRanges && family == engine.Family(kFamilyDefault)) {
    runs.emplace(engine, snapshot.get(), reverse);
    options.max_skippable_internal_keys = pauseSteps = engine.scans().pauseSteps();
  }
  it = NewCheckedIterator(engine.db(), options, family);
  if (runs) {
    std::string from = reverse ? end : start;
    if (runs->Start(&from)) return Continue(Within(from));
  }
  if (reverse) it->SeekToLast();
  else it->SeekToFirst();
}

void RangeIterator::Continue(const std::string& from) {
  if (!reverse) return it->Seek(from);
  // Begin at the key that paused the iterator. The old values of two keys together could pause it there again, for ever.
  if (from > start && from.back() == '\0') return it->SeekForPrev({from.data(), from.size() - 1});
  it->SeekForPrev(from);
  if (it->Valid() && it->key() == rocksdb::Slice(from)) it->Prev();
}

const std::string& RangeIterator::Within(const std::string& position) const {
  if (reverse) return std::max(position, start);
  return end.empty() ? position : std::min(position, end);
}

Failure ReadOne(const Engine& engine, rocksdb::ReadOptions& options, rocksdb::ColumnFamilyHandle* family, const rocksdb::Slice& key,
                uint64_t tailBytes, const Sink& sink, int32_t* answer) {
  RowCache* rows = tailBytes == UINT64_MAX ? RowsFor(engine, options, family) : nullptr;
  uint64_t version = 0;
  if (rows != nullptr) {
    *answer = rows->FindOne(key, sink.arena, sink.arenaBytes, &version);
    if (*answer != RowCache::kUnknown) return {};
  }
  rocksdb::PinnableSlice value;
  const rocksdb::Status status = GetRow(engine.db(), options, family, key, &value);
  if (status.ok()) {
    // Before the answer takes the key's place in the arena.
    if (rows != nullptr) rows->Remember(version, {{key, value}});
    const rocksdb::Slice tail = TailOf(value, tailBytes);
    *answer = Put(sink, tail.data(), tail.size());
  } else if (status.IsNotFound()) {
    *answer = kNone;
  } else if (status.IsIncomplete()) {
    *answer = kCold;
  } else {
    return Failure::Of(status);
  }
  return {};
}

Failure KeysOf(const uint8_t* data, size_t size, size_t count, std::vector<rocksdb::Slice>* keys) {
  // A key takes four bytes at least: a count that cannot be true reserves nothing.
  if (count > size / 4) return Failure::Of(Code::invalid, "multiGet request is cut");
  keys->reserve(count);
  size_t at = 0;
  for (size_t i = 0; i < count; i++) {
    if (size - at < 4) return Failure::Of(Code::invalid, "multiGet request is cut");
    const uint32_t length = Load<uint32_t>(data + at);
    at += 4;
    if (length > size - at) return Failure::Of(Code::invalid, "multiGet request is cut");
    keys->emplace_back(reinterpret_cast<const char*>(data + at), length);
    at += length;
  }
  return {};
}

Failure ReadMany(const Engine& engine, rocksdb::ReadOptions& options, rocksdb::ColumnFamilyHandle* family,
                 std::vector<rocksdb::Slice>& keys, uint64_t bytesMax, const Sink& sink, int32_t* answer) {
  // Behind the limit RocksDB reads nothing and answers Aborted.
  options.value_size_soft_limit = bytesMax;
  // MultiGet reads the disk even in the cache tier, and before 9.0 it can return a wrong value for a duplicate key.
  if (options.read_tier == rocksdb::kBlockCacheTier || (kRocksVersion < 900 && HasDuplicate(keys))) {
    RowCache* rows = RowsFor(engine, options, family);
    if (Failure failure; rows != nullptr && ReadManyRows(engine, *rows, options, keys, bytesMax, sink, answer, &failure)) return failure;
    return ReadOneByOne(engine, options, family, keys, bytesMax, sink, answer);
  }
  std::vector<rocksdb::PinnableSlice> values(keys.size());
  std::vector<rocksdb::Status> statuses(keys.size());
  engine.db()->MultiGet(options, family, keys.size(), keys.data(), values.data(), statuses.data(), false);
  // It goes by sorted keys, we by the order that was asked: the first key may be behind its limit.
  if (!keys.empty() && statuses[0].IsAborted()) {
    values[0].Reset();
    statuses[0] = GetRow(engine.db(), options, family, keys[0], &values[0]);
  }
  return PutValues(values, statuses, bytesMax, sink, answer);
}

Failure ReadPage(RangeIterator& range, const PageLimits& limits, const std::atomic<bool>* cancelled, const Sink& sink, int32_t* answer) {
  rocksdb::Iterator* it = range.it.get();
  PageWriter page(sink);
  uint64_t bytes = 0;
  uint64_t hidden = 0;
  uint32_t rowsAtPause = 0;
  const auto finish = [&](int32_t result) {
    if (range.runs) range.runs->Remember();
    *answer = result;
    return Failure();
  };
  const auto isCancelled = [&] { return cancelled != nullptr && cancelled->load(std::memory_order_relaxed); };
  for (;;) {
    for (; it->Valid(); range.reverse ? it->Prev() : it->Next()) {
      const rocksdb::Slice key = it->key();
      const rocksdb::Slice value = limits.tailBytes == 0 ? rocksdb::Slice() : TailOf(it->value(), limits.tailBytes);
      const uint64_t rowBytes = key.size() + value.size();
      if (page.rows() > 0 && (page.rows() >= limits.rowsMax || bytes + rowBytes > limits.bytesMax)) break;
      page.Add(key, value);
      bytes += rowBytes;
      if (page.rows() % kCancelPollRows == 0 && isCancelled()) return Failure::Of(Code::closed, "scan was cancelled");
    }
    const rocksdb::Status status = it->status();
    if (status.ok()) return finish(page.Finish(it->Valid() ? kPageMore : 0));
    if (!status.IsIncomplete()) return Failure::Of(status);
    // Too many hidden keys in one step, or something is in no cache.
    const bool isHot = limits.hiddenMax == 0;
    const bool mayContinue = HasSkippedTooMany(status) && (!isHot || range.runs);
    std::string stoppedAt;
    if (!mayContinue || !it->GetProperty("rocksdb.iterator.internal-key", &stoppedAt).ok()) return finish(kCold);
    if (isCancelled()) return Failure::Of(Code::closed, "scan was cancelled");
    // Everything up to this key has been looked at; of the key itself perhaps not all. A row is never answered twice.
    const bool isAnswered = page.EndsWith(stoppedAt);
    if (range.reverse ? !isAnswered : isAnswered) stoppedAt.push_back('\0');
    if (range.runs) {
      if (std::exchange(rowsAtPause, page.rows()) != page.rows()) range.runs->PassRow(page.LastKey());
      range.runs->Pause(&stoppedAt);
    }
    hidden += range.pauseSteps;
    if (hidden >= (isHot ? kHiddenStep : limits.hiddenMax)) {
      if (isHot) return finish(kCold);
      page.Resume(range.Within(stoppedAt));
      return finish(page.Finish(kPageMore | kPageResume));
    }
    range.Continue(range.Within(stoppedAt));
  }
}

int32_t EmptyPage(const Sink& sink) { return PageWriter(sink).Finish(0); }

}  // namespace karst
