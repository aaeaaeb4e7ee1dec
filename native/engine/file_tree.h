// Immutable listings of an engine's table files. RocksDB holds its mutex while it lists files, so a listing is reused
// until the column family changes.
#pragma once
#include <rocksdb/db.h>
#include <rocksdb/listener.h>

#include <chrono>
#include <cstdint>
#include <memory>
#include <mutex>
#include <string>
#include <vector>

namespace karst {

struct TableFile {
  uint64_t number = 0;
  std::string path;
  /** Both are inclusive. */
  std::string smallest;
  std::string largest;
  uint64_t bytes = 0;
  uint64_t largestSequence = 0;
  /** Seconds since 1970. */
  uint64_t createdAt = 0;
  /** Null if the file is damaged, or was replaced during the listing. */
  std::shared_ptr<const rocksdb::TableProperties> properties;

  /** A user-collected property. Null if the file lacks it. */
  const std::string* Property(const char* name) const;
};

/** Consecutive files of one level. */
struct FileRun {
  const TableFile* first = nullptr;
  const TableFile* pastLast = nullptr;

  const TableFile* begin() const { return first; }
  const TableFile* end() const { return pastLast; }
  bool empty() const { return first == pastLast; }
  uint64_t Bytes() const;
};

/** The files of one column family. Level 0 is ordered from newest to oldest, and the other levels by key. */
struct FileTree {
  std::vector<std::vector<TableFile>> levels;

  size_t bottom() const { return levels.size() - 1; }
  FileRun Level(size_t level) const { return {levels[level].data(), levels[level].data() + levels[level].size()}; }
  /** The files that overlap [smallest, largest], by binary search. @param level  above 0 */
  FileRun Overlapping(size_t level, const std::string& smallest, const std::string& largest) const;

  /** Visits the files that overlap [smallest, largest], in `fromLevel` and all deeper levels. */
  template <typename Visit>
  void ForEachOverlapping(size_t fromLevel, const std::string& smallest, const std::string& largest, Visit visit) const {
    for (size_t level = fromLevel; level < levels.size(); level++) {
      for (const TableFile& file : level == 0 ? Level(0) : Overlapping(level, smallest, largest)) {
        if (file.largest >= smallest && file.smallest <= largest) visit(file);
      }
    }
  }
};

/** The listings of all column families. Any thread may call it. */
class FileTrees : public rocksdb::EventListener {
 public:
  void Attach(rocksdb::DB* db, const std::vector<rocksdb::ColumnFamilyHandle*>& families);
  /** Call it before the column family handles are destroyed. */
  void Detach();

  /** Lists the files again if they have changed. Not for the event loop. */
  std::shared_ptr<const FileTree> Current(size_t family);
  /**
   * Like Current, for a frequent caller that can do without a listing, at the cost of `lookups` in RocksDB. It returns null instead of
   * listing the files again, until such lookups outnumber the files.
   */
  std::shared_ptr<const FileTree> CurrentAfterLookups(size_t family, size_t lookups);
  /**
   * Like `Current`, for frequent callers that can do without. A listing delays every new snapshot, and so the event loop.
   * Scans cannot use the rule of `CurrentAfterLookups`: a count would not limit the listings under heavy load, and on a quiet store it
   * would keep the next scans without one. Upkeep cannot use this rule: it would list all files to save a few lookups.
   * @returns nullptr if the files have changed, and the last listing is less than `pausePerFile` old for each of its files
   */
  std::shared_ptr<const FileTree> CurrentAfterPause(size_t family, std::chrono::microseconds pausePerFile);
  /** The last listing, without waiting. It may lack a small share of the files below level 0. */
  std::shared_ptr<const FileTree> Recent(size_t family);
  /** The size of all table files, including replaced ones that readers still hold. */
  uint64_t DiskBytes();
  struct LowerBytes {
    /** The files that overlap no older file. Only the others can hold overwrites. */
    uint64_t bottom = 0;
    /** The levels that a compaction of level 0 does not rewrite. */
    uint64_t belowBase = 0;
  };
  /** As of the last listings. A flush changes neither size by itself. */
  LowerBytes lowerBytes();
  /**
   * RocksDB deletes a compaction's inputs when a background job ends. Those that a read still used then wait for the next
   * job, which an idle store never runs. This deletes them once the files are unchanged since the last call. Only the
   * compactor's thread may call it.
   */
  void DeleteObsoleteFiles();
  bool ExistedAtOpen(const TableFile& file) const { return file.number <= newestAtOpen_; }
  /** How often the files of a column family have been listed. */
  uint64_t listings();

  void OnCompactionCompleted(rocksdb::DB* db, const rocksdb::CompactionJobInfo& job) override;
  void OnExternalFileIngested(rocksdb::DB* db, const rocksdb::ExternalFileIngestionInfo& file) override;

 private:
  struct Family {
    rocksdb::ColumnFamilyHandle* handle = nullptr;
    std::shared_ptr<const FileTree> tree;
    uint64_t listedVersion = 0;
    std::chrono::steady_clock::time_point listedAt;
    size_t files = 0;
    size_t filesAddedSince = 0;
    size_t lookupsSince = 0;
    LowerBytes lowerBytes;
    uint64_t diskBytes = 0;
    /** The super version and the number of live versions at which `diskBytes` was measured. */
    std::pair<uint64_t, uint64_t> measuredAt;
  };
  void Refresh(Family& family);
  void OnFilesAdded(const std::string& familyName, size_t count);
  uint64_t NumberOf(const Family& family, const std::string& property) const;

  /** Held during a listing. Taken before `mutex_`. */
  std::mutex listingMutex_;
  std::mutex mutex_;
  rocksdb::DB* db_ = nullptr;
  std::vector<Family> families_;
  uint64_t newestAtOpen_ = 0;
  uint64_t listings_ = 0;
  /** Sums of the families' version numbers, for DeleteObsoleteFiles. */
  uint64_t versionsSeen_ = 0;
  uint64_t versionsCleaned_ = 0;
};

}  // namespace karst
