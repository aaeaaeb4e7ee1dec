// One RocksDB per path and process (Engine), and each environment's way to it (EngineSession).
#pragma once
#include <node_api.h>
#include <rocksdb/db.h>

#include <atomic>
#include <condition_variable>
#include <deque>
#include <functional>
#include <memory>
#include <mutex>
#include <shared_mutex>
#include <string>
#include <thread>
#include <unordered_map>
#include <vector>

#include "../common/completion.h"
#include "damage.h"
#include "file_tree.h"
#include "../common/errors.h"
#include "../mvcc/live_locks.h"
#include "knobs.h"
#include "loop_reads.h"
#include "region_borders.h"
#include "rocks_version.h"
#include "row_cache.h"
#include "table_counters.h"
#include "write_tracker.h"

namespace karst {

constexpr size_t kFamilies = 4;  // default, lock, write, raft: engine/api.ts Cf
constexpr size_t kFamilyDefault = 0;
constexpr size_t kFamilyLock = 1;
constexpr size_t kFamilyWrite = 2;
constexpr size_t kFamilyRaft = 3;
constexpr size_t kTimestampBytes = 8;
/** With this many unflushed memtables in one family, RocksDB stops writes. */
constexpr int kMemtablesMax = 4;
/** The size of files in the first two levels below level 0. */
constexpr uint64_t kBaseFileBytes = 16 << 20;
/** The base level of CF lock and CF raft. */
constexpr uint64_t kSmallBaseLevelBytes = 128 << 20;
/** The input that one compaction should not exceed. */
constexpr uint64_t kCompactionBytesMax = 25 * kBaseFileBytes;

class EncryptedFiles;

struct EngineOptions {
  std::string path;
  uint64_t memtableBytes = 32u << 20;
  uint64_t blockCacheBytes = 64u << 20;
  int backgroundJobs = 2;
  /** The limit on the first level below level 0, in CF default and CF write. */
  uint64_t baseLevelBytes = kSmallBaseLevelBytes;
  /** Of the last level of CF default and of CF write. */
  rocksdb::CompressionType defaultCompression = rocksdb::kZSTD;
  rocksdb::CompressionType writeCompression = rocksdb::kZSTD;
  /** Whether a flush puts the blocks that it writes into the block cache. */
  bool fillsCacheOnFlush = true;
  /** Whether the engine opens although RocksDB cannot read some of its tables. They are then reported as damaged. */
  bool opensDamaged = true;
  /** Divides the sizes of files and levels, so that a test reaches the shape of a large store with little data. */
  uint64_t scale = 1;
  EngineKnobs knobs;
  EngineCaches caches;
  /** Null if the folder has no data keys. */
  std::shared_ptr<EncryptedFiles> encrypted;
};

/** Released when the last holder lets go, whichever thread that is; never after the DB (see Engine::Close). */
struct EngineSnapshot {
  EngineSnapshot(rocksdb::DB* db, const WriteTracker& writes)
      : finishedWrites(writes.finished()), db(db), snapshot(db->GetSnapshot()) {}
  ~EngineSnapshot() { db->ReleaseSnapshot(snapshot); }
  EngineSnapshot(const EngineSnapshot&) = delete;
  /** The snapshot includes all writes up to this number (WriteTracker). It must be read before the snapshot is taken. */
  const uint64_t finishedWrites;
  rocksdb::DB* db;
  const rocksdb::Snapshot* snapshot;
};

/**
 * Writes again what a full disk did not take, when it has room: nobody else would, and whoever waits for a flush would wait for
 * ever. The thread starts with the first such failure.
 */
class Healer {
 public:
  explicit Healer(const EngineOptions& options) : path_(options.path), roomBytes_(2 * options.memtableBytes) {}
  ~Healer() { Stop(); }
  void Start(rocksdb::DB* db, const std::vector<rocksdb::ColumnFamilyHandle*>* families, const DamageListener* damage);
  /** Any thread. */
  void Wake();
  /** Before the DB closes. Idempotent. */
  void Stop();

 private:
  void Run();
  bool HasRoom() const;
  void Flush();
  const std::string path_;
  const uint64_t roomBytes_;
  rocksdb::DB* db_ = nullptr;
  const std::vector<rocksdb::ColumnFamilyHandle*>* families_ = nullptr;
  const DamageListener* damage_ = nullptr;
  std::mutex mutex_;
  std::condition_variable wake_;
  bool stopping_ = false;
  std::thread thread_;
};

class InsertionLogs;
class ScanMemory;
class Versions;

class Engine {
 public:
  static Failure Open(const EngineOptions& options, std::unique_ptr<Engine>* engine);
  ~Engine();

  rocksdb::DB* db() const { return db_.get(); }
  /** Every file that holds rows must be written, read and linked through it, because it may be encrypted. */
  rocksdb::Env* env() const { return db_->GetEnv(); }
  const std::shared_ptr<EncryptedFiles>& encrypted() const { return encrypted_; }
  /** nullptr when out of range. */
  rocksdb::ColumnFamilyHandle* Family(int32_t cf) const {
    return cf >= 0 && cf < static_cast<int32_t>(kFamilies) ? families_[static_cast<size_t>(cf)] : nullptr;
  }
  const std::vector<rocksdb::ColumnFamilyHandle*>& families() const { return families_; }

  /** Packed batch (LAYOUT.md) to the memtables, no WAL, atomic. @param mayStall false: Incomplete instead of waiting */
  rocksdb::Status Write(const uint8_t* data, size_t size, bool mayStall) { return Write({}, data, size, mayStall); }
  /** The same for a batch that begins with the records of `lead`. The rest must only put rows of the raft family. */
  rocksdb::Status Write(const rocksdb::Slice& lead, const uint8_t* data, size_t size, bool mayStall);

  /** Every write to the memtables passes through this. It tells no cache. @param mayStall false: Incomplete in a write stall */
  rocksdb::Status WriteUncached(rocksdb::WriteBatch* batch, bool mayStall);

  /** Starts a flush of all families without waiting for it. TryAgain while writes are stopped. */
  rocksdb::Status StartFlush();

  /** Changes EngineOptions::baseLevelBytes. TryAgain on a full disk. Waits for the disk and for writers: never on a JS thread. */
  rocksdb::Status SetBaseLevel(uint64_t bytes);

  /** Moves files with rows of [start, end) in, of all families or of none; durable at once. Waits for the disk: never on a JS thread. */
  rocksdb::Status Ingest(const std::vector<rocksdb::IngestExternalFileArg>& files, const std::string& start, const std::string& end);
  uint64_t NextStagedFile() { return ++stagedFiles_; }
  /** A size that shapes the tree, divided by EngineOptions::scale. */
  uint64_t Scaled(uint64_t bytes) const { return bytes / scale_; }
  const EngineKnobs& knobs() const { return knobs_; }
  const EngineCaches& caches() const { return caches_; }
  FileTrees& files() const { return *files_; }
  RegionBorders& borders() const { return *borders_; }
  /** Held around every deletion of table files that karst requests: see discard::WithFilesReserved. */
  std::mutex& fileDeletionMutex() const { return fileDeletionMutex_; }
  TableCounters& counters() const { return *counters_; }

  /** Of CF default. Whoever changes what RocksDB answers for it says so there. */
  RowCache& rows() const { return *rows_; }
  /** The same for CF write, by key without timestamp: mvcc/newest_versions.h. */
  RowCache& newestVersions() const { return *newestVersions_; }
  /** Code that changes rows of CF default, CF lock or CF write reports them there. */
  const std::shared_ptr<WriteTracker>& writes() const { return writes_; }

  /** Of CF lock. Whoever changes it says so there. */
  LiveLocks& locks() const { return locks_; }
  /** Until they are filled, the live locks know nothing, and every read looks in RocksDB. */
  void FillLocks() const {
    if (caches_.liveLocks) locks_.Fill(db_.get(), families_[kFamilyLock]);
  }
  /** The ranges that scans have found empty. It listens to `writes`. */
  ScanMemory& scans() const { return *scans_; }
  /** The entries of the memtables of CF write, for searches by commit timestamp. */
  const InsertionLogs& insertions() const { return *insertions_; }
  /** Up to where old versions may go, and what compactions have found of them. */
  Versions& versions() const { return *versions_; }

  /** No, if a file could not be opened: from the cache alone RocksDB would find an empty value under each of its keys. */
  bool readsFromCache() const { return readsFromCache_; }
  /** Damaged files, and range tombstones in the memtables. */
  DamageListener& damage() const { return *damage_; }
  /**
   * Found since the last call. Compactions cannot pass a damaged block: from the first one on, no write waits for them. Files
   * pile up and reads get slower until the damaged one is gone, which is better than to stand still. JS thread.
   */
  std::vector<Damage> TakeDamages();
  /** The most level-0 files of any family, or 0 once writes no longer wait for compactions (see TakeDamages). JS thread. */
  uint64_t Level0Files() const;

  /** Snapshots are process-wide numbers, so that a worker reads at one that the main thread took. */
  uint32_t TakeSnapshot(const void* owner);
  void ReleaseSnapshot(uint32_t id);
  void ReleaseSnapshotsOf(const void* owner);
  std::shared_ptr<EngineSnapshot> Snapshot(uint32_t id) const;
  size_t snapshotCount() const;

 private:
  explicit Engine(const EngineOptions& options)
      : knobs_(options.knobs), caches_(options.caches), locks_(options.knobs) {}
  static Failure OpenOnce(const EngineOptions& options, std::unique_ptr<Engine>* engine);
  rocksdb::Status IngestInSequenceOrder(const std::vector<rocksdb::IngestExternalFileArg>& files);
  bool MayOvertakeMemtables(const rocksdb::IngestExternalFileArg& files) const;
  const EngineKnobs knobs_;
  const EngineCaches caches_;
  std::shared_ptr<EncryptedFiles> encrypted_;
  std::unique_ptr<rocksdb::Env> encryptedEnv_;
  const std::shared_ptr<DamageListener> damage_ = std::make_shared<DamageListener>();
  const std::shared_ptr<TableCounters> counters_ = std::make_shared<TableCounters>();
  const std::shared_ptr<FileTrees> files_ = std::make_shared<FileTrees>();
  const std::shared_ptr<RegionBorders> borders_ = std::make_shared<RegionBorders>();
  const std::shared_ptr<WriteTracker> writes_ = std::make_shared<WriteTracker>();
  uint64_t scale_ = 1;
  std::unique_ptr<Healer> healer_;
  std::unique_ptr<RowCache> rows_;
  std::unique_ptr<RowCache> newestVersions_;
  mutable LiveLocks locks_;
  std::shared_ptr<Versions> versions_;
  std::shared_ptr<ScanMemory> scans_;
  std::shared_ptr<InsertionLogs> insertions_;
  bool isUnbound_ = false;
  bool readsFromCache_ = true;
  std::atomic<uint32_t> ingests_{0};
  /** Shared by writes to the memtables, and exclusive during an ingest that may add files to level 0. */
  std::shared_mutex writersMutex_;
  mutable std::mutex fileDeletionMutex_;
  std::atomic<uint64_t> stagedFiles_{0};
  std::unique_ptr<rocksdb::DB> db_;
  std::vector<rocksdb::ColumnFamilyHandle*> families_;
  struct Held {
    std::shared_ptr<EngineSnapshot> snapshot;
    const void* owner;
  };
  mutable std::shared_mutex snapshotsMutex_;
  std::unordered_map<uint32_t, Held> snapshots_;
  uint32_t lastSnapshot_ = 0;
};

/** The one allowed global: path -> Engine with a count of attached environments. The last detach closes the DB. */
class EngineRegistry {
 public:
  static EngineRegistry& Get();
  /** Later openers get the engine as it is; their options are not looked at. */
  Failure Attach(const EngineOptions& options, Engine** engine, std::string* path);
  /** @param release  runs first, while nobody can attach; its argument says whether this is the last attachment */
  void Detach(const std::string& path, const std::function<void(bool)>& release);
  size_t References(const std::string& path);

 private:
  struct Slot {
    std::unique_ptr<Engine> engine;
    size_t references = 0;
  };
  std::mutex mutex_;
  std::unordered_map<std::string, Slot> slots_;
};

/**
 * How long the JS thread was in the engine's functions: a call that waits for a disk or a lock shows up here. Bucket i
 * counts calls of less than 2^i microseconds (and at least half of that); the last one everything longer.
 */
struct LoopCalls {
  static constexpr size_t kBuckets = 24;
  uint64_t count[kBuckets] = {};
  uint64_t sumNs = 0;
  uint64_t maxNs = 0;
  void Add(uint64_t ns);
};

class Compactor;
class ReadPool;
class Stager;

/**
 * One environment's attachment. Owns the apply thread (batches in the order of submit) and the flush thread; both
 * start at first use. Public functions are called on the JS thread.
 */
class EngineSession {
 public:
  static Failure Open(napi_env env, const EngineOptions& options, napi_value onDone, std::shared_ptr<EngineSession>* session);
  ~EngineSession();

  Engine* engine() const { return engine_; }
  const std::string& path() const { return path_; }
  bool closed() const { return engine_ == nullptr; }
  bool idle();

  /** Applies a small batch now; `*done` stays false when something is queued before it or the engine would make us wait. */
  Failure TryWrite(const uint8_t* data, size_t size, bool* done);
  /** @returns 0 when it was applied inside the call, else its ordinal among the queued ones (1, 2, …). */
  Failure Submit(const rocksdb::Slice& lead, const uint8_t* data, size_t size, uint64_t* ordinal);
  /** Everything written or submitted before is covered. @returns the ordinal of the flush (1, 2, …) */
  uint64_t Flush();
  /** Joins threads (queued batches are applied first), drops iterators and snapshots, detaches. Idempotent. */
  void Close();

  /** Kept iterators: scan.cc. */
  struct Cursor;
  std::vector<std::unique_ptr<Cursor>> cursors;
  /** Reads off the JS thread: read_pool.cc. Stopped before the engine is let go. */
  std::unique_ptr<ReadPool> reads;
  std::unique_ptr<Compactor> compactor;
  std::unique_ptr<Stager> stager;
  LoopCalls calls;
  LoopReads loopReads;

 private:
  struct Item {
    /** Borrowed from JavaScript, which keeps it until the item is applied or the session is closed. */
    rocksdb::Slice lead;
    std::vector<uint8_t> batch;
    bool isFlush = false;
  };
  EngineSession() = default;
  void StartThreads();
  void ApplyLoop();
  void FlushLoop();
  void Fail(const rocksdb::Status& status);
  void Tell(napi_env env, napi_value callback);
  void StopThreads();
  /** A moment, for a disk to get room. @returns false when the session ends */
  bool WaitForRoom();

  Engine* engine_ = nullptr;
  std::string path_;
  Completion completion_;
  std::mutex mutex_;
  std::condition_variable wakeApply_;
  std::condition_variable wakeFlush_;
  std::deque<Item> queue_;
  size_t pendingApplies_ = 0;
  uint64_t submitted_ = 0;
  uint64_t applied_ = 0;
  uint64_t flushesAsked_ = 0;
  uint64_t flushesReady_ = 0;
  uint64_t flushesDone_ = 0;
  Failure failure_;
  bool failureTold_ = false;
  bool stopping_ = false;
  std::thread applyThread_;
  std::thread flushThread_;
};

}  // namespace karst
