// The threads that write, read and ingest staged files, and their functions for JS. LAYOUT.md lists the fields of each job.
#include <condition_variable>
#include <deque>
#include <map>
#include <mutex>
#include <stdexcept>
#include <thread>
#include <utility>

#include "../common/args.h"
#include "../common/bytes.h"
#include "../common/completion.h"
#include "../common/modules.h"
#include "../common/thread_priority.h"
#include "backup_file.h"
#include "part_check.h"
#include "row_files.h"
#include "tikv_file.h"
#include "write_batches.h"

namespace karst::ingest {
namespace {

using rocksdb::Status;

struct Job {
  enum Kind : uint8_t { kAdd = 0, kConvert = 1, kSeal = 2, kDiscard = 3, kRead = 4, kIngest = 5, kAddBatches = 6, kAddBackup = 7, kCheck = 8 };
  int32_t number = 0;
  int32_t kind = kAdd;
  Fields fields;
  Failure failure;

  uint64_t NumberAt(size_t field, size_t index) const {
    const std::string& numbers = fields.at(field);
    return numbers.size() < (index + 1) * sizeof(uint64_t) ? 0 : Load<uint64_t>(numbers.data() + index * sizeof(uint64_t));
  }
  Part PartAt(size_t field) const {
    const std::string& part = fields.at(field);
    return {static_cast<RowKind>(static_cast<uint8_t>(part.at(0)) % kRowKinds), part.substr(1)};
  }
};

/** `Thread` in src/engine/rocks-ingest-files.ts assigns the threads. */
constexpr size_t kThreads = 7;
/** A region's writes wait for the first threads. The others give way to everything that a client waits for. */
constexpr size_t kForegroundThreads = 2;

/** Each thread runs its jobs in order. All jobs of one file must go to the same thread. */
class FileThreads {
 public:
  FileThreads() = default;
  FileThreads(const FileThreads&) = delete;
  ~FileThreads() { Close(); }

  Failure Open(napi_env env, const std::string& path, napi_value onDone) {
    EngineOptions options;
    options.path = path;
    if (Failure failure = EngineRegistry::Get().Attach(options, &engine_, &path_); !failure.ok()) return failure;
    const auto deliver = [this](napi_env turnEnv, napi_value callback) { Deliver(turnEnv, callback); };
    if (completion_.Open(env, onDone, "karst.ingest", deliver, [this] { Stop(); })) return {};
    return Failure::Of(Code::invalid, "no function for the results");
  }

  void Add(size_t thread, Job job) {
    if (isStopping_) return;
    Worker& worker = workers_[thread];
    {
      const std::lock_guard<std::mutex> lock(mutex_);
      worker.jobs.push_back(std::move(job));
    }
    if (!worker.thread.joinable()) worker.thread = std::thread([this, thread] { Loop(thread); });
    worker.wake.notify_one();
    pending_++;
    completion_.Hold(true);
  }

  /** Pending jobs are never completed. Idempotent. */
  void Close() {
    Stop();
    completion_.Close();
  }

 private:
  struct Worker {
    std::deque<Job> jobs;
    std::condition_variable wake;
    /** By their stem. nullptr: it has failed, and waits to be discarded. */
    std::map<std::string, std::unique_ptr<RowFileWriter>> writers;
    std::thread thread;
  };

  void Stop() {
    {
      const std::lock_guard<std::mutex> lock(mutex_);
      isStopping_ = true;
    }
    for (Worker& worker : workers_) {
      worker.wake.notify_one();
      if (worker.thread.joinable()) worker.thread.join();
      worker.writers.clear();
    }
    if (std::exchange(engine_, nullptr) != nullptr) EngineRegistry::Get().Detach(path_, [](bool) {});
  }

  void Loop(size_t thread) {
    if (thread >= kForegroundThreads) LowerThreadPriority();
    Worker& worker = workers_[thread];
    for (;;) {
      std::unique_lock<std::mutex> lock(mutex_);
      worker.wake.wait(lock, [&] { return isStopping_ || !worker.jobs.empty(); });
      if (isStopping_) return;
      Job job = std::move(worker.jobs.front());
      worker.jobs.pop_front();
      lock.unlock();
      Fields result;
      try {
        if (const Status status = Run(worker, job, &result); !status.ok()) job.failure = Failure::Of(status);
      } catch (const std::length_error& error) {
        job.failure = Failure::Of(Code::invalid, error.what());
      } catch (const std::exception& error) {
        job.failure = Failure::Of(Code::io, error.what());
      }
      job.fields = std::move(result);
      lock.lock();
      done_.push_back(std::move(job));
      lock.unlock();
      completion_.Signal();
    }
  }

  Status Run(Worker& worker, const Job& job, Fields* result) {
    if (job.kind == Job::kRead) {
      result->resize(2);
      return ReadPart(engine_, job.PartAt(0), job.fields.at(1), job.NumberAt(2, 0), &result->front(), &result->back());
    }
    if (job.kind == Job::kCheck) return CheckPart(engine_, job.PartAt(0), job.NumberAt(1, 0));
    if (job.kind == Job::kIngest) {
      std::vector<Part> parts;
      for (size_t at = 3; at < job.fields.size(); at++) parts.push_back(job.PartAt(at));
      return IngestParts(engine_, parts, job.NumberAt(2, 0), job.fields[0], job.fields[1]);
    }
    const auto [found, isNew] = worker.writers.try_emplace(job.fields.at(0));
    // Taken out, so that any failure destroys it.
    std::unique_ptr<RowFileWriter> writer = isNew ? std::make_unique<RowFileWriter>(engine_, found->first) : std::move(found->second);
    if (job.kind == Job::kSeal || job.kind == Job::kDiscard) worker.writers.erase(found);
    if (job.kind == Job::kDiscard) return Status::OK();
    if (writer == nullptr) return Status::InvalidArgument("an earlier write to the file has failed");
    if (job.kind == Job::kSeal) return writer->Seal(result);
    Status status = AddRows(job, writer.get(), result);
    if (status.ok()) found->second = std::move(writer);
    return status;
  }

  Status AddRows(const Job& job, RowFileWriter* writer, Fields* result) const {
    const Fields& fields = job.fields;
    if (job.kind == Job::kAdd) return writer->AddBatch(fields.at(1));
    if (job.kind == Job::kConvert || job.kind == Job::kAddBackup) return Convert(job, writer, result);
    const RowRules rules = RulesOf(job);
    const KeyLayout layout{fields.at(2), job.NumberAt(1, 2) != 0};
    WrittenRows written;
    uint64_t neededBytes = writer->bytes();
    for (size_t at = 3; at < fields.size(); at++) neededBytes += RecordBytesMax(fields[at], layout);
    const bool fits = neededBytes <= job.NumberAt(1, 3);
    for (size_t at = 3; fits && at < fields.size(); at++) {
      if (Status status = AddWriteBatch(fields[at], layout, rules, writer, &written); !status.ok()) return status;
    }
    const std::array<uint64_t, 4> numbers{written.rows, written.bytes, writer->bytes(), fits ? 0 : neededBytes};
    result->emplace_back(reinterpret_cast<const char*>(numbers.data()), sizeof numbers);
    return Status::OK();
  }

  /** Runs one step of a conversion. */
  Status Convert(const Job& job, RowFileWriter* writer, Fields* result) const {
    const Fields& fields = job.fields;
    ConversionStep step;
    Status status;
    if (job.kind == Job::kConvert) {
      step.bytesMax = job.NumberAt(10, 6);
      status = ConvertTikvFile(TikvFileOf(job), isStopping_, writer, &step, result);
    } else {
      step.bytesMax = job.NumberAt(1, 3);
      const BackupFile file{fields.at(2), fields.at(3), fields.at(4), fields.at(5), job.NumberAt(1, 2), job.NumberAt(1, 4)};
      status = AddBackupFile(file, RulesOf(job), isStopping_, writer, &step, &result->emplace_back());
    }
    const std::array<uint64_t, 2> numbers{writer->bytes(), step.neededBytes};
    result->push_back(step.nextKey);
    result->emplace_back(reinterpret_cast<const char*>(numbers.data()), sizeof numbers);
    return status;
  }

  static RowRules RulesOf(const Job& job) { return {job.NumberAt(1, 0), job.NumberAt(1, 1)}; }

  static TikvFile TikvFileOf(const Job& job) {
    const Fields& fields = job.fields;
    const auto number = [&job](size_t index) { return job.NumberAt(10, index); };
    return {fields.at(1), fields.at(2), fields.at(3), fields.at(4), fields.at(5), fields.at(6), fields.at(7), fields.at(8), fields.at(9),
            static_cast<TikvFile::Format>(number(0)), number(1) != 0, number(2) != 0, number(3), number(4), number(5)};
  }

  /** Calls back with a flat list: the number of each job, then its error or the list of its results. */
  void Deliver(napi_env env, napi_value callback) {
    std::vector<Job> done;
    {
      const std::lock_guard<std::mutex> lock(mutex_);
      done.swap(done_);
    }
    pending_ -= done.size();
    completion_.Hold(pending_ > 0);
    napi_value list = nullptr;
    napi_create_array(env, &list);
    uint32_t at = 0;
    for (const Job& job : done) {
      napi_value fields = nullptr;
      napi_create_array(env, &fields);
      for (uint32_t i = 0; i < job.fields.size(); i++) {
        napi_set_element(env, fields, i, Bytes(env, job.fields[i].data(), job.fields[i].size()));
      }
      napi_set_element(env, list, at++, Int(env, job.number));
      napi_set_element(env, list, at++, job.failure.ok() ? fields : MakeError(env, job.failure));
    }
    Completion::CallBack(env, callback, 1, &list);
  }

  Engine* engine_ = nullptr;
  std::string path_;
  Completion completion_;
  /** Of the JS thread. */
  size_t pending_ = 0;
  std::mutex mutex_;
  std::array<Worker, kThreads> workers_;
  std::vector<Job> done_;
  std::atomic<bool> isStopping_{false};
};

FileThreads* ThreadsOf(napi_env env, napi_value handle) {
  void* threads = nullptr;
  return napi_get_value_external(env, handle, &threads) == napi_ok ? static_cast<FileThreads*>(threads) : nullptr;
}

/** ingestOpen(path, onDone): a handle. It keeps the engine at `path` open until ingestClose. */
napi_value IngestOpen(napi_env env, napi_callback_info info) {
  const Args<2> args(env, info);
  auto threads = std::make_unique<FileThreads>();
  if (const Failure failure = threads->Open(env, args.Text(0), args.Raw(1)); !failure.ok()) return Throw(env, failure);
  napi_value handle = nullptr;
  const napi_finalize destroy = [](napi_env, void* data, void*) { delete static_cast<FileThreads*>(data); };
  napi_create_external(env, threads.release(), destroy, nullptr, &handle);
  return handle;
}

/** ingestRun(handle, thread, number, kind, fields): queues a job with a copy of the fields. Never waits. */
napi_value IngestRun(napi_env env, napi_callback_info info) {
  const Args<5> args(env, info);
  FileThreads* threads = ThreadsOf(env, args.Raw(0));
  uint32_t count = 0;
  if (threads == nullptr || napi_get_array_length(env, args.Raw(4), &count) != napi_ok) return nullptr;
  Job job{args.Int(2), args.Int(3), Fields(count), {}};
  for (uint32_t i = 0; i < count; i++) {
    napi_value field = nullptr;
    void* data = nullptr;
    size_t length = 0;
    napi_get_element(env, args.Raw(4), i, &field);
    if (napi_get_typedarray_info(env, field, nullptr, &length, &data, nullptr, nullptr) != napi_ok) return nullptr;
    if (length > 0) job.fields[i].assign(static_cast<const char*>(data), length);
  }
  threads->Add(args.U64(1) % kThreads, std::move(job));
  return nullptr;
}

/** ingestClose(handle): joins the threads, and deletes the files that are not sealed. */
napi_value IngestClose(napi_env env, napi_callback_info info) {
  if (FileThreads* threads = ThreadsOf(env, Args<1>(env, info).Raw(0)); threads != nullptr) threads->Close();
  return nullptr;
}

}  // namespace
}  // namespace karst::ingest

void karst::InitIngest(napi_env env, napi_value exports) {
  Export<ingest::IngestOpen>(env, exports, "ingestOpen");
  Export<ingest::IngestRun>(env, exports, "ingestRun");
  Export<ingest::IngestClose>(env, exports, "ingestClose");
}
