import { storeId } from '../../common/ids.js'
import { defaultPdConfig, type PdConfig } from '../../pd/config.js'
import type { ReceivedOperator } from '../../wire/messages.js'
import { slowMsMin } from '../../wire/schedule-messages.js'
import { OracleFailure } from '../failure.js'
import { SimRandom } from '../random.js'
import { Scheduler } from '../scheduler.js'
import { ModelGroups } from './model-groups.js'
import { ModelPd } from './model-pd.js'
import { keysEnd, shapeOf, type ModelRegion } from './model-region.js'
import { ModelStore, regionBytes, reportMs } from './model-store.js'

const heartbeatsPerRequest = 256
/** The relative error of the load that stores report. */
const noiseShare = 0.05

/** Runs PD against modelled stores in simulated time. Like real stores, they report only the regions that have changed. */
export class PdModel {
  readonly random: SimRandom
  readonly time: Scheduler
  readonly pd: ModelPd
  readonly groups: ModelGroups
  storeHeartbeatMs = 5_000
  /** Wraps all of PD's work, so that its cost can be measured. */
  meter: <T>(work: 'beats' | 'tick' | 'other', run: () => T) => T = (_work, run) => run()

  constructor(seed: number, config: Partial<PdConfig> = {}) {
    this.random = new SimRandom(seed, 'pd-model')
    this.time = new Scheduler(this.random.fork('time'))
    this.pd = new ModelPd(this.time, this.random.fork('pd'), { ...defaultPdConfig, ...config })
    this.groups = new ModelGroups(
      this.time,
      () => this.#takeId(),
      (regions, isAutomatic) => {
        this.pd.leadership.reportSplit(regions.map(shapeOf), isAutomatic)
      },
    )
    this.#tick()
  }

  /** The stores that are alive and not being removed. */
  get stores(): readonly ModelStore[] {
    return [...this.groups.stores.values()].filter(
      store => store.isAlive && this.pd.state.stores.get(store.storeId)?.state === 'up',
    )
  }

  get regions(): readonly ModelRegion[] {
    return [...this.groups.regions.values()]
  }

  #takeId(): number {
    return this.pd.must({ kind: 'allocIds', count: 1 })
  }

  addStore(labels: Readonly<Record<string, string>> = {}, capacityBytes = 2 ** 50, givenAddress?: string): ModelStore {
    const store = new ModelStore(storeId(this.#takeId()), labels, capacityBytes)
    const address = givenAddress ?? `store-${store.storeId}:20160`
    const meta = {
      storeId: store.storeId,
      address,
      statusAddress: '',
      labels,
      version: '',
      state: 'up',
      startedAtWallMs: 0,
    } as const
    this.pd.must({ kind: 'putStore', store: meta })
    this.groups.stores.set(store.storeId, store)
    store.reportAtMs = this.time.now + this.random.below(reportMs)
    return store
  }

  /** Divides the key space into `count` regions. @param storesOf  a region's stores, with the leader's first */
  fill(count: number, storesOf: (at: number) => readonly ModelStore[], bytes = regionBytes): void {
    const borderOf = (at: number): number => Math.floor((at * keysEnd) / count)
    for (let at = 0; at < count; at++)
      this.groups.create(
        borderOf(at),
        borderOf(at + 1),
        storesOf(at).map(one => one.storeId),
        bytes,
      )
  }

  remove({ storeId: id }: ModelStore): void {
    this.pd.must({ kind: 'setStoreState', storeId: id, state: 'offline' })
  }
  isRemoved({ storeId: id }: ModelStore): boolean {
    return this.pd.state.stores.get(id)?.state === 'tombstone'
  }

  kill(store: ModelStore): void {
    store.diedAtMs = this.time.now
    for (const region of this.regions)
      if (region.peers.some(peer => peer.storeId === store.storeId)) this.groups.elect(region)
  }

  run(ms: number): void {
    for (const untilMs = this.time.now + ms; this.time.step(untilMs););
  }

  /** @returns the time it took in ms, rounded up to whole seconds @throws OracleFailure */
  until(what: string, isSo: () => boolean, msMax: number): number {
    for (let tookMs = 0; tookMs <= msMax; tookMs += 1_000) {
      if (isSo()) return tookMs
      this.run(1_000)
    }
    const verdicts = this.pd.leadership.coordinator
      .running()
      .map(({ entry, decisions }) => `${entry.name}: ${decisions.verdict}`)
    throw new OracleFailure(what, 'sim/pd-model/model.ts', `not within ${msMax / 1_000} s; ${verdicts.join(' | ')}`)
  }

  /** Runs until nothing has moved for `quietMs`. @returns the time until the last move @throws OracleFailure */
  settle(msMax: number, quietMs = 2 * this.pd.config.cooldownMs): number {
    const fromMs = this.time.now
    const lastMs = (): number => Math.max(fromMs, this.groups.moves.at(-1)?.atMs ?? 0)
    this.until(
      'PD comes to rest',
      () => this.time.now - lastMs() >= quietMs && this.pd.leadership.operators.size === 0,
      msMax + quietMs,
    )
    return lastMs() - fromMs
  }

  #tick(): void {
    this.time.after(this.pd.config.tickMs, () => {
      this.meter('tick', () => {
        this.pd.leadership.onTick()
      })
      const stores = [...this.groups.stores.values()].filter(store => store.isAlive && !store.isMute)
      for (const store of stores) if (this.time.now >= store.heartbeatAtMs) this.#heartbeat(store)
      for (const store of stores) this.#talk(store)
      this.#tick()
    })
  }

  #heartbeat(store: ModelStore): void {
    const {
      pd: { leadership },
      time: { now },
      random,
    } = this
    const intervalMs = store.syncMs >= slowMsMin.syncMs ? 1_000 : this.storeHeartbeatMs
    store.heartbeatAtMs = now + (store.heartbeatAtMs === 0 ? random.below(intervalMs) : intervalMs)
    const stats = {
      ...store.stats(() => random.between(1 - noiseShare, 1 + noiseShare)),
      traffic: store.takeTraffic(now),
    }
    this.meter('other', () => leadership.storeHeartbeat(stats, 0))
    store.pollAtMs = Math.min(store.pollAtMs, now + (leadership.dispatch.pollMs || Infinity))
  }

  #talk(store: ModelStore): void {
    const {
      pd: { leadership },
      time: { now },
      groups,
    } = this
    if (now >= store.reportAtMs) {
      store.reportAtMs = now + reportMs
      groups.planReport(store)
      if (!this.#report(store, () => store.digest())) for (const region of store.led) store.changed.add(region)
    } else if (store.changed.size > 0) {
      this.#report(store, undefined)
    }
    if (now < store.pollAtMs) return
    const { operators, pollMs } = this.meter('other', () => leadership.dispatch.poll(store.storeId))
    store.pollAtMs = now + (pollMs || Infinity)
    this.#carryOut(store, operators)
  }

  /** @returns true if the digest matches what PD knows */
  #report(store: ModelStore, led: ModelStore['digest'] | undefined): boolean {
    const all = [...store.changed].map(region => this.groups.heartbeatOf(region))
    store.changed.clear()
    for (;;) {
      const beats = all.splice(0, heartbeatsPerRequest)
      const request = { beats, led: all.length === 0 ? led?.() : undefined }
      const { operators, knowsAll } = this.meter('beats', () => this.pd.leadership.regionHeartbeat(request))
      this.#carryOut(store, operators)
      if (all.length === 0) return knowsAll
    }
  }

  #carryOut(store: ModelStore, steps: readonly ReceivedOperator[]): void {
    for (const step of steps) if (step.kind !== 'other') this.groups.carryOut(store, step)
  }
}

/** The largest deviation from the mean, as a fraction of the mean. */
export function spreadOf(values: readonly number[]): number {
  const mean = values.reduce((sum, value) => sum + value, 0) / values.length
  return mean === 0 ? 0 : Math.max(...values.map(value => Math.abs(value - mean))) / mean
}

/** A layout for `fill` that gives all stores equal replica and leader counts, and varies which stores share regions. */
export const evenly =
  (stores: readonly ModelStore[], replicas = 3) =>
  (at: number): readonly ModelStore[] => {
    const stride = 1 + (Math.floor(at / stores.length) % Math.floor(stores.length / replicas))
    return Array.from({ length: replicas }, (_, index) => stores[(at + index * stride) % stores.length]!)
  }
