import { setImmediate } from 'node:timers/promises'
import { receiveMessageOnPort, type MessagePort } from 'node:worker_threads'
import { usualClaim } from '../../common/flow/claim.js'
import { openRocksEngine, type RocksEngine } from '../../engine/rocks-engine.js'
import { BatchMemoryPool } from '../scan/batch-memory.js'
import type { PageRequest, RowPage } from '../scan/row-pages.js'
import type { WorkerLimits } from './limits.js'
import { firstSlotOf, Mailbox, portSlot } from './mailbox.js'
import type { FromWorker, LaneName, TaskOutcome, TaskSpec, ToWorker, WorkerData } from './messages.js'
import type { Programs } from './programs.js'
import { TaskRun, type WorkerState } from './task-run.js'
import { TimeSlices } from './time-slices.js'

/** The loop ends when it has had no task for this long. */
export const idleMs = 1_000
/** The period at which the loop lets the thread's event loop run, for V8's and Node's housekeeping. */
const housekeepingMs = 250
/** In the short lane, a result may wait this long for those of the following tasks, so that one wake-up delivers them all. */
const gatherMs = 0.5

/** Runs the tasks of one worker, a time slice at a time. */
export class TaskLoop implements WorkerState {
  readonly lane: LaneName
  readonly limits: WorkerLimits
  readonly mailbox: Mailbox
  readonly memory: BatchMemoryPool
  readonly #port: MessagePort
  readonly #runs = new TimeSlices<TaskRun>(run => this.#runSlice(run))
  readonly #awaitedPages = new Map<number, (page: RowPage) => void>()
  /** The store's engine. The attachment ends with the thread. */
  #engine: RocksEngine | undefined
  #enginePath = ''
  /** The slots whose results the store's thread has not been told of, and when it must be. */
  #finished = 0
  #publishAtMs = Infinity
  #housekeepingAtMs = 0

  constructor(
    { lane, limits, memory }: WorkerData,
    readonly programs: Programs,
    port: MessagePort,
  ) {
    this.lane = lane
    this.limits = limits
    this.memory = new BatchMemoryPool(limits.heapBytes)
    this.mailbox = new Mailbox(limits, memory)
    this.#port = port
  }

  async serve(): Promise<void> {
    while (this.#runRounds()) {
      this.#publish()
      await setImmediate()
      this.#housekeepingAtMs = performance.now() + housekeepingMs
    }
  }

  engineAt(path: string): RocksEngine {
    return (this.#engine ??= openRocksEngine({ path }))
  }

  fetchPage(slot: number, request: PageRequest): Promise<RowPage> {
    this.#send({ slot, pageRequest: request })
    return new Promise(resolve => this.#awaitedPages.set(slot, resolve))
  }

  onCheckpoint(nowMs: number): void {
    if (nowMs >= this.#publishAtMs) this.#publish()
  }

  /** @returns true when the event loop has to run, and false when the worker is idle */
  // Hot path: measure changes with bench sql.
  #runRounds(): boolean {
    do {
      const posted = this.mailbox.takePosted()
      // Messages come first, because one may name the engine that the other tasks read.
      if (posted >= 1 << portSlot) this.#receive()
      for (let slots = posted & ((1 << portSlot) - 1); slots !== 0; slots &= slots - 1) {
        const slot = firstSlotOf(slots)
        this.#start(slot, this.mailbox.slots[slot]!.readTask(this.#enginePath))
      }
      if (!this.#runs.runNext() && posted === 0) {
        this.#publish()
        if (!this.mailbox.sleep(idleMs) && this.#runs.size === 0) return false
      }
    } while (performance.now() < this.#housekeepingAtMs)
    return true
  }

  #receive(): void {
    const messages: ToWorker[] = []
    for (let one; (one = receiveMessageOnPort(this.#port)) !== undefined;) messages.push(one.message as ToWorker)
    for (const message of messages) {
      if ('spec' in message) {
        this.#enginePath = message.spec.snapshot?.path ?? this.#enginePath
        this.#start(message.slot, message.spec)
      } else {
        this.#awaitedPages.get(message.slot)!(message.page)
        this.#awaitedPages.delete(message.slot)
        // The page reaches its task through a promise.
        this.#housekeepingAtMs = 0
      }
    }
  }

  #start(slot: number, spec: TaskSpec): void {
    this.#runs.add(new TaskRun(spec, slot, this), spec.claim ?? usualClaim)
  }

  /** @returns whether the task has ended */
  #runSlice(run: TaskRun): boolean {
    const outcome = run.runSlice()
    if (outcome === undefined) return false
    run.close()
    if (outcome.kind !== 'data' || !this.mailbox.slots[run.slot]!.writeResult(outcome)) {
      this.#sendOutcome(run.slot, outcome)
      return true
    }
    if (this.#finished === 0) this.#publishAtMs = performance.now() + gatherMs
    this.#finished |= 1 << run.slot
    if (this.lane === 'long') this.#publish()
    return true
  }

  /** Transfers the outcome's large byte arrays instead of copying them. */
  #sendOutcome(slot: number, outcome: TaskOutcome): void {
    if (outcome.kind === 'data') {
      const data = outcome.data.buffer === this.mailbox.memory ? new Uint8Array(outcome.data) : outcome.data
      this.#send({ slot, outcome: { ...outcome, data } }, [data])
    } else this.#send({ slot, outcome }, outcome.kind === 'tooLong' ? outcome.scanned.map(({ cells }) => cells) : [])
  }

  #publish(): void {
    if (this.#finished === 0) return
    if (this.mailbox.finish(this.#finished)) this.#port.postMessage(0 satisfies FromWorker)
    this.#finished = 0
    this.#publishAtMs = Infinity
  }

  #send(message: FromWorker, transferred: readonly Uint8Array[] = []): void {
    this.#port.postMessage(
      message,
      transferred.map(({ buffer }) => buffer as ArrayBuffer),
    )
  }
}
