#include "range_compaction.h"

#include <algorithm>
#include <utility>

#include "range_tombstones.h"

namespace karst {
namespace {

/** Whether a file of the last level was written by an earlier release, or with another compression than the family has now. */
bool HasOldLayout(const rocksdb::TableProperties& table, rocksdb::CompressionType compression) {
  if (compression == rocksdb::kDisableCompressionOption) return false;
  if (table.index_partitions == 0) return true;
  if (compression == rocksdb::kNoCompression) return table.compression_name != "NoCompression";
  return table.compression_name != (compression == rocksdb::kZSTD ? "ZSTD" : "LZ4");
}

}  // namespace

RangeCompaction::RangeCompaction(Engine* engine, size_t family, KeyRange range)
    : engine_(engine), family_(family), range_(std::move(range)) {
  const auto tree = engine->files().Current(family);
  for (const auto& level : tree->levels) {
    for (const TableFile& file : level) newestFile_ = std::max(newestFile_, file.number);
  }
}

rocksdb::Status RangeCompaction::Advance() {
  const StepPlanner planner(engine_, family_, range_);
  if (!isPurged_) {
    rocksdb::Status status = planner.PurgeSome();
    if (!status.IsNotFound()) return status;
    isPurged_ = true;
  }
  for (; level_ <= planner.tree().bottom(); level_++, from_.clear()) {
    const FileRun files = planner.tree().Level(level_);
    const TableFile* first = std::find_if(files.begin(), files.end(), [this](const TableFile& file) { return IsWanted(file); });
    if (first != files.end()) return level_ < planner.tree().bottom() ? MoveDown(planner, first) : RewriteBottom(planner, first);
  }
  isDone_ = true;
  return rocksdb::Status::OK();
}

bool RangeCompaction::IsWanted(const TableFile& file) const {
  if (file.largest < from_) return false;
  const auto isInFile = [&](const std::string& key) { return key >= file.smallest && key <= file.largest; };
  return range_.Overlaps(file) || (level_ < guardedLevel_ && std::any_of(guards_.begin(), guards_.end(), isInFile));
}

void RangeCompaction::Pass(const CompactionStep& step) {
  if (level_ == 0) level_++;
  else from_ = step.largest + '\0';
}

rocksdb::Status RangeCompaction::MoveDown(const StepPlanner& planner, const TableFile* first) {
  CompactionStep step = planner.Move(level_, {first, first + 1});
  // Take further files while no file of the output level lies between them.
  while (step.upper.end() != planner.tree().Level(level_).end() && IsWanted(*step.upper.end())) {
    const CompactionStep next = planner.Move(level_, {step.upper.end(), step.upper.end() + 1});
    const CompactionStep both = planner.Move(level_, {first, next.upper.end()});
    if (next.outputLevel != step.outputLevel || next.lower.begin() > step.lower.end()) break;
    if (both.outputLevel != step.outputLevel || both.Bytes() > planner.bytesMax() || planner.IsTooWide(both)) break;
    step = both;
  }
  const auto isCut = [this](const TableFile& file) { return cutFiles_.count(file.number) > 0; };
  const bool needsCut = planner.IsTooWide(step) && !std::all_of(step.upper.begin(), step.upper.end(), isCut);
  if (!needsCut && level_ > 0 && step.lower.Bytes() > planner.bytesMax()) {
    // A long range tombstone cannot be cut. Wait for the snapshots that keep the files beneath it from being purged.
    isPurged_ = CoveredFiles(planner.tree(), step.outputLevel, UINT64_MAX).empty();
    if (!isPurged_) return rocksdb::Status::Aborted();
    if (planner.BytesOutside(step) > planner.bytesMax()) return AddGuards(planner, step);
  }
  std::vector<uint64_t> outputs;
  rocksdb::Status status = planner.Run(needsCut ? planner.Cut(step) : step, &outputs);
  if (!status.ok()) return status;
  if (needsCut) cutFiles_.insert(outputs.begin(), outputs.end());
  if (!needsCut || level_ == 0) Pass(step);
  return status;
}

/**
 * A cut left the files wide, so their range tombstones have no guards. Writes some, and starts again to bring them
 * down.
 */
rocksdb::Status RangeCompaction::AddGuards(const StepPlanner& planner, const CompactionStep& move) {
  if (level_ <= guardedLevel_) {
    isComplete_ = false;
    Pass(move);
    return rocksdb::Status::OK();
  }
  guards_.clear();
  for (const TableFile& file : planner.tree().Level(level_)) {
    if (!range_.Overlaps(file)) continue;
    for (const RangeTombstone& tombstone : RangeTombstonesOf(file)) {
      for (std::string& guard : GuardKeys(planner.tree(), family_, tombstone.start)) guards_.push_back(std::move(guard));
    }
  }
  guardedLevel_ = std::exchange(level_, 0);
  from_.clear();
  rocksdb::WriteBatch batch;
  for (const std::string& guard : guards_) batch.Delete(engine_->families()[family_], guard).PermitUncheckedError();
  const rocksdb::Status status = engine_->WriteUncached(&batch, false);
  return status.ok() ? engine_->db()->Flush(rocksdb::FlushOptions(), engine_->families()) : status;
}

rocksdb::Status RangeCompaction::RewriteBottom(const StepPlanner& planner, const TableFile* first) {
  const rocksdb::CompressionType compression = engine_->db()->GetOptions(engine_->families()[family_]).bottommost_compression;
  // Only old versions, tombstones and an old layout are worth a rewrite, and not in a file that has just been written.
  const auto mayShrink = [&](const TableFile& file) {
    const bool hasTombstones = file.properties != nullptr && file.properties->num_deletions > 0;
    const bool isOld = file.properties != nullptr && HasOldLayout(*file.properties, compression);
    return file.number <= newestFile_ && (family_ == kFamilyWrite || hasTombstones || isOld);
  };
  const TableFile* const end = planner.tree().Level(level_).end();
  while (first != end && IsWanted(*first) && !mayShrink(*first)) ++first;
  FileRun files{first, first};
  for (uint64_t bytes = 0; files.end() != end && IsWanted(*files.end()) && mayShrink(*files.end()); ++files.pastLast) {
    bytes += files.end()->bytes;
    if (bytes > planner.bytesMax() / 2 && !files.empty()) break;
  }
  isDone_ = files.empty();
  if (isDone_) return rocksdb::Status::OK();
  const CompactionStep step = planner.Rewrite(level_, files);
  std::vector<uint64_t> outputs;
  rocksdb::Status status = planner.Run(step, &outputs);
  if (status.ok()) Pass(step);
  return status;
}

}  // namespace karst
