/**
 * How a store's background jobs yield to its clients (docs/design/background.md).
 *
 * While clients need the event loop, the time that a job uses becomes its debt. A quarter of the loop's time repays the debts, and is
 * divided by weight among the jobs that have one. So a job that uses little leaves the rest to the others.
 */
import type { Clock } from '../env.js'

/** `light`: the store's leaders have few requests. `following`: it applies many entries, and its leaders have no requests. */
export type Load = 'idle' | 'light' | 'following' | 'serving'

export interface LoadSignal {
  readonly load: Load
  /** The store rejects writes with ServerIsBusy. */
  readonly isOverloaded: boolean
}

/** `urgent`: any work that a quorum waits for. It is charged, but never delayed. */
export type Job = 'urgent' | 'snapshot' | 'catchUp' | 'ingest' | 'scan' | 'export' | 'sweep' | 'gc'

interface JobRow {
  /** A job yields at every load but `idle` and this one. */
  readonly ignores?: Load
  /** The share of its bandwidth setting that it keeps while it yields. */
  readonly bandwidth?: number
  /** Clients' writes create its work, so it must not stay behind them. */
  readonly followsWrites?: true
  /** It deletes rows, which adds to the writes of an overloaded store. */
  readonly deletes?: true
}

const jobs: Readonly<Record<Job, JobRow>> = {
  urgent: {},
  snapshot: { ignores: 'following', bandwidth: 1 / 10 },
  catchUp: { ignores: 'following', bandwidth: 1 / 10, followsWrites: true },
  // The few requests of a light load may be a restore's own.
  ingest: { ignores: 'light', bandwidth: 1 / 8 },
  scan: { followsWrites: true },
  export: {},
  sweep: { followsWrites: true, deletes: true },
  gc: { followsWrites: true, deletes: true },
}

/** The share of the event loop that all jobs get together while clients need it. */
const loopShare = 1 / 4
const weights = { usual: 1, behind: 4, urgent: 32 }
/** A job is behind once it has had work for `afterMs`, without a break of `breakMs`. */
const behind = { afterMs: 10_000, breakMs: 2_000 }
/** A job waits while its debt is above `free`, which makes up for late timers. Debt above `max` is forgiven. */
const debtMs = { free: 4, max: 250 }
/** The floor: every job may take a step this long after its last one. */
const waitMsMax = 1_000
/** A store may reject writes only in short spells. The writes between them create garbage, so deletes must resume as soon as they do. */
const overloadPollMs = 10
/** An allowance for the sockets' work on a job's bytes, which runs outside its code and cannot be timed. */
const transportMsPerByte = 1 / 2 ** 20
/** Time on another thread takes a core from clients, but not their event loop. A long step has mostly waited for the disk. */
const thread = { factor: 1 / 2, stepMsMax: 64 }
/** The event loop's use is measured over at least this long. */
const sampleMs = 100
/** The shares of snapshots and catch-up do not fall below this rate, so that a low limit is not lowered further. */
const replicationBytesMin = 10 << 20

interface Account {
  debtMs: number
  /** When the job was last charged, and since when it has been without a break. */
  lastMs: number
  sinceMs: number
}

/** The one budget of a store. It only does the accounting: each job does its own waiting. */
export class BackgroundBudget {
  readonly #clock: Pick<Clock, 'activeMs' | 'monotonicMs'>
  readonly #signal: LoadSignal
  readonly #accounts = new Map<Job, Account>()
  #repaidAtMs = 0
  #sample: { readonly atMs: number; readonly activeMs: number; readonly isContended: boolean; jobsMs: number }
  #isTiming = false

  constructor(clock: Pick<Clock, 'activeMs' | 'monotonicMs'>, signal: LoadSignal) {
    this.#clock = clock
    this.#signal = signal
    this.#sample = { atMs: clock.monotonicMs(), activeMs: clock.activeMs?.() ?? 0, isContended: false, jobsMs: 0 }
  }

  get isOverloaded(): boolean {
    return this.#signal.isOverloaded
  }

  /** The share of its bandwidth setting that the job may use now. */
  bandwidth(job: Job): number {
    return this.#yields(job) ? (jobs[job].bandwidth ?? 1) : 1
  }

  /** That share of `limit`, in bytes per second. It may exceed a low limit, which the caller also keeps. */
  replicationRate(job: 'snapshot' | 'catchUp', limit: number): number {
    return Math.max(replicationBytesMin, this.bandwidth(job) * limit)
  }

  /** Whether clients need most of the store, so that jobs should also spare its other threads. */
  get isContended(): boolean {
    return (this.#isLoopContended() || this.isOverloaded) && this.#signal.load !== 'idle'
  }

  /** The time until the job should check again; 0 if it may take its next step. */
  waitMs(job: Job): number {
    const account = this.#accounts.get(job)
    if (account === undefined || job === 'urgent') return 0
    const floorMs = Math.max(0, account.lastMs + waitMsMax - this.#clock.monotonicMs())
    if (jobs[job].deletes && this.isOverloaded) return Math.min(floorMs, overloadPollMs)
    this.#repay()
    if (account.debtMs <= debtMs.free || !this.#limits(job)) return 0
    // The job gets at least this share. It gets more once another has repaid its debt.
    const share = (loopShare * this.#weight(job)) / this.#debtorsWeight()
    return Math.min(floorMs, Math.ceil((account.debtMs - debtMs.free) / share))
  }

  /** Runs a step of the job on the event loop, and charges its time. */
  run<T>(job: Job, step: () => T): T {
    if (this.#isTiming) return step()
    const startMs = this.#clock.monotonicMs()
    this.#isTiming = true
    try {
      return step()
    } finally {
      this.#isTiming = false
      const tookMs = this.#clock.monotonicMs() - startMs
      this.#sample.jobsMs += tookMs
      this.#charge(job, tookMs)
    }
  }

  /** Charges the bytes that the job sends or receives. */
  chargeBytes(job: Job, bytes: number): void {
    this.#charge(job, bytes * transportMsPerByte)
  }

  /** Charges a step that ran on another thread. */
  chargeThread(job: Job, tookMs: number): void {
    this.#charge(job, this.isContended ? Math.min(tookMs, thread.stepMsMax) * thread.factor : 0)
  }

  #charge(job: Job, ms: number): void {
    const nowMs = this.#clock.monotonicMs()
    const account = this.#accounts.get(job) ?? { debtMs: 0, lastMs: nowMs, sinceMs: nowMs }
    this.#accounts.set(job, account)
    this.#repay()
    if (nowMs - account.lastMs >= behind.breakMs) account.sinceMs = nowMs
    account.lastMs = nowMs
    if (this.#limits(job)) account.debtMs = Math.min(debtMs.max, account.debtMs + ms)
  }

  /** Whether the job's time counts against the budget now. A few requests need the event loop only if they are heavy. */
  #limits(job: Job): boolean {
    return this.#yields(job) && (this.#signal.load !== 'light' || this.isContended)
  }

  #yields(job: Job): boolean {
    const { load } = this.#signal
    return load !== 'idle' && load !== jobs[job].ignores
  }

  /** Whether clients have used more than half of the time that the jobs left. So a job does not slow down for its own work. */
  #isLoopContended(): boolean {
    const last = this.#sample
    const atMs = this.#clock.monotonicMs()
    if (this.#clock.activeMs === undefined || atMs - last.atMs < sampleMs) return last.isContended
    const activeMs = this.#clock.activeMs()
    const busyMs = activeMs - last.activeMs
    const isContended = busyMs - last.jobsMs > atMs - last.atMs - busyMs
    this.#sample = { atMs, activeMs, isContended, jobsMs: 0 }
    return isContended
  }

  #weight(job: Job): number {
    if (job === 'urgent') return weights.urgent
    const { lastMs, sinceMs } = this.#accounts.get(job)!
    return jobs[job].followsWrites && lastMs - sinceMs >= behind.afterMs ? weights.behind : weights.usual
  }

  #debtorsWeight(): number {
    let sum = 0
    for (const [job, account] of this.#accounts) if (account.debtMs > 0) sum += this.#weight(job)
    return sum
  }

  /** Divides the budget of the time since the last call among the debtors. What one does not need is divided again. */
  #repay(): void {
    const nowMs = this.#clock.monotonicMs()
    let leftMs = loopShare * (nowMs - this.#repaidAtMs)
    this.#repaidAtMs = nowMs
    while (leftMs > 0) {
      const msPerWeight = leftMs / this.#debtorsWeight()
      leftMs = 0
      for (const [job, account] of this.#accounts) {
        if (account.debtMs === 0) continue
        const partMs = msPerWeight * this.#weight(job)
        leftMs += Math.max(0, partMs - account.debtMs)
        account.debtMs = Math.max(0, account.debtMs - partMs)
      }
    }
  }
}
