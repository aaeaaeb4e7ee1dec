import { getHeapStatistics, setFlagsFromString } from 'node:v8'
import { usableCores } from './cpu-limit.js'

/** How far the heap may grow beyond what survived the last full collection. */
const growingPercent = {
  // A store's heap is small, but V8 also counts its large, short-lived buffers. With V8's default factor, 50 MB/s of writes
  // caused a full collection every 60 ms.
  store: 400,
  // PD's heap is mostly the region tree: 450 MB for a million regions.
  pd: 50,
} as const

/** Sets V8's heap growth factor for a store or for PD. Affects the whole process. */
export function growHeapAs(role: keyof typeof growingPercent): void {
  setFlagsFromString(`--heap-growing-percent=${growingPercent[role]}`)
}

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

const checkMs = 2_000
/** A process counts as idle up to this event-loop utilization. */
const idleShareMax = 0.05
/** Consecutive idle checks before shrinking. It discards optimized code and halves throughput for seconds, so short pauses are ignored. */
const idleChecksMin = 18
const grownBytesMin = 16 << 20
/** For how many checks heap shrinking stays on: long enough for V8's memory reducer, which decides every 8 s whether to start. */
const shrinkChecks = 6

/** @returns a function that tells whether the event loop was busy since its last call */
export function busyCheck(): () => boolean {
  let before = performance.eventLoopUtilization()
  return () => {
    const now = performance.eventLoopUtilization()
    const { utilization } = performance.eventLoopUtilization(now, before)
    before = now
    return utilization > idleShareMax
  }
}

/** V8's limits on inlining, in bytes of bytecode, by the ending of their flag's name. */
const inliningLimits = [
  { ending: '', usual: 460, raised: 1_000 },
  { ending: '-small', usual: 27, raised: 60 },
  { ending: '-cumulative', usual: 920, raised: 3_000 },
  { ending: '-absolute', usual: 4_600, raised: 10_000 },
] as const

function setInlining(which: 'usual' | 'raised'): void {
  for (const limit of inliningLimits) setFlagsFromString(`--max-inlined-bytecode-size${limit.ending}=${limit[which]}`)
}

/**
 * Raises V8's limits on inlining, because a request passes through many small functions. For the whole process, on Node 20.
 * Compiling then takes longer. A CPU quota below one core would stall the event loop meanwhile, so such a quota restores the limits for
 * good. It can be set at any time, as when a container is resized.
 */
export function inlineMore(cores: () => number = usableCores, intervalMs = checkMs): void {
  if (!process.versions.node.startsWith('20.') || cores() < 1) return
  setInlining('raised')
  const isBusy = busyCheck()
  const timer = setInterval(() => {
    if (!isBusy() || cores() >= 1) return
    setInlining('usual')
    clearInterval(timer)
  }, intervalMs).unref()
}

/**
 * Shrinks the heap once the process is idle. V8 would otherwise wait for minutes; with `--optimize-for-size` it starts at once,
 * and still works incrementally. Affects the whole process.
 */
export function shrinkHeapWhenIdle(): void {
  const heapBytes = (): number => getHeapStatistics().total_heap_size
  let settledBytes = heapBytes()
  let idleChecks = 0
  let checksLeft = 0
  const isBusy = busyCheck()
  setInterval(() => {
    const wasShrinking = checksLeft > 0
    idleChecks = isBusy() ? 0 : idleChecks + 1
    if (idleChecks < idleChecksMin) checksLeft = 0
    else if (!wasShrinking) {
      const bytes = heapBytes()
      settledBytes = Math.min(settledBytes, bytes)
      if (bytes > settledBytes + grownBytesMin) checksLeft = shrinkChecks
    } else if (--checksLeft === 0) settledBytes = heapBytes()
    if (checksLeft > 0 !== wasShrinking)
      setFlagsFromString(wasShrinking ? '--no-optimize-for-size' : '--optimize-for-size')
  }, checkMs).unref()
}

/** V8's memory reducer begins by itself 100 s after the last full collection, however busy the process is. */
const collectionIntervalMs = 80_000
/** A collection in this last share of an interval replaces the one at its end. Collections are thus at most 90 s apart. */
const recentShare = 1 / 8
/** A timer that fires up to this early does not end the same interval twice. */
const earlyMsMax = 100

/**
 * Starts an ordinary incremental collection at the end of each interval in which the process was busy. The memory reducer's own would
 * discard the optimized code, and halve the rate for seconds. The intervals follow the wall clock, so that the stores of a cluster pause
 * together: a client that uses all of them would otherwise wait for each in turn. For the whole process.
 */
export function collectWhileBusy(intervalMs = collectionIntervalMs): void {
  let [collectedAtMs, isRequested] = [performance.now(), false]
  const setWanted = (isWanted: boolean): void => {
    // The flag is the heap's growth towards its limit, in percent, at which marking begins.
    if (isWanted !== isRequested) setFlagsFromString(`--incremental-marking-hard-trigger=${isWanted ? 1 : 0}`)
    isRequested = isWanted
  }
  // Detects full collections, because only they run finalizers.
  const sentinels = new FinalizationRegistry<undefined>(() => {
    collectedAtMs = performance.now()
    setWanted(false)
    sentinels.register({}, undefined)
  })
  sentinels.register({}, undefined)
  const isBusy = busyCheck()
  const awaitEnd = (): void => {
    setTimeout(
      () => {
        setWanted(isBusy() && performance.now() - collectedAtMs > recentShare * intervalMs)
        awaitEnd()
      },
      intervalMs + earlyMsMax - ((Date.now() + earlyMsMax) % intervalMs),
    ).unref()
  }
  awaitEnd()
}
