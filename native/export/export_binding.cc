// The exported functions for backup files. Their work runs on other threads, and they return promises.
#include <zstd.h>

#include <algorithm>
#include <functional>
#include <thread>
#include <utility>
#include <vector>

#include "../common/args.h"
#include "../common/modules.h"
#include "../common/thread_priority.h"
#include "file_set.h"

namespace karst::exporting {
namespace {

/** The flags of exportOpen. */
constexpr uint64_t kIsNative = 1;
constexpr uint64_t kIsDigestOnly = 2;
constexpr napi_type_tag kHandleTag{0x6b617273742d6578U, 0x706f72742d736574U};

/** Runs on libuv's thread pool, and settles a promise with a list of byte strings. It is destroyed on the JavaScript thread. */
class AsyncCall {
 public:
  using Work = std::function<Failure(std::vector<std::string>* results)>;

  static napi_value Start(napi_env env, Work work) {
    auto call = std::make_unique<AsyncCall>();
    call->work_ = std::move(work);
    napi_value name = nullptr;
    napi_value promise = nullptr;
    if (napi_create_string_utf8(env, "karst.export", NAPI_AUTO_LENGTH, &name) != napi_ok ||
        napi_create_promise(env, &call->deferred_, &promise) != napi_ok ||
        napi_create_async_work(env, nullptr, name, Execute, Complete, call.get(), &call->handle_) != napi_ok) {
      return nullptr;
    }
    napi_queue_async_work(env, call.release()->handle_);
    return promise;
  }

  /** No C++ exception may leave a thread. */
  static Failure Contained(const Work& work, std::vector<std::string>* results) noexcept {
    try {
      return work(results);
    } catch (const std::exception& error) {
      return Failure::Of(Code::invalid, error.what());
    }
  }

 private:
  static void Execute(napi_env /*env*/, void* data) {
    auto* call = static_cast<AsyncCall*>(data);
    call->failure_ = Contained(call->work_, &call->results_);
  }

  static void Complete(napi_env env, napi_status /*status*/, void* data) {
    const std::unique_ptr<AsyncCall> call(static_cast<AsyncCall*>(data));
    napi_delete_async_work(env, call->handle_);
    if (!call->failure_.ok()) {
      napi_reject_deferred(env, call->deferred_, MakeError(env, call->failure_));
      return;
    }
    napi_value list = nullptr;
    napi_create_array(env, &list);
    for (uint32_t at = 0; at < call->results_.size(); at++) napi_set_element(env, list, at, Lend(env, std::move(call->results_[at])));
    napi_resolve_deferred(env, call->deferred_, list);
  }

  /** A Buffer that owns the string, so that the event loop does not copy a whole file. */
  static napi_value Lend(napi_env env, std::string bytes) {
    auto owned = std::make_unique<std::string>(std::move(bytes));
    const auto finalize = [](napi_env /*env*/, void* /*data*/, void* hint) { delete static_cast<std::string*>(hint); };
    napi_value buffer = nullptr;
    std::string* lent = owned.release();
    napi_create_external_buffer(env, lent->size(), lent->data(), finalize, lent, &buffer);
    return buffer;
  }

  Work work_;
  napi_async_work handle_ = nullptr;
  napi_deferred deferred_ = nullptr;
  Failure failure_;
  std::vector<std::string> results_;
};

/** What JavaScript holds. A running step shares the files, and so keeps others from using them. */
struct Handle {
  std::shared_ptr<FileSet> files;
};

Handle* HandleOf(napi_env env, napi_value value) {
  bool isTagged = false;
  void* handle = nullptr;
  napi_valuetype type = napi_undefined;
  if (value == nullptr || napi_typeof(env, value, &type) != napi_ok || type != napi_object) return nullptr;
  if (napi_check_object_type_tag(env, value, &kHandleTag, &isTagged) != napi_ok || !isTagged) return nullptr;
  return napi_unwrap(env, value, &handle) == napi_ok ? static_cast<Handle*>(handle) : nullptr;
}

/** Keeps an engine and one of its snapshots open during a step, even if the store closes them. */
class Attachment {
 public:
  Attachment() = default;
  Attachment(const Attachment&) = delete;
  Attachment& operator=(const Attachment&) = delete;
  ~Attachment() {
    snapshot_.reset();
    if (engine_ != nullptr) EngineRegistry::Get().Detach(path_, [](bool /*isLast*/) {});
  }

  Failure Open(const std::string& path, int32_t snapshot) {
    EngineOptions options;
    options.path = path;
    if (Failure failure = EngineRegistry::Get().Attach(options, &engine_, &path_); !failure.ok()) return failure;
    snapshot_ = engine_->Snapshot(static_cast<uint32_t>(snapshot));
    return snapshot_ == nullptr ? Failure::Of(Code::closed, "the snapshot was released") : Failure();
  }

  const Engine& engine() const { return *engine_; }
  rocksdb::ReadOptions options() const {
    rocksdb::ReadOptions options;
    options.snapshot = snapshot_->snapshot;
    options.fill_cache = false;
    return options;
  }

 private:
  Engine* engine_ = nullptr;
  std::string path_;
  std::shared_ptr<EngineSnapshot> snapshot_;
};

std::string StringOf(Span span) { return span.size == 0 ? std::string() : std::string(reinterpret_cast<const char*>(span.data), span.size); }

std::string PackedNumbers(const std::vector<uint64_t>& numbers) {
  return {reinterpret_cast<const char*>(numbers.data()), numbers.size() * sizeof(uint64_t)};
}

/** exportOpen(layout, compression, level, flags, timestamps, nowSeconds, bytesMax): returns the handle of an empty set of files. */
napi_value ExportOpen(napi_env env, napi_callback_info info) {
  const Args<7> args(env, info);
  constexpr std::array<rocksdb::CompressionType, 3> compressions{rocksdb::kZSTD, rocksdb::kLZ4Compression, rocksdb::kSnappyCompression};
  FileSpec spec;
  const Span timestamps = args.Bytes(4);
  if (args.U64(0) > static_cast<uint64_t>(Layout::kRawV1AsV2) || args.U64(1) >= compressions.size() ||
      timestamps.data == nullptr || timestamps.size != spec.timestamps.size() || args.U64(6) == 0) {
    return Throw(env, Failure::Of(Code::invalid, "the arguments of exportOpen are malformed"));
  }
  spec.layout = static_cast<Layout>(args.U64(0));
  spec.compression = {compressions[args.U64(1)], args.Int(2)};
  spec.isNative = (args.U64(3) & kIsNative) != 0;
  spec.isDigestOnly = (args.U64(3) & kIsDigestOnly) != 0;
  spec.digestKeyspace = spec.isDigestOnly ? args.U64(3) >> 8U : 0;  // above the flags' byte
  std::memcpy(spec.timestamps.data(), timestamps.data, timestamps.size);
  spec.nowSeconds = args.U64(5);
  spec.bytesMax = args.U64(6);
  napi_value object = nullptr;
  if (napi_create_object(env, &object) != napi_ok || napi_type_tag_object(env, object, &kHandleTag) != napi_ok) return nullptr;
  const auto finalize = [](napi_env /*env*/, void* data, void* /*hint*/) { delete static_cast<Handle*>(data); };
  napi_wrap(env, object, new Handle{std::make_shared<FileSet>(spec)}, finalize, nullptr, nullptr);
  return object;
}

/** LAYOUT.md lists the results. */
Failure RunStep(FileSet& set, const Attachment& attachment, const std::string& start, const std::string& end, uint64_t stepBytes,
                bool isLast, std::vector<std::string>* results) {
  RecordSource source(attachment.engine(), attachment.options(), nullptr);
  set.Step(source, start, end, stepBytes);
  int32_t unused = 0;
  if (Failure failure = source.Outcome(&unused); !failure.ok()) return failure;
  if (source.isOver()) return Failure::Of(Code::io, "a read of the export was incomplete");
  *results = {PackedNumbers({set.bytesRead()}), set.resume()};
  if (!isLast && !set.isComplete()) return {};
  if (const rocksdb::Status status = set.Finish(); !status.ok()) return Failure::Of(status);
  std::string& digests = results->emplace_back();
  for (const KeyDigest& digest : set.digests()) digests += PackedNumbers({digest.keys, digest.sum});
  results->insert(results->end(), set.firstKeys().begin(), set.firstKeys().end());
  for (ExportedFile& file : set.files()) {
    results->push_back(PackedNumbers({file.rows, file.rowBytes, file.crc64Xor}));
    results->push_back(std::move(file.bytes));
  }
  return {};
}

/**
 * exportStep(handle, path, snapshot, start, end, stepBytes, isLast): adds rows on a thread of low priority. It finishes the files if
 * they are full, the range is exhausted, or `isLast` is set. The engine at `path` must be open.
 */
napi_value ExportStep(napi_env env, napi_callback_info info) {
  const Args<7> args(env, info);
  const Handle* handle = HandleOf(env, args.Raw(0));
  if (handle == nullptr || handle->files.use_count() != 1 || args.U64(5) == 0 || EngineRegistry::Get().References(args.Text(1)) == 0) {
    return Throw(env, Failure::Of(Code::invalid, "the arguments of exportStep are malformed"));
  }
  const auto attachment = std::make_shared<Attachment>();
  if (Failure failure = attachment->Open(args.Text(1), args.Int(2)); !failure.ok()) return Throw(env, failure);
  AsyncCall::Work step = [set = handle->files, attachment, start = StringOf(args.Bytes(3)), end = StringOf(args.Bytes(4)),
                          stepBytes = args.U64(5), isLast = args.Int(6) != 0](std::vector<std::string>* results) {
    return RunStep(*set, *attachment, start, end, stepBytes, isLast, results);
  };
  return AsyncCall::Start(env, [step = std::move(step)](std::vector<std::string>* results) {
    Failure failure;
    // A thread cannot raise its priority again, so the pool's thread keeps its own.
    std::thread([&] {
      LowerThreadPriority();
      failure = AsyncCall::Contained(step, results);
    }).join();
    return failure;
  });
}

/** exportClose(handle): frees the files, once no step is running. */
napi_value ExportClose(napi_env env, napi_callback_info info) {
  if (Handle* handle = HandleOf(env, Args<1>(env, info).Raw(0)); handle != nullptr) handle->files.reset();
  return nullptr;
}

/** sstRows(file, bytesMax): resolves with the packed rows of an SST file, as the only result. */
napi_value SstRows(napi_env env, napi_callback_info info) {
  const Args<2> args(env, info);
  return AsyncCall::Start(env, [file = StringOf(args.Bytes(0)), bytesMax = args.U64(1)](std::vector<std::string>* results) {
    return Failure::Of(ReadSst(file, bytesMax, &results->emplace_back()));
  });
}

/** zstdCompress(bytes): resolves with one frame, as the only result. */
napi_value ZstdCompress(napi_env env, napi_callback_info info) {
  const Args<1> args(env, info);
  return AsyncCall::Start(env, [plain = StringOf(args.Bytes(0))](std::vector<std::string>* results) {
    std::string& frame = results->emplace_back(ZSTD_compressBound(plain.size()), '\0');
    const size_t size = ZSTD_compress(frame.data(), frame.size(), plain.data(), plain.size(), 1);
    if (ZSTD_isError(size) != 0) return Failure::Of(Code::invalid, ZSTD_getErrorName(size));
    frame.resize(size);
    frame.shrink_to_fit();
    return Failure();
  });
}

/** zstdDecompress(frames, bytesMax): resolves with their contents, as the only result. It allocates `bytesMax`. */
napi_value ZstdDecompress(napi_env env, napi_callback_info info) {
  const Args<2> args(env, info);
  return AsyncCall::Start(env, [frames = StringOf(args.Bytes(0)), bytesMax = args.U64(1)](std::vector<std::string>* results) {
    std::string& plain = results->emplace_back(bytesMax, '\0');
    const size_t size = ZSTD_decompress(plain.data(), plain.size(), frames.data(), frames.size());
    if (ZSTD_isError(size) != 0) return Failure::Of(Code::invalid, ZSTD_getErrorName(size));
    plain.resize(size);
    return Failure();
  });
}

}  // namespace
}  // namespace karst::exporting

void karst::InitExport(napi_env env, napi_value exports) {
  Export<exporting::ExportOpen>(env, exports, "exportOpen");
  Export<exporting::ExportStep>(env, exports, "exportStep");
  Export<exporting::ExportClose>(env, exports, "exportClose");
  Export<exporting::SstRows>(env, exports, "sstRows");
  Export<exporting::ZstdCompress>(env, exports, "zstdCompress");
  Export<exporting::ZstdDecompress>(env, exports, "zstdDecompress");
}
