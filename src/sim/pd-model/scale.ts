import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { caseMsMax, resultOf, isBalanced, type CaseResult, type ModelSize } from './cases.js'
import { evenly, PdModel } from './model.js'

/** Times are the CPU time of PD's own code on this machine, excluding sockets and decoding. */
export interface ScaleResult extends CaseResult {
  /** Heartbeat rates for regions that are new to PD, and for known ones. */
  readonly firstBeatsPerSecond: number
  readonly beatsPerSecond: number
  readonly heapBytesPerRegion: number
  /** The peak of the process, including the model's own copy of every region. */
  readonly rssBytes: number
  /** PD's CPU use while idle and while balancing, as fractions of one core. */
  readonly idleLoad: number
  readonly balancingLoad: number
  readonly storesAdded: number
}

const idleMs = 20_000

/** Counts all threads, including the garbage collector's, and no other processes. */
export function cpuMs(): number {
  const { user, system } = process.cpuUsage()
  return (user + system) / 1_000
}

function heapBytes(): number {
  setFlagsFromString('--expose-gc')
  const collect = runInNewContext('gc') as () => void
  collect()
  return process.memoryUsage().heapUsed
}

/** Measures PD's cost for a cluster of this size: heartbeats, idle load, and filling new stores. @throws OracleFailure */
export function measureScale(
  { seed, stores, regions, storeLimit }: ModelSize,
  storesAdded = Math.ceil(stores / 100),
): ScaleResult {
  const model = new PdModel(seed, { storeLimit })
  let spentMs = { beats: 0, tick: 0, other: 0 }
  model.meter = (work, run) => {
    const fromMs = cpuMs()
    const result = run()
    spentMs[work] += cpuMs() - fromMs
    return result
  }
  const during = (run: () => void): { readonly heartbeatsMs: number; readonly load: number } => {
    const fromMs = model.time.now
    spentMs = { beats: 0, tick: 0, other: 0 }
    run()
    return {
      heartbeatsMs: spentMs.beats,
      load: (spentMs.beats + spentMs.tick + spentMs.other) / Math.max(1, model.time.now - fromMs),
    }
  }
  const reportAll = (): number => {
    for (const store of model.stores) for (const region of store.led) store.changed.add(region)
    return Math.round(
      (1_000 * regions) /
        during(() => {
          model.run(model.pd.config.tickMs)
        }).heartbeatsMs,
    )
  }
  model.fill(regions, evenly(Array.from({ length: stores }, () => model.addStore())))
  for (const store of model.stores) store.changed.clear()
  const heapBefore = heapBytes()
  const firstBeatsPerSecond = reportAll()
  const heapBytesPerRegion = Math.round((heapBytes() - heapBefore) / regions)
  const beatsPerSecond = reportAll()
  const idleLoad = during(() => {
    model.run(idleMs)
  }).load
  for (let count = 0; count < storesAdded; count++) model.addStore()
  const fromMs = model.time.now
  const balancingLoad = during(() => {
    model.until('new stores are filled', () => isBalanced(model), caseMsMax)
  }).load
  return {
    ...resultOf(model, model.time.now - fromMs),
    firstBeatsPerSecond,
    beatsPerSecond,
    heapBytesPerRegion,
    idleLoad,
    balancingLoad,
    rssBytes: 1_024 * process.resourceUsage().maxRSS,
    storesAdded,
  }
}
