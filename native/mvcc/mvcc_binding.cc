// Reads of transactions' records for JS: many keys, or a page of rows, in one call.
#include "../common/args.h"
#include "../common/env_state.h"
#include "../common/modules.h"
#include "mvcc_reader.h"
#include "../engine/reader.h"

namespace karst {
namespace {

/**
 * recordsRead(handle, snapshot, requestBytes, tier): a request of src/mvcc/LAYOUT.md at arena 0, read at the snapshot, or at the
 * state of now. The answer stands behind it. Returns its length, -2 (spill) or -3: with tier 2, something was in no cache or it is
 * too much work for this thread. Tier 2 never waits.
 */
napi_value RecordsRead(napi_env env, napi_callback_info info) {
  Args<4> args(env, info);
  Reader reader;
  if (Failure failure = ReaderOf(env, args.Int(0), args.Int(1), kFamilyWrite, &reader); !failure.ok()) return Throw(env, failure);
  const OnLoop timer(reader.session);
  EnvState& state = *reader.state;
  const size_t requestBytes = static_cast<size_t>(args.Int(2));
  if (requestBytes > state.arenaBytes) return Throw(env, Failure::Of(Code::invalid, "request is longer than the arena"));
  if (reader.snapshot == nullptr) {
    reader.snapshot = std::make_shared<EngineSnapshot>(reader.engine->db(), *reader.engine->writes());
    reader.options.snapshot = reader.snapshot->snapshot;
  }
  const Slice request(reinterpret_cast<const char*>(state.arena), requestBytes);
  if (!LookIn(args.Int(3), &reader, PageCache::kSkip)) return Int(env, kCold);
  const Sink sink{state.arena + requestBytes, state.arenaBytes - requestBytes, &state.spill};
  int32_t answer = 0;
  Failure failure = ReadRecords(*reader.engine, reader.options, reader.snapshot.get(), request, nullptr, sink, &answer);
  return failure.ok() ? Int(env, answer) : Throw(env, failure);
}

}  // namespace

void InitRecords(napi_env env, napi_value exports) { Export<RecordsRead>(env, exports, "recordsRead"); }

}  // namespace karst
