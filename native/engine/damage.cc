#include "damage.h"

#include <rocksdb/sst_file_reader.h>

#include <algorithm>

namespace karst {

namespace {

/** RocksDB tries a failed compaction again after a second. */
constexpr std::chrono::seconds kNoSpaceHolds{3};

}  // namespace

bool DamageListener::IsOutOfSpace() const {
  const Clock::rep at = noSpaceAt_.load();
  return owesFlush() || (at != 0 && Clock::now().time_since_epoch() - Clock::duration(at) < kNoSpaceHolds);
}

void DamageListener::OnBackgroundError(rocksdb::BackgroundErrorReason reason, rocksdb::Status* error) {
  using Reason = rocksdb::BackgroundErrorReason;
  if (error->IsNoSpace()) {
    noSpaceAt_.store(Clock::now().time_since_epoch().count());
    const bool isFlush = reason == Reason::kFlush || reason == Reason::kFlushNoWAL;
    if (!isFlush && reason != Reason::kCompaction) {
      // Half a record may be in the manifest, and RocksDB's own way out of that waits for ever when it fails once more (7.8): the
      // process ends instead, and a restart finds everything in the raft log.
      *error = rocksdb::Status(rocksdb::Status::IOError("the manifest finds no room", error->ToString()), rocksdb::Status::kFatalError);
      return;
    }
    *error = rocksdb::Status::OK();
    if (isFlush) owesFlush_.store(true);
    onOutOfSpace();
    return;
  }
  if (reason == rocksdb::BackgroundErrorReason::kCompaction && error->IsCorruption()) {
    *error = rocksdb::Status::OK();
  } else if (!error->ok() && error->severity() == rocksdb::Status::kNoError) {
    // In the lenient mode that a damaged folder is opened in, RocksDB would go on behind a disk that fails to write.
    *error = rocksdb::Status(*error, rocksdb::Status::kFatalError);
  }
}

void DamageListener::OnCompactionCompleted(rocksdb::DB* db, const rocksdb::CompactionJobInfo& job) {
  if (job.status.IsCorruption()) LookThroughFiles(db, job.input_files);
}

bool DamageListener::IsDamaged(const std::string& name) {
  const std::lock_guard<std::mutex> lock(mutex_);
  return known_.count(name) > 0;
}

void DamageListener::LookThroughFiles(rocksdb::DB* db, const std::vector<std::string>& paths) {
  std::vector<rocksdb::LiveFileMetaData> live;
  db->GetLiveFilesMetaData(&live);
  for (const auto& file : live) {
    const std::string path = file.db_path + file.name;
    if (std::find(paths.begin(), paths.end(), path) != paths.end()) LookThrough(db, file, true);
  }
}

void DamageListener::LookThroughAll(rocksdb::DB* db) {
  std::vector<rocksdb::LiveFileMetaData> live;
  db->GetLiveFilesMetaData(&live);
  for (const auto& file : live) LookThrough(db, file, false);
}

void DamageListener::LookThrough(rocksdb::DB* db, const rocksdb::LiveFileMetaData& file, bool everyBlock) {
  if (IsDamaged(file.name)) return;
  rocksdb::SstFileReader reader(db->GetOptions());
  rocksdb::Status status = reader.Open(file.db_path + file.name);
  if (status.ok() && everyBlock) status = reader.VerifyChecksum();
  // A compaction may have deleted the file since it was listed.
  if (status.ok() || (everyBlock && status.IsPathNotFound())) return;
  const std::lock_guard<std::mutex> lock(mutex_);
  if (!known_.insert(file.name).second) return;
  found_.push_back({file.column_family_name, file.name, file.smallestkey, file.largestkey, status.ToString()});
}

std::vector<Damage> DamageListener::Take() {
  const std::lock_guard<std::mutex> lock(mutex_);
  return std::move(found_);
}

}  // namespace karst
