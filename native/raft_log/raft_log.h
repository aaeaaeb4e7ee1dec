// The raft log of one store: index, writer, readers, recovery and garbage collection. Used by one JS thread.
#pragma once
#include <node_api.h>

#include <memory>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <vector>

#include "../common/completion.h"
#include "../common/errors.h"
#include "raft_log_index.h"
#include "raft_log_reader.h"
#include "raft_log_writer.h"

namespace karst {

/** Figures of an open log, in bytes unless the name says otherwise. */
struct LogStats {
  WriterStats writer;
  uint64_t liveBytes = 0;    // entries and small records that are needed, as they are on disk
  uint64_t pinnedBytes = 0;  // written in segments that the log has left behind and that something alive keeps
  uint64_t liveEntries = 0;
  uint64_t regions = 0;
  uint64_t segments = 0;
  uint64_t rewrittenBytes = 0;  // moved out of old segments in this life
};

class RaftLog {
 public:
  /** @param onProgress  runs on any thread, after a sync or a background read */
  RaftLog(const LogOptions& options, const std::function<void()>& onProgress);
  ~RaftLog();

  /** Locks the folder, reads all segments, starts the threads. Blocks for about a second per GiB of log. */
  Failure Open();

  /** Packed records (LAYOUT.md). Durable in the order of calls. @returns the group's sequence */
  Failure Append(const uint8_t* records, uint64_t bytes, bool sync, uint64_t* sequence, const Gap& gap = {});
  /** [low, high), at least one, then while the payloads fit into bytesMax: the records as they are on disk, checked and decrypted. */
  Failure Read(uint64_t region, uint64_t low, uint64_t high, uint64_t bytesMax, std::string* records);
  /** Like `Read`, on a reader's thread. `TakeFinished` returns the job. */
  Failure ReadLater(uint64_t ticket, uint64_t region, uint64_t low, uint64_t high, uint64_t bytesMax);
  /** Writes the copies of the rewrites whose entries have been read. */
  void FinishRewrites();
  /** A job of `ReadLater` or `RewriteLater` that has ended. */
  std::optional<ReadJob> TakeFinished();
  bool IsReading() const { return !reader_.IsIdle() || !rewriteReader_.IsIdle(); }
  /** Everything about all regions, packed (LAYOUT.md "Log dump"). */
  std::string Dump() const;
  /** Regions with entries in the oldest segments, oldest first. */
  std::vector<uint64_t> OldestRegions(size_t limit);
  /** Frees segments that nothing needs, rewrites stragglers. Cheap when there is nothing to do. */
  void Collect();
  /** From now on, Collect rewrites a region's entries only once between two truncations. */
  void RewriteOnlyOnce() { rewritesOnce_ = true; }
  /** Reads a region's whole log in the background, and writes it again at the end. `TakeFinished` returns the job. */
  Failure RewriteLater(uint64_t ticket, uint64_t id);
  uint64_t EntryBytes(uint64_t id) const;

  struct RewriteProgress {
    uint64_t bytes = 0;
    bool isDone = false;
  };
  /** One step towards freeing the segments that have plaintext or another key than the current one. Repeat it until it is done. */
  Failure RewriteOutdated(bool isFirstStep, RewriteProgress* progress);
  std::map<uint64_t, uint64_t> BytesByKey() { return writer_.BytesByKey(); }

  Failure FatalFailure() { return writer_.FatalFailure(); }
  uint64_t DurableSequence() { return writer_.DurableSequence(); }
  LogStats Stats();
  uint64_t WaitsMs() { return writer_.WaitsMs(); }
  void Close();

 private:
  struct Scan;
  Failure LockFolder();
  Failure ListFolder(std::vector<uint32_t>* segments);
  Failure Recover(const std::vector<uint32_t>& segments);
  Failure ScanSegment(uint32_t segment, size_t later, Scan* scan);
  Failure LookBeyond(const Scan& scan, uint32_t segment, uint64_t stop, uint32_t* incarnationMax);
  Failure RefuseKeyed(const std::vector<uint32_t>& segments);
  Failure CheckSegmentFile(int fd, const std::string& path, uint64_t* bytes);
  Failure Damage(const Scan& scan, uint32_t segment, uint64_t from, uint64_t to);
  Failure BeginRun(const uint8_t* body, Position at);
  Failure RecordEncryption(uint32_t nextSegment);
  Failure ApplyScanned(const Record& record, Position position, const Keystream& stream);
  Failure PlanRead(uint64_t id, uint64_t low, uint64_t high, uint64_t bytesMax, ReadJob::Part* part) const;
  uint64_t RewriteRegions(uint32_t oldest, uint64_t regionBytesMax, bool isOnce);
  void FinishRewrite(ReadJob* job);
  Failure RewriteRegion(const ReadJob::Part& part, ReadJob* job, std::string* records);
  bool WaitsForWriter(const RegionState& region, uint32_t oldest);
  /** For any thread. */
  Failure ReadEntries(std::span<const EntryAt> entries, std::string* records);

  const LogOptions options_;
  LogSecret secret_;
  LogIndex index_;
  LogWriter writer_;
  /** Rewrites have their own thread, so that a long one does not delay a follower that is catching up. */
  LogReader reader_;
  LogReader rewriteReader_;
  std::deque<ReadJob> finishedRewrites_;
  int lockFd_ = -1;
  bool open_ = false;
  /** A rewrite is under way until this group is durable. */
  uint64_t rewriteSequence_ = 0;
  bool collectLater_ = true;
  bool rewritesOnce_ = false;
  /** The region whose long or partly unwritten log keeps a segment: nothing is looked for before it has moved on. */
  uint64_t pinningRegion_ = 0;
  uint64_t rewrittenBytes_ = 0;
};

/** One environment's open log. The last reference closes it. */
class LogSession {
 public:
  static Failure Open(napi_env env, const LogOptions& options, napi_value onDurable, std::shared_ptr<LogSession>* session);
  ~LogSession();
  RaftLog* log() { return log_.get(); }
  /** Keep the loop alive until everything that is to be synced is. */
  void Appended(uint64_t sequence, bool sync);
  /** Keeps the loop alive until the background reads have ended. */
  void ReadStarted() { completion_.Hold(true); }
  /** Lets the loop end if nothing is awaited. */
  void Settle();
  void Close();

 private:
  LogSession() = default;
  void Tell(napi_env env, napi_value callback);
  Completion completion_;
  std::unique_ptr<RaftLog> log_;
  uint64_t waitsFor_ = 0;
  /** The durable sequence that JS has received. */
  uint64_t reported_ = 0;
};

}  // namespace karst
