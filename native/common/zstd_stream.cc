// Streaming zstd for connections between zones (src/transport/segments). A context belongs to a JavaScript object, and is freed by
// zstdClose or with that object.
#include <zstd.h>

#include <memory>
#include <tuple>

#include "args.h"
#include "modules.h"

namespace karst {
namespace {

constexpr int kZstdLevel = 1;
/** 128 KiB of history. A decompressor refuses a stream that needs more, which bounds its memory. */
constexpr int kZstdWindowLog = 17;

struct ZstdContext {
  std::unique_ptr<ZSTD_CCtx, decltype(&ZSTD_freeCCtx)> compressor{nullptr, ZSTD_freeCCtx};
  std::unique_ptr<ZSTD_DCtx, decltype(&ZSTD_freeDCtx)> decompressor{nullptr, ZSTD_freeDCtx};
};

ZstdContext* ZstdContextOf(napi_env env, napi_value value) {
  void* context = nullptr;
  return value != nullptr && napi_get_value_external(env, value, &context) == napi_ok ? static_cast<ZstdContext*>(context) : nullptr;
}

/** zstdOpen(isCompressor): a context. */
napi_value ZstdOpen(napi_env env, napi_callback_info info) {
  const Args<1> args(env, info);
  auto context = std::make_unique<ZstdContext>();
  if (args.Int(0) != 0) {
    context->compressor.reset(ZSTD_createCCtx());
    if (context->compressor == nullptr) throw std::bad_alloc();
    ZSTD_CCtx_setParameter(context->compressor.get(), ZSTD_c_compressionLevel, kZstdLevel);
    ZSTD_CCtx_setParameter(context->compressor.get(), ZSTD_c_windowLog, kZstdWindowLog);
    // Envelopes and small rows differ from their predecessors every few bytes.
    ZSTD_CCtx_setParameter(context->compressor.get(), ZSTD_c_minMatch, 5);
  } else {
    context->decompressor.reset(ZSTD_createDCtx());
    if (context->decompressor == nullptr) throw std::bad_alloc();
    ZSTD_DCtx_setParameter(context->decompressor.get(), ZSTD_d_windowLogMax, kZstdWindowLog);
  }
  napi_value result = nullptr;
  const auto finalize = [](napi_env, void* data, void*) { delete static_cast<ZstdContext*>(data); };
  if (napi_create_external(env, context.get(), finalize, nullptr, &result) == napi_ok) std::ignore = context.release();
  return result;
}

/** zstdRun(context, input, output): the bytes written after all input was flushed through; -1: it is damaged, or fills `output`. */
napi_value ZstdRun(napi_env env, napi_callback_info info) {
  const Args<3> args(env, info);
  ZstdContext* const context = ZstdContextOf(env, args.Raw(0));
  if (context == nullptr || (context->compressor == nullptr && context->decompressor == nullptr)) return Int(env, -1);
  const Span from = args.Bytes(1);
  const Span to = args.Bytes(2);
  ZSTD_inBuffer input{from.data, from.size, 0};
  ZSTD_outBuffer output{to.data, to.size, 0};
  const size_t status = context->compressor != nullptr ? ZSTD_compressStream2(context->compressor.get(), &output, &input, ZSTD_e_flush)
                                                       : ZSTD_decompressStream(context->decompressor.get(), &output, &input);
  const bool isWhole = !ZSTD_isError(status) && input.pos == input.size && output.pos < output.size;
  return Int(env, isWhole ? static_cast<int32_t>(output.pos) : -1);
}

/** zstdClose(context) */
napi_value ZstdClose(napi_env env, napi_callback_info info) {
  const Args<1> args(env, info);
  if (ZstdContext* const context = ZstdContextOf(env, args.Raw(0))) *context = ZstdContext();
  return nullptr;
}

}  // namespace

void InitZstd(napi_env env, napi_value exports) {
  Export<ZstdOpen>(env, exports, "zstdOpen");
  Export<ZstdRun>(env, exports, "zstdRun");
  Export<ZstdClose>(env, exports, "zstdClose");
}

}  // namespace karst
