#pragma once
#include <node_api.h>

#include <memory>

namespace karst {

class EncryptedFiles;

/** @param handle  from `keyRingOpen` @returns nullptr for any other value */
std::shared_ptr<EncryptedFiles> EncryptedFilesOf(napi_env env, napi_value handle);

void InitEncryption(napi_env env, napi_value exports);

}  // namespace karst
