#include "version_sweep.h"

#include <algorithm>
#include <memory>

#include "../common/bytes.h"
#include "../ingest/row_files.h"
#include "mvcc_record.h"
#include "versions.h"

namespace karst {
namespace {

constexpr uint64_t kSampledKeys = 256;
constexpr size_t kSweepReportBytes = size_t{64} << 10;

/** Looks up the live versions of keys, at and below the horizon. */
class VersionProbe {
 public:
  explicit VersionProbe(Engine* engine) : versions_(engine->versions().LiveRecords()) {
    Store<uint64_t>(horizon_, __builtin_bswap64(engine->versions().horizon()));
  }

  /** False only if the key has no version there, or just one plain Put. The store decides what is obsolete. */
  bool MayHaveObsolete(const std::string& engineKey) {
    versions_->Seek(engineKey + std::string(horizon_, sizeof horizon_));
    WriteRecord record;
    if (!versions_->Valid() || !record.Parse(versions_->value())) return false;
    if (record.type() != WriteRecord::kPut || (record.gcFence() != nullptr && !IsTsZero(record.gcFence()))) return true;
    versions_->Next();
    return versions_->Valid();
  }

  rocksdb::Status status() const { return versions_->status(); }

 private:
  char horizon_[kTimestampBytes] = {};
  std::unique_ptr<rocksdb::Iterator> versions_;
};

/** Calls `visit` with each distinct key of the file from `from` on, without its timestamp, while it returns true. */
template <typename Visit>
rocksdb::Status ForEachEngineKey(const Engine* engine, const TableFile& file, const std::string& from, Visit visit) {
  ingest::SstRows rows(engine, ingest::SstRows::kOwn);
  if (rocksdb::Status status = rows.Open(file.path); !status.ok()) return status;
  std::string engineKey;
  for (rows->Seek(from); rows->Valid(); rows->Next()) {
    Slice key = rows->key();
    if (key.size() <= kTimestampBytes) continue;
    key.remove_suffix(kTimestampBytes);
    if (key == Slice(engineKey)) continue;
    engineKey.assign(key.data(), key.size());
    if (!visit(engineKey)) return rocksdb::Status::Incomplete();
  }
  return rows->status();
}

}  // namespace

rocksdb::Status SampleObsoleteKeys(Engine* engine, const TableFile& file, uint64_t* keys) {
  const uint64_t stride = std::max<uint64_t>(1, file.properties->num_entries / kSampledKeys);
  VersionProbe probe(engine);
  *keys = 0;
  return ForEachEngineKey(engine, file, {}, [&](const std::string& engineKey) {
    // By hash, because every n-th key could follow a pattern of the workload.
    if (std::hash<std::string>()(engineKey) % stride != 0) return true;
    if (probe.MayHaveObsolete(engineKey)) *keys += stride;
    return probe.status().ok();
  });
}

rocksdb::Status SweepObsoleteKeys(Engine* engine, const TableFile& file, SweepProgress* progress, uint64_t* budget) {
  VersionProbe probe(engine);
  Garbage found;
  const auto report = [&] {
    if (found.empty()) return true;
    if (!engine->versions().Add(found)) return false;
    progress->hasReported = true;
    found.clear();
    return true;
  };
  rocksdb::Status status = ForEachEngineKey(engine, file, progress->from, [&](const std::string& engineKey) {
    if (*budget == 0 || found.size() >= kSweepReportBytes) {
      if (!report()) return false;
      progress->from = engineKey;
      if (*budget == 0) return false;
    }
    --*budget;
    if (probe.MayHaveObsolete(engineKey)) {
      char length[4];
      Store<uint32_t>(length, static_cast<uint32_t>(engineKey.size()));
      found.append(length, sizeof length).append(engineKey);
    }
    return probe.status().ok();
  });
  if (!probe.status().ok()) return probe.status();
  return status.ok() && !report() ? rocksdb::Status::Incomplete() : status;
}

}  // namespace karst
