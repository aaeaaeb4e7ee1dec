#include "file_tree.h"

#include <rocksdb/metadata.h>

#include <algorithm>
#include <utility>

#include "rocks_version.h"

namespace karst {
namespace {

/** Compactions and ingests renew a listing once they have added one file in this many: a constant cost per file. */
constexpr size_t kUnlistedShare = 64;

std::shared_ptr<FileTree> ListFiles(rocksdb::DB* db, rocksdb::ColumnFamilyHandle* family) {
  rocksdb::ColumnFamilyMetaData metadata;
  db->GetColumnFamilyMetaData(family, &metadata);
  rocksdb::TablePropertiesCollection tables;
  db->GetPropertiesOfAllTables(family, &tables).PermitUncheckedError();
  auto tree = std::make_shared<FileTree>();
  for (rocksdb::LevelMetaData& level : metadata.levels) {
    std::vector<TableFile>& files = tree->levels.emplace_back();
    for (const rocksdb::SstFileMetaData& file : level.files) {
      const std::string path = file.db_path + file.name;
      files.push_back({file.file_number, path, file.smallestkey, file.largestkey, file.size, file.largest_seqno,
                       file.file_creation_time, tables[path]});
    }
  }
  return tree;
}

/** Takes the first level below level 0 that has files for the base level. */
uint64_t BytesBelowBase(const FileTree& tree) {
  size_t base = 1;
  while (base < tree.bottom() && tree.levels[base].empty()) base++;
  uint64_t bytes = 0;
  for (size_t level = base + 1; level <= tree.bottom(); level++) bytes += tree.Level(level).Bytes();
  return bytes;
}

}  // namespace

const std::string* TableFile::Property(const char* name) const {
  if (properties == nullptr) return nullptr;
  const auto found = properties->user_collected_properties.find(name);
  return found == properties->user_collected_properties.end() ? nullptr : &found->second;
}

uint64_t FileRun::Bytes() const {
  uint64_t bytes = 0;
  for (const TableFile& file : *this) bytes += file.bytes;
  return bytes;
}

FileRun FileTree::Overlapping(size_t level, const std::string& smallest, const std::string& largest) const {
  const FileRun all = Level(level);
  const auto isBefore = [&](const TableFile& file) { return file.largest < smallest; };
  const auto isNotAfter = [&](const TableFile& file) { return file.smallest <= largest; };
  const TableFile* first = std::partition_point(all.begin(), all.end(), isBefore);
  return {first, std::partition_point(first, all.end(), isNotAfter)};
}

void FileTrees::Attach(rocksdb::DB* db, const std::vector<rocksdb::ColumnFamilyHandle*>& families) {
  const std::lock_guard<std::mutex> listing(listingMutex_);
  db_ = db;
  for (rocksdb::ColumnFamilyHandle* handle : families) {
    Family& family = families_.emplace_back();
    family.handle = handle;
    Refresh(family);
    for (const auto& level : family.tree->levels) {
      for (const TableFile& file : level) newestAtOpen_ = std::max(newestAtOpen_, file.number);
    }
  }
}

void FileTrees::Detach() {
  const std::lock_guard<std::mutex> listing(listingMutex_);
  families_.clear();
}

uint64_t FileTrees::NumberOf(const Family& family, const std::string& property) const {
  uint64_t value = 0;
  db_->GetIntProperty(family.handle, property, &value);
  return value;
}

void FileTrees::Refresh(Family& family) {
  // Read before the listing, so that a change during the listing causes another one.
  const uint64_t version = NumberOf(family, rocksdb::DB::Properties::kCurrentSuperVersionNumber);
  if (family.tree != nullptr && version == family.listedVersion) return;
  std::shared_ptr<const FileTree> tree = ListFiles(db_, family.handle);
  family.listedVersion = version;
  family.listedAt = std::chrono::steady_clock::now();
  family.files = family.filesAddedSince = family.lookupsSince = 0;
  for (const auto& level : tree->levels) family.files += level.size();
  const LowerBytes lower{NumberOf(family, rocksdb::DB::Properties::kEstimateLiveDataSize), BytesBelowBase(*tree)};
  const std::lock_guard<std::mutex> lock(mutex_);
  family.tree.swap(tree);
  family.lowerBytes = lower;
  listings_++;
}

std::shared_ptr<const FileTree> FileTrees::Current(size_t family) {
  const std::lock_guard<std::mutex> listing(listingMutex_);
  Refresh(families_[family]);
  return families_[family].tree;
}

std::shared_ptr<const FileTree> FileTrees::CurrentAfterLookups(size_t family, size_t lookups) {
  const std::lock_guard<std::mutex> listing(listingMutex_);
  Family& listed = families_[family];
  if (NumberOf(listed, rocksdb::DB::Properties::kCurrentSuperVersionNumber) == listed.listedVersion) return listed.tree;
  listed.lookupsSince += lookups;
  if (listed.lookupsSince < listed.files) return nullptr;
  Refresh(listed);
  return listed.tree;
}

std::shared_ptr<const FileTree> FileTrees::CurrentAfterPause(size_t family, std::chrono::microseconds pausePerFile) {
  const std::lock_guard<std::mutex> listing(listingMutex_);
  Family& listed = families_[family];
  if (std::chrono::steady_clock::now() - listed.listedAt >= pausePerFile * static_cast<int64_t>(listed.files)) Refresh(listed);
  else if (NumberOf(listed, rocksdb::DB::Properties::kCurrentSuperVersionNumber) != listed.listedVersion) return nullptr;
  return listed.tree;
}

std::shared_ptr<const FileTree> FileTrees::Recent(size_t family) {
  const std::lock_guard<std::mutex> lock(mutex_);
  return families_[family].tree;
}

uint64_t FileTrees::listings() {
  const std::lock_guard<std::mutex> lock(mutex_);
  return listings_;
}

uint64_t FileTrees::DiskBytes() {
  using Properties = rocksdb::DB::Properties;
  const std::lock_guard<std::mutex> lock(mutex_);
  uint64_t bytes = 0;
  for (Family& family : families_) {
    const std::pair<uint64_t, uint64_t> now{NumberOf(family, Properties::kCurrentSuperVersionNumber),
                                            NumberOf(family, Properties::kNumLiveVersions)};
    // This property visits every file of every live version, under RocksDB's mutex.
    if (std::exchange(family.measuredAt, now) != now) family.diskBytes = NumberOf(family, Properties::kTotalSstFilesSize);
    bytes += family.diskBytes;
  }
  return bytes;
}

FileTrees::LowerBytes FileTrees::lowerBytes() {
  const std::lock_guard<std::mutex> lock(mutex_);
  LowerBytes sum;
  for (const Family& family : families_) {
    sum.bottom += family.lowerBytes.bottom;
    sum.belowBase += family.lowerBytes.belowBase;
  }
  return sum;
}

void FileTrees::DeleteObsoleteFiles() {
  using Properties = rocksdb::DB::Properties;
  uint64_t versions = 0;
  bool isInUse = false;
  for (const Family& family : families_) {
    versions += NumberOf(family, Properties::kCurrentSuperVersionNumber);
    isInUse = isInUse || NumberOf(family, Properties::kNumLiveVersions) > 1;
  }
  if (std::exchange(versionsSeen_, versions) != versions || isInUse || std::exchange(versionsCleaned_, versions) == versions) return;
  // Enabling deletions runs them. It must not be forced, because RocksDB disables them itself after a MANIFEST error.
  db_->DisableFileDeletions().PermitUncheckedError();
#if KARST_ROCKS_VERSION < 900
  db_->EnableFileDeletions(false).PermitUncheckedError();
#else
  db_->EnableFileDeletions().PermitUncheckedError();
#endif
}

void FileTrees::OnCompactionCompleted(rocksdb::DB* /*db*/, const rocksdb::CompactionJobInfo& job) {
  OnFilesAdded(job.cf_name, job.output_files.size());
}

void FileTrees::OnExternalFileIngested(rocksdb::DB* /*db*/, const rocksdb::ExternalFileIngestionInfo& file) {
  OnFilesAdded(file.cf_name, 1);
}

void FileTrees::OnFilesAdded(const std::string& familyName, size_t count) {
  const std::lock_guard<std::mutex> listing(listingMutex_);
  for (Family& family : families_) {
    if (family.handle->GetName() != familyName) continue;
    family.filesAddedSince += count;
    if (family.filesAddedSince * kUnlistedShare > family.files) Refresh(family);
  }
}

}  // namespace karst
