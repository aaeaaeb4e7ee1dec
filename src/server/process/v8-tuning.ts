import { getHeapStatistics, setFlagsFromString } from 'node:v8'

/** By how much the heap may exceed what was alive at the last full collection. */
const growingPercent = {
  // Its heap is small and its buffers, which V8 counts with it, come and go by the megabyte: with V8's own factor that was a full
  // collection every 60 ms under 50 MB/s of writes.
  store: 400,
  // Its heap is the region tree, 450 MB with a million regions.
  pd: 50,
} as const

/** For the whole process. */
export function growHeapAs(role: keyof typeof growingPercent): void { setFlagsFromString(`--heap-growing-percent=${growingPercent[role]}`) }

/**
 * Node 20 lacks the middle tier of later versions, so a function is several times slower until it is optimized. This optimizes after a
 * third of the usual calls, and keeps the code when a collection finds no instance of a short-lived class. For the whole process.
 */
export function optimizeEarly(): void {
  if (process.versions.node.startsWith('20.')) setFlagsFromString('--interrupt-budget=20000 --retain-maps-for-n-gc=1000')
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
/** Share of the time in which the event loop of an idle process works, at most. */
const idleShareMax = 0.05
/** In a row. Shrinking discards optimized code, which halves the next load's rate for seconds, so a short pause is no reason. */
const idleLooksMin = 18
const grownBytesMin = 16 << 20
/** V8's memory reducer asks every 8 s whether it should begin. */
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
 * Has the heap given back what a busy time has left in it, once the process is idle. By itself V8 does that minutes later; while it is
 * told that size matters, at once, and still in small steps. For the whole process.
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
  // Only a full collection runs finalizers.
  const sentinels = new FinalizationRegistry<undefined>(() => {
    collectedAtMs = performance.now()
    ask(false)
    sentinels.register({}, undefined)
  })
  sentinels.register({}, undefined)
  watchEventLoop(isBusy => { ask(isBusy && performance.now() - collectedAtMs > collectedMsMax) })
}
