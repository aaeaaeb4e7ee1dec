// Counts the reads of table files, whether the page cache or the disk serves them.
#pragma once
#include <sys/syscall.h>
#include <unistd.h>

#include <atomic>
#include <cstdint>

#include "no_wait.h"

namespace karst {

/** One set of counters for the process, which runs one store. Its event loop is the main thread. */
struct TableReads {
  static void Count(uint64_t size) {
    static thread_local const bool isMainThread = syscall(SYS_gettid) == getpid();
    ofThread++;
    reads.fetch_add(1, std::memory_order_relaxed);
    bytes.fetch_add(size, std::memory_order_relaxed);
    if (!isMainThread) return;
    if (NoWaitScope::Current() != nullptr) {
      residentOnLoop.fetch_add(1, std::memory_order_relaxed);
      return;
    }
    readsOnLoop.fetch_add(1, std::memory_order_relaxed);
    bytesOnLoop.fetch_add(size, std::memory_order_relaxed);
  }

  static inline thread_local uint64_t ofThread = 0;
  static inline std::atomic<uint64_t> reads{0};
  static inline std::atomic<uint64_t> bytes{0};
  /** The reads that may have made the event loop wait. */
  static inline std::atomic<uint64_t> readsOnLoop{0};
  static inline std::atomic<uint64_t> bytesOnLoop{0};
  /** The reads that the page cache has served on the event loop. */
  static inline std::atomic<uint64_t> residentOnLoop{0};
  /** The reads of any thread that did not wait, and failed because the page cache lacked their bytes. */
  static inline std::atomic<uint64_t> misses{0};
  /** The opened files whose file system has refused such a read. */
  static inline std::atomic<uint64_t> filesWithoutNoWait{0};
};

}  // namespace karst
