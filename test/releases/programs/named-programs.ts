import type { CallName } from './calls.js'
import type { Activity, Program } from './program.js'

const burst = (count: number, call: CallName, more: Partial<Activity> = {}): Activity => ({
  pace: { kind: 'burst', count },
  calls: [call],
  valueBytes: 16,
  ...more,
})
const gets: Activity = { pace: { kind: 'ticker', everyMs: 100 }, calls: ['rawGet'], valueBytes: 16 }

/** Programs that a change to flow control has broken before. Unlike seeds, they stay the same when the draw changes. */
export const regressions: Readonly<Record<string, Program>> = {
  'burst-of-transactions': { seed: 1, site: { requestMs: 1 }, activities: [burst(2_000, 'txnGetPut')] },
  'burst-of-gets': { seed: 1, site: { requestMs: 4 }, activities: [burst(700, 'snapshotGet')] },
  'lock-beside-readers': {
    seed: 1,
    site: { requestMs: 4 },
    holdsLock: true,
    activities: [{ pace: { kind: 'loop', count: 3_000, workers: 200 }, calls: ['sharedTxnGet'], valueBytes: 16 }, gets],
  },
  'gets-beside-bulk-load': {
    seed: 1,
    site: { requestMs: 0.05, zonePath: { rttMs: 30, mbitPerSecond: 20 } },
    activities: [
      burst(1, 'rawBatchPut', { valueBytes: 10_000, batchKeys: 3_000, limitMs: 60_000 }),
      { ...gets, limitMs: 1_000 },
    ],
  },
  'far-burst-after-idling': {
    seed: 1,
    site: { requestMs: 0.05, clientPath: { rttMs: 150 } },
    idleMs: 60_000,
    activities: [burst(500, 'rawGet', { limitMs: 1_000 })],
  },
}

const alone = (activity: Activity): Program => ({ seed: 1, site: { requestMs: 0 }, activities: [activity] })

/** For real processes, which need larger bursts than the drawn ones to be busy for a second or more. */
export const realBursts: Readonly<Record<string, Program>> = {
  'real-put-transactions': alone(burst(15_000, 'txnPut')),
  'real-get-put-transactions': alone(burst(8_000, 'txnGetPut')),
  'real-pessimistic-transactions': alone(burst(4_000, 'txnLockPut')),
  'real-gets': alone(burst(50_000, 'rawGet')),
  'real-puts': alone(burst(30_000, 'rawPut')),
  'real-large-puts': alone(burst(500, 'rawPut', { valueBytes: 100_000 })),
}

/** The stores' CPU time is nearly all of this program's time, so it shows whether the trees are charged alike. */
export const calibration: Program = {
  seed: 1,
  site: { requestMs: 50 },
  activities: [
    {
      pace: { kind: 'loop', count: 40, workers: 1 },
      calls: ['rawGet', 'rawPut', 'txnGetPut', 'txnLockPut'],
      valueBytes: 16,
    },
  ],
}
