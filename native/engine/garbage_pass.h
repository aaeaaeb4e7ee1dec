// Finds dead rows from table properties, and removes them at a cost that follows their amount:
//
//   files that range tombstones cover         are purged
//   tombstones, and versions that hide others move down a level if that may free an eighth of what it rewrites
//   old versions within a file                are dropped by rewriting that file, if they are an eighth of it
//   other old versions                        are looked up by key, and the store deletes them
//
// It derives everything from the files, so a restart loses no work.
#pragma once
#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <unordered_map>

#include "../mvcc/version_sweep.h"
#include "compaction_step.h"

namespace karst {

/** For one column family. One thread at a time may use it. */
class GarbagePass {
 public:
  struct Rules {
    /** Versions that were hidden by then may go. 0: none. */
    uint64_t horizonMs = 0;
    /** Younger files are left alone: the first for their versions, the second for raw and range tombstones. */
    uint64_t versionRestSeconds = UINT32_MAX;
    uint64_t tombstoneRestSeconds = UINT32_MAX;
  };

  GarbagePass(Engine* engine, size_t family) : engine_(engine), family_(family) {}

  /** Visits each file once, from the top level down. @param mustYield  checked before each step; true ends the pass */
  void Run(const Rules& rules, const std::function<bool()>& mustYield);

 private:
  /** What this process has learned about a file. */
  struct FileState {
    /** A step of this pass wrote it, so its tombstones move on without another rest. */
    bool isMoving = false;
    bool isCut = false;
    /** The horizon at which a step wrote it. Versions that it kept then are not worth another rewrite. */
    uint64_t filteredAtMs = 0;
    /** The bytes that its range tombstones hide. */
    std::optional<uint64_t> rangeDeletedBytes;
    /** Its keys that have obsolete versions in any file, from a sample. */
    std::optional<uint64_t> obsoleteKeys;
    /** A step of it has met a damaged block. */
    bool isStuck = false;
    std::optional<SweepProgress> sweep;
    /** The horizons at which its current sweep and its last complete one began. */
    uint64_t sweepBeganAtMs = 0;
    uint64_t sweptAtMs = 0;
    /** The store skips keys whose region is changing. So sweeps repeat, ever more rarely, until one reports nothing. */
    uint64_t sweepAgainAt = UINT64_MAX;
    uint64_t sweepPauseSeconds = 0;
  };
  struct Dead;

  bool Visit(const StepPlanner& planner, size_t level, const TableFile& file, std::string* from);
  void Sweep(const TableFile& file);
  std::optional<CompactionStep> PlanMove(const StepPlanner& planner, size_t level, const TableFile& file);
  bool IsWorthMoving(const StepPlanner& planner, const CompactionStep& step);
  Dead DeadOf(const FileTree& tree, size_t level, const TableFile& file);
  uint64_t RangeDeletedBytes(const FileTree& tree, size_t level, const TableFile& file) const;
  bool IsWorthRewriting(const TableFile& file);
  bool IsWorthSweeping(const FileTree& tree, size_t level, const TableFile& file);
  bool MayFreeManyLongValues(const TableFile& file, double deadRows);
  bool HasRested(const TableFile& file, uint64_t seconds) const { return file.createdAt + seconds <= now_; }
  void ForgetReplacedFiles(const FileTree& tree);

  Engine* const engine_;
  const size_t family_;
  std::unordered_map<uint64_t, FileState> states_;
  Rules rules_;
  uint64_t now_ = 0;
  /** The listing at the start of the previous pass, and whether it is still current. */
  std::weak_ptr<const FileTree> lastTree_;
  bool isQuiet_ = false;
  /** A step has failed to write, as further ones would. */
  bool hasFailed_ = false;
  uint64_t lookupsLeft_ = 0;
  /** The files of CF default, listed when a pass over CF write first needs them. */
  std::shared_ptr<const FileTree> values_;
};

}  // namespace karst
