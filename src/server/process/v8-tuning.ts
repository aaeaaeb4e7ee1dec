import { getHeapStatistics, setFlagsFromString } from 'node:v8'

/** How far the heap may grow beyond what survived the last full collection. */
const growingPercent = {
  // A store's heap is small, but V8 also counts its large, short-lived buffers. With V8's default factor, 50 MB/s of writes
  // caused a full collection every 60 ms.
  store: 400,
  // PD's heap is mostly the region tree: 450 MB for a million regions.
  pd: 50,
} as const

/** Sets V8's heap growth factor for a store or for PD. Affects the whole process. */
export function growHeapAs(role: keyof typeof growingPercent): void { setFlagsFromString(`--heap-growing-percent=${growingPercent[role]}`) }

/** Keeps optimized code when a collection finds no instance of a short-lived class. For the whole process, on Node 20. */
export function keepOptimizedCode(): void {
  if (process.versions.node.startsWith('20.')) setFlagsFromString('--retain-maps-for-n-gc=1000')
}

/**
 * A store's garbage is requests and their buffers, and they die young. For the whole process:
 * - V8 would allocate a kind of object in the old generation once many have outlived a collection, and recompile the code for that.
 * - On busy cores, waking helper threads for a young collection costs more than they save.
 * - Buffers that the event loop frees itself are at hand for its next `malloc`.
 */
export function collectYoungGarbageInline(): void {
  setFlagsFromString('--no-allocation-site-pretenuring --no-parallel-scavenge --no-concurrent-array-buffer-sweeping')
}

const lookMs = 2_000
/** A process counts as idle up to this event-loop utilization. */
const idleShareMax = 0.05
/** Consecutive idle checks before shrinking. It discards optimized code and halves throughput for seconds, so short pauses are ignored. */
const idleLooksMin = 18
const grownBytesMin = 16 << 20
/** For how many checks heap shrinking stays on: long enough for V8's memory reducer, which decides every 8 s whether to start. */
const shrinkLooks = 6

/** Calls `look` every `lookMs`, with whether the event loop was busy meanwhile. */
function watchEventLoop(look: (isBusy: boolean) => void): void {
  let before = performance.eventLoopUtilization()
  setInterval(() => {
    const now = performance.eventLoopUtilization()
    const { utilization } = performance.eventLoopUtilization(now, before)
    before = now
    look(utilization > idleShareMax)
  }, lookMs).unref()
}

/**
 * Shrinks the heap once the process is idle. V8 would otherwise wait for minutes; with `--optimize-for-size` it starts at once,
 * and still works incrementally. Affects the whole process.
 */
export function shrinkHeapWhenIdle(): void {
  const heapBytes = (): number => getHeapStatistics().total_heap_size
  let settledBytes = heapBytes()
  let idleLooks = 0
  let looksLeft = 0
  watchEventLoop(isBusy => {
    const wasShrinking = looksLeft > 0
    idleLooks = isBusy ? 0 : idleLooks + 1
    if (idleLooks < idleLooksMin) looksLeft = 0
    else if (!wasShrinking) {
      const bytes = heapBytes()
      settledBytes = Math.min(settledBytes, bytes)
      if (bytes > settledBytes + grownBytesMin) looksLeft = shrinkLooks
    } else if (--looksLeft === 0) settledBytes = heapBytes()
    if (looksLeft > 0 !== wasShrinking) setFlagsFromString(wasShrinking ? '--no-optimize-for-size' : '--optimize-for-size')
  })
}

/** V8's memory reducer begins by itself 100 s after the last full collection, however busy the process is. */
const collectedMsMaxDefault = 70_000

/**
 * Starts an ordinary incremental collection when a busy process has had none for a while. The memory reducer's own would discard the
 * optimized code, and halve the rate for seconds. For the whole process.
 */
export function collectWhileBusy(collectedMsMax = collectedMsMaxDefault): void {
  let collectedAtMs = performance.now()
  let isAsked = false
  const ask = (isWanted: boolean): void => {
    // The flag is the heap's growth towards its limit, in percent, at which marking begins.
    if (isWanted !== isAsked) setFlagsFromString(`--incremental-marking-hard-trigger=${isWanted ? 1 : 0}`)
    isAsked = isWanted
  }
  // Detects full collections, because only they run finalizers.
  const sentinels = new FinalizationRegistry<undefined>(() => {
    collectedAtMs = performance.now()
    ask(false)
    sentinels.register({}, undefined)
  })
  sentinels.register({}, undefined)
  watchEventLoop(isBusy => { ask(isBusy && performance.now() - collectedAtMs > collectedMsMax) })
}
