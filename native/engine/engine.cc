#include "engine.h"

#include <rocksdb/cache.h>
#include <rocksdb/convenience.h>
#include <rocksdb/env.h>
#include <rocksdb/filter_policy.h>
#include <rocksdb/options.h>
#include <rocksdb/slice_transform.h>
#include <rocksdb/snapshot.h>
#include <rocksdb/table.h>
#include <rocksdb/utilities/table_properties_collectors.h>
#include <rocksdb/write_buffer_manager.h>
#include <unistd.h>

#include <algorithm>
#include <optional>
#include <utility>

#include "checked_iterator.h"
#include "compaction_step.h"
#include "discard.h"
#include "expiry.h"
#include "large_values.h"
#include "level0_age.h"
#include "memtable.h"
#include "range_tombstones.h"
#include "stager.h"
#include "table_files.h"
#include "table_format.h"
#include "../common/bytes.h"
#include "../common/thread_priority.h"
#include "../encryption/encrypted_files.h"
#include "../mvcc/empty_ranges.h"
#include "../mvcc/recent_versions.h"
#include "../mvcc/version_notes.h"
#include "../mvcc/versions.h"
#include "write_batch.h"

namespace karst {
namespace {

/** Keys of the write CF end in an 8-byte timestamp; the filter knows the key without it. */
class WithoutTimestamp : public rocksdb::SliceTransform {
 public:
  const char* Name() const override { return "karst.WithoutTimestamp"; }
  rocksdb::Slice Transform(const rocksdb::Slice& key) const override { return {key.data(), key.size() - kTimestampBytes}; }
  bool InDomain(const rocksdb::Slice& key) const override { return key.size() >= kTimestampBytes; }
};

/**
 * Compactions get the processor after all that a client waits for, the read pool included. On a machine that is never idle they keep a
 * share, and writes are held back before they are far behind.
 */
class CompactionsGiveWay : public rocksdb::EventListener {
 public:
  void OnSubcompactionBegin(const rocksdb::SubcompactionJobInfo&) override { LowerThreadPriority(); }
};

/** So many deletions among so many neighbours ask for a compaction: the head of a queue does not stay a field of them. */
constexpr size_t kDeletionWindow = 32768;
constexpr size_t kDeletionsInWindow = 16384;

/** Of the memory for caches, one part in so many is for single rows. */
constexpr uint64_t kRowsPart = 4;
/** One part in so many of that is for the newest commit records. */
constexpr uint64_t kNewestVersionsPart = 8;

/**
 * A block that is larger than its shard of the cache is read again for each lookup. RocksDB would choose shards from 512 KiB, which is
 * too small for large values, and for the whole filters in the tables of earlier releases.
 */
constexpr uint64_t kShardBytesMin = 4 << 20;
constexpr int kShardBitsMax = 4;

std::shared_ptr<rocksdb::Cache> NewBlockCache(uint64_t bytes) {
  int shardBits = kShardBitsMax;
  while (shardBits > 0 && (bytes >> shardBits) < kShardBytesMin) shardBits--;
  return rocksdb::NewLRUCache(bytes, shardBits);
}

/** Smaller regions share their files. */
constexpr uint64_t kBorderFileBytesMin = kBaseFileBytes / 2;

const char* const kNever = "1000000000";

const char* const kFamilyNames[kFamilies] = {"default", "lock", "write", "raft"};

rocksdb::DBOptions DbOptions(const EngineOptions& options) {
  rocksdb::DBOptions db;
  db.create_if_missing = true;
  db.create_missing_column_families = true;
  db.atomic_flush = true;  // without WAL, families that flush apart would disagree after a crash
  db.avoid_flush_during_shutdown = true;  // close flushes by itself, and says so when it fails
  db.env = TableFiles::Env();
  db.max_background_jobs = options.backgroundJobs;
  // Of two concurrent atomic flushes, the later one waits for ever if the earlier one fails. Since 8.7 RocksDB ends that wait at a
  // background error, but DamageListener clears the error of a full disk.
  db.max_background_flushes = 1;
  db.max_background_compactions = std::max(1, options.backgroundJobs - 1);
  if (kRocksVersion < 710) {
    // A second compaction may run within level 0, which can misorder ingested files. One compaction is split across the threads instead.
    db.max_subcompactions = static_cast<uint32_t>(std::exchange(db.max_background_compactions, 1));
  }
  db.allow_concurrent_memtable_write = false;  // the tables take one writer at a time
  db.write_buffer_manager = std::make_shared<rocksdb::WriteBufferManager>(options.memtableBytes);
  db.bytes_per_sync = 1 << 20;
  db.info_log_level = rocksdb::WARN_LEVEL;
  db.keep_log_file_num = 2;
  db.max_log_file_size = 4 << 20;
  db.statistics = NewUnreadCounter();
  db.stats_dump_period_sec = 0;
  db.stats_persist_period_sec = 0;
  db.skip_stats_update_on_db_open = true;
  return db;
}

rocksdb::BlockBasedTableOptions TableOptions(const EngineOptions& options, size_t family, const std::shared_ptr<rocksdb::Cache>& cache) {
  rocksdb::BlockBasedTableOptions table;
  table.block_cache = cache;
  const uint64_t blockBytes = std::clamp<uint64_t>(kBaseFileBytes / options.scale / 16, 1 << 10, 16 << 10);  // less only if scaled down
  table.block_size = std::min(blockBytes, options.knobs.blockBytes);
  if (options.fillsCacheOnFlush) table.prepopulate_block_cache = rocksdb::BlockBasedTableOptions::PrepopulateBlockCache::kFlushOnly;
  table.filter_policy.reset(rocksdb::NewBloomFilterPolicy(10));
  // The filters and indexes of a full store exceed its cache. A lookup reads one partition of each.
  table.index_type = rocksdb::BlockBasedTableOptions::kTwoLevelIndexSearch;
  table.partition_filters = true;
  table.metadata_block_size = std::min(blockBytes / 4, options.knobs.partitionBytes);
  // Nothing is pinned, because with long keys even the top levels outgrow any cache. They have a high priority in it, and every lookup
  // in a file uses them, so they are evicted last.
  table.cache_index_and_filter_blocks = true;
  table.cache_index_and_filter_blocks_with_high_priority = true;
  table.pin_top_level_index_and_filter = false;
  // Tables travel to nodes with RocksDB 7.8, and karst parses them (table_format.h). Later versions have other defaults.
  table.format_version = kTableFormatVersion;
  table.checksum = rocksdb::kXXH3;
#if KARST_ROCKS_VERSION >= 1101
  table.uniform_cv_threshold = -1;  // otherwise index blocks get a flag that earlier versions take for damage
#endif
  // With exact index keys, the approximate size of a single key is that of the block it ends: store/gc/reclaimer.ts finds large values so.
  if (family == kFamilyDefault) table.index_shortening = rocksdb::BlockBasedTableOptions::IndexShorteningMode::kNoShortening;
  if (family == kFamilyWrite) {
    table.whole_key_filtering = false;
    table.block_restart_interval = 4;  // values ride in these rows: each step from a restart point misses the processor's cache
  }
  return table;
}

rocksdb::ColumnFamilyOptions FamilyOptions(const EngineOptions& options, size_t family, const std::shared_ptr<rocksdb::Cache>& cache,
                                           const std::shared_ptr<Versions>& versions, const std::shared_ptr<RegionBorders>& borders) {
  rocksdb::ColumnFamilyOptions cf;
  cf.write_buffer_size = options.memtableBytes;  // the manager's total acts first; this is the ceiling for one family
  cf.max_write_buffer_number = kMemtablesMax;
  cf.arena_block_size = std::max<uint64_t>(4 << 10, (256 << 10) / options.scale);
  cf.memtable_factory = NewTreeMemtables();
  cf.level_compaction_dynamic_level_bytes = true;
  cf.target_file_size_base = kBaseFileBytes / options.scale;
  cf.max_compaction_bytes = kCompactionBytesMax / options.scale;
  cf.sst_partitioner_factory = NewStepPartitionerFactory();
  cf.target_file_size_multiplier = 2;  // every file keeps a reader open, and most are in the lowest level
  cf.max_bytes_for_level_base = kSmallBaseLevelBytes / options.scale;
  if (family == kFamilyDefault || family == kFamilyWrite) {
    cf.max_bytes_for_level_base = options.baseLevelBytes / options.scale;
    cf.bottommost_compression = family == kFamilyDefault ? options.defaultCompression : options.writeCompression;
    cf.sst_partitioner_factory = NewBorderPartitionerFactory(borders, kBorderFileBytesMin / options.scale, cf.sst_partitioner_factory);
    // Each replica that comes or goes leaves a tiny file over all keys, and compacting those rewrites a whole level. Full memtables
    // reach max_bytes_for_level_base first, which starts a compaction as well.
    cf.level0_file_num_compaction_trigger = 12;
  }
  // The same for all families: each flush adds a file to the small ones too, and their compactions wait behind those of the large ones.
  cf.level0_slowdown_writes_trigger = 28;
  // RocksDB's estimate also rises when rows are deleted. The store limits the part that writes have caused (store/context/write-debt.ts).
  cf.soft_pending_compaction_bytes_limit = 0;
  cf.hard_pending_compaction_bytes_limit = 0;
  cf.compression_per_level = {rocksdb::kNoCompression,  rocksdb::kNoCompression,  rocksdb::kLZ4Compression, rocksdb::kLZ4Compression,
                              rocksdb::kLZ4Compression, rocksdb::kLZ4Compression, rocksdb::kLZ4Compression};
  if (family == kFamilyWrite) {
    cf.prefix_extractor = std::make_shared<WithoutTimestamp>();
    cf.memtable_prefix_bloom_size_ratio = 1.0 / 64;  // 10 bits for a row that takes 80 bytes
    cf.compaction_filter_factory = NewVersionFilterFactory(versions);
  }
  cf.table_properties_collector_factories = {rocksdb::NewCompactOnDeletionCollectorFactory(kDeletionWindow, kDeletionsInWindow)};
  if (family == kFamilyDefault) {
    cf.table_properties_collector_factories.push_back(NewExpiryCollectorFactory());
    cf.table_properties_collector_factories.push_back(NewLargeValuesFactory());
  }
  if (family == kFamilyWrite) {
    cf.table_properties_collector_factories.push_back(NewRecentVersionsFactory(options.knobs.listedVersionsMax));
  }
  if (family == kFamilyDefault || family == kFamilyWrite) {
    cf.table_properties_collector_factories.push_back(NewVersionNotesFactory(family));
    cf.table_properties_collector_factories.push_back(NewRangeTombstoneCollectorFactory());
    cf.compaction_filter_factory = NewPurgeFilterFactory(cf.compaction_filter_factory);
  }
  // With a filter, RocksDB rewrites every file after 30 days. That collects the last old versions, but gains nothing here.
  if (family == kFamilyDefault) cf.periodic_compaction_seconds = 0;
  cf.table_factory.reset(rocksdb::NewBlockBasedTableFactory(TableOptions(options, family, cache)));
  return cf;
}

/** RocksDB takes a folder without CURRENT for an empty one, makes a new DB there and deletes what it finds. */
bool HasLostCurrent(const std::string& path) {
  std::vector<std::string> names;
  rocksdb::Env* env = rocksdb::Env::Default();
  if (!env->GetChildren(path, &names).ok() || env->FileExists(path + "/CURRENT").ok()) return false;
  return std::any_of(names.begin(), names.end(), [](const std::string& name) { return name.size() > 4 && name.rfind(".sst") == name.size() - 4; });
}

/** Without its keys, RocksDB would take an encrypted database for a damaged one. */
Failure CheckManifestKey(const EngineOptions& options) {
  rocksdb::FileSystem& system = *rocksdb::FileSystem::Default();
  std::string name;
  if (options.encrypted != nullptr || !rocksdb::ReadFileToString(&system, options.path + "/CURRENT", &name).ok()) return {};
  const std::string path = options.path + "/" + name.substr(0, name.find('\n'));
  CipherHeader header;
  const bool isEncrypted = CipherHeader::Read(system, path, &header).ok() && header.state == CipherHeader::kIntact;
  return isEncrypted ? Failure::Of(Code::io, MissingKeyText(header.keyId, path)) : Failure{};
}

/** Some of RocksDB's warnings quote keys, so an engine with data keys keeps no info log. */
class NoInfoLog : public rocksdb::Logger {
 public:
  using Logger::Logv;
  void Logv(const char* /*format*/, va_list /*arguments*/) override {}
};

void DeleteInfoLogs(const std::string& path) {
  std::vector<std::string> names;
  if (!rocksdb::Env::Default()->GetChildren(path, &names).ok()) return;
  for (const std::string& name : names) {
    if (name == "LOG" || rocksdb::Slice(name).starts_with("LOG.old.")) unlink((path + "/" + name).c_str());
  }
}

uint64_t Level0FilesOf(rocksdb::DB* db, rocksdb::ColumnFamilyHandle* family) {
  std::string count;
  return db->GetProperty(family, "rocksdb.num-files-at-level0", &count) ? std::stoull(count) : 0;
}

rocksdb::Status OpenDb(const rocksdb::DBOptions& options, const std::string& path,
                       const std::vector<rocksdb::ColumnFamilyDescriptor>& families,
                       std::vector<rocksdb::ColumnFamilyHandle*>* handles, std::unique_ptr<rocksdb::DB>* db) {
#if KARST_ROCKS_VERSION < 1000
  rocksdb::DB* opened = nullptr;
  const rocksdb::Status status = rocksdb::DB::Open(options, path, families, handles, &opened);
  db->reset(opened);
  return status;
#else
  return rocksdb::DB::Open(options, path, families, handles, db);
#endif
}

}  // namespace

Failure Engine::Open(const EngineOptions& options, std::unique_ptr<Engine>* result) {
  if (Failure failure = OpenOnce(options, result); !failure.ok()) return failure;
  const std::vector<std::string> edits = discard::PendingEdits(**result);
  if (edits.empty()) return {};
  result->reset();
  const auto files = options.encrypted == nullptr ? rocksdb::FileSystem::Default() : options.encrypted;
  // After a failure the files are still there, and are reported as damaged again.
  discard::ApplyEdits(rocksdb::NewCompositeEnv(files).get(), options.path, edits).PermitUncheckedError();
  return OpenOnce(options, result);
}

Failure Engine::OpenOnce(const EngineOptions& options, std::unique_ptr<Engine>* result) {
  if (HasLostCurrent(options.path)) return Failure::Of(Code::corruption, options.path + " holds data, and its file CURRENT is gone");
  if (Failure failure = CheckManifestKey(options); !failure.ok()) return failure;
  const uint64_t bothBytes = options.blockCacheBytes / kRowsPart;
  const uint64_t rowBytes = options.caches.rows ? bothBytes - bothBytes / kNewestVersionsPart : 0;
  const uint64_t newestBytes = options.caches.newestVersions ? bothBytes / kNewestVersionsPart : 0;
  const auto cache = NewBlockCache(options.blockCacheBytes - rowBytes - newestBytes);
  std::unique_ptr<Engine> engine(new Engine(options));
  engine->scale_ = options.scale;
  engine->versions_ = std::make_shared<Versions>(options.knobs);
  engine->scans_ = std::make_shared<ScanMemory>(*engine->versions_, *engine->writes_, options.knobs, options.scale);
  engine->writes_->SetListener(engine->scans_.get());
  std::vector<rocksdb::ColumnFamilyDescriptor> families;
  for (size_t i = 0; i < kFamilies; i++) {
    families.emplace_back(kFamilyNames[i], FamilyOptions(options, i, cache, engine->versions_, engine->borders_));
  }
  engine->insertions_ = std::make_shared<InsertionLogs>();
  families[kFamilyWrite].options.memtable_factory = NewTreeMemtables(engine->insertions_);
  engine->rows_ = std::make_unique<RowCache>(rowBytes, options.knobs);
  engine->newestVersions_ = std::make_unique<RowCache>(newestBytes, options.knobs);
  rocksdb::DBOptions dbOptions = DbOptions(options);
  if (options.encrypted != nullptr) {
    engine->encrypted_ = options.encrypted;
    engine->encryptedEnv_ = rocksdb::NewCompositeEnv(std::make_shared<TableFiles>(options.encrypted));
    dbOptions.env = engine->encryptedEnv_.get();
    dbOptions.info_log = std::make_shared<NoInfoLog>();
  }
  dbOptions.listeners = {engine->damage_, engine->counters_, engine->files_, std::make_shared<CompactionsGiveWay>()};
  for (const size_t family : {kFamilyDefault, kFamilyWrite}) {
    const auto age = std::make_shared<Level0Age>(kFamilyNames[family], options.memtableBytes, options.scale);
    families[family].options.table_properties_collector_factories.push_back(age);
    dbOptions.listeners.push_back(age->listener());
  }
  engine->healer_ = std::make_unique<Healer>(options);
  engine->damage_->onOutOfSpace = [healer = engine->healer_.get()] { healer->Wake(); };
  rocksdb::Status status = OpenDb(dbOptions, options.path, families, &engine->families_, &engine->db_);
  const bool isDamaged = status.IsCorruption();
  if (isDamaged && options.opensDamaged) {
    // One table that cannot be opened: without the strict mode only reads of that table fail.
    dbOptions.paranoid_checks = false;
    status = OpenDb(dbOptions, options.path, families, &engine->families_, &engine->db_);
  }
  if (!status.ok()) return Failure::Of(status);
  rocksdb::DB* db = engine->db();
  engine->versions_->Attach(db, engine->families_[kFamilyWrite]);
  engine->files_->Attach(db, engine->families_);
  engine->readsFromCache_ = !isDamaged;
  SweepStaged(options.path);
  if (options.encrypted != nullptr) DeleteInfoLogs(options.path);
  engine->healer_->Start(db, &engine->families_, engine->damage_.get());
  if (engine->damage_->owesFlush()) engine->healer_->Wake();
  if (isDamaged) engine->damage_->LookThroughAll(db);
  engine->FillLocks();
  *result = std::move(engine);
  return {};
}

Engine::~Engine() {
  if (db_ == nullptr) return;
  healer_->Stop();
  files_->Detach();
  snapshots_.clear();
  // The compaction filter reads through a family's handle.
  rocksdb::CancelAllBackgroundWork(db_.get(), true);
  for (auto* family : families_) db_->DestroyColumnFamilyHandle(family);
  db_->Close();
}

std::vector<Damage> Engine::TakeDamages() {
  std::vector<Damage> found = damage_->Take();
  if (found.empty() || isUnbound_) return found;
  isUnbound_ = true;
  for (auto* family : families_) {
    const rocksdb::Status status = db_->SetOptions(family, {{"level0_slowdown_writes_trigger", kNever}, {"level0_stop_writes_trigger", kNever}});
    // As before, then: writes stand still after some more flushes.
    if (!status.ok()) isUnbound_ = false;
  }
  return found;
}

uint64_t Engine::Level0Files() const {
  if (isUnbound_) return 0;
  uint64_t most = 0;
  for (auto* family : families_) most = std::max(most, Level0FilesOf(db_.get(), family));
  return most;
}

rocksdb::Status Engine::SetBaseLevel(uint64_t bytes) {
  // SetOptions queues behind writers, which a full disk can stall indefinitely.
  if (damage_->IsOutOfSpace()) return rocksdb::Status::TryAgain();
  // Deletions of files set options too, and before 9.11 one of two concurrent changes can be lost.
  const std::lock_guard<std::mutex> lock(fileDeletionMutex_);
  rocksdb::Status result;
  for (const size_t family : {kFamilyDefault, kFamilyWrite}) {
    const rocksdb::Status status = db_->SetOptions(families_[family], {{"max_bytes_for_level_base", std::to_string(Scaled(bytes))}});
    if (!status.ok()) result = status;
  }
  return result;
}

rocksdb::Status Engine::Ingest(const std::vector<rocksdb::IngestExternalFileArg>& files, const std::string& start, const std::string& end) {
  RowCache::Writing rows(*rows_);
  rows.ForgetRange(start, end);
  RowCache::Writing newestVersions(*newestVersions_);
  newestVersions.ForgetAll();
  WriteTracker::Writing written(*writes_);
  written.Range(start, end);
  std::optional<LiveLocks::Writing> locks;
  for (const auto& one : files) {
    if (one.column_family == families_[kFamilyLock]) locks.emplace(locks_).Anything();
  }
  // Before 9.10, a compaction drops keys of sequence number 0 if a snapshot has that number. This snapshot makes the files get a higher one.
  std::optional<rocksdb::ManagedSnapshot> beforeFirstWrite;
  if (kRocksVersion < 910 && db_->GetLatestSequenceNumber() == 0) beforeFirstWrite.emplace(db_.get());
  ingests_++;
  const rocksdb::Status status = kRocksVersion < 710 ? db_->IngestExternalFiles(files) : IngestInSequenceOrder(files);
  ingests_--;
  locks.reset();
  FillLocks();
  return status;
}

/**
 * Keeps level 0 readable for RocksDB 7.8, which orders its files by their sequence numbers. Later versions order them by arrival, and
 * may merge an ingested file with its neighbours in level 0 while older rows are still in a memtable. 7.8 would take the merged file for
 * newer than the flush of those rows, and then refuse the MANIFEST or return overwritten values. The same holds for a file that gets
 * sequence number 0.
 */
rocksdb::Status Engine::IngestInSequenceOrder(const std::vector<rocksdb::IngestExternalFileArg>& files) {
  std::vector<rocksdb::IngestExternalFileArg> toLastLevel = files;
  for (auto& one : toLastLevel) one.options.fail_if_not_bottommost_level = true;
  if (rocksdb::Status status = db_->IngestExternalFiles(toLastLevel); !status.IsTryAgain()) return status;
  // While a snapshot exists, every file gets a new sequence number.
  const rocksdb::ManagedSnapshot snapshot(db_.get());
  const std::lock_guard<std::shared_mutex> withoutWriters(writersMutex_);
  if (std::any_of(files.begin(), files.end(), [this](const auto& one) { return MayOvertakeMemtables(one); })) {
    rocksdb::FlushOptions options;
    options.allow_write_stall = true;
    if (rocksdb::Status status = db_->Flush(options, families_); !status.ok()) return status;
  }
  return db_->IngestExternalFiles(files);
}

/** Whether level 0 can get enough files for a compaction before the family's present memtables are all flushed. */
bool Engine::MayOvertakeMemtables(const rocksdb::IngestExternalFileArg& files) const {
  using Properties = rocksdb::DB::Properties;
  uint64_t activeRows = 0;
  uint64_t sealedMemtables = 0;
  // In the order in which rows move, so that a concurrent flush is counted twice rather than missed.
  db_->GetIntProperty(files.column_family, Properties::kNumEntriesActiveMemTable, &activeRows);
  db_->GetIntProperty(files.column_family, Properties::kNumImmutableMemTable, &sealedMemtables);
  if (activeRows == 0 && sealedMemtables == 0) return false;
  const auto trigger = static_cast<uint64_t>(db_->GetOptions(files.column_family).level0_file_num_compaction_trigger);
  return sealedMemtables + Level0FilesOf(db_.get(), files.column_family) + files.external_files.size() >= trigger;
}

rocksdb::Status Engine::WriteUncached(rocksdb::WriteBatch* batch, bool mayStall) {
  rocksdb::WriteOptions options;
  options.disableWAL = true;
  options.no_slowdown = !mayStall;
  const std::shared_lock<std::shared_mutex> writing(writersMutex_);
  return db_->Write(options, batch);
}

/** Whether a packed batch deletes a range without an end. ParseBatch reads the disk to find that end. */
static bool HasOpenEnd(const uint8_t* data, size_t size) {
  for (size_t at = 0; at + kBatchHeaderBytes <= size;) {
    const uint64_t valueBytes = Load<uint32_t>(data + at + 8);
    if (data[at] == kDeleteRange && valueBytes == 0) return true;
    at += kBatchHeaderBytes + Load<uint32_t>(data + at + 4) + valueBytes;
  }
  return false;
}

rocksdb::Status Engine::Write(const rocksdb::Slice& lead, const uint8_t* data, size_t size, bool mayStall) {
  // An ingest holds all writers while it syncs the manifest, whatever `no_slowdown` says.
  if (!mayStall && ingests_ > 0) return rocksdb::Status::Incomplete();
  if (!mayStall && (HasOpenEnd(reinterpret_cast<const uint8_t*>(lead.data()), lead.size()) || HasOpenEnd(data, size))) {
    return rocksdb::Status::Incomplete();
  }
  rocksdb::WriteBatch batch(lead.size() + size + (lead.size() + size) / 8 + 64);
  uint32_t tombstones = 0;
  RowCache::Writing rows(*rows_);
  NewestVersions::Writing newestVersions(*newestVersions_);
  LiveLocks::Writing locks(locks_);
  WriteTracker::Writing written(*writes_);
  const auto parse = [&](const uint8_t* records, size_t bytes) {
    return ParseBatch(*this, records, bytes, &batch, &rows, &newestVersions, &locks, &written, &tombstones);
  };
  rocksdb::Status status;
  if (!lead.empty()) status = parse(reinterpret_cast<const uint8_t*>(lead.data()), lead.size());
  if (status.ok()) status = parse(data, size);
  if (!status.ok()) return status;
  status = WriteUncached(&batch, mayStall);
  if (!status.ok()) return status;
  const uint64_t sequence = db_->GetLatestSequenceNumber();
  locks.Done(sequence);
  newestVersions.Done(sequence);
  if (tombstones == 0) return status;
  if (damage_->rangeTombstones.fetch_add(tombstones, std::memory_order_relaxed) + tombstones < knobs_.rangeTombstonesMax) return status;
  // The batch is written, whatever becomes of the flush. If it cannot start, the next range tombstone tries again; if the disk has failed,
  // the next write says so.
  if (StartFlush().ok()) damage_->rangeTombstones.store(0, std::memory_order_relaxed);
  return status;
}

rocksdb::Status Engine::StartFlush() {
  rocksdb::FlushOptions options;
  options.wait = false;
  options.allow_write_stall = true;
  return db_->Flush(options, families_);
}

}  // namespace karst
