/**
 * Draws a program from a seed. Sizes follow from a rough estimate of the site's capacity, so that most programs keep the cluster busy for
 * a good part of their time limit and can still succeed. Whether one does succeed is for the releases to show.
 */
import { SimRandom } from '../../../src/sim/random.js'
import { calls, type CallName } from './calls.js'
import type { Activity, Program, Site } from './program.js'
import { defaultBatchKeys, defaultLimits } from './run-program.js'

/**
 * These bound the real CPU time of a seed, and a program's activities share them. Most sites have slow stores, so that this many
 * requests make a queue of seconds.
 */
const budget = { requests: 1_500, keys: 1_500, bytes: 6e6 }
const largeBudget = { chance: 0.1, factor: 3 }
const commonCalls: CallName[] = [
  'rawGet',
  'snapshotGet',
  'snapshotGet',
  'rawPut',
  'txnPut',
  'txnGetPut',
  'txnGetPut',
  'sharedTxnGet',
  'sharedTxnGet',
]
const callNames = [...(Object.keys(calls) as CallName[]), ...commonCalls]

const pick = <T>(random: SimRandom, choices: readonly T[]): T => choices[random.below(choices.length)]!
const bytesPerMs = (site: Site): number => 125 * ((site.clientPath ?? site.zonePath)?.mbitPerSecond ?? Infinity)

function drawSite(random: SimRandom): Site {
  const clientPath = {
    rttMs: pick(random, [20, 70, 150, 150]),
    mbitPerSecond: pick(random, [undefined, undefined, 100, 20]),
  }
  const zonePath = { rttMs: pick(random, [2, 30, 60]), mbitPerSecond: pick(random, [undefined, 100, 20, 20]) }
  const slowApplication = pick(random, [
    { resultMs: pick(random, [0.2, 1, 5]) },
    { iterationMs: pick(random, [5, 20, 50]) },
  ])
  return {
    requestMs: pick(random, [0.05, 0.25, 1, 4, 4, 8, 8]),
    isSplit: random.chance(0.3),
    ...pick(random, [{}, {}, { clientPath }, { zonePath }]),
    ...(random.chance(0.25) && slowApplication),
  }
}

/** @param share  the activity's share of the budget and of the cluster */
function drawLoad(random: SimRandom, site: Site, share: number, limitMs: number | undefined): Activity {
  const names = Array.from({ length: pick(random, [1, 1, 1, 2, 4]) }, () => pick(random, callNames))
  const mean = (of: (name: CallName) => number): number => names.reduce((sum, name) => sum + of(name), 0) / names.length
  const valueBytes = pick(random, [16, 16, 100, 100, 1_000, 10_000, 100_000])
  const thinkMs = pick(random, [undefined, undefined, undefined, 20, 200])
  const requests = mean(name => calls[name].requests)
  const keys = mean(name => (calls[name].isBatch ? defaultBatchKeys : 1))
  const callMs = Math.max(requests * site.requestMs, (keys * valueBytes) / bytesPerMs(site), site.resultMs ?? 0)
  const scale = share * (random.chance(largeBudget.chance) ? largeBudget.factor : 1)
  const countMax = scale * Math.min(budget.requests / requests, budget.keys / keys, budget.bytes / (keys * valueBytes))
  const atOnce = (share * random.between(0.1, 0.65) * (limitMs ?? defaultLimits.operationMs)) / callMs
  const activity = { calls: names, valueBytes, limitMs, thinkMs }
  if (random.chance(0.55)) return { pace: { kind: 'burst', count: Math.ceil(Math.min(atOnce, countMax)) }, ...activity }
  const workers = Math.ceil(Math.min(pick(random, [8, 64, 200, 500, 1_000]), atOnce, countMax / 2))
  const count = Math.ceil(Math.min(countMax, 50 * workers))
  return { pace: { kind: 'loop', count, workers }, ...activity }
}

/** One call that writes up to 30 MB. */
function drawBulkLoad(random: SimRandom): Activity {
  const rawValueBytes = pick(random, [10_000, 100_000])
  const name = pick<CallName>(random, ['rawBatchPut', 'rawBatchPut', 'txnBatchPut'])
  // A transaction of thousands of large values costs many times a seed's budget.
  const valueBytes = name === 'txnBatchPut' ? 100_000 : rawValueBytes
  return {
    pace: { kind: 'burst', count: 1 },
    calls: [name],
    valueBytes,
    batchKeys: pick(random, [5e6, 15e6, 30e6]) / valueBytes,
    limitMs: 60_000,
  }
}

function drawTicker(random: SimRandom, limitMs: number | undefined): Activity {
  return {
    pace: { kind: 'ticker', everyMs: pick(random, [50, 200]) },
    calls: [pick<CallName>(random, ['rawGet', 'rawGet', 'snapshotGet', 'rawPut', 'txnGetPut'])],
    valueBytes: 100,
    limitMs,
  }
}

type Drawn = Omit<Program, 'seed'>

/** Draws every part independently. */
function drawMix(random: SimRandom): Drawn {
  const site = drawSite(random)
  const drawLimit = (): number | undefined =>
    pick(random, [undefined, undefined, undefined, 1_000, 1_000, 3_000, 60_000])
  const usualLimitMs = drawLimit()
  const limit = (): number | undefined => (random.chance(0.8) ? usualLimitMs : drawLimit())
  const isBulk = random.chance(bytesPerMs(site) < Infinity ? 0.25 : 0.01)
  const loads = pick(random, isBulk ? [0, 0, 1] : [1, 1, 1, 2, 3])
  const activities = Array.from({ length: loads }, () => drawLoad(random, site, 1 / loads, limit()))
  if (isBulk) activities.push(drawBulkLoad(random))
  if (loads === 0 || random.chance(0.4)) activities.push(drawTicker(random, limit()))
  return {
    site,
    idleMs: pick(random, [undefined, undefined, 0, 0, 0, 60_000]),
    holdsLock: random.chance(0.4),
    activities,
  }
}

/** One kind of call, as often as keeps a store busy for `busyMs`. */
function drawWork(random: SimRandom, site: Site, busyMs: number): Omit<Activity, 'pace'> & { readonly count: number } {
  const name = pick(random, [...commonCalls, 'txnLockPut'] as const)
  const requests = Math.min(budget.requests, busyMs / site.requestMs)
  return {
    calls: [name],
    valueBytes: pick(random, [16, 100, 1_000]),
    count: Math.ceil(requests / calls[name].requests),
  }
}

/** Each of these strains one resource. That takes several choices together, which independent draws rarely make. */
const strains: Readonly<Record<string, (random: SimRandom) => Drawn>> = {
  deepQueue: random => {
    const site = { requestMs: pick(random, [2, 4, 8]) }
    const { count, ...work } = drawWork(random, site, random.between(2_000, 6_000))
    return { site, idleMs: pick(random, [undefined, 0]), activities: [{ pace: { kind: 'burst', count }, ...work }] }
  },
  lastingQueue: random => {
    const site = { requestMs: pick(random, [8, 16]) }
    const { count, ...work } = drawWork(random, site, random.between(10_000, 15_000))
    const loop: Activity = { pace: { kind: 'loop', count, workers: pick(random, [64, 100, 200]) }, ...work }
    return {
      site,
      holdsLock: true,
      activities: [loop, { ...drawTicker(random, undefined), pace: { kind: 'ticker', everyMs: 200 } }],
    }
  },
  fullLink: random => {
    const path = { rttMs: pick(random, [2, 30, 60]), mbitPerSecond: pick(random, [20, 20, 50]) }
    return {
      site: { requestMs: 0.25, ...(random.chance(0.75) ? { zonePath: path } : { clientPath: path }) },
      activities: [drawBulkLoad(random), drawTicker(random, pick(random, [undefined, 1_000, 3_000]))],
    }
  },
  distance: random => {
    const site = { requestMs: pick(random, [0.25, 0.5]), clientPath: { rttMs: pick(random, [70, 150, 150, 250]) } }
    const { count, ...work } = drawWork(random, site, random.between(50, 200))
    const burst: Activity = { pace: { kind: 'burst', count }, ...work, limitMs: pick(random, [1_000, 1_000, 2_000]) }
    return { site, idleMs: pick(random, [0, 10_000, 60_000]), activities: [burst] }
  },
}
const strainChance = 0.35

export function drawProgram(seed: number): Program {
  const kind = new SimRandom(seed, 'kind')
  const draw = kind.chance(strainChance) ? pick(kind, Object.values(strains)) : drawMix
  return { seed, ...draw(new SimRandom(seed, 'program')) }
}
