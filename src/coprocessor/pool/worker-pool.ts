import { InFlightSet } from '../../common/flow/in-flight.js'
import { availableParallelism } from 'node:os'
import type { Env, Timer } from '../../common/env.js'
import { usualClaim, type Claim } from '../../common/flow/claim.js'
import { Quota, type Client, type Share } from '../../common/flow/quota.js'
import { knob, knobValue, knobValues } from '../../common/knobs.js'
import { planBytesDefault, type CoprocessorSettings } from '../api.js'
import type { ScannedBatch } from '../scan/scan-log.js'
import { FairQueue, isSameFlow } from './fair-queue.js'
import { workerKnobs, type WorkerLimits } from './limits.js'
import type { LaneName, TaskOutcome, TaskSpec } from './messages.js'
import { PoolWorker, type WorkerTask } from './pool-worker.js'

const defaultWorkersMax = 8
/** The period of the idle check. An idle worker is stopped after one to two periods, which frees its heap. */
const idleMs = 60_000
/** A worker that is still executing a task this long after its cancellation is replaced. */
const stuckMs = 5_000
/** A task fails when this many workers have died while it waited in them. */
const crashesMax = 3
/** The memory of an oversized task, as a multiple of the usual limit. */
const oversizedFactor = 4
/**
 * In the long lane, a flow may have this many tasks in a worker for each slot that stays free: 12 of 16 if it is alone. Another flow's task
 * then starts at once, instead of waiting for a long task to end.
 */
const tasksPerFreeSlot = 3
/** The limit on the batches that all tasks together take along to the long lane. A task beyond it reads them again. */
const carriedBytes = knob('coprocessor.carried-bytes', { usual: 32 << 20, least: 0 })

export type PoolOutcome = Exclude<TaskOutcome, { readonly kind: 'tooLong' | 'tooLarge' | 'cancelled' }>

export interface PoolTask extends WorkerTask {
  /** The client whose quota the task counts against. Without one, the task may use the whole pool. */
  readonly client?: Client | undefined
  /** Receives the task's outcome in a later event-loop iteration, unless the task is cancelled or the pool is closed first. */
  readonly done: (outcome: PoolOutcome) => void
}

interface Job extends PoolTask {
  spec: TaskSpec
  lane: Lane
  worker: PoolWorker<Job> | undefined
  crashes: number
  watchdog: Timer | undefined
  /** Its parts of the two quotas, and the bytes that it holds of the second. */
  readonly taskShare: Share
  readonly byteShare: Share
  readonly bytes: number
  /** The size of the batches that it took to the long lane. */
  carriedBytes: number
}

interface Lane {
  readonly name: LaneName
  readonly workersMax: number
  /** Another worker is started when each has this many tasks. */
  readonly busyLoad: number
  readonly workers: Set<PoolWorker<Job>>
  readonly queue: FairQueue<Job>
}

/**
 * The memory that a task counts for. It is capped, so that a task of any size fits and leaves capacity for others. The server's request
 * memory limits the very large ones.
 */
const bytesOf = ({ spec }: PoolTask, { max }: Quota): number =>
  Math.min(Math.floor(max / 2), spec.program.bytes.length + spec.ranges.length)
const insider: Client = { remote: '', role: 'store' }
const claimOf = ({ spec }: PoolTask): Claim => spec.claim ?? usualClaim

/** TiDB sends all its work over the same connections. Each flow has its own quota, so that none can fill the pool for the others. */
function quotaClientOf(task: PoolTask): Client {
  const { client } = task
  if (client === undefined) return insider
  const { share, urgency } = claimOf(task)
  return { remote: `${client.remote} ${share} ${urgency}`, identity: client.identity, role: client.role }
}

/**
 * Runs tasks on worker threads, which start on first use. Every task begins in the short lane, at normal priority. One that exceeds the
 * lane's budget continues in the long lane, whose threads have a low priority. Wherever tasks wait, keyspaces and resource groups
 * take turns by their weights (fair-queue.ts).
 *
 * TiDB cannot page all its requests. One that exceeds the memory limit starts again with more memory, but only one at a time.
 */
export class WorkerPool {
  readonly #env: Env
  readonly #limits: WorkerLimits
  readonly #carriedBytesMax: number
  readonly #tasks: Quota
  readonly #bytes: Quota
  readonly #oversizedBytesMax: number
  readonly #short: Lane
  readonly #long: Lane
  /** The tasks whose outcome is still wanted. */
  readonly #jobs = new InFlightSet<Job>()
  /** The oversized job that runs, and those that wait for it. */
  #oversized: Job | undefined
  readonly #oversizedQueue = new FairQueue<Job>()
  readonly #stopping = new Set<Promise<void>>()
  #idleTimer: Timer | undefined
  #crashes = 0
  #longTasks = 0
  #carriedBytes = 0

  constructor(
    env: Env,
    {
      workers,
      tasksMax,
      planBytesMax = planBytesDefault,
      oversizedBytesMax = 0,
      cachesPlans = true,
    }: CoprocessorSettings,
    readonly programsUrl = new URL('./programs.js', import.meta.url).href,
  ) {
    const workersMax = workers || Math.min(availableParallelism(), defaultWorkersMax)
    this.#env = env
    this.#limits = { ...knobValues(workerKnobs, env.knobs), ...(!cachesPlans && { cachedBytesMax: 0 }) }
    this.#carriedBytesMax = knobValue(carriedBytes, env.knobs)
    this.#tasks = new Quota(tasksMax)
    this.#bytes = new Quota(planBytesMax)
    this.#oversizedBytesMax = oversizedBytesMax
    this.#short = {
      name: 'short',
      workersMax: Math.ceil(workersMax / 4),
      busyLoad: 8,
      workers: new Set(),
      queue: new FairQueue(),
    }
    this.#long = { name: 'long', workersMax, busyLoad: 1, workers: new Set(), queue: new FairQueue() }
  }

  /** The threads that run long tasks. */
  get workersMax(): number {
    return this.#long.workersMax
  }

  /** Whether the short lane, where every task begins, has enough waiting tasks to refill a worker. */
  get isBacklogged(): boolean {
    return this.#short.queue.size >= this.#limits.slots
  }

  /** @returns a function that cancels the task; undefined if the pool is full, or the client has used up its quota */
  submit(task: PoolTask): (() => void) | undefined {
    const client = quotaClientOf(task)
    const bytes = bytesOf(task, this.#bytes)
    const taskShare = this.#tasks.take(client)
    const byteShare = taskShare && this.#bytes.take(client, bytes)
    if (taskShare === undefined || byteShare === undefined) return void taskShare?.change(-1)
    const job: Job = {
      spec: task.spec,
      readPage: task.readPage,
      done: task.done,
      lane: this.#short,
      worker: undefined,
      crashes: 0,
      watchdog: undefined,
      taskShare,
      byteShare,
      bytes,
      carriedBytes: 0,
    }
    this.#jobs.add(job)
    this.#enqueue(job, this.#short)
    return () => {
      this.#cancel(job)
    }
  }

  /** Drops all tasks. Resolves when no worker is attached to the engine. */
  async close(): Promise<void> {
    this.#idleTimer?.cancel()
    this.#oversized = undefined
    for (const job of this.#jobs) this.#forget(job)
    for (const lane of [this.#short, this.#long]) for (const worker of lane.workers) this.#retire(lane, worker)
    await Promise.all(this.#stopping)
  }

  metrics(): Readonly<Record<string, number>> {
    const metrics: Record<string, number> = {
      coprocessor_long_tasks_total: this.#longTasks,
      coprocessor_worker_crashes_total: this.#crashes,
    }
    for (const { name, workers, queue } of [this.#short, this.#long]) {
      metrics[`coprocessor_workers{lane="${name}"}`] = workers.size
      metrics[`coprocessor_tasks{lane="${name}"}`] = [...workers].reduce((tasks, { load }) => tasks + load, queue.size)
    }
    return metrics
  }

  #enqueue(job: Job, lane: Lane): void {
    job.lane = lane
    job.worker = undefined
    lane.queue.add(job, claimOf(job))
    this.#dispatch(lane)
  }

  #dispatch(lane: Lane): void {
    while (lane.queue.size > 0) {
      if (this.#needsWorker(lane)) this.#start(lane)
      const flow = lane.queue.next(({ claim }) => this.#workerFor(lane, claim) !== undefined)
      if (flow === undefined) return
      this.#assign(lane.queue.shift(flow), this.#workerFor(lane, flow.claim)!)
    }
  }

  #needsWorker({ workers, workersMax, busyLoad }: Lane): boolean {
    return workers.size < workersMax && [...workers].every(({ load }) => load >= busyLoad)
  }

  /** The least loaded worker that has a slot for a flow. In the long lane, a flow first spreads over the workers. */
  #workerFor(lane: Lane, claim: Claim): PoolWorker<Job> | undefined {
    let best: PoolWorker<Job> | undefined
    let bestOwn = Infinity
    for (const worker of lane.workers) {
      if (worker.freeSlots === 0) continue
      const own = lane === this.#long ? worker.tasks.filter(job => isSameFlow(claimOf(job), claim)).length : 0
      if (own >= tasksPerFreeSlot * worker.freeSlots) continue
      if (own > bestOwn || (own === bestOwn && worker.load >= best!.load)) continue
      best = worker
      bestOwn = own
    }
    return best
  }

  #assign(job: Job, worker: PoolWorker<Job>): void {
    job.worker = worker
    worker.run(job)
    // The batches belong to the worker now. If the job runs once more, it reads them again.
    if (job.spec.scanned !== undefined) job.spec = { ...job.spec, scanned: undefined }
  }

  #start(lane: Lane): void {
    const worker: PoolWorker<Job> = new PoolWorker<Job>(lane.name, this.programsUrl, this.#limits, {
      finished: (job, outcome) => {
        this.#finished(job, outcome)
      },
      crashed: (error, jobs, running) => {
        this.#retire(lane, worker)
        this.#crashed(error, jobs, running)
        this.#dispatch(lane)
      },
    })
    lane.workers.add(worker)
    this.#idleTimer ??= this.#env.setTimer(idleMs, this.#stopIdle, true)
  }

  #finished(job: Job, outcome: TaskOutcome): void {
    job.watchdog?.cancel()
    if (job.lane.queue.size > 0) this.#dispatch(job.lane)
    if (!this.#jobs.has(job) || outcome.kind === 'cancelled') return
    if (outcome.kind === 'tooLong') {
      this.#longTasks++
      this.#carry(job, outcome.scanned)
      this.#enqueue(job, this.#long)
    } else if (outcome.kind === 'tooLarge' && job.spec.program.format === 'tipb' && job !== this.#oversized) {
      job.spec = {
        ...job.spec,
        memoryBytesMax: Math.max(oversizedFactor * job.spec.memoryBytesMax, this.#oversizedBytesMax),
      }
      job.worker = undefined
      this.#oversizedQueue.add(job, claimOf(job))
      if (this.#oversized === undefined) this.#startOversized()
    } else {
      this.#forget(job)
      job.done(outcome.kind === 'tooLarge' ? { kind: 'failed', reason: outcome.reason } : outcome)
    }
  }

  #carry(job: Job, scanned: readonly ScannedBatch[]): void {
    const bytes = scanned.reduce((sum, { summary, cells }) => sum + summary.length + cells.length, 0)
    if (bytes === 0 || this.#carriedBytes + bytes > this.#carriedBytesMax) return
    this.#carriedBytes += job.carriedBytes = bytes
    job.spec = { ...job.spec, scanned }
  }

  /** Tasks only read, so those that merely shared the worker can run again. */
  #crashed(error: unknown, jobs: readonly Job[], running: Job | undefined): void {
    this.#crashes++
    this.#env.log('warn', 'coprocessor.worker-crashed', { tasks: jobs.length, error: String(error) })
    for (const job of jobs.filter(one => this.#jobs.has(one))) {
      if (job !== running && ++job.crashes < crashesMax) {
        this.#enqueue(job, job.lane)
      } else {
        this.#forget(job)
        job.done({
          kind: 'failed',
          reason: `the coprocessor worker crashed while it had this request: ${String(error)}`,
        })
      }
    }
  }

  #cancel(job: Job): void {
    if (!this.#jobs.has(job)) return
    this.#forget(job)
    const { worker } = job
    if (worker === undefined) return
    worker.cancel(job)
    job.watchdog = this.#env.setTimer(
      stuckMs,
      () => {
        if (worker.running === job)
          worker.kill(new Error(`a task was still running ${stuckMs} ms after its cancellation`))
      },
      true,
    )
  }

  #forget(job: Job): void {
    this.#jobs.delete(job)
    if (job.worker === undefined) {
      job.lane.queue.delete(job)
      this.#oversizedQueue.delete(job)
    }
    job.taskShare.change(-1)
    job.byteShare.change(-job.bytes)
    this.#carriedBytes -= job.carriedBytes
    if (job === this.#oversized) this.#startOversized()
  }

  #startOversized(): void {
    const flow = this.#oversizedQueue.next()
    this.#oversized = flow && this.#oversizedQueue.shift(flow)
    if (this.#oversized !== undefined) this.#enqueue(this.#oversized, this.#long)
  }

  #retire(lane: Lane, worker: PoolWorker<Job>): void {
    lane.workers.delete(worker)
    const stopped: Promise<void> = worker.stop().then(() => {
      this.#stopping.delete(stopped)
    })
    this.#stopping.add(stopped)
  }

  readonly #stopIdle = (): void => {
    for (const lane of [this.#short, this.#long]) {
      for (const worker of lane.workers) {
        if (worker.load === 0 && !worker.wasUsed) this.#retire(lane, worker)
        worker.wasUsed = false
      }
    }
    const hasWorkers = this.#short.workers.size + this.#long.workers.size > 0
    this.#idleTimer = hasWorkers ? this.#env.setTimer(idleMs, this.#stopIdle, true) : undefined
  }
}
