/** The knobs of a worker thread. A worker has no Env, so the store's thread resolves them and passes the numbers. */
import { knob, type KnobValues } from '../../common/knobs.js'
import { taskKnobs } from '../plan/task.js'
import { scanKnobs } from '../scan/scan-knobs.js'
import { decodedCacheKnobs } from '../tipb/decoded-cache.js'

export const workerKnobs = {
  ...taskKnobs,
  ...scanKnobs,
  ...decodedCacheKnobs,
  /** A worker interleaves up to this many tasks. */
  slots: knob('coprocessor.mailbox.slots', { usual: 16, least: 1 }),
  /** A slot's capacity for a plan with its ranges. */
  slotRequestBytes: knob('coprocessor.mailbox.request-bytes', { usual: 12 << 10, least: 0 }),
  /** A slot's capacity for a response with its resume key. */
  slotResponseBytes: knob('coprocessor.mailbox.response-bytes', { usual: 32 << 10, least: 0 }),
  /** A task yields to the worker's other tasks after this time. */
  sliceMs: knob('coprocessor.slice-ms', { usual: 4, least: 0 }),
  /** The scan steps that a task may take in the short lane. */
  shortStepsMax: knob('coprocessor.short-lane.steps', { usual: 4_096, least: 1 }),
}

export type WorkerLimits = KnobValues<typeof workerKnobs>
