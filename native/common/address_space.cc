#include <sys/mman.h>
#include <sys/resource.h>

#include <algorithm>
#include <cstdint>
#include <utility>
#include <vector>

#include "args.h"
#include "mappings.h"
#include "modules.h"

namespace karst {
namespace {

#ifdef __x86_64__
constexpr bool kIsMeasuredPlatform = true;
#else
constexpr bool kIsMeasuredPlatform = false;
#endif

/** V8 requests a random address below 64 TiB for each page of its heap. The first TiB stays free, because `brk` grows into it. */
constexpr uint64_t kHintsStart = uint64_t{1} << 40;
constexpr uint64_t kHintsEnd = uint64_t{1} << 46;

/** The unmapped ranges among V8's addresses. None if the process's mappings cannot be read. */
std::vector<std::pair<uint64_t, uint64_t>> UnmappedHints() {
  std::vector<std::pair<uint64_t, uint64_t>> gaps;
  uint64_t from = kHintsStart;
  for (const Mapping& mapping : ReadMappings()) {
    const uint64_t start = std::min(mapping.start, kHintsEnd);
    if (start > from) gaps.emplace_back(from, start);
    from = std::max(from, mapping.end);
  }
  return gaps;
}

/**
 * keepHeapContiguous(): occupies the addresses that V8 requests, so that the kernel places new heap pages next to each other. A scattered
 * page of 256 KiB needs two page tables of its own, and each TLB miss then also misses the CPU's caches. The reservation uses no memory.
 */
napi_value KeepHeapContiguous(napi_env env, napi_callback_info info) {
  rlimit space{};
  const bool isUnlimited = getrlimit(RLIMIT_AS, &space) == 0 && space.rlim_cur == RLIM_INFINITY;
  // With an unlimited stack or the legacy layout, the kernel places libraries and other mappings in the same range.
  const bool mapsAbove = reinterpret_cast<uintptr_t>(&UnmappedHints) > kHintsEnd;
  if (!kIsMeasuredPlatform || !isUnlimited || !mapsAbove) return nullptr;
  for (const auto& [start, end] : UnmappedHints()) {
    // Without MAP_FIXED the address is a hint, so a mapping that another thread has made meanwhile is never replaced.
    void* wanted = reinterpret_cast<void*>(start);  // NOLINT(performance-no-int-to-ptr)
    void* mapped = mmap(wanted, end - start, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
    if (mapped == wanted) madvise(mapped, end - start, MADV_DONTDUMP);
    else if (mapped != MAP_FAILED) munmap(mapped, end - start);
  }
  return nullptr;
}

}  // namespace

void InitAddressSpace(napi_env env, napi_value exports) { Export<KeepHeapContiguous>(env, exports, "keepHeapContiguous"); }

}  // namespace karst
