/** The entry point of a Piscina worker. */
import { move, transferableSymbol, valueSymbol, workerData } from 'piscina'
import { addon } from '../../engine/native.js'
import { openRocksEngine } from '../../engine/rocks-engine.js'
import type { RocksEngine } from '../../engine/rocks-engine.js'
import { BatchMemoryPool } from '../scan/batch-memory.js'
import type { TaskMessage, TaskOutcome, WorkerData } from './messages.js'
import type { Programs } from './programs.js'
import { TaskRun } from './task-run.js'
import type { WorkerState } from './task-run.js'
import { TimeSlices } from './time-slices.js'

/** The long lane's CPU priority is below the store's thread and its read threads, and just above compactions. */
const longLaneNice = 10

const data = workerData as WorkerData
const { programs } = (await import(data.programsUrl)) as { readonly programs: Programs }
/** The store's engine. The attachment ends with the thread. */
let engine: RocksEngine | undefined
const state: WorkerState = {
  ...data,
  programs,
  memory: new BatchMemoryPool(),
  engineAt: path => (engine ??= openRocksEngine({ path })),
}
const slices = new TimeSlices(setImmediate)
let started = 0

if (state.lane === 'long') addon.lowerThreadPriority(longLaneNice)

export default async function runTask(message: TaskMessage): Promise<unknown> {
  const order = started++
  const run = new TaskRun(message, state)
  try {
    for (;;) {
      const outcome = run.runSlice()
      if (outcome !== undefined) return transferred(outcome)
      await run.pending
      // A cancelled task goes first, to free its memory.
      await slices.wait(order, () => (run.isCancelled ? 0 : run.processMs))
    }
  } finally {
    run.close()
  }
}

/** Sends the response's bytes without copying them. */
const transferred = (outcome: TaskOutcome): unknown =>
  outcome.kind === 'data'
    ? move({ [transferableSymbol]: [outcome.data.buffer], [valueSymbol]: outcome } as never)
    : outcome
