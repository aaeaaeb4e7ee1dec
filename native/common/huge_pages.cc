// Moves the memory of a busy process onto transparent huge pages, to reduce its TLB misses.
//
// Asking for huge pages in advance would inflate memory that is used sparsely, and let a page fault of the event loop wait for the
// kernel's compaction. So a background thread collapses the ranges that are resident already.
#include <sys/mman.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <chrono>
#include <cstdint>
#include <fstream>
#include <memory>
#include <string>
#include <system_error>
#include <thread>
#include <unordered_set>
#include <vector>

#include "args.h"
#include "mappings.h"
#include "modules.h"

namespace karst {
namespace {

using Clock = std::chrono::steady_clock;

constexpr uint64_t kPageBytes = 4096;
constexpr uint64_t kHugeBytes = 2 << 20;
constexpr size_t kPagesInHuge = kHugeBytes / kPageBytes;
/** A collapse makes the other pages of its range resident too, so this bounds the extra memory. */
constexpr size_t kResidentMin = kPagesInHuge * 15 / 16;
/** MADV_COLLAPSE of Linux 6.1, which older headers lack. Older kernels refuse it. */
constexpr int kCollapse = 25;
/** New ranges in one pass. Rechecks do not count, because those of a large process would leave nothing for new ranges. */
constexpr int kCollapsesMax = 32;
/** The pause after a pass is this many times as long as the pass, which limits the thread to about 5% of a core. */
constexpr int kPauseFactor = 20;
/** A range may be split and filled again between two passes, so each is collapsed again after this many. That is cheap if it is huge. */
constexpr uint64_t kRecheckPasses = 64;

void* At(uint64_t address) { return reinterpret_cast<void*>(address); }  // NOLINT(performance-no-int-to-ptr)

/** MADV_COLLAPSE ignores the setting `never`, so it is checked here. */
bool IsAdvisable() {
  std::string setting;
  std::ifstream file("/sys/kernel/mm/transparent_hugepage/enabled");
  return std::getline(file, setting) && setting.find("[never]") == std::string::npos && sysconf(_SC_PAGESIZE) == kPageBytes;
}

/** The addresses of all huge-page ranges that lie within one anonymous, writable mapping. */
std::vector<uint64_t> AnonymousRanges() {
  std::vector<uint64_t> ranges;
  for (const auto& [start, end, isAnonymousData] : ReadMappings()) {
    if (!isAnonymousData) continue;
    for (uint64_t at = (start + kHugeBytes - 1) / kHugeBytes * kHugeBytes; at + kHugeBytes <= end; at += kHugeBytes) ranges.push_back(at);
  }
  return ranges;
}

/** 0 if the range has been unmapped meanwhile. */
size_t ResidentPages(uint64_t range) {
  std::array<unsigned char, kPagesInHuge> pages{};
  if (mincore(At(range), kHugeBytes, pages.data()) != 0) return 0;
  return static_cast<size_t>(std::count_if(pages.begin(), pages.end(), [](unsigned char page) { return (page & 1) != 0; }));
}

class Collapser {
 public:
  /** @returns whether the caller may run a pass */
  bool Claim() { return Clock::now() >= pausedUntil_.load() && !isRunning_.exchange(true); }
  void Release() { isRunning_ = false; }

  /** A collapse never changes contents, so it is harmless if other threads remap a range during the pass. */
  void Pass() {
    const Clock::time_point start = Clock::now();
    std::unordered_set<uint64_t> tried;
    int collapses = 0;
    passes_++;
    for (const uint64_t range : IsAdvisable() ? AnonymousRanges() : std::vector<uint64_t>()) {
      if (ResidentPages(range) < kResidentMin) continue;
      const bool isNew = tried_.count(range) == 0;
      if (isNew && collapses++ >= kCollapsesMax) continue;
      if (isNew || (range / kHugeBytes + passes_) % kRecheckPasses == 0) madvise(At(range), kHugeBytes, kCollapse);
      tried.insert(range);
    }
    tried_ = std::move(tried);
    const Clock::time_point end = Clock::now();
    pausedUntil_ = end + kPauseFactor * (end - start);
  }

 private:
  std::atomic<bool> isRunning_{false};
  std::atomic<Clock::time_point> pausedUntil_{};
  uint64_t passes_ = 0;
  /** The dense ranges for which an earlier pass has requested a collapse. */
  std::unordered_set<uint64_t> tried_;
};

/** collapseIntoHugePages(): starts a pass in the background, unless one is running or has just ended. */
napi_value CollapseIntoHugePages(napi_env env, napi_callback_info info) {
  // The thread shares it, because the process may exit during a pass.
  static const auto collapser = std::make_shared<Collapser>();
  if (!collapser->Claim()) return nullptr;
  try {
    std::thread([own = collapser] {
      own->Pass();
      own->Release();
    }).detach();
  } catch (const std::system_error&) {
    collapser->Release();
  }
  return nullptr;
}

}  // namespace

void InitHugePages(napi_env env, napi_value exports) { Export<CollapseIntoHugePages>(env, exports, "collapseIntoHugePages"); }

}  // namespace karst
