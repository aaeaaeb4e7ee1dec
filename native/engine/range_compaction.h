// Compacts one key range in bounded steps: level by level, and within a level in key order.
#pragma once
#include <cstdint>
#include <string>
#include <unordered_set>
#include <vector>

#include "compaction_step.h"

namespace karst {

class RangeCompaction {
 public:
  RangeCompaction(Engine* engine, size_t family, KeyRange range);

  /** Runs at most one step. After a status for which `IsBusy` holds, it may be called again. */
  rocksdb::Status Advance();
  bool isDone() const { return isDone_; }
  /** False if a file was left in place, because moving it would have rewritten too much outside the range. */
  bool isComplete() const { return isComplete_; }

 private:
  bool IsWanted(const TableFile& file) const;
  rocksdb::Status MoveDown(const StepPlanner& planner, const TableFile* first);
  rocksdb::Status RewriteBottom(const StepPlanner& planner, const TableFile* first);
  rocksdb::Status AddGuards(const StepPlanner& planner, const CompactionStep& move);
  void Pass(const CompactionStep& step);

  Engine* const engine_;
  const size_t family_;
  const KeyRange range_;
  /** Files with a higher number were written after the compaction began. */
  uint64_t newestFile_ = 0;
  bool isPurged_ = false;
  size_t level_ = 0;
  /** Files of `level_` that end below this key are done. */
  std::string from_;
  /** The outputs of cuts, which another cut would not make narrower. */
  std::unordered_set<uint64_t> cutFiles_;
  /** Guards that move down to `guardedLevel_`, where a file lacked them. */
  std::vector<std::string> guards_;
  size_t guardedLevel_ = 0;
  bool isDone_ = false;
  bool isComplete_ = true;
};

}  // namespace karst
