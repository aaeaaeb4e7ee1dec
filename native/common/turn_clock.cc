#include <time.h>
#include <uv.h>

#include <cstdint>

#include "args.h"
#include "modules.h"

namespace karst {
namespace {

constexpr double kLimitsMs[] = {5, 50};

double ThreadCpuMs() {
  timespec now{};
  clock_gettime(CLOCK_THREAD_CPUTIME_ID, &now);
  return static_cast<double>(now.tv_sec) * 1e3 + static_cast<double>(now.tv_nsec) / 1e6;
}

/**
 * How much processor time the event loop takes at a time: from one wait for sockets to the next. Waiting for a core or a disk
 * costs none, so this tells what we ask of the loop, not how busy the machine is. JS thread; once an environment.
 */
struct TurnClock {
  uv_prepare_t prepare{};
  napi_async_cleanup_hook_handle hook = nullptr;
  double lastMs = 0;
  double maxMs = 0;
  uint64_t turns = 0;
  uint64_t over[2] = {0, 0};

  void Turn() {
    const double now = ThreadCpuMs();
    const double took = now - lastMs;
    lastMs = now;
    turns++;
    if (took > maxMs) maxMs = took;
    for (int at = 0; at < 2; at++) over[at] += took > kLimitsMs[at] ? 1 : 0;
  }
};

void Close(napi_async_cleanup_hook_handle, void* data) {
  auto* clock = static_cast<TurnClock*>(data);
  uv_close(reinterpret_cast<uv_handle_t*>(&clock->prepare), [](uv_handle_t* handle) {
    auto* closed = static_cast<TurnClock*>(handle->data);
    napi_remove_async_cleanup_hook(closed->hook);
    delete closed;
  });
}

TurnClock* Start(napi_env env) {
  uv_loop_t* loop = nullptr;
  if (napi_get_uv_event_loop(env, &loop) != napi_ok || loop == nullptr) return nullptr;
  auto* clock = new TurnClock;
  clock->prepare.data = clock;
  clock->lastMs = ThreadCpuMs();
  uv_prepare_init(loop, &clock->prepare);
  uv_prepare_start(&clock->prepare, [](uv_prepare_t* handle) { static_cast<TurnClock*>(handle->data)->Turn(); });
  uv_unref(reinterpret_cast<uv_handle_t*>(&clock->prepare));
  napi_add_async_cleanup_hook(env, Close, clock, &clock->hook);
  return clock;
}

/** turnCpu(): [turns, over 5 ms, over 50 ms, longest in ms] since the first call of this thread. */
napi_value TurnCpu(napi_env env, napi_callback_info) {
  static thread_local TurnClock* clock = nullptr;
  if (clock == nullptr) clock = Start(env);
  napi_value figures = nullptr;
  napi_create_array_with_length(env, 4, &figures);
  const double values[] = {clock ? static_cast<double>(clock->turns) : 0, clock ? static_cast<double>(clock->over[0]) : 0,
                           clock ? static_cast<double>(clock->over[1]) : 0, clock ? clock->maxMs : 0};
  for (uint32_t at = 0; at < 4; at++) napi_set_element(env, figures, at, Number(env, values[at]));
  return figures;
}

/** threadCpuMs(): processor time of the calling thread. */
napi_value ThreadCpu(napi_env env, napi_callback_info) { return Number(env, ThreadCpuMs()); }

}  // namespace

void InitTurnClock(napi_env env, napi_value exports) {
  Export<TurnCpu>(env, exports, "turnCpu");
  Export<ThreadCpu>(env, exports, "threadCpuMs");
}

}  // namespace karst
