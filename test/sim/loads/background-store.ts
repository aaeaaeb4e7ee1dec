/** A store that runs the real pacing of every background job. A job's work is endless, and only takes time. */
import { ExportPacer } from '../../../src/backup/export/export-pacer.js'
import { emptyBytes } from '../../../src/common/encoding/bytes.js'
import { BackgroundBudget } from '../../../src/common/flow/background-budget.js'
import type { RateBorrower } from '../../../src/common/flow/shared-rate.js'
import { logIndex, peerId, term } from '../../../src/common/ids.js'
import { ok } from '../../../src/common/result.js'
import { EntryType } from '../../../src/raft/types.js'
import { defaultStoreConfig } from '../../../src/store/config.js'
import { ForegroundLoad } from '../../../src/store/context/foreground-load.js'
import type { StoreShared } from '../../../src/store/context/shared.js'
import { ExpirySweeper } from '../../../src/store/gc/expiry-sweeper.js'
import { VersionCollector } from '../../../src/store/gc/version-collector.js'
import { IngestPace } from '../../../src/store/ingest/ingest-pace.js'
import { Priority } from '../../../src/store/ingest/limits.js'
import { CatchUp } from '../../../src/store/raft-log/catch-up.js'
import { SnapshotPace } from '../../../src/store/snapshot/snapshot-pace.js'
import { defaultStreamSettings } from '../../../src/txn/stream/api.js'
import { ScanQueue } from '../../../src/txn/stream/scan-queue.js'
import { Store } from './stream-store.js'

const mib = 1 << 20

/**
 * The time of the event loop for a MiB, for a page of a sweep, and for a batch of GC. These are assumptions, not measurements: at its full
 * default pace, a job would take up to half of the loop.
 */
export const loopMs = { snapshot: 5, catchUp: 5, ingest: 1, scan: 4, export: 2, sweep: 2, gc: 2 }
export type Job = keyof typeof loopMs
export const allJobs = Object.keys(loopMs) as Job[]

export class BackgroundStore extends Store {
  readonly config = { ...defaultStoreConfig }
  /** The MiB, pages or batches that each job has finished. */
  readonly done = { snapshot: 0, catchUp: 0, ingest: 0, scan: 0, export: 0, sweep: 0, gc: 0 }
  /** Multiplies `loopMs`. */
  costFactor = 1
  /** A quorum needs the snapshot and the ingest. */
  isUrgent = false
  isOverloaded = false
  /** False: the clients' calls stand for the entries that a follower applies. */
  isLeader = true
  requests = 0
  /** The batches that GC has yet to collect. */
  garbage = Infinity
  readonly deps: { snapshotRate?: RateBorrower } = {}
  readonly #shared: StoreShared

  constructor() {
    super()
    const { env, node, config } = this
    const charge = node.charge.bind(node)
    let activeMs = 0
    node.charge = ms => {
      activeMs += ms
      charge(ms)
    }
    // As in Node, a timer starts when it is set, and not when the running code was entered.
    const setTimer = env.setTimer.bind(env)
    env.setTimer = (ms, run) => setTimer(ms + Math.max(0, node.clock.busyUntil - this.scheduler.now), run)
    const clock = Object.assign(env.clock, { activeMs: () => activeMs })
    const foreground = new ForegroundLoad({
      hasRequests: () => this.isLeader && this.requests > 0,
      work: () => this.requests,
      isOverloaded: () => this.isOverloaded,
    })
    const sample = (): void => {
      foreground.sample(clock.monotonicMs())
      env.setTimer(1_000, sample)
    }
    sample()
    this.#shared = {
      env,
      config,
      deps: this.deps,
      budget: new BackgroundBudget(clock, foreground),
      backlog: { level: 0 },
      log: { firstCached: () => 1 },
      neighbours: { rttMs: () => 0, farthestMs: 0 },
      guarded: (run: () => void) => run(),
      later: (ms: number, run: () => void) => env.setTimer(ms, run),
    } as unknown as StoreShared
  }

  /** Lets promises settle between events. */
  async runUntil(untilMs: number): Promise<void> {
    while (this.scheduler.step(untilMs)) await Promise.resolve()
  }

  #work(job: Job, amount: number): void {
    this.node.charge(amount * loopMs[job] * this.costFactor)
    this.done[job] += amount
  }

  snapshot(): void {
    const { env, config, budget } = this.#shared
    const pace = new SnapshotPace({ clock: env.clock, config, budget, nodeRate: undefined })
    const transfer = { canWait: !this.isUrgent }
    const pump = (): void => {
      const waitMs = pace.waitMs(transfer)
      if (waitMs > 0) return void env.setTimer(waitMs, pump)
      budget.run(pace.jobOf(transfer), () => this.#work('snapshot', config.snapshotChunkBytes / mib))
      pace.take(transfer, config.snapshotChunkBytes)
      env.defer(pump)
    }
    for (let slot = 0; slot < config.snapshotConcurrencyMax; slot++) pump()
  }

  catchUp(): void {
    const catchUp = new CatchUp(this.#shared, { markDirty: () => {}, onPendingChanged: () => {} })
    const entries = [{ index: logIndex(1), term: term(1), type: EntryType.Normal, data: new Uint8Array(mib / 4) }]
    const send = (): void => {
      if (catchUp.of(peer as never)(peerId(3), false, read) !== 'paced') send()
    }
    const read = (): typeof entries => {
      this.#work('catchUp', 1 / 4)
      return entries
    }
    const node = { isReplicating: () => false, matchOf: () => 1, progressOf: () => ({ next: 1 }), resumeAppends: send }
    const peer = { runsRaft: true, peerRef: () => ({ storeId: 3 }), node }
    send()
  }

  ingest(): void {
    const pace = new IngestPace(this.#shared)
    const upload = { priority: this.isUrgent ? Priority.Committed : Priority.Client }
    const write = (): void => {
      this.#work('ingest', 1)
      pace.take(mib, upload, () => this.env.defer(write))
    }
    for (let file = 0; file < 8; file++) write()
  }

  scan(): void {
    const { budget } = this.#shared
    const queue = new ScanQueue(this.env, () => defaultStreamSettings, budget)
    const subscribe = (): void =>
      queue.add({
        readPage: done =>
          this.env.post(1, () => {
            queue.run(() => this.#work('scan', 1 / 2))
            done(mib / 2)
            subscribe()
          }),
      })
    for (let region = 0; region < 8; region++) subscribe()
  }

  export(): void {
    const { env, budget } = this.#shared
    const sleep = (ms: number): Promise<void> => new Promise(go => env.setTimer(ms, go))
    const pacer = new ExportPacer(
      () => 128 * mib,
      () => budget,
      { nowMs: () => env.clock.monotonicMs(), sleep },
    )
    const { signal } = new AbortController()
    const step = (): void => {
      const startMs = pacer.nowMs
      this.env.post(4, () => {
        this.#work('export', 1)
        void pacer.afterStep(startMs, mib, signal).then(step)
      })
    }
    for (let set = 0; set < 2; set++) step()
  }

  sweep(): void {
    const region = { startKey: emptyBytes, endKey: emptyBytes }
    const peer = { region, hasRowsInPlace: true, isLeader: true, node: { term: 1, lastIndex: 0 } }
    const engine = {
      stats: () => ({ diskBytes: 0 }),
      estimateExpired: () => ({ rows: 1, bytes: 1, deletions: 0, expiredRows: 1, expiredBytes: 1, freshBytes: 1 }),
      scanLater: (_options: object, done: (page: object) => void) =>
        this.env.setTimer(1, () => done(ok({ rows: [{ key: emptyBytes }], more: true, resume: emptyBytes }))),
    }
    const ttlClock = { isConfirmed: true, nowMs: () => 0 }
    const shared = Object.assign({ engine, ttlClock, peers: new Map([[1, peer]]) }, this.#shared)
    const rows = { start: emptyBytes, end: Uint8Array.of(1), isExpired: () => this.#work('sweep', 1) }
    new ExpirySweeper(shared, rows as never, () => {}).run()
  }

  gc(): void {
    const engine = { takeGarbage: () => (this.garbage >= 1 ? [emptyBytes] : []), setHorizon: () => {}, tidy: () => {} }
    const stableReplicaAt = (): undefined => {
      this.garbage--
      this.#work('gc', 1)
    }
    const ports = { engine, safePoint: { ts: 1n, durable: 1n }, pins: { end: () => {} } }
    const collector = new VersionCollector(Object.assign(ports, this.#shared) as never, {} as never, stableReplicaAt)
    const check = (): void => {
      collector.run()
      this.env.setTimer(this.config.gcCheckMs, check)
    }
    check()
  }
}
