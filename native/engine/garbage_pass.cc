#include "garbage_pass.h"

#include <algorithm>
#include <ctime>
#include <utility>

#include "../mvcc/version_notes.h"
#include "../mvcc/version_sweep.h"
#include "range_tombstones.h"

namespace karst {
namespace {

/** A step is worth its cost if it may free one row in this many, or one byte in this many. */
constexpr uint64_t kDeadShare = 8;
/** Keys that the sweeps of one pass may look up. */
constexpr uint64_t kLookupsPerPass = 65536;
/** Below level 0, a file is swept if its rows take less than this fraction of the base file size. */
constexpr uint64_t kSweptFileShare = 8;

/** Entries and uncompressed bytes. */
struct RowTotals {
  double rows = 0;
  double bytes = 0;

  void Add(const TableFile& file) {
    if (file.properties == nullptr) return;
    rows += static_cast<double>(file.properties->num_entries);
    bytes += static_cast<double>(file.properties->raw_key_size + file.properties->raw_value_size);
  }
};

bool IsLargeShare(double part, double whole) { return part > 0 && part * kDeadShare >= whole; }

/**
 * Extends a move through the levels that can hold less than half of the versions that it hides. A stop there would leave
 * most of them, and the next move would read and write all its rows again. RocksDB adds the overlapping files of the levels on the way.
 */
CompactionStep ThroughThinLevels(const StepPlanner& planner, CompactionStep move, double obsoleteKeys) {
  RowTotals upper;
  RowTotals lower;
  for (const TableFile& file : move.upper) upper.Add(file);
  for (const TableFile& file : move.lower) lower.Add(file);
  uint64_t bytes = move.Bytes();
  std::string smallest = move.smallest;
  std::string largest = move.largest;
  for (size_t level = move.outputLevel + 1; level <= planner.tree().bottom() && 2 * lower.rows < obsoleteKeys; level++) {
    if (move.lower.empty()) break;
    smallest = std::min(smallest, move.lower.begin()->smallest);
    largest = std::max(largest, move.lower.end()[-1].largest);
    const FileRun files = planner.tree().Overlapping(level, smallest, largest);
    if (files.empty()) continue;
    for (const TableFile& file : files) lower.Add(file);
    bytes += files.Bytes();
    if (bytes > planner.bytesMax() || !IsLargeShare(obsoleteKeys, upper.rows + lower.rows)) break;
    move.outputLevel = level;
    move.lower = files;
  }
  return move;
}

}  // namespace

/** What moving files down may free. */
struct GarbagePass::Dead {
  double rows = 0;
  /** Further rows that are dead if every key of a file overwrites an older one. A sample decides that. */
  double unsampledRows = 0;
  double rangeBytes = 0;

  bool IsNothing() const { return rows + unsampledRows + rangeBytes == 0; }
};

void GarbagePass::Run(const Rules& rules, const std::function<bool()>& mustYield) {
  rules_ = rules;
  now_ = static_cast<uint64_t>(std::time(nullptr));
  lookupsLeft_ = kLookupsPerPass;
  values_ = nullptr;
  hasFailed_ = false;
  while (!mustYield() && StepPlanner(engine_, family_).PurgeSome().ok()) {
  }
  std::optional<StepPlanner> planner(std::in_place, engine_, family_);
  const std::shared_ptr<const FileTree> tree = engine_->files().Current(family_);
  isQuiet_ = std::exchange(lastTree_, tree).lock() == tree;
  if (!isQuiet_) ForgetReplacedFiles(*tree);
  std::string from;
  for (size_t level = 0; level <= planner->tree().bottom();) {
    bool hasChanged = false;
    for (const TableFile& file : planner->tree().levels[level]) {
      if (file.largest < from || file.properties == nullptr) continue;
      if (hasFailed_ || mustYield()) return;
      hasChanged = Visit(*planner, level, file, &from);
      if (hasChanged) break;
    }
    if (hasChanged) planner.emplace(engine_, family_);
    if (hasChanged && level > 0) continue;
    level++;
    from.clear();
  }
}

void GarbagePass::ForgetReplacedFiles(const FileTree& tree) {
  std::unordered_map<uint64_t, FileState> kept;
  for (const auto& level : tree.levels) {
    for (const TableFile& file : level) kept.insert(states_.extract(file.number));
  }
  states_ = std::move(kept);
}

/**
 * @param from  set to where the pass goes on in this level @returns whether it tried a step, which outdates the listing
 */
bool GarbagePass::Visit(const StepPlanner& planner, size_t level, const TableFile& file, std::string* from) {
  std::optional<CompactionStep> step = level < planner.tree().bottom() ? PlanMove(planner, level, file) : std::nullopt;
  const bool isMoving = step.has_value();
  if (!isMoving && level > 0 && IsWorthRewriting(file)) step = planner.Rewrite(level, {&file, &file + 1});
  if (!step.has_value() || states_[file.number].isStuck) {
    if (lookupsLeft_ > 0 && IsWorthSweeping(planner.tree(), level, file)) Sweep(file);
    return false;
  }
  std::vector<uint64_t> outputs;
  const bool isCut = isMoving && step->kind == CompactionStep::kRewrite;
  const rocksdb::Status status = planner.Run(*step, &outputs);
  states_[file.number].isStuck = status.IsCorruption();
  hasFailed_ = status.IsIOError();
  for (const uint64_t number : outputs) {
    FileState& state = states_[number];
    state.isMoving = isMoving;
    state.isCut = isCut;
    state.filteredAtMs = rules_.horizonMs;
  }
  // The pieces of a cut are visited next. After a failure, the next pass tries again.
  if (!isCut || !status.ok()) *from = step->largest + '\0';
  return true;
}

void GarbagePass::Sweep(const TableFile& file) {
  FileState& state = states_[file.number];
  if (!state.sweep.has_value()) {
    state.sweep.emplace();
    state.sweepBeganAtMs = rules_.horizonMs;
  }
  // Other failures are damage, which reads and compactions report.
  if (SweepObsoleteKeys(engine_, file, &*state.sweep, &lookupsLeft_).IsIncomplete()) {
    lookupsLeft_ = 0;
    return;
  }
  state.sweptAtMs = state.sweepBeganAtMs;
  state.sweepPauseSeconds = std::clamp<uint64_t>(2 * state.sweepPauseSeconds, rules_.versionRestSeconds + 1, uint64_t{1} << 33);
  state.sweepAgainAt = state.sweep->hasReported ? now_ + state.sweepPauseSeconds : UINT64_MAX;
  state.sweep.reset();
}

std::optional<CompactionStep> GarbagePass::PlanMove(const StepPlanner& planner, size_t level, const TableFile& file) {
  if (DeadOf(planner.tree(), level, file).IsNothing()) return std::nullopt;
  // Files that share keys move together. They are judged once, at the first of them that has dead rows.
  const TableFile* const first = planner.tree().Level(level).begin();
  for (const TableFile* one = &file; level > 0 && one != first && one[-1].largest >= one->smallest; --one) {
    if (!DeadOf(planner.tree(), level, one[-1]).IsNothing()) return std::nullopt;
  }
  CompactionStep move = planner.Move(level, {&file, &file + 1});
  // Neighbours above the same lower files share the cost of rewriting those.
  while (!move.lower.empty() && move.upper.end() != planner.tree().Level(level).end()) {
    const TableFile& next = *move.upper.end();
    if (next.largest > move.lower.end()[-1].largest || DeadOf(planner.tree(), level, next).IsNothing()) break;
    CompactionStep both = planner.Move(level, {&file, &next + 1});
    if (both.outputLevel != move.outputLevel || both.Bytes() > planner.bytesMax()) break;
    move = std::move(both);
  }
  const auto isCut = [this](const TableFile& one) { return states_[one.number].isCut; };
  if (planner.IsTooWide(move) && !std::all_of(move.upper.begin(), move.upper.end(), isCut)) {
    // A cut frees nothing by itself. At least one of its pieces must be worth a move into one lower file.
    move.lower.pastLast = move.lower.first + 1;
    return IsWorthMoving(planner, move) ? std::optional(planner.Cut(move)) : std::nullopt;
  }
  if (level > 0 && move.lower.Bytes() > 2 * planner.bytesMax()) return std::nullopt;
  if (!IsWorthMoving(planner, move)) return std::nullopt;
  uint64_t obsoleteKeys = 0;
  for (const TableFile& one : move.upper) obsoleteKeys += states_[one.number].obsoleteKeys.value_or(0);
  return ThroughThinLevels(planner, std::move(move), static_cast<double>(obsoleteKeys));
}

GarbagePass::Dead GarbagePass::DeadOf(const FileTree& tree, size_t level, const TableFile& file) {
  Dead dead;
  if (file.properties == nullptr) return dead;
  FileState& state = states_[file.number];
  const VersionNotes notes = VersionNotesOf(file);
  if (state.isMoving || engine_->files().ExistedAtOpen(file) || HasRested(file, rules_.tombstoneRestSeconds)) {
    const uint64_t points = file.properties->num_deletions - std::min(file.properties->num_deletions, file.properties->num_range_deletions);
    dead.rows += static_cast<double>(points - std::min(points, notes.counts.deletes));
    if (!state.rangeDeletedBytes.has_value()) state.rangeDeletedBytes = RangeDeletedBytes(tree, level, file);
    dead.rangeBytes = static_cast<double>(*state.rangeDeletedBytes);
  }
  if (!state.isMoving && !HasRested(file, rules_.versionRestSeconds)) return dead;
  dead.rows += static_cast<double>(notes.counts.deletes);
  if (family_ != kFamilyWrite) return dead;
  // Level 0 cannot be rewritten in place.
  if (level == 0) dead.rows += static_cast<double>(notes.counts.HiddenAt(rules_.horizonMs));
  if (state.obsoleteKeys.has_value()) dead.rows += static_cast<double>(*state.obsoleteKeys);
  else if (notes.counts.newestMs <= rules_.horizonMs) dead.unsampledRows = static_cast<double>(notes.counts.rows);
  return dead;
}

uint64_t GarbagePass::RangeDeletedBytes(const FileTree& tree, size_t level, const TableFile& file) const {
  std::vector<RangeTombstone> tombstones = RangeTombstonesOf(file);
  // A file of an older release does not list its tombstones. One step rewrites it with a list.
  if (tombstones.empty() && file.properties->num_range_deletions > 0) tombstones.push_back({file.smallest, file.largest, UINT64_MAX});
  uint64_t bytes = 0;
  for (const RangeTombstone& tombstone : tombstones) {
    uint64_t beneath = 0;
    tree.ForEachOverlapping(level == 0 ? 0 : level + 1, tombstone.start, tombstone.end, [&](const TableFile& other) {
      if (other.largestSequence < file.largestSequence || level > 0) beneath += other.bytes;
    });
    const rocksdb::Range range(tombstone.start, tombstone.end);
    uint64_t inRange = 0;
    engine_->db()->GetApproximateSizes(rocksdb::SizeApproximationOptions(), engine_->families()[family_], &range, 1, &inRange).PermitUncheckedError();
    bytes += std::min(beneath, inRange);
  }
  return bytes;
}

bool GarbagePass::IsWorthMoving(const StepPlanner& planner, const CompactionStep& step) {
  Dead sum;
  RowTotals cost;
  for (const TableFile& file : step.lower) cost.Add(file);
  for (const TableFile& file : step.upper) {
    cost.Add(file);
    const Dead dead = DeadOf(planner.tree(), step.level, file);
    sum = {sum.rows + dead.rows, sum.unsampledRows + dead.unsampledRows, sum.rangeBytes + dead.rangeBytes};
  }
  if (IsLargeShare(sum.rangeBytes, static_cast<double>(step.Bytes()))) return true;
  // A tombstone does not have the size of its row. Dead versions are assumed to be the largest of their range, and
  // dead raw rows to be of average size.
  RowTotals beneath;
  RowSizes sizes;
  planner.tree().ForEachOverlapping(step.level == 0 ? 0 : step.level + 1, step.smallest, step.largest, [&](const TableFile& file) {
    beneath.Add(file);
    sizes.Add(VersionNotesOf(file).sizes);
  });
  const auto isWorthIt = [&](double rows) {
    return IsLargeShare(rows, cost.rows) || IsLargeShare(std::max(sizes.Largest(rows), rows * beneath.bytes / std::max(1.0, beneath.rows)), cost.bytes);
  };
  if (isWorthIt(sum.rows)) return true;
  if (beneath.rows == 0 || !isWorthIt(sum.rows + sum.unsampledRows)) return false;
  for (const TableFile& file : step.upper) {
    if (DeadOf(planner.tree(), step.level, file).unsampledRows == 0) continue;
    uint64_t keys = 0;
    SampleObsoleteKeys(engine_, file, &keys).PermitUncheckedError();
    states_[file.number].obsoleteKeys = keys;
    sum.rows += static_cast<double>(keys);
  }
  return isWorthIt(sum.rows);
}

/** A compaction drops the hidden versions that keep no long value alive. Sweeps find the others. */
bool GarbagePass::IsWorthRewriting(const TableFile& file) {
  if (family_ != kFamilyWrite || !HasRested(file, rules_.versionRestSeconds)) return false;
  const VersionNotes notes = VersionNotesOf(file);
  if (notes.counts.hidden == 0) return false;
  const double due = notes.ShareHiddenBetween(states_[file.number].filteredAtMs, rules_.horizonMs);
  const auto droppable = static_cast<double>(notes.counts.hidden - std::min(notes.counts.hidden, notes.sizes.hiddenLong));
  if (IsLargeShare(due * droppable, static_cast<double>(notes.counts.rows))) return true;
  return droppable > 0 && IsLargeShare(due * static_cast<double>(notes.sizes.hiddenBytes), notes.sizes.Total());
}

bool GarbagePass::IsWorthSweeping(const FileTree& tree, size_t level, const TableFile& file) {
  if (family_ != kFamilyWrite || !HasRested(file, rules_.versionRestSeconds)) return false;
  const VersionNotes notes = VersionNotesOf(file);
  if (notes.counts.rows == 0 || (level == tree.bottom() && notes.counts.hidden == 0)) return false;
  const FileState& state = states_[file.number];
  if (state.sweep.has_value() || now_ >= state.sweepAgainAt) return true;
  const uint64_t sweptAtMs = state.sweptAtMs;
  if (sweptAtMs > notes.counts.newestMs || sweptAtMs == rules_.horizonMs) return false;
  const auto rows = static_cast<double>(notes.counts.rows);
  const double due = notes.ShareHiddenBetween(sweptAtMs, rules_.horizonMs);
  if (IsLargeShare(due * static_cast<double>(notes.counts.hidden), rows)) return true;
  if (MayFreeManyLongValues(file, due * static_cast<double>(notes.sizes.hiddenLong))) return true;
  if (level == tree.bottom() || notes.counts.newestMs > rules_.horizonMs) return false;
  // Its keys may hide versions in other files, which no property shows.
  bool hasOthers = false;
  tree.ForEachOverlapping(level, file.smallest, file.largest, [&](const TableFile& other) { hasOthers = hasOthers || &other != &file; });
  // All versions of the file's first and last key may lie just outside its bounds, so small files are always swept.
  const bool isSmall = notes.sizes.Total() * kSweptFileShare <= static_cast<double>(engine_->Scaled(kBaseFileBytes));
  if (isSmall || !hasOthers) return isSmall;
  // Under load, compactions soon bring a large file's versions together. A restart does not sweep such files again.
  return level == 0 || (isQuiet_ && !engine_->files().ExistedAtOpen(file)) || MayFreeManyLongValues(file, rows);
}

/**
 * A commit record does not have the size of its long value. Dead ones are assumed to be the largest of the file's
 * range.
 */
bool GarbagePass::MayFreeManyLongValues(const TableFile& file, double deadRows) {
  if (deadRows == 0) return false;
  if (values_ == nullptr) values_ = engine_->files().Current(kFamilyDefault);
  // A commit record and its long value have different timestamps.
  const auto keyOf = [](const std::string& row) { return row.substr(0, row.size() - std::min(row.size(), kTimestampBytes)); };
  RowSizes sizes;
  values_->ForEachOverlapping(0, keyOf(file.smallest), keyOf(file.largest) + std::string(kTimestampBytes, '\xff'),
                              [&](const TableFile& other) { sizes.Add(VersionNotesOf(other).sizes); });
  return IsLargeShare(sizes.Largest(deadRows), sizes.Total() + VersionNotesOf(file).sizes.Total());
}

}  // namespace karst
