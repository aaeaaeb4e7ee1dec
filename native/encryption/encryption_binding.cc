// The functions of src/engine/key-ring.ts.
#include "encryption_binding.h"

#include <functional>
#include <utility>
#include <vector>

#include "../common/args.h"
#include "encrypted_files.h"

namespace karst {
namespace {

using KeyRingHandle = std::shared_ptr<EncryptedFiles>;
constexpr napi_type_tag kKeyRingTag{0x6b61727374656e63, 0x6b657972696e6731};

/** Work on libuv's thread pool, whose outcome settles a promise. */
struct FileTask {
  std::function<rocksdb::IOStatus()> run;
  std::function<napi_value(napi_env)> result;
  Failure failure;
  napi_deferred deferred = nullptr;
  napi_async_work work = nullptr;
};

void RunFileTask(napi_env /*env*/, void* data) {
  auto* task = static_cast<FileTask*>(data);
  try {
    task->failure = Failure::Of(task->run());
  } catch (const std::exception& error) {
    task->failure = Failure::Of(Code::io, error.what());
  }
}

void SettleFileTask(napi_env env, napi_status /*status*/, void* data) {
  const std::unique_ptr<FileTask> task(static_cast<FileTask*>(data));
  if (task->failure.ok()) napi_resolve_deferred(env, task->deferred, task->result(env));
  else napi_reject_deferred(env, task->deferred, MakeError(env, task->failure));
  napi_delete_async_work(env, task->work);
}

napi_value StartFileTask(napi_env env, std::function<rocksdb::IOStatus()> run, std::function<napi_value(napi_env)> result) {
  auto task = std::make_unique<FileTask>();
  task->run = std::move(run);
  task->result = std::move(result);
  napi_value promise = nullptr;
  napi_value name = nullptr;
  const bool isCreated = napi_create_promise(env, &task->deferred, &promise) == napi_ok &&
                         napi_create_string_utf8(env, "karst.encryption", NAPI_AUTO_LENGTH, &name) == napi_ok &&
                         napi_create_async_work(env, nullptr, name, RunFileTask, SettleFileTask, task.get(), &task->work) == napi_ok;
  if (!isCreated) return nullptr;
  FileTask* queued = task.release();
  napi_queue_async_work(env, queued->work);
  return promise;
}

napi_value ArrayOfValues(napi_env env, const std::vector<napi_value>& values) {
  napi_value array = nullptr;
  napi_create_array_with_length(env, values.size(), &array);
  for (uint32_t at = 0; at < values.size(); at++) napi_set_element(env, array, at, values[at]);
  return array;
}

napi_value NoKeyRing(napi_env env) { return Throw(env, Failure::Of(Code::invalid, "not a key ring, or not a key of it")); }

/** keyRingOpen(): an empty ring, which encrypts nothing until a key is used. */
napi_value KeyRingOpen(napi_env env, napi_callback_info /*info*/) {
  napi_value handle = nullptr;
  const napi_finalize destroy = [](napi_env, void* data, void*) { delete static_cast<KeyRingHandle*>(data); };
  auto files = std::make_unique<KeyRingHandle>(std::make_shared<EncryptedFiles>());
  if (napi_create_object(env, &handle) != napi_ok || napi_type_tag_object(env, handle, &kKeyRingTag) != napi_ok) return nullptr;
  napi_wrap(env, handle, files.release(), destroy, nullptr, nullptr);
  return handle;
}

/** keyRingAdd(ring, id, key) */
napi_value KeyRingAdd(napi_env env, napi_callback_info info) {
  const Args<3> args(env, info);
  const KeyRingHandle files = EncryptedFilesOf(env, args.Raw(0));
  const Span key = args.Bytes(2);
  if (files == nullptr || args.U64(1) == kPlaintextKey || (key.size != 16 && key.size != 24 && key.size != 32)) return NoKeyRing(env);
  files->keys()->Add(args.U64(1), key.data, key.size);
  return nullptr;
}

/** keyRingUse(ring, id) */
napi_value KeyRingUse(napi_env env, napi_callback_info info) {
  const Args<2> args(env, info);
  const KeyRingHandle files = EncryptedFilesOf(env, args.Raw(0));
  return files != nullptr && files->keys()->Use(args.U64(1)) ? nullptr : NoKeyRing(env);
}

/** keyRingRemove(ring, id) */
napi_value KeyRingRemove(napi_env env, napi_callback_info info) {
  const Args<2> args(env, info);
  const KeyRingHandle files = EncryptedFilesOf(env, args.Raw(0));
  if (files == nullptr) return NoKeyRing(env);
  files->keys()->Remove(args.U64(1));
  return nullptr;
}

/** keyRingList(ring, folder): a promise of [name, bytes, key id] for each file. The id is -1 if the header is damaged. */
napi_value KeyRingList(napi_env env, napi_callback_info info) {
  const Args<2> args(env, info);
  const KeyRingHandle files = EncryptedFilesOf(env, args.Raw(0));
  if (files == nullptr) return NoKeyRing(env);
  const auto listed = std::make_shared<std::vector<EncryptedFiles::Listed>>();
  const auto result = [listed](napi_env doneEnv) {
    std::vector<napi_value> rows;
    for (const EncryptedFiles::Listed& file : *listed) {
      napi_value name = nullptr;
      napi_create_string_utf8(doneEnv, file.name.data(), file.name.size(), &name);
      const double keyId = file.header.state == CipherHeader::kDamaged ? -1 : static_cast<double>(file.header.keyId);
      rows.push_back(ArrayOfValues(doneEnv, {name, Number(doneEnv, static_cast<double>(file.bytes)), Number(doneEnv, keyId)}));
    }
    return ArrayOfValues(doneEnv, rows);
  };
  return StartFileTask(env, [files, listed, folder = args.Text(1)] { return files->List(folder, listed.get()); }, result);
}

/** keyRingRewrite(ring, path, bytesMax): a promise of [bytes, isFinished]. An empty path abandons the copy. One call at a time. */
napi_value KeyRingRewrite(napi_env env, napi_callback_info info) {
  const Args<3> args(env, info);
  const KeyRingHandle files = EncryptedFilesOf(env, args.Raw(0));
  if (files == nullptr) return NoKeyRing(env);
  const auto progress = std::make_shared<EncryptedFiles::Progress>();
  const auto run = [files, progress, path = args.Text(1), bytesMax = args.U64(2)] {
    if (!path.empty()) return files->Rewrite(path, bytesMax, progress.get());
    files->AbandonRewrite();
    return rocksdb::IOStatus::OK();
  };
  return StartFileTask(env, run, [progress](napi_env doneEnv) {
    return ArrayOfValues(doneEnv, {Number(doneEnv, static_cast<double>(progress->bytes)), Int(doneEnv, progress->isFinished ? 1 : 0)});
  });
}

}  // namespace

std::shared_ptr<EncryptedFiles> EncryptedFilesOf(napi_env env, napi_value handle) {
  napi_valuetype type = napi_undefined;
  bool isRing = false;
  void* files = nullptr;
  const bool isFound = handle != nullptr && napi_typeof(env, handle, &type) == napi_ok && type == napi_object &&
                       napi_check_object_type_tag(env, handle, &kKeyRingTag, &isRing) == napi_ok && isRing &&
                       napi_unwrap(env, handle, &files) == napi_ok;
  return isFound ? *static_cast<KeyRingHandle*>(files) : nullptr;
}

void InitEncryption(napi_env env, napi_value exports) {
  Export<KeyRingOpen>(env, exports, "keyRingOpen");
  Export<KeyRingAdd>(env, exports, "keyRingAdd");
  Export<KeyRingUse>(env, exports, "keyRingUse");
  Export<KeyRingRemove>(env, exports, "keyRingRemove");
  Export<KeyRingList>(env, exports, "keyRingList");
  Export<KeyRingRewrite>(env, exports, "keyRingRewrite");
}

}  // namespace karst
