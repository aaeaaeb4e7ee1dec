#include <sched.h>

#include "args.h"
#include "modules.h"

namespace karst {
namespace {

/** setBatchScheduling(0 | 1): switches the calling thread between SCHED_OTHER and SCHED_BATCH. A failure changes nothing. */
napi_value SetBatchScheduling(napi_env env, napi_callback_info info) {
  const Args<1> args(env, info);
  // Any other policy that the process started with was the operator's choice.
  static const bool isDefault = sched_getscheduler(0) == SCHED_OTHER;
  const sched_param parameters{};
  if (isDefault) sched_setscheduler(0, args.Int(0) != 0 ? SCHED_BATCH : SCHED_OTHER, &parameters);
  return nullptr;
}

}  // namespace

void InitScheduling(napi_env env, napi_value exports) { Export<SetBatchScheduling>(env, exports, "setBatchScheduling"); }

}  // namespace karst
