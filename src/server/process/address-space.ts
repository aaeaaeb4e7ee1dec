import { loadAddon } from '#first-use'
import type { Addon } from '../../engine/native.js'
import { busyCheck } from './v8-tuning.js'

/**
 * Makes the kernel place new pages of V8's heap next to each other, which makes TLB misses cheaper. It reserves 63 TiB of addresses,
 * but no memory. Call it before the server's modules are loaded, because existing pages stay where they are.
 */
export function keepHeapContiguous(): void {
  ;(loadAddon() as Addon).keepHeapContiguous()
}

/**
 * Moves densely used memory onto transparent huge pages while the event loop is busy (native/common/huge_pages.cc). A request touches
 * many small objects, so TLB misses are a large part of its cost.
 */
export function useHugePagesWhileBusy(intervalMs = 2_000): void {
  const isBusy = busyCheck()
  setInterval(() => {
    if (isBusy()) (loadAddon() as Addon).collapseIntoHugePages()
  }, intervalMs).unref()
}
