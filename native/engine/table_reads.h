// Counts the reads of table files, whether the page cache or the disk serves them.
#pragma once
#include <sys/syscall.h>
#include <unistd.h>

#include <atomic>
#include <cstdint>

namespace karst {

/** One set of counters for the process, which runs one store. Its event loop is the main thread. */
struct TableReads {
  static void Count(uint64_t size) {
    static thread_local const bool isMainThread = syscall(SYS_gettid) == getpid();
    reads.fetch_add(1, std::memory_order_relaxed);
    bytes.fetch_add(size, std::memory_order_relaxed);
    if (!isMainThread) return;
    readsOnLoop.fetch_add(1, std::memory_order_relaxed);
    bytesOnLoop.fetch_add(size, std::memory_order_relaxed);
  }

  static inline std::atomic<uint64_t> reads{0};
  static inline std::atomic<uint64_t> bytes{0};
  static inline std::atomic<uint64_t> readsOnLoop{0};
  static inline std::atomic<uint64_t> bytesOnLoop{0};
};

}  // namespace karst
