// About ranges: how big, where is the middle; and dropping files.
#include "range.h"

#include <rocksdb/options.h>

#include <algorithm>

#include "../common/args.h"
#include "../common/bytes.h"
#include "checked_iterator.h"
#include "compactor.h"
#include "discard.h"
#include "expiry.h"
#include "large_values.h"
#include "../common/modules.h"
#include "reader.h"
#include "../mvcc/versions.h"
#include "write_batch.h"

namespace karst {
namespace {

/** A range of up to this much is walked exactly when its middle is asked for; a bigger one is bisected. */
constexpr uint64_t kExactBytesMax = 2u << 20;
constexpr uint64_t kExactRowsMax = 8192;
constexpr int kBisectSteps = 48;
/** Each may read index blocks, and the store's other upkeep waits meanwhile. */
constexpr size_t kHiddenLookupsMax = 64;
/** A lookup that finds this many bytes adds to the allowance, so that the search goes on where large values are frequent. */
constexpr uint64_t kRewardedBytesMin = 64 << 10;
constexpr double kRewardLookups = 64;

/** Replaces an unbounded end by one behind every key that anybody writes: to find the last key would read the disk. */
std::string Bounded(std::string end) { return end.empty() ? std::string(64, '\xff') : std::move(end); }

uint64_t ApproximateBytes(const Reader& reader, const std::string& start, const std::string& end) {
  rocksdb::SizeApproximationOptions options;
  // Memtables know only their average row size, which says nothing about a single key.
  options.include_memtables = end != start + '\0';
  options.include_files = true;
  const rocksdb::Range range(start, end);
  uint64_t bytes = 0;
  if (end <= start) return 0;
  reader.engine->db()->GetApproximateSizes(options, reader.family, &range, 1, &bytes);
  return bytes;
}

struct Contents {
  uint64_t rows = 0;
  uint64_t rawBytes = 0;
};

/**
 * The most that `bytes` of these files can hold uncompressed. RocksDB does not tell which files a range's bytes are in, and an average
 * would be diluted by the large, uncompressed files of level 0. So the best compressed files count first.
 */
uint64_t RawBytesAtMost(const rocksdb::TablePropertiesCollection& files, uint64_t bytes) {
  std::vector<std::pair<double, uint64_t>> ratios;
  for (const auto& [name, file] : files) {
    if (file->data_size == 0) continue;
    ratios.emplace_back(static_cast<double>(file->raw_key_size + file->raw_value_size) / static_cast<double>(file->data_size), file->data_size);
  }
  std::sort(ratios.rbegin(), ratios.rend());
  double raw = 0;
  for (const auto& [ratio, size] : ratios) {
    const uint64_t taken = std::min(size, bytes);
    raw += ratio * static_cast<double>(taken);
    bytes -= taken;
  }
  return static_cast<uint64_t>(raw);
}

/** By the files that touch the range: as many rows a byte as all of them have. */
Contents ApproximateContents(const Reader& reader, const std::string& start, const std::string& end) {
  if (end <= start) return {};
  rocksdb::DB* db = reader.engine->db();
  const rocksdb::Range range(start, end);
  Contents fresh;
  db->GetApproximateMemTableStats(reader.family, range, &fresh.rows, &fresh.rawBytes);
  rocksdb::TablePropertiesCollection files;
  if (!db->GetPropertiesOfTablesInRange(reader.family, &range, 1, &files).ok()) return fresh;
  uint64_t rows = 0;
  uint64_t bytes = 0;
  for (const auto& [name, properties] : files) {
    rows += properties->num_entries;
    bytes += properties->data_size;
  }
  if (bytes == 0) return fresh;
  rocksdb::SizeApproximationOptions options;
  options.include_files = true;
  uint64_t inRange = 0;
  db->GetApproximateSizes(options, reader.family, &range, 1, &inRange);
  return {fresh.rows + static_cast<uint64_t>(static_cast<double>(std::min(inRange, bytes)) * static_cast<double>(rows) / static_cast<double>(bytes)),
          fresh.rawBytes + RawBytesAtMost(files, inRange)};
}

uint64_t ApproximateRows(const Reader& reader, const std::string& start, const std::string& end) { return ApproximateContents(reader, start, end).rows; }

struct RangeEnds {
  std::string first;  // first key at or after start
  std::string last;   // last key before end
  bool empty = true;
};

/** @param status of the iterator: one that failed looks like the end of the range */
RangeEnds EndsOf(Reader& reader, const std::string& start, const std::string& end, rocksdb::Status* status) {
  RangeEnds ends;
  const rocksdb::Slice lower(start);
  const rocksdb::Slice upper(end);
  rocksdb::ReadOptions options = reader.options;
  options.iterate_lower_bound = &lower;
  if (!end.empty()) options.iterate_upper_bound = &upper;
  const auto it = NewCheckedIterator(reader.engine->db(), options, reader.family);
  it->SeekToFirst();
  *status = it->status();
  if (!it->Valid()) return ends;
  ends.first = it->key().ToString();
  it->SeekToLast();
  *status = it->status();
  if (!it->Valid()) return ends;
  ends.last = it->key().ToString();
  ends.empty = false;
  return ends;
}

/** Walks the range. @returns false when it is too big for that; `middle` stays empty when there are under two keys. */
bool ExactMiddle(Reader& reader, const RangeEnds& ends, std::string* middle, rocksdb::Status* status) {
  const auto it = NewCheckedIterator(reader.engine->db(), reader.options, reader.family);
  std::vector<std::pair<std::string, uint64_t>> rows;
  uint64_t bytes = 0;
  for (it->Seek(ends.first); it->Valid() && it->key().compare(ends.last) <= 0; it->Next()) {
    bytes += it->key().size() + it->value().size();
    rows.emplace_back(it->key().ToString(), bytes);
    if (bytes > kExactBytesMax || rows.size() > kExactRowsMax) return false;
  }
  *status = it->status();
  if (!status->ok()) return true;
  for (size_t i = 1; i < rows.size(); i++) {
    if (rows[i - 1].second * 2 < bytes && i + 1 < rows.size()) continue;
    *middle = rows[i].first;
    break;
  }
  return true;
}

/** The point half way between two keys, read as fractions behind their common prefix. */
std::string Halfway(const std::string& low, const std::string& high) {
  size_t common = 0;
  while (common < low.size() && common < high.size() && low[common] == high[common]) common++;
  const auto digit = [](const std::string& key, size_t at) { return at < key.size() ? static_cast<uint8_t>(key[at]) : 0u; };
  unsigned __int128 left = 0;
  unsigned __int128 right = 0;
  constexpr size_t kDigits = 12;
  for (size_t i = 0; i < kDigits; i++) {
    left = (left << 8) | digit(low, common + i);
    right = (right << 8) | digit(high, common + i);
  }
  const unsigned __int128 middle = left + (right > left ? (right - left) / 2 : 0);
  std::string key = low.substr(0, common);
  for (size_t i = 0; i < kDigits; i++) key.push_back(static_cast<char>(static_cast<uint8_t>(middle >> (8 * (kDigits - 1 - i)))));
  return key;
}

/** Bisects the key space; each probe is moved to a real key and weighed by RocksDB's estimate. */
std::string BisectedMiddle(Reader& reader, const RangeEnds& ends, rocksdb::Status* status) {
  const auto it = NewCheckedIterator(reader.engine->db(), reader.options, reader.family);
  const uint64_t total = ApproximateBytes(reader, ends.first, ends.last);
  std::string low = ends.first;
  std::string high = ends.last;
  std::string best = ends.last;
  uint64_t bestDistance = UINT64_MAX;
  for (int step = 0; step < kBisectSteps && low < high; step++) {
    const std::string probe = Halfway(low, high);
    it->Seek(probe);
    *status = it->status();
    if (!it->Valid()) break;
    const std::string key = it->key().ToString();
    const uint64_t left = ApproximateBytes(reader, ends.first, key);
    const uint64_t distance = left * 2 > total ? left * 2 - total : total - left * 2;
    if (key > ends.first && key <= ends.last && distance < bestDistance) {
      best = key;
      bestDistance = distance;
    }
    if (distance * 16 <= total) break;
    if (left * 2 < total) low = key > low ? key : probe;
    else high = probe;
    if (low == high || Halfway(low, high) == low) break;
  }
  return best;
}

template <size_t N>
Failure RangeOf(napi_env env, const Args<N>& args, Reader* reader, std::string* start, std::string* end) {
  if (Failure failure = ReaderOf(env, args.Int(0), 0, args.Int(1), reader); !failure.ok()) return failure;
  const Span low = args.Bytes(2);
  const Span high = args.Bytes(3);
  start->assign(reinterpret_cast<const char*>(low.data), low.size);
  end->assign(reinterpret_cast<const char*>(high.data), high.size);
  return {};
}

/** approximateBytes, approximateRows(handle, cf, start, end): rough. May read index blocks and properties of files. */
template <uint64_t (*Estimate)(const Reader&, const std::string&, const std::string&)>
napi_value Approximate(napi_env env, napi_callback_info info) {
  const Args<4> args(env, info);
  Reader reader;
  std::string start;
  std::string end;
  if (Failure failure = RangeOf(env, args, &reader, &start, &end); !failure.ok()) return Throw(env, failure);
  const OnLoop timer(reader.session);
  return Number(env, static_cast<double>(Estimate(reader, start, Bounded(end))));
}

/**
 * fileStamp(handle, cf, start, end): a number that changes when the range's rows are flushed or compacted. No disk.
 * Above the last level it ignores the files that span the whole range, because writes to its neighbours replace those all the time.
 */
napi_value FileStamp(napi_env env, napi_callback_info info) {
  const Args<4> args(env, info);
  Reader reader;
  std::string start;
  std::string end;
  if (Failure failure = RangeOf(env, args, &reader, &start, &end); !failure.ok()) return Throw(env, failure);
  const OnLoop timer(reader.session);
  end = Bounded(end);
  if (end <= start) return Number(env, 0);
  uint64_t unflushedRows = 0;
  uint64_t unflushedBytes = 0;
  reader.engine->db()->GetApproximateMemTableStats(reader.family, rocksdb::Range(start, end), &unflushedRows, &unflushedBytes);
  uint32_t stamp = unflushedRows > 0 ? 1 : 0;
  const auto add = [&stamp](const TableFile& file) { stamp = stamp * 1000003 + static_cast<uint32_t>(file.number); };
  const std::shared_ptr<const FileTree> tree = reader.engine->files().Recent(static_cast<size_t>(args.Int(1)));
  tree->ForEachOverlapping(tree->bottom(), start, end, add);
  tree->ForEachOverlapping(0, start, end, [&](const TableFile& file) {
    if (file.smallest >= start || file.largest < end) add(file);
  });
  return Number(env, stamp);
}

/** middleKey(handle, cf, start, end): Uint8Array or undefined. Reads up to 2 MiB of rows; disk. About a millisecond. */
napi_value Middle(napi_env env, napi_callback_info info) {
  const Args<4> args(env, info);
  Reader reader;
  std::string start;
  std::string end;
  if (Failure failure = RangeOf(env, args, &reader, &start, &end); !failure.ok()) return Throw(env, failure);
  const OnLoop timer(reader.session);
  std::string middle;
  if (Failure failure = FindMiddle(*reader.engine, reader.options, reader.family, start, end, &middle); !failure.ok()) return Throw(env, failure);
  return middle.empty() ? nullptr : Bytes(env, middle.data(), middle.size());
}

/**
 * estimateExpired(handle, cf, start, end, since, until): [rows, bytes, deletions, expiredRows, expiredBytes, freshBytes] of the
 * files that touch the range. Seconds since 1970. No disk.
 */
napi_value Expired(napi_env env, napi_callback_info info) {
  const Args<6> args(env, info);
  Reader reader;
  std::string start;
  std::string end;
  if (Failure failure = RangeOf(env, args, &reader, &start, &end); !failure.ok()) return Throw(env, failure);
  const OnLoop timer(reader.session);
  const ExpiryEstimate sum = EstimateExpired(*reader.engine, start, Bounded(end), args.U64(4), args.U64(5));
  const uint64_t values[] = {sum.rows, sum.bytes, sum.deletions, sum.expiredRows, sum.expiredBytes, sum.freshBytes};
  napi_value result = nullptr;
  napi_create_array_with_length(env, 6, &result);
  for (uint32_t i = 0; i < 6; i++) napi_set_element(env, result, i, Number(env, static_cast<double>(values[i])));
  return result;
}

/** compact(handle, cf, start, end): 1, or 0 when enough ranges wait. Never waits. */
napi_value Compact(napi_env env, napi_callback_info info) {
  const Args<4> args(env, info);
  Reader reader;
  std::string start;
  std::string end;
  if (Failure failure = RangeOf(env, args, &reader, &start, &end); !failure.ok()) return Throw(env, failure);
  return Int(env, reader.session->compactor->Add(args.Int(1), std::move(start), std::move(end)) ? 1 : 0);
}

/** versionsHorizon(handle, ts): versions below go from now on. The eight bytes of a timestamp in records (src/mvcc/LAYOUT.md). */
napi_value Horizon(napi_env env, napi_callback_info info) {
  const Args<2> args(env, info);
  Reader reader;
  if (Failure failure = ReaderOf(env, args.Int(0), 0, 0, &reader); !failure.ok()) return Throw(env, failure);
  const Span ts = args.Bytes(1);
  if (ts.size != kTimestampBytes) return Throw(env, Failure::Of(Code::invalid, "not a timestamp"));
  reader.engine->versions().SetHorizon(__builtin_bswap64(Load<uint64_t>(ts.data)));
  return nullptr;
}

/** versionsGarbage(handle): see Garbage; undefined: there is none. */
napi_value TakeGarbage(napi_env env, napi_callback_info info) {
  const Args<1> args(env, info);
  Reader reader;
  if (Failure failure = ReaderOf(env, args.Int(0), 0, 0, &reader); !failure.ok()) return Throw(env, failure);
  const Garbage garbage = reader.engine->versions().Take();
  return garbage.empty() ? nullptr : Bytes(env, garbage.data(), garbage.size());
}

/** tidy(handle, horizonMs, restSeconds): 1, or 0 when it is under way. Never waits. */
napi_value Tidy(napi_env env, napi_callback_info info) {
  const Args<3> args(env, info);
  Reader reader;
  if (Failure failure = ReaderOf(env, args.Int(0), 0, 0, &reader); !failure.ok()) return Throw(env, failure);
  return Int(env, reader.session->compactor->Tidy(args.U64(1), args.U64(2)) ? 1 : 0);
}

/** reclaim(handle, restSeconds): 1, or 0 when it is under way. Never waits. */
napi_value Reclaim(napi_env env, napi_callback_info info) {
  const Args<2> args(env, info);
  Reader reader;
  if (Failure failure = ReaderOf(env, args.Int(0), 0, 0, &reader); !failure.ok()) return Throw(env, failure);
  return Int(env, reader.session->compactor->Reclaim(args.U64(1)) ? 1 : 0);
}

/** dropFiles(handle, cf, start, end): deletes the files within [start, end]; throws while a damaged one remains. Writes the manifest. */
napi_value DropFiles(napi_env env, napi_callback_info info) {
  const Args<4> args(env, info);
  Reader reader;
  std::string start;
  std::string end;
  if (Failure failure = RangeOf(env, args, &reader, &start, &end); !failure.ok()) return Throw(env, failure);
  const rocksdb::Status status = DropDamagedFiles(*reader.engine, reader.family, start, end);
  if (!status.ok()) return Throw(env, Failure::Of(status));
  return nullptr;
}

}  // namespace

Failure EstimateRanges(Engine& engine, const std::string& request, size_t keyCount, std::string* answer) {
  std::vector<rocksdb::Slice> keys;
  if (Failure failure = KeysOf(reinterpret_cast<const uint8_t*>(request.data()), request.size(), keyCount, &keys); !failure.ok()) return failure;
  Reader reader;
  reader.engine = &engine;
  for (size_t i = 0; i + 2 < keys.size(); i += 3) {
    reader.family = keys[i].size() == 1 ? engine.Family(static_cast<uint8_t>(keys[i][0])) : nullptr;
    if (reader.family == nullptr) return Failure::Of(Code::invalid, "unknown column family");
    const std::string start = keys[i + 1].ToString();
    const std::string end = Bounded(keys[i + 2].ToString());
    const Contents contents = ApproximateContents(reader, start, end);
    const double size[] = {static_cast<double>(ApproximateBytes(reader, start, end)), static_cast<double>(contents.rows),
                           static_cast<double>(contents.rawBytes)};
    answer->append(reinterpret_cast<const char*>(size), sizeof size);
  }
  return {};
}

Failure EstimateHidden(Engine& engine, const std::string& batch, size_t first, const std::string& allowance, std::string* answer) {
  if (allowance.size() != sizeof(double)) return Failure::Of(Code::invalid, "not an allowance");
  const double allowed = Load<double>(allowance.data());
  double spent = 0;
  const std::shared_ptr<const FileTree> current = engine.files().CurrentAfterLookups(kFamilyDefault, kHiddenLookupsMax);
  const std::shared_ptr<const FileTree> values = current != nullptr ? current : engine.files().Recent(kFamilyDefault);
  std::vector<double> numbers{0, 0};
  Reader reader;
  reader.engine = &engine;
  std::string key;
  for (size_t at = 0, index = 0, lookups = 0; at < batch.size(); index++) {
    if (batch.size() - at < kBatchHeaderBytes) return Failure::Of(Code::invalid, "batch: cut record header");
    const auto op = static_cast<uint8_t>(batch[at]);
    const auto cf = static_cast<uint8_t>(batch[at + 1]);
    const size_t keyAt = at + kBatchHeaderBytes;
    const size_t valueAt = keyAt + Load<uint32_t>(batch.data() + at + 4);
    at = valueAt + Load<uint32_t>(batch.data() + at + 8);
    if (at > batch.size()) return Failure::Of(Code::invalid, "batch: record longer than the batch");
    if (index < first) continue;
    reader.family = engine.Family(cf);
    if (reader.family == nullptr) return Failure::Of(Code::invalid, "unknown column family");
    key.assign(batch, keyAt, valueAt - keyAt);
    const LargeValue large = op == kPut && cf == kFamilyDefault ? FindLargeValue(*values, key) : LargeValue::kListed;
    // An outdated listing rules nothing out.
    if (large == LargeValue::kAbsent && current != nullptr) continue;
    const bool isGuess = large != LargeValue::kListed;
    if (isGuess && spent >= allowed) continue;
    if (lookups++ == kHiddenLookupsMax) {
      numbers[0] = static_cast<double>(index);
      break;
    }
    const std::string end = op == kDeleteRange ? Bounded(batch.substr(valueAt, at - valueAt)) : key + '\0';
    const uint64_t bytes = ApproximateBytes(reader, key, end);
    const uint64_t rows = op == kDeleteRange ? ApproximateRows(reader, key, end) : 0;
    if (isGuess) spent += bytes >= kRewardedBytesMin ? -kRewardLookups : 1;
    if (bytes + rows > 0) numbers.insert(numbers.end(), {static_cast<double>(index), static_cast<double>(bytes), static_cast<double>(rows)});
  }
  numbers[1] = -spent;
  answer->assign(reinterpret_cast<const char*>(numbers.data()), numbers.size() * sizeof(double));
  return {};
}

Failure FindMiddle(Engine& engine, const rocksdb::ReadOptions& options, rocksdb::ColumnFamilyHandle* family, const std::string& start,
                   const std::string& end, std::string* middle) {
  if (!end.empty() && end <= start) return {};
  Reader reader;
  reader.engine = &engine;
  reader.family = family;
  reader.options = options;
  rocksdb::Status status;
  const RangeEnds ends = EndsOf(reader, start, end, &status);
  if (status.ok() && !ends.empty && !ExactMiddle(reader, ends, middle, &status)) *middle = BisectedMiddle(reader, ends, &status);
  return Failure::Of(status);
}

rocksdb::Status DropDamagedFiles(Engine& engine, rocksdb::ColumnFamilyHandle* family, const std::string& first, const std::string& last) {
  RowCache::Writing rows(engine.rows());
  rows.ForgetAll();
  RowCache::Writing newestVersions(engine.newestVersions());
  newestVersions.ForgetAll();
  LiveLocks::Writing locks(engine.locks());
  locks.Anything();
  WriteTracker::Writing written(*engine.writes());
  written.Range(first, last + '\0');
  return discard::DropFiles(engine, family, first, last);
}

void InitRange(napi_env env, napi_value exports) {
  Export<Approximate<ApproximateBytes>>(env, exports, "approximateBytes");
  Export<Approximate<ApproximateRows>>(env, exports, "approximateRows");
  Export<Middle>(env, exports, "middleKey");
  Export<FileStamp>(env, exports, "fileStamp");
  Export<Expired>(env, exports, "estimateExpired");
  Export<Compact>(env, exports, "compact");
  Export<Horizon>(env, exports, "versionsHorizon");
  Export<TakeGarbage>(env, exports, "versionsGarbage");
  Export<Tidy>(env, exports, "tidy");
  Export<Reclaim>(env, exports, "reclaim");
  Export<DropFiles>(env, exports, "dropFiles");
}

}  // namespace karst
