#include "compaction_step.h"

#include <rocksdb/options.h>

#include <algorithm>
#include <thread>
#include <utility>

#include "range_tombstones.h"

namespace karst {
namespace {

/** An output is cut where its keys skip this fraction of the base file size in a deeper level, as RocksDB does. */
constexpr uint64_t kSkippedFileShare = 8;
/** Level 0 merges directly with up to this many files of the base size. */
constexpr uint64_t kDirectMergeFiles = 2;
/** A purge opens each file and reads its first block. */
constexpr ptrdiff_t kPurgeFilesMax = 64;

struct RunningStep {
  const CompactionStep& step;
  const KeyRange& range;
  /** The files that the outputs will be merged with next. */
  FileRun next;
  uint64_t skippedBytesMax;
  uint64_t overlapBytesMax;
};

/** Without subcompactions, CompactFiles creates its partitioner and its filter on the calling thread. */
thread_local const RunningStep* runningStep = nullptr;

class StepPartitioner : public rocksdb::SstPartitioner {
 public:
  explicit StepPartitioner(const RunningStep& running) : running_(running), ahead_(running.next.begin()) {}
  const char* Name() const override { return "karst.StepPartitioner"; }
  bool CanDoTrivialMove(const rocksdb::Slice& /*smallest*/, const rocksdb::Slice& /*largest*/) override { return true; }

  rocksdb::PartitionerResult ShouldPartition(const rocksdb::PartitionerRequest& request) override {
    const rocksdb::Slice& previous = *request.prev_user_key;
    const rocksdb::Slice& key = *request.current_user_key;
    const bool isNewOutput = request.current_output_file_size < std::exchange(outputBytes_, request.current_output_file_size);
    if (isNewOutput) overlapBytes_ = 0;
    uint64_t skippedBytes = 0;
    for (; ahead_ != running_.next.end() && key.compare(ahead_->largest) > 0; ++ahead_) {
      if (previous.compare(ahead_->largest) <= 0) overlapBytes_ += ahead_->bytes;
      if (previous.compare(ahead_->smallest) < 0) skippedBytes += ahead_->bytes;
    }
    const auto crosses = [&](const std::string& bound) { return previous.compare(bound) < 0 && key.compare(bound) >= 0; };
    const bool isCut = skippedBytes > running_.skippedBytesMax || overlapBytes_ > running_.overlapBytesMax ||
                       crosses(running_.range.start) || crosses(running_.range.end);
    if (isCut) overlapBytes_ = 0;
    return isCut ? rocksdb::kRequired : rocksdb::kNotRequired;
  }

 private:
  const RunningStep& running_;
  /** The first file of `next` that the keys have not passed. */
  const TableFile* ahead_;
  uint64_t overlapBytes_ = 0;
  uint64_t outputBytes_ = 0;
};

class StepPartitionerFactory : public rocksdb::SstPartitionerFactory {
 public:
  const char* Name() const override { return "karst.StepPartitioner"; }
  std::unique_ptr<rocksdb::SstPartitioner> CreatePartitioner(const rocksdb::SstPartitioner::Context& /*context*/) const override {
    if (runningStep == nullptr || runningStep->next.empty()) return nullptr;
    return std::make_unique<StepPartitioner>(*runningStep);
  }
};

/** Skips the keys of the purged files. It keeps those of any file that has arrived between them since the listing. */
class PurgeFilter : public rocksdb::CompactionFilter {
 public:
  explicit PurgeFilter(FileRun files) : files_(files) {}
  const char* Name() const override { return "karst.PurgeFilter"; }

  Decision FilterV2(int /*level*/, const rocksdb::Slice& key, ValueType /*type*/, const rocksdb::Slice& /*value*/,
                    std::string* /*newValue*/, std::string* skipUntil) const override {
    const auto isBefore = [&](const TableFile& file) { return key.compare(file.largest) > 0; };
    const TableFile* file = std::partition_point(files_.begin(), files_.end(), isBefore);
    if (file == files_.end() || key.compare(file->smallest) < 0) return Decision::kKeep;
    *skipUntil = file->largest + '\0';
    return Decision::kRemoveAndSkipUntil;
  }

 private:
  const FileRun files_;
};

class PurgeFilterFactory : public rocksdb::CompactionFilterFactory {
 public:
  explicit PurgeFilterFactory(std::shared_ptr<rocksdb::CompactionFilterFactory> others) : others_(std::move(others)) {}
  const char* Name() const override { return "karst.PurgeFilter"; }
  std::unique_ptr<rocksdb::CompactionFilter> CreateCompactionFilter(const rocksdb::CompactionFilter::Context& context) override {
    if (runningStep != nullptr && runningStep->step.kind == CompactionStep::kPurge) {
      return std::make_unique<PurgeFilter>(runningStep->step.upper);
    }
    return others_ == nullptr ? nullptr : others_->CreateCompactionFilter(context);
  }

 private:
  const std::shared_ptr<rocksdb::CompactionFilterFactory> others_;
};

/**
 * The size that automatic compactions give the files of a level this large. It grows from the third level in use on.
 */
uint64_t FileBytesFor(const rocksdb::Options& options, uint64_t levelBytes) {
  uint64_t fileBytes = options.target_file_size_base;
  const auto growth = static_cast<uint64_t>(options.max_bytes_for_level_multiplier);
  for (uint64_t bytes = options.max_bytes_for_level_base * growth; bytes < levelBytes; bytes *= growth) {
    fileBytes *= static_cast<uint64_t>(options.target_file_size_multiplier);
  }
  return fileBytes;
}

FileRun WithTouchingNeighbours(FileRun files, FileRun level) {
  if (files.empty()) return files;
  while (files.first != level.begin() && files.first[-1].largest >= files.first->smallest) --files.first;
  while (files.pastLast != level.end() && files.pastLast[-1].largest >= files.pastLast->smallest) ++files.pastLast;
  return files;
}

/** The first level below `level` that overlaps [smallest, largest], or else the last level. */
size_t NextOverlappedLevel(const FileTree& tree, size_t level, const std::string& smallest, const std::string& largest) {
  size_t next = std::min(level + 1, tree.bottom());
  while (next < tree.bottom() && tree.Overlapping(next, smallest, largest).empty()) next++;
  return next;
}

/** Every snapshot, now and later, sees the writes up to this sequence number. */
uint64_t SequenceSeenByAll(rocksdb::DB* db) {
  uint64_t oldest = 0;
  uint64_t snapshots = 1;
  const uint64_t latest = db->GetLatestSequenceNumber();
  db->GetIntProperty(rocksdb::DB::Properties::kOldestSnapshotSequence, &oldest);
  if (oldest == 0) db->GetIntProperty(rocksdb::DB::Properties::kNumSnapshots, &snapshots);
  return snapshots == 0 ? latest : oldest;
}

}  // namespace

StepPlanner::StepPlanner(Engine* engine, size_t family, KeyRange range)
    : engine_(engine), family_(family), range_(std::move(range)), tree_(engine->files().Current(family)) {}

uint64_t StepPlanner::bytesMax() const { return engine_->Scaled(kCompactionBytesMax); }

CompactionStep StepPlanner::Rewrite(size_t level, FileRun files) const {
  CompactionStep step;
  step.kind = CompactionStep::kRewrite;
  step.level = step.outputLevel = level;
  step.upper = level == 0 ? FileRun{files.begin(), tree_->Level(0).end()} : WithTouchingNeighbours(files, tree_->Level(level));
  step.smallest = step.upper.begin()->smallest;
  for (const TableFile& file : step.upper) {
    if (file.smallest < step.smallest) step.smallest = file.smallest;
    if (file.largest > step.largest) step.largest = file.largest;
  }
  return step;
}

CompactionStep StepPlanner::Move(size_t level, FileRun files) const {
  CompactionStep step = Rewrite(level, files);
  step.kind = CompactionStep::kMove;
  step.outputLevel = NextOverlappedLevel(*tree_, level, step.smallest, step.largest);
  step.lower = WithTouchingNeighbours(tree_->Overlapping(step.outputLevel, step.smallest, step.largest), tree_->Level(step.outputLevel));
  return step;
}

uint64_t StepPlanner::BytesOutside(const CompactionStep& move) const {
  uint64_t bytes = 0;
  for (const TableFile& file : move.lower) bytes += range_.Overlaps(file) ? 0 : file.bytes;
  return bytes;
}

bool StepPlanner::IsTooWide(const CompactionStep& move) const {
  const uint64_t lowerBytes = move.lower.Bytes();
  if (move.level > 0) return lowerBytes > bytesMax() || BytesOutside(move) > move.upper.Bytes();
  // RocksDB 7.8 can misorder level 0 if it is rewritten in place, so its files need a free level above their output.
  if (move.outputLevel == 1) return false;
  if (lowerBytes > bytesMax()) return true;
  // All later writes pass through the highest level in use. So a new one is begun only above the last level.
  bool isInUse = move.outputLevel == tree_->bottom();
  for (size_t level = 1; level < move.outputLevel; level++) isInUse = isInUse || !tree_->levels[level].empty();
  return isInUse && lowerBytes > kDirectMergeFiles * engine_->Scaled(kBaseFileBytes);
}

CompactionStep StepPlanner::Cut(const CompactionStep& move) const {
  CompactionStep step = Rewrite(move.level, move.upper);
  if (move.level == 0) step.outputLevel = move.outputLevel - 1;
  return step;
}

rocksdb::Status StepPlanner::Run(const CompactionStep& step, std::vector<uint64_t>* outputs) const {
  rocksdb::DB* db = engine_->db();
  rocksdb::ColumnFamilyHandle* family = engine_->families()[family_];
  const rocksdb::Options familyOptions = db->GetOptions(family);
  // An automatic compaction of level 0 is due, and goes first. If it found its output level busy, it would compact
  // within level 0.
  if (step.level > 0 && tree_->levels[0].size() >= static_cast<size_t>(familyOptions.level0_file_num_compaction_trigger)) {
    return rocksdb::Status::Aborted();
  }
  RunningStep running{step, range_, {}, engine_->Scaled(kBaseFileBytes) / kSkippedFileShare, bytesMax() / 2};
  if (step.outputLevel < tree_->bottom()) {
    const std::string& smallest = step.lower.empty() ? step.smallest : std::min(step.smallest, step.lower.begin()->smallest);
    const std::string& largest = step.lower.empty() ? step.largest : std::max(step.largest, step.lower.end()[-1].largest);
    running.next = tree_->Overlapping(NextOverlappedLevel(*tree_, step.outputLevel, smallest, largest), smallest, largest);
  }
  std::vector<std::string> inputs;
  for (const TableFile& file : step.upper) inputs.push_back(file.path);
  rocksdb::CompactionOptions options;
  // The family's options decide by level, but RocksDB asserts that it is one of those in use.
  const bool isCutOfLevel0 = step.level == 0 && step.kind == CompactionStep::kRewrite;
  options.compression = isCutOfLevel0 ? rocksdb::kNoCompression : rocksdb::kDisableCompressionOption;
  options.output_file_size_limit = FileBytesFor(familyOptions, tree_->Level(step.outputLevel).Bytes());
  options.max_subcompactions = 1;
  rocksdb::Status status;
  rocksdb::CompactionJobInfo job;
  // A compaction lowers the priority of its thread for good. The caller keeps its own, because its flushes hold up
  // writers.
  std::thread([&] {
    runningStep = &running;
    status = db->CompactFiles(options, family, inputs, static_cast<int>(step.outputLevel), -1, nullptr, &job);
    runningStep = nullptr;
  }).join();
  // CompactFiles does not notify listeners.
  if (status.IsCorruption()) engine_->damage().LookThroughFiles(db, job.input_files);
  if (!status.ok()) return status;
  if (step.kind != CompactionStep::kPurge) engine_->counters().OnCompactionCompleted(db, job);
  for (const rocksdb::CompactionFileInfo& file : job.output_file_infos) outputs->push_back(file.file_number);
  return status;
}

rocksdb::Status StepPlanner::PurgeSome() const {
  const uint64_t sequenceMax = SequenceSeenByAll(engine_->db());
  const auto isDamaged = [this](const TableFile* file) { return engine_->damage().IsDamaged(file->path.substr(file->path.rfind('/'))); };
  for (size_t level = tree_->bottom(); level > 0; level--) {
    FileRun run;
    for (const TableFile* file : CoveredFiles(*tree_, level, sequenceMax)) {
      if (isDamaged(file)) continue;
      if (run.empty()) run = {file, file};
      if (file != run.end() || run.end() - run.begin() == kPurgeFilesMax) break;
      ++run.pastLast;
    }
    if (run.empty()) continue;
    CompactionStep step = Rewrite(level, run);
    step.kind = CompactionStep::kPurge;
    std::vector<uint64_t> outputs;
    return Run(step, &outputs);
  }
  return rocksdb::Status::NotFound();
}

bool IsBusy(const rocksdb::Status& status) {
  // Aborted: another compaction has one of the files. InvalidArgument: it has replaced one since they were listed.
  // Paused: dropFiles is deleting files of level 0.
  return status.IsAborted() || status.IsInvalidArgument() || status.IsManualCompactionPaused();
}

std::shared_ptr<rocksdb::SstPartitionerFactory> NewStepPartitionerFactory() { return std::make_shared<StepPartitionerFactory>(); }

std::shared_ptr<rocksdb::CompactionFilterFactory> NewPurgeFilterFactory(std::shared_ptr<rocksdb::CompactionFilterFactory> others) {
  return std::make_shared<PurgeFilterFactory>(std::move(others));
}

}  // namespace karst
