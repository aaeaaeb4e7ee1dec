/** How a worker divides its time, with tasks that take virtual time. */
import t from 'tap'
import { usualClaim, type Claim } from '../../../src/common/flow/claim.js'
import { TimeSlices } from '../../../src/coprocessor/pool/time-slices.js'

/** Sessions that each start a task when their last one has ended. */
interface Load extends Partial<Claim> {
  readonly sessions?: number
  readonly taskMs?: number
  readonly fromMs?: number
}

const runMs = 40_000

/** @returns for each load, the time of its finished tasks as a percentage of the run */
function percentagesOf(...loads: Load[]): number[] {
  const finishedMs = loads.map(() => 0)
  const taskOf = (at: number) => ({ at, processMs: 0, isWaiting: false, isCancelled: false })
  const start = (at: number): void => slices.add(taskOf(at), { ...usualClaim, ...loads[at] })
  const ended: number[] = []
  let nowMs = 0
  const slices = new TimeSlices<ReturnType<typeof taskOf>>(task => {
    const { taskMs = 8 } = loads[task.at]!
    const sliceMs = Math.min(4, taskMs - task.processMs)
    nowMs += sliceMs
    task.processMs += sliceMs
    if (task.processMs < taskMs) return false
    finishedMs[task.at]! += taskMs
    ended.push(task.at)
    return true
  })
  const runUntil = (ms: number): void => {
    while (nowMs < ms && slices.runNext()) ended.splice(0).forEach(start)
  }
  loads.forEach(({ sessions = 8, fromMs = 0 }, at) => {
    runUntil(fromMs)
    for (let session = 0; session < sessions; session++) start(at)
  })
  runUntil(runMs)
  return finishedMs.map(ms => Math.round((100 * ms) / runMs))
}

const high = { share: 1, weight: 16 }
const low = { share: 2, weight: 1 }

t.test('shares get the time by their weights, whatever the number and size of their tasks', async t => {
  t.strictSame(percentagesOf(high, low), [94, 6])
  t.strictSame(percentagesOf({ ...high, sessions: 1 }, { ...low, sessions: 12 }), [94, 6])
  t.strictSame(percentagesOf(high, { ...low, sessions: 1, taskMs: 1 }), [94, 6])
  t.strictSame(percentagesOf({ share: 1, taskMs: 1 }, { share: 2, taskMs: 20 }), [50, 50])
  t.strictSame(percentagesOf(low), [100])
})

t.test('urgency divides the time of a share, and takes none from another', async t => {
  t.strictSame(percentagesOf({ urgency: 'low' }, {}), [11, 89])
  t.strictSame(percentagesOf({ urgency: 'high' }, {}), [89, 11])
  t.strictSame(percentagesOf({ ...high, urgency: 'low' }, { ...low, urgency: 'high' }), [94, 6])
  t.strictSame(percentagesOf({ urgency: 'low' }, { urgency: 'high' }, { share: 1 }), [1, 49, 50])
})

t.test('an idle share saves up no time', async t => {
  t.strictSame(percentagesOf({}, { share: 1, fromMs: runMs / 2 }), [75, 25])
})
