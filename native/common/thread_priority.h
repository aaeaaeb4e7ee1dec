// The CPU priority of background threads: `server.background-nice`.
#pragma once
#include <sys/resource.h>
#include <unistd.h>

#include <atomic>

namespace karst {

/** How far the nice value of a background thread lies above that of the main thread. With 0, no priority changes. */
inline std::atomic<int>& BackgroundNice() {
  static std::atomic<int> steps{0};
  return steps;
}

/** Gives the calling thread the background priority. It cannot raise it again. A second call changes nothing. */
inline void LowerThreadPriority() {
  const int steps = BackgroundNice().load();
  if (steps == 0) return;
  // On Linux a nice value belongs to a thread, and the process id names the main thread.
  setpriority(PRIO_PROCESS, static_cast<id_t>(gettid()), getpriority(PRIO_PROCESS, static_cast<id_t>(getpid())) + steps);
}

}  // namespace karst
