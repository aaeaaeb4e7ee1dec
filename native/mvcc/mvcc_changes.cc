// The packed reads of the change stream (src/mvcc/LAYOUT.md). Their reference is src/mvcc/packed-changes.ts.
#include <algorithm>
#include <array>

#include "mvcc_reader.h"
#include "recent_versions.h"

namespace karst {
namespace {

/** The key of a response's row that has a value. */
const char* const kExists = "\1";

/** Searches the memtables' logs and the files' properties. @returns false if they do not suffice */
bool SearchIndexes(const Engine& engine, VersionSearch* search) {
  // The memtables come first: one that is gone by now has become a file.
  if (!engine.insertions().Search(search)) return false;
  const std::string end = search->end.empty() ? std::string(64, '\xff') : search->end;
  const rocksdb::Range range(search->start, end);
  rocksdb::TablePropertiesCollection tables;
  if (!engine.db()->GetPropertiesOfTablesInRange(engine.Family(kFamilyWrite), &range, 1, &tables).ok()) return false;
  return std::all_of(tables.begin(), tables.end(), [search](const auto& table) { return SearchTable(*table.second, search); });
}

/**
 * Iterates over the memtables, and over the files whose properties do not suffice. The iterator opens each file before it passes the file's
 * first key, and the filter searches the properties of the others then.
 * @returns the key before which the search is complete; empty at the end of the range
 */
std::string SearchRows(RecordSource& source, rocksdb::ReadOptions options, const ReadRequest& request, VersionSearch* search) {
  options.table_filter = [search](const rocksdb::TableProperties& table) { return !SearchTable(table, search); };
  options.ignore_range_deletions = true;
  RecordSource filtered(source.engine(), options, nullptr);
  Rows rows(filtered, kFamilyWrite, search->start, search->end);
  rows.Seek(search->start);
  size_t found = 0;
  size_t bytes = 0;
  for (uint32_t passed = 0; rows.valid() && passed < request.keysMax && found < request.count && bytes < request.bytesMax; passed++) {
    const size_t before = search->found.size();
    search->Offer(rows.key());
    if (search->found.size() > before) {
      found++;
      bytes += rows.key().size() + rows.value().size();
    }
    rows.Next();
  }
  source.Fail(filtered.status());
  return rows.valid() ? rows.key().ToString() : rows.stoppedAt();
}

}  // namespace

void ScanNewer(RecordSource& source, const rocksdb::ReadOptions& options, const ReadRequest& request, const Sink& sink, int32_t* answer) {
  if (source.isHot()) return source.Fail(rocksdb::Status::Incomplete());
  Slice rest = request.rest;
  Slice start;
  Slice end;
  if (!TakeBytes(&rest, &start) || !TakeBytes(&rest, &end)) return source.Fail(rocksdb::Status::InvalidArgument("the request is cut"));
  VersionSearch search;
  search.start = start.ToString();
  search.end = end.ToString();
  search.afterTs = TsAt(request.ts);
  search.insertionsMax = source.engine().knobs().insertionsSearchedMax;
  std::string resume;
  uint32_t iterated = 0;
  if (!SearchIndexes(source.engine(), &search)) {
    search.found.clear();
    const uint32_t before = search.examined;
    resume = SearchRows(source, options, request, &search);
    iterated = search.examined - before;
  }
  std::vector<std::string>& keys = search.found;
  std::sort(keys.begin(), keys.end());
  keys.erase(std::unique(keys.begin(), keys.end()), keys.end());
  RowsAnswer rows(sink);
  rocksdb::PinnableSlice record;
  size_t bytes = 0;
  uint32_t fetched = 0;
  for (size_t i = 0; i < keys.size() && !source.isOver() && (resume.empty() || keys[i] < resume); i++) {
    if (i == request.count || bytes >= request.bytesMax) {
      resume = keys[i];
      break;
    }
    // The search ignores deletions and the snapshot, so each key is read.
    fetched++;
    if (!source.Get(kFamilyWrite, keys[i], &record)) continue;
    rows.AddRow(keys[i], record, nullptr);
    bytes += keys[i].size() + record.size();
  }
  *answer = rows.Finish(resume.empty() ? 0U : uint32_t{RowsAnswer::kResume}, std::max(iterated, fetched), search.examined, resume);
}

void ReadChanges(RecordSource& source, const ReadRequest& request, const Sink& sink, int32_t* answer) {
  std::array<char, kTimestampBytes> ts{};
  ReadRequest before = request;
  before.ts = ts.data();
  KeyReader reader(source, before);
  Rows versions(source);
  RowsAnswer rows(sink);
  rocksdb::PinnableSlice longValue;
  Slice rest = request.rest;
  uint32_t keysRead = 0;
  for (; keysRead < request.count && !source.isOver() && (keysRead == 0 || rows.mark().used < request.bytesMax); keysRead++) {
    Slice key;
    if (!TakeBytes(&rest, &key) || key.size() <= kTimestampBytes) return source.Fail(rocksdb::Status::InvalidArgument("not a version key"));
    const Slice engineKey(key.data(), key.size() - kTimestampBytes);
    versions.Seek(key);
    const bool exists = IsVersionOf(versions, engineKey) && versions.key() == key;
    WriteRecord record;
    if (exists && !record.Parse(versions.value())) return source.FailRecord("not a write record", key);
    if (!exists || !record.isData()) {
      rows.AddRow({}, {}, nullptr);
      rows.AddRow({}, {}, nullptr);
      continue;
    }
    const bool isLong = record.type() == WriteRecord::kPut && !record.hasShortValue();
    if (isLong) {
      const std::string valueKey = engineKey.ToString().append(record.startTs(), kTimestampBytes);
      if (!source.Get(kFamilyDefault, valueKey, &longValue)) return source.FailRecord("no value in CF default for", valueKey);
    }
    rows.AddRow(kExists, isLong ? Slice(longValue) : record.shortValue(), nullptr);
    bool hasOldValue = false;
    if (!request.Has(ReadRequest::kKeysOnly)) {
      const uint64_t previous = __builtin_bswap64(~(TsAt(VersionTs(versions)) - 1));
      std::memcpy(ts.data(), &previous, ts.size());
      hasOldValue = reader.ReadVersions(versions, engineKey) == KeyReader::kValue;
    }
    rows.AddRow(hasOldValue ? Slice(kExists) : Slice(), hasOldValue ? reader.value() : Slice(), nullptr);
  }
  *answer = rows.Finish(0, keysRead, reader.totalVersions, Slice());
}

}  // namespace karst
