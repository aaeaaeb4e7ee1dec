// Removes damaged table files that an open RocksDB cannot: DeleteFilesInRange skips level 0, and no compaction can read them.
// Such a file is covered by a range tombstone and marked in one batch. The next start takes it out of the MANIFEST.
#pragma once
#include <rocksdb/convenience.h>
#include <rocksdb/db.h>
#include <rocksdb/env.h>
#include <rocksdb/sst_file_writer.h>
#include <unistd.h>

#include <algorithm>
#include <mutex>
#include <string>
#include <vector>

#include "engine.h"
#include "manifest_log.h"

namespace karst::discard {

using rocksdb::LiveFileMetaData;
using rocksdb::Status;

/** A key of CF raft, above all that the store uses. File numbers are never reused, so a mark can stay after its file is gone. */
inline std::string MarkOf(const LiveFileMetaData& file) { return "\xff\xff" "discard" + file.name; }

inline bool IsMarked(const Engine& engine, const LiveFileMetaData& file) {
  std::string value;
  return engine.db()->Get(rocksdb::ReadOptions(), engine.Family(kFamilyRaft), MarkOf(file), &value).ok();
}

inline std::vector<LiveFileMetaData> LiveFiles(const Engine& engine) {
  std::vector<LiveFileMetaData> files;
  engine.db()->GetLiveFilesMetaData(&files);
  return files;
}

/** Ordered by level. Level 0 is listed newest first. */
inline std::vector<LiveFileMetaData> FilesOf(const Engine& engine, const rocksdb::ColumnFamilyHandle* family) {
  std::vector<LiveFileMetaData> files = LiveFiles(engine);
  const auto isOther = [&](const LiveFileMetaData& file) { return file.column_family_name != family->GetName(); };
  files.erase(std::remove_if(files.begin(), files.end(), isOther), files.end());
  return files;
}

inline bool IsWithin(const LiveFileMetaData& file, const std::string& first, const std::string& last) {
  return file.smallestkey >= first && file.largestkey <= last;
}

/**
 * Runs `drop` while nothing else can pick the family's files.
 *
 * RocksDB does not reserve a file of level 0 while it writes its deletion to the MANIFEST. A compaction or a second deletion that picks
 * the file then fails to commit, and stays at the head of the MANIFEST queue: every later flush, ingest and compaction hangs. So neither
 * may start meanwhile. A compaction that is already running is safe, because RocksDB refuses to delete its inputs.
 */
template <typename Drop>
void WithFilesReserved(Engine& engine, rocksdb::ColumnFamilyHandle* family, Drop drop) {
  // SetOptions queues behind writers, which a full disk can stall indefinitely.
  if (engine.damage().IsOutOfSpace()) return;
  const std::lock_guard<std::mutex> lock(engine.fileDeletionMutex());
  rocksdb::DB* db = engine.db();
  db->DisableManualCompaction();
  if (db->SetOptions(family, {{"disable_auto_compactions", "true"}}).ok()) drop();
  // The option takes effect in memory even if RocksDB fails to persist it.
  db->SetOptions(family, {{"disable_auto_compactions", "false"}}).PermitUncheckedError();
  db->EnableManualCompaction();
}

#if KARST_ROCKS_VERSION < 1000
/** Deletes level-0 files within [first, last], oldest first. RocksDB allows that only while all lower levels are empty. */
inline void DropOldestOfLevel0(Engine& engine, rocksdb::ColumnFamilyHandle* family, const std::string& first, const std::string& last) {
  const auto canDrop = [&](const LiveFileMetaData& file) { return file.level == 0 && IsWithin(file, first, last); };
  const std::vector<LiveFileMetaData> files = FilesOf(engine, family);
  if (files.empty() || !canDrop(files.back())) return;
  WithFilesReserved(engine, family, [&] {
    auto file = files.rbegin();
    while (file != files.rend() && canDrop(*file) && engine.db()->DeleteFile(file->name).ok()) ++file;
  });
}
#elif KARST_ROCKS_VERSION >= 1001
/**
 * RocksDB 10 has no DB::DeleteFile. Instead an ingest can replace all files of [first, last], in every level and without reading them.
 * It fails while a file lies partly in the range, or is being compacted.
 */
inline void ReplaceByTombstone(Engine& engine, rocksdb::ColumnFamilyHandle* family, const std::string& first, const std::string& last) {
  bool hasLevel0 = false;
  for (const LiveFileMetaData& file : FilesOf(engine, family)) {
    if (file.largestkey < first || file.smallestkey > last) continue;
    if (!IsWithin(file, first, last)) return;
    hasLevel0 = hasLevel0 || file.level == 0;
  }
  if (!hasLevel0) return;
  const std::string path = engine.db()->GetName() + "/staged-" + std::to_string(engine.NextStagedFile());
  rocksdb::Options options = engine.db()->GetOptions(family);
  options.table_properties_collector_factories.clear();  // they expect the key of a row
  rocksdb::SstFileWriter writer(rocksdb::EnvOptions(options), options, family);
  rocksdb::IngestExternalFileArg file;
  file.column_family = family;
  file.external_files = {path};
  file.options.move_files = true;
  file.options.snapshot_consistency = false;
  file.atomic_replace_range = rocksdb::RangeOpt(rocksdb::Slice(first), rocksdb::Slice(last));
  if (writer.Open(path).ok() && writer.Delete(first).ok() && writer.Finish().ok()) {
    WithFilesReserved(engine, family, [&] { engine.db()->IngestExternalFiles({file}).PermitUncheckedError(); });
  }
  unlink(path.c_str());
}
#endif

/**
 * Deletes the files of `family` that lie within [first, last]. The caller needs no row of that range.
 * @returns Incomplete while a damaged one remains
 */
inline Status DropFiles(Engine& engine, rocksdb::ColumnFamilyHandle* family, const std::string& first, const std::string& last) {
  rocksdb::DB* db = engine.db();
  const rocksdb::Slice low(first);
  const rocksdb::Slice high(last);
#if KARST_ROCKS_VERSION >= 1001
  // The file that this leaves is in the last level, and is deleted next.
  ReplaceByTombstone(engine, family, first, last);
#endif
  {
    const std::lock_guard<std::mutex> lock(engine.fileDeletionMutex());
    if (Status status = rocksdb::DeleteFilesInRange(db, family, &low, &high); !status.ok()) return status;
  }
#if KARST_ROCKS_VERSION < 1000
  DropOldestOfLevel0(engine, family, first, last);
#endif
  Status result;
  for (const LiveFileMetaData& file : FilesOf(engine, family)) {
    if (!IsWithin(file, first, last) || !engine.damage().IsDamaged(file.name)) continue;
    if (!IsMarked(engine, file)) {
      // The tombstone is newer than the file and cannot be compacted past it. So the file's removal changes no read, whenever it happens.
      rocksdb::WriteBatch batch;
      batch.DeleteRange(family, file.smallestkey, file.largestkey + '\0');
      batch.Put(engine.Family(kFamilyRaft), MarkOf(file), "");
      if (Status status = engine.WriteUncached(&batch, false); !status.ok()) return status;
      engine.StartFlush().PermitUncheckedError();
    }
    result = Status::Incomplete("RocksDB cannot delete the damaged file " + file.name.substr(1) + " (level " + std::to_string(file.level) +
                                ") while it is open. No replica needs it. Restart the store to remove it");
  }
  return result;
}

inline void AppendVarint(std::string* out, uint64_t value) {
  for (; value >= 0x80; value >>= 7) out->push_back(static_cast<char>(value | 0x80));
  out->push_back(static_cast<char>(value));
}

/** MANIFEST records (VersionEdit) that delete the marked files. If there are any, compactions are stopped and the engine must be closed. */
inline std::vector<std::string> PendingEdits(const Engine& engine) {
  constexpr uint64_t kTagDeletedFile = 6;
  constexpr uint64_t kTagColumnFamily = 200;
  const auto isMarked = [&](const LiveFileMetaData& file) { return IsMarked(engine, file); };
  std::vector<std::string> edits;
  if (const auto files = LiveFiles(engine); std::none_of(files.begin(), files.end(), isMarked)) return edits;
  // An edit names the level, which a compaction could still change.
  rocksdb::CancelAllBackgroundWork(engine.db(), true);
  for (const LiveFileMetaData& file : LiveFiles(engine)) {
    for (rocksdb::ColumnFamilyHandle* family : engine.families()) {
      if (family->GetName() != file.column_family_name || !isMarked(file)) continue;
      std::string& edit = edits.emplace_back();
      for (const uint64_t field : {kTagDeletedFile, uint64_t(file.level), file.file_number, kTagColumnFamily, uint64_t(family->GetID())}) {
        AppendVarint(&edit, field);
      }
    }
  }
  return edits;
}

/** Atomically replaces the MANIFEST of a cleanly closed database with one that ends in `edits`, as `ldb unsafe_remove_sst_file` would. */
inline Status ApplyEdits(rocksdb::Env* env, const std::string& folder, const std::vector<std::string>& edits) {
  std::string name;
  if (Status status = rocksdb::ReadFileToString(env, folder + "/CURRENT", &name); !status.ok()) return status;
  const std::string path = folder + "/" + name.substr(0, name.find('\n'));
  std::string log;
  if (Status status = rocksdb::ReadFileToString(env, path, &log); !status.ok()) return status;
  for (const std::string& edit : edits) manifest::AppendRecord(&log, edit);
  // A file of this name is encrypted like a MANIFEST, and the engine deletes a leftover.
  const std::string temporary = folder + "/staged-0";
  if (Status status = rocksdb::WriteStringToFile(env, log, temporary, true); !status.ok()) return status;
  if (Status status = env->RenameFile(temporary, path); !status.ok()) return status;
  std::unique_ptr<rocksdb::Directory> directory;
  if (Status status = env->NewDirectory(folder, &directory); !status.ok()) return status;
  return directory->Fsync();
}

}  // namespace karst::discard
