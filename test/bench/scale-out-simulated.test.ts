import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { peerWitnessesMax, reportMs } from '../../src/server/reverts/witnesses.js'
import { SimRandom } from '../../src/sim/random.js'
import { runBench } from '../../bench/harness/bench.js'
import { sumOf } from '../../bench/harness/figures.js'
import type { BenchOptions } from '../../bench/harness/options.js'
import { placeRegions } from '../../bench/scale-out/simulated/balancing.js'
import {
  countsBy,
  countsIn,
  errorOf,
  fitCharges,
  predictedUs,
  works,
  type Charges,
  type Counts,
  type Sample,
} from '../../bench/scale-out/simulated/charges.js'
import { SimulatedCluster } from '../../bench/scale-out/simulated/cluster.js'
import { measureLoad, sustainedRate } from '../../bench/scale-out/simulated/load.js'
import { chargesSection, verdictOf, type SimulatedResults } from '../../bench/scale-out/simulated/report.js'
import { readCharges, runSimulated, storeConfigOf } from '../../bench/scale-out/simulated/run.js'
import { VirtualCore } from '../../bench/scale-out/simulated/virtual-core.js'

/** Several times what a real store takes, so that few operations saturate it. */
const charges: Charges = {
  get: 200,
  put: 400,
  txnRequest: 500,
  clientMessage: 10,
  raftMessage: 20,
  frame: 50,
  sync: 100,
  storeSecond: 2_000,
  tsoRequest: 40,
  pdRequest: 60,
  pdWake: 30,
  pdSecond: 3_000,
}
const isNear = (value: number, expected: number, share: number): boolean => Math.abs(value / expected - 1) <= share
const newCluster = (stores: number): SimulatedCluster =>
  new SimulatedCluster(
    { stores, clients: 3, charges, keyspace: 1, seed: 1, config: storeConfigOf([]) },
    new AbortController().signal,
  )

function sampleOf(counts: Counts, real: Charges): Sample {
  const loopUs = { store: predictedUs(real, 'store', counts), pd: predictedUs(real, 'pd', counts) }
  return { load: 'put', stores: 3, inFlight: 1, operations: 100, counts, loopUs, processUs: loopUs.store }
}

function samplesOf(real: Charges, change = (counts: Counts): Counts => counts): Sample[] {
  const random = new SimRandom(1, 'loads')
  const draw = (): Counts => countsBy(work => (random.chance(0.5) ? 1e4 : 1e6) / charges[work])
  return Array.from({ length: 30 }, () => sampleOf(change(draw()), real))
}

t.test('the fit finds the charges that explain the loads, and none is negative', async t => {
  const found = fitCharges(samplesOf(charges))
  for (const work of works) t.ok(isNear(found[work], charges[work], 0.03), `${work}: ${found[work]}`)
  const frames = samplesOf({ ...charges, frame: -5 }).filter(({ loopUs }) => loopUs.store > 1e6)
  t.equal(fitCharges(frames).frame, 0)
  const tied = samplesOf({ ...charges, frame: 0 }, counts => ({ ...counts, frame: counts.sync }))
  const shared = fitCharges(tied)
  t.ok(isNear(shared.frame, shared.sync, 0.05), 'counts that move together share their cost')
  t.ok(tied.every(sample => Math.abs(errorOf(shared, 'store', sample)) < 0.03))
})

t.test('the check reports the worst error of each size', async t => {
  const slower = (factor: number, stores: number): Sample => ({
    ...samplesOf(countsBy(work => factor * charges[work]))[0]!,
    stores,
  })
  const check = [slower(1.25, 3), slower(1, 12), slower(2, 12)]
  const { notes } = chargesSection({ charges, fit: [], check, rows: [] })
  t.match(notes[2], /^On 3 real stores .* 20% on average, and at most 20% \(aim: 25%\): met/)
  t.match(notes[3], /^On 12 real stores .* 25% on average, and at most 50% \(aim: 25%\): MISSED/)
})

t.test('the stores with the most leaders limit the sustained rate', async t => {
  const busy = { perSecond: 300, storeShares: [1, 1, 1] }
  t.equal(sustainedRate(busy, [100, 100, 100], [16, 16, 16]), 300)
  t.equal(sustainedRate(busy, [100, 100, 100], [20, 10, 10]), 200, 'in a short window all stores are still busy')
  const drained = { perSecond: 200, storeShares: [1, 0.5, 0.5] }
  t.equal(sustainedRate(drained, [100, 50, 50], [20, 10, 10]), 200, 'a rate that has fallen is not lowered again')
})

t.test(
  'a virtual core runs the waiting events, then the deferred calls, and then what has arrived meanwhile',
  async t => {
    const cluster = newCluster(3)
    const core = new VirtualCore(cluster, 'core', { ...charges, put: 1_000 })
    const env = core.start()
    const seen: string[] = []
    const work = (name: string): void => {
      seen.push(`${name} ${cluster.scheduler.now}`)
      core.spend('put')
    }
    for (const atMs of [0, 0.25, 0.5, 2.5]) {
      core.post(atMs, () => {
        work('event')
        if (atMs === 0.25) env.defer(() => work('deferred'))
      })
    }
    await cluster.advance(4.5)
    t.strictSame(seen, ['event 0', 'event 1', 'event 2', 'deferred 3', 'event 4'])
    t.equal(core.busyMs, 4.5)
  },
)

t.test('simulated stores are charged for what their metrics count, and their cores limit the rate', async t => {
  const cluster = newCluster(6)
  await cluster.start()
  const placement = await placeRegions(cluster, { records: 6_000, isTxn: false }, () => {})
  t.equal(sumOf(placement.leaders), 96)
  t.equal(placement.peers, 2, 'the stores form triples')
  t.ok(Math.min(...placement.leaders) >= 13, `PD has spread the leaders: ${placement.leaders.join()}`)
  const read = (): readonly [Counts, Counts] => [
    countsBy(work => sumOf(cluster.stores.map(({ core }) => core.counts[work]))),
    countsIn(
      'store',
      cluster.stores.flatMap(({ assembly }) => Object.entries(assembly.metrics())),
    ),
  ]
  const before = read()
  const load = { records: 6_000, inFlight: 384, valueBytes: 16, warmUpMs: 40, roundMs: 50, rounds: 2 }
  const fromMs = cluster.scheduler.now
  // Together the loads last about a second, which is the period of the traffic outside Raft.
  await measureLoad(cluster, placement, { ...load, row: 'put', roundMs: 300 }, () => {})
  const gets = await measureLoad(cluster, placement, { ...load, row: 'get' }, () => {})
  const after = read()
  for (const work of ['get', 'put', 'raftMessage', 'sync'] as const) {
    const charged = after[0][work] - before[0][work]
    const counted = after[1][work] - before[1][work]
    t.ok(isNear(charged, counted, 0.05), `${work}: ${charged} charged, ${counted} counted`)
  }
  const frames = after[0].frame - before[0].frame
  const raftFrames = after[1].frame - before[1].frame
  // Each store reports its syncs to PD's members and to other stores, which respond.
  const rounds = Math.ceil((cluster.scheduler.now - fromMs) / reportMs)
  const reportFrames = rounds * cluster.stores.length * (cluster.members.length + 2 * peerWitnessesMax)
  t.ok(
    frames > raftFrames && frames < 1.1 * raftFrames + reportFrames,
    `${frames} frames: Raft's ${raftFrames}, at most ${reportFrames} of reports, and a few others`,
  )
  t.ok(isNear(gets.whole.perSecond, (6 * 1e6) / charges.get, 0.15), `${gets.whole.perSecond} gets/s`)
  t.ok(after[0].clientMessage > before[0].clientMessage)
})

t.test('the command says that it is simulated, and keeps the finished rows when it is interrupted', async t => {
  const dir = t.testdir()
  const saved = join(dir, 'charges.json')
  const json = join(dir, 'out.json')
  writeFileSync(saved, JSON.stringify({ charges, check: samplesOf(charges).slice(0, 1) }))
  const sizes = { stores: [3, 96], records: 4_000, valueBytes: 16, rounds: 2 }
  const options = { dir, json, charges: saved, keyspace: 1, seed: 1, ...sizes }
  const stop = new AbortController()
  const lines: string[] = []
  const watcher = setInterval(() => {
    if (existsSync(json)) stop.abort()
  }, 1)
  t.teardown(() => clearInterval(watcher))
  await t.rejects(
    runBench(
      {
        options: options as unknown as BenchOptions,
        command: 'karst bench',
        signal: stop.signal,
        print: text => lines.push(text),
        isGiven: name => name in options,
      },
      bench => runSimulated(bench, ['txn']),
    ),
    { name: 'AbortError' },
  )
  const text = lines.join('\n')
  for (const words of [/^simulated +stores/m, /The simulation leaves out: /, /PD becomes the limit at [\d,]+ stores/])
    t.match(text, words)
  t.match(text, /independent triples/)
  t.match(text, /On 3 real stores that were not used for the fit/, 'the saved check stays with its charges')
  const { rows } = JSON.parse(readFileSync(json, 'utf8')) as SimulatedResults
  const row = rows[0]!
  const size = rows[0]!.sizes[0]!
  t.strictSame([row.sizes.length, size.failed], [1, 0])
  t.ok(size.pdShare > 0 && size.timestamps >= 1, 'PD is charged for the timestamps')
  t.strictSame(readCharges(json).charges, charges)

  const even = {
    ...size,
    sustained: 300,
    whole: { ...size.whole, perSecond: 300, requests: 4, storeShares: [1, 1, 1] },
  }
  const large = { ...even, stores: 96, sustained: 6_912, whole: { ...even.whole, requests: 5 } }
  const verdictWith = (change: object): object => verdictOf({ ...row, sizes: [even, { ...large, ...change }] })
  t.match(verdictWith({}), { shares: [1, 0.9], isMet: true }, 'the share is that of requests')
  t.match(verdictWith({ sustained: 6_400 }), { isValid: true, isMet: false })
  for (const change of [
    { failed: 1 },
    { leaders: [7, 20, 21] },
    { refusedShare: 0.02 },
    { whole: { ...large.whole, storeShares: [0.8] } },
  ])
    t.match(verdictWith(change), { isValid: false, isMet: false })
})

t.test('bad charges and settings are refused', async t => {
  const path = join(t.testdir(), 'charges.json')
  t.throws(() => readCharges(path), /cannot read charges from .*ENOENT/)
  writeFileSync(path, JSON.stringify({ charges: { ...charges, sync: -1 } }))
  t.throws(() => readCharges(path), /charges.sync is not a number of 0 or more/)
  t.throws(() => storeConfigOf(['raftstore.unheard-of=1']), /--set: .*unheard-of/)
  t.equal(storeConfigOf(['raftstore.raft-election-timeout-ticks=50']).electionTicksMin, 50)
})
