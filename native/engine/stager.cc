#include "stager.h"

#include <rocksdb/convenience.h>
#include <rocksdb/sst_file_writer.h>
#include <unistd.h>

#include <algorithm>
#include <utility>

#include "../common/args.h"
#include "../common/bytes.h"
#include "range.h"
#include "reads.h"
#include "write_batch.h"

namespace karst {
namespace {

using rocksdb::Slice;
using rocksdb::Status;

/** RocksDB leaves files of such names alone. */
const char* const kFilePrefix = "staged-";
/** Index and filter of a file are in memory until it ends, and a compaction takes it as a whole. */
constexpr uint64_t kFileBytesMax = 32 << 20;

/** Calls `visit(family, key, value)` for each row of a packed batch, until one fails. */
template <typename Visit>
Status ForEachRow(Slice rest, Visit visit) {
  while (!rest.empty()) {
    if (rest.size() < kBatchHeaderBytes) return Status::InvalidArgument("rows are not a packed batch");
    const uint8_t op = rest[0];
    const uint8_t family = rest[1];
    const uint64_t keyBytes = Load<uint32_t>(rest.data() + 4);
    const uint64_t valueBytes = Load<uint32_t>(rest.data() + 8);
    rest.remove_prefix(kBatchHeaderBytes);
    if (keyBytes + valueBytes > rest.size()) return Status::InvalidArgument("rows are not a packed batch");
    if (op != kPut || family > kFamilyWrite) return Status::InvalidArgument("an operation that is not a row");
    if (Status status = visit(family, Slice(rest.data(), keyBytes), Slice(rest.data() + keyBytes, valueBytes)); !status.ok()) return status;
    rest.remove_prefix(keyBytes + valueBytes);
  }
  return Status::OK();
}

/** The row caches stay valid, because a range tombstone has emptied the range, and another one precedes its next use. */
Status DropRowFiles(const Engine& engine, const Slice& start, const Slice& end) {
  WriteTracker::Writing written(*engine.writes());
  written.Range(start, end);
  const std::lock_guard<std::mutex> lock(engine.fileDeletionMutex());
  for (const int family : {kFamilyDefault, kFamilyWrite}) {
    Status status = rocksdb::DeleteFilesInRange(engine.db(), engine.Family(family), &start, end.empty() ? nullptr : &end, false);
    if (!status.ok()) return status;
  }
  return Status::OK();
}

Status SetBorders(const Engine& engine, const std::string& packed, size_t count) {
  std::vector<Slice> keys;
  if (!KeysOf(reinterpret_cast<const uint8_t*>(packed.data()), packed.size(), count, &keys).ok()) {
    return Status::InvalidArgument("the borders are not packed keys");
  }
  RegionBorders::Keys borders;
  borders.reserve(keys.size());
  for (const Slice& key : keys) borders.push_back(key.ToString());
  if (!std::is_sorted(borders.begin(), borders.end())) return Status::InvalidArgument("the borders are out of order");
  engine.borders().Set(std::move(borders));
  return Status::OK();
}

}  // namespace

/** The rows of one range. After a failure of Add or Seal everything fails alike. */
class StagedRows {
 public:
  StagedRows(Engine* engine, std::string start, std::string end) : engine_(engine), start_(std::move(start)), end_(std::move(end)) {}
  ~StagedRows() {
    writer_.reset();
    for (const auto& family : files_) {
      for (const std::string& path : family.external_files) unlink(path.c_str());
    }
  }

  Status Add(std::string batch) {
    if (isSealed_) return Status::InvalidArgument("the rows are sealed");
    if (status_.ok()) status_ = ForEachRow(batch, [this](int family, Slice key, Slice) { return Check(family, key); });
    if (!status_.ok()) return status_;
    if (held_.empty()) held_ = std::move(batch);
    else held_ += batch;
    if (files_.empty() && held_.size() <= engine_->Scaled(engine_->knobs().stagedBatchBytes)) return status_;
    return status_ = ForEachRow(std::exchange(held_, {}), [this](int family, Slice key, Slice value) { return Put(family, key, value); });
  }

  Status Seal() {
    if (status_.ok()) status_ = EndFile();
    isSealed_ = status_.ok();
    return status_;
  }

  Status Ingest() {
    if (!isSealed_) return Status::InvalidArgument("the rows are not sealed");
    if (!files_.empty()) return engine_->Ingest(files_, start_, end_);
    return held_.empty() ? Status::OK() : engine_->Write(reinterpret_cast<const uint8_t*>(held_.data()), held_.size(), true);
  }

 private:
  Status Check(int family, const Slice& key) {
    if (key.compare(start_) < 0 || (!end_.empty() && key.compare(end_) >= 0)) return Status::InvalidArgument("a row outside the range");
    if (family < lastFamily_ || (family == lastFamily_ && key.compare(lastKey_) <= 0)) return Status::InvalidArgument("rows out of order");
    lastFamily_ = family;
    lastKey_.assign(key.data(), key.size());
    return Status::OK();
  }

  Status Put(int cf, const Slice& key, const Slice& value) {
    rocksdb::ColumnFamilyHandle* family = engine_->Family(cf);
    if (writer_ == nullptr || files_.back().column_family != family || writer_->FileSize() >= engine_->Scaled(kFileBytesMax)) {
      if (Status status = EndFile(); !status.ok()) return status;
      if (Status status = BeginFile(family); !status.ok()) return status;
    }
    return writer_->Put(key, value);
  }

  Status BeginFile(rocksdb::ColumnFamilyHandle* family) {
    if (files_.empty() || files_.back().column_family != family) {
      rocksdb::IngestExternalFileArg& next = files_.emplace_back();
      next.column_family = family;
      next.options.move_files = true;
      next.options.write_global_seqno = false;
    }
    // The family's own options: the file gets its filter, and its notes on expiry and old versions.
    const rocksdb::Options options = engine_->db()->GetOptions(family);
    writer_ = std::make_unique<rocksdb::SstFileWriter>(rocksdb::EnvOptions(options), options, family, /*invalidate_page_cache=*/false);
    const std::string path = engine_->db()->GetName() + "/" + kFilePrefix + std::to_string(engine_->NextStagedFile());
    files_.back().external_files.push_back(path);
    return writer_->Open(path);
  }

  /** Syncs it. */
  Status EndFile() { return writer_ == nullptr ? Status::OK() : std::exchange(writer_, nullptr)->Finish(); }

  Engine* const engine_;
  const std::string start_;
  const std::string end_;
  int lastFamily_ = -1;
  std::string lastKey_;
  /** Rows that are in no file. */
  std::string held_;
  std::vector<rocksdb::IngestExternalFileArg> files_;
  std::unique_ptr<rocksdb::SstFileWriter> writer_;
  Status status_;
  bool isSealed_ = false;
};

void SweepStaged(const std::string& path) {
  std::vector<std::string> names;
  if (!rocksdb::Env::Default()->GetChildren(path, &names).ok()) return;
  for (const std::string& name : names) {
    const size_t numberAt = Slice(kFilePrefix).size();
    const bool isOurs = Slice(name).starts_with(kFilePrefix) && name.size() > numberAt &&
                        name.find_first_not_of("0123456789", numberAt) == std::string::npos;
    if (isOurs) unlink((path + "/" + name).c_str());
  }
}

Stager::Stager(Engine* engine) : engine_(engine) {}

Stager::~Stager() {
  Stop();
  completion_.Close();
}

bool Stager::Open(napi_env env, napi_value onDone) {
  return completion_.Open(
      env, onDone, "karst.stager", [this](napi_env turnEnv, napi_value callback) { Tell(turnEnv, callback); }, [this] { Stop(); });
}

void Stager::Add(Job job) {
  {
    const std::lock_guard<std::mutex> lock(mutex_);
    if (stopping_) return;
    jobs_.push_back(std::move(job));
  }
  if (!thread_.joinable()) thread_ = std::thread([this] { Loop(); });
  wake_.notify_one();
  untold_++;
  completion_.Hold(true);
}

void Stager::Loop() {
  std::unique_lock<std::mutex> lock(mutex_);
  for (;;) {
    wake_.wait(lock, [this] { return stopping_ || !jobs_.empty(); });
    if (stopping_) return;
    Job job = std::move(jobs_.front());
    jobs_.pop_front();
    lock.unlock();
    Failure failure;
    try {
      if (const Status status = Run(job); !status.ok()) failure = Failure::Of(status);
    } catch (const std::exception& error) {
      if (job.kind != Job::kDropDamaged) staged_.erase(job.id);
      failure = Failure::Of(Code::io, error.what());
    }
    lock.lock();
    done_.push_back(std::move(failure));
    lock.unlock();
    completion_.Signal();
    lock.lock();
  }
}

Status Stager::Run(Job& job) {
  if (job.kind == Job::kDropFiles) return DropRowFiles(*engine_, job.first, job.second);
  if (job.kind == Job::kBorders) return SetBorders(*engine_, job.first, job.id);
  if (job.kind == Job::kBaseLevel) return engine_->SetBaseLevel(job.id);
  if (job.kind == Job::kDropDamaged) {
    if (job.id >= kFamilies) return Status::InvalidArgument("unknown column family");
    return DropDamagedFiles(*engine_, engine_->families()[job.id], job.first, job.second);
  }
  if (job.kind == Job::kBegin) {
    staged_[job.id] = std::make_unique<StagedRows>(engine_, std::move(job.first), std::move(job.second));
    return Status::OK();
  }
  const auto found = staged_.find(job.id);
  if (found == staged_.end()) return Status::InvalidArgument("the rows are gone");
  if (job.kind == Job::kAdd) return found->second->Add(std::move(job.first));
  if (job.kind == Job::kSeal) return found->second->Seal();
  const Status status = job.kind == Job::kIngest ? found->second->Ingest() : Status::OK();
  if (status.ok()) staged_.erase(found);
  return status;
}

void Stager::Tell(napi_env env, napi_value callback) {
  std::vector<Failure> told;
  {
    const std::lock_guard<std::mutex> lock(mutex_);
    if (stopping_) return;
    told.swap(done_);
  }
  untold_ -= told.size();
  completion_.Hold(untold_ > 0);
  napi_value list = nullptr;
  napi_create_array_with_length(env, told.size(), &list);
  for (uint32_t i = 0; i < told.size(); i++) {
    if (!told[i].ok()) napi_set_element(env, list, i, MakeError(env, told[i]));
  }
  // Last: the callback may close the engine, and this stager with it.
  Completion::CallBack(env, callback, 1, &list);
}

void Stager::Stop() {
  {
    const std::lock_guard<std::mutex> lock(mutex_);
    stopping_ = true;
  }
  wake_.notify_all();
  if (thread_.joinable()) thread_.join();
  staged_.clear();
  completion_.Hold(false);
}

}  // namespace karst
