#include "compactor.h"

#include <rocksdb/metadata.h>
#include <rocksdb/options.h>

#include <algorithm>
#include <ctime>
#include <utility>

#include "../mvcc/versions.h"

namespace karst {
namespace {
constexpr size_t kJobsMax = 256;
/** Files in a row of one family. Then others have their turn. */
constexpr int kTidyMax = 8;
/** A range is given up after its files have been busy for a minute. */
constexpr int kBusyTriesMax = 600;
constexpr std::chrono::milliseconds kBusyPause{100};
/** Of one level below 0, in one CompactFiles call. Automatic compactions get their turn between calls. */
constexpr size_t kInputFilesMax = 4;

/** The size that automatic compactions give the files of a level this large. It grows from the third level in use on. */
uint64_t FileBytesFor(const rocksdb::Options& options, uint64_t levelBytes) {
  uint64_t fileBytes = options.target_file_size_base;
  const auto growth = static_cast<uint64_t>(options.max_bytes_for_level_multiplier);
  for (uint64_t bytes = options.max_bytes_for_level_base * growth; bytes < levelBytes; bytes *= growth) {
    fileBytes *= static_cast<uint64_t>(options.target_file_size_multiplier);
  }
  return fileBytes;
}
}

/** A range moves down level by level, and within a level in key order. */
struct Compactor::Progress {
  size_t level = 0;
  /** Files of `level` that begin below this key are done. */
  std::string from;
  /** Files with a higher number were written after the job began. */
  uint64_t newestFile = 0;
  bool isDone = false;
};

bool Compactor::Add(int32_t cf, std::string start, std::string end) {
  {
    const std::lock_guard<std::mutex> lock(mutex_);
    needsFlush_ = true;
    const auto same = [&](const Job& job) { return job.cf == cf && job.start == start && job.end == end; };
    if (std::any_of(jobs_.begin(), jobs_.end(), same)) return true;
    if (stopping_ || jobs_.size() >= kJobsMax) return false;
    jobs_.push_back({cf, std::move(start), std::move(end)});
  }
  if (!thread_.joinable()) thread_ = std::thread([this] { Loop(); });
  wake_.notify_one();
  return true;
}

Compactor::Counts Compactor::counts() {
  const std::lock_guard<std::mutex> lock(mutex_);
  return {jobs_.size() + (isRunningJob_ ? 1 : 0), failedJobs_};
}

void Compactor::Loop() {
  std::unique_lock<std::mutex> lock(mutex_);
  for (;;) {
    wake_.wait(lock, [this] { return stopping_ || isTidying_ || !jobs_.empty(); });
    if (stopping_) return;
    if (jobs_.empty()) {
      lock.unlock();
      TidyUp();
      lock.lock();
      isTidying_ = false;
      continue;
    }
    const Job job = std::move(jobs_.front());
    jobs_.pop_front();
    isRunningJob_ = true;
    const bool needsFlush = std::exchange(needsFlush_, false);
    lock.unlock();
    // Nobody waits for the result. A failed disk shows in the next write.
    if (needsFlush) engine_->db()->Flush(rocksdb::FlushOptions(), engine_->families()).PermitUncheckedError();
    const bool isDone = Compact(job.cf, job.start, job.end);
    lock.lock();
    isRunningJob_ = false;
    if (!isDone) failedJobs_++;
  }
}

bool Compactor::Compact(int32_t cf, const std::string& first, const std::string& last) {
  Progress progress;
  std::vector<rocksdb::LiveFileMetaData> live;
  engine_->db()->GetLiveFilesMetaData(&live);
  for (const auto& file : live) progress.newestFile = std::max(progress.newestFile, file.file_number);
  for (int busy = 0; !progress.isDone;) {
    if (stopping_) return false;
    const rocksdb::Status status = CompactNextFiles(engine_->Family(cf), first, last, &progress);
    if (status.ok()) {
      busy = 0;
      continue;
    }
    // Aborted: another compaction has one of the files. InvalidArgument: it has replaced one since they were listed.
    // Paused: dropFiles is deleting files of level 0.
    if ((!status.IsAborted() && !status.IsInvalidArgument() && !status.IsManualCompactionPaused()) || ++busy == kBusyTriesMax) return false;
    std::unique_lock<std::mutex> lock(mutex_);
    wake_.wait_for(lock, kBusyPause, [this] { return stopping_.load(); });
  }
  return true;
}

rocksdb::Status Compactor::CompactNextFiles(rocksdb::ColumnFamilyHandle* family, const std::string& first, const std::string& last,
                                            Progress* progress) {
  rocksdb::DB* db = engine_->db();
  rocksdb::ColumnFamilyMetaData tree;
  db->GetColumnFamilyMetaData(family, &tree);
  const size_t level = progress->level;
  const size_t bottom = tree.levels.size() - 1;
  rocksdb::TablePropertiesCollection tables;
  if (level == bottom) db->GetPropertiesOfAllTables(family, &tables).PermitUncheckedError();
  std::vector<std::string> inputs;
  std::string from;
  for (const rocksdb::SstFileMetaData& file : tree.levels[level].files) {
    if (file.largestkey < first || (!last.empty() && file.smallestkey > last) || file.smallestkey < progress->from) continue;
    // In the last level, only old versions and tombstones are worth a rewrite, and not in a file that has just been written.
    const auto table = tables.find(file.db_path + file.name);
    const bool mayShrink = family == engine_->Family(kFamilyWrite) || (table != tables.end() && table->second->num_deletions > 0);
    if (level == bottom && (!mayShrink || file.file_number > progress->newestFile)) {
      if (inputs.empty()) continue;
      break;
    }
    inputs.push_back(file.db_path + file.name);
    from = std::max(file.largestkey, file.smallestkey + '\0');
    if (level > 0 && inputs.size() == kInputFilesMax) break;
  }
  if (inputs.empty()) {
    progress->isDone = progress->level++ == bottom;
    progress->from.clear();
    return rocksdb::Status::OK();
  }
  // An automatic compaction of level 0 is due, and goes first. If it found its output level busy, it would compact within level 0.
  const rocksdb::Options familyOptions = db->GetOptions(family);
  if (level > 0 && tree.levels[0].files.size() >= static_cast<size_t>(familyOptions.level0_file_num_compaction_trigger)) {
    return rocksdb::Status::Aborted();
  }
  size_t output = std::min(level + 1, bottom);
  while (output < bottom && tree.levels[output].files.empty()) output++;
  rocksdb::CompactionOptions options;
  options.compression = rocksdb::kDisableCompressionOption;  // as the family's options say for the level
  options.output_file_size_limit = FileBytesFor(familyOptions, tree.levels[output].size);
  rocksdb::Status status;
  rocksdb::CompactionJobInfo job;
  // A compaction lowers the priority of its thread for good. This one keeps its own, because its flushes hold up writers.
  std::thread([&] { status = db->CompactFiles(options, family, inputs, static_cast<int>(output), -1, nullptr, &job); }).join();
  // CompactFiles does not notify listeners.
  engine_->counters().OnCompactionCompleted(db, job);
  if (status.IsCorruption()) engine_->damage().LookThroughFiles(db, job.input_files);
  if (!status.ok()) return status;
  if (level == 0) progress->level++;
  else progress->from = from;
  return status;
}

bool Compactor::Tidy(uint64_t horizonMs, uint64_t restSeconds) {
  {
    const std::lock_guard<std::mutex> lock(mutex_);
    if (stopping_ || isTidying_) return false;
    isTidying_ = true;
    horizonMs_ = horizonMs;
    restSeconds_ = restSeconds;
  }
  if (!thread_.joinable()) thread_ = std::thread([this] { Loop(); });
  wake_.notify_one();
  return true;
}

/** What a compaction writes is young: so each file has its turn once, whatever it still holds. */
void Compactor::TidyUp() {
  const uint64_t bornBefore = static_cast<uint64_t>(std::time(nullptr)) - restSeconds_;
  for (const size_t family : {kFamilyWrite, kFamilyDefault}) {
    KeyRange range;
    for (int i = 0; i < kTidyMax && !stopping_ && FindUntidy(*engine_, family, horizonMs_, bornBefore, &range); i++) {
      if (!Compact(static_cast<int32_t>(family), range.start, range.end)) break;
    }
  }
}

void Compactor::Stop() {
  {
    const std::lock_guard<std::mutex> lock(mutex_);
    stopping_ = true;
  }
  wake_.notify_all();
  if (thread_.joinable()) thread_.join();
}

}  // namespace karst
