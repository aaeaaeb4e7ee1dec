import t from 'tap'
import { withDefaults, type Bench } from '../../bench/harness/bench.js'
import { Comparison, warmUpCountOf } from '../../bench/harness/comparison.js'
import { BenchError, figuresOf } from '../../bench/harness/figures.js'
import type { BenchOptions } from '../../bench/harness/options.js'
import type { System } from '../../bench/harness/subject.js'
import { findWorkload, warmUpOperationsOf } from '../../bench/workloads/workloads.js'

const settings = { records: 1_000, seed: 1, scanRows: 50, valueBytes: 8 }
const roundSeconds = 0.5

/** Runs puts with 1 and 64 in flight on systems with these rates. A rate of 0 fails. @returns also the seconds of each warm-up run */
async function compare(
  operations: number,
  rates: readonly number[],
  isDefault = false,
  rounds = 1,
): Promise<[Comparison, string[]]> {
  const warmUps: string[] = []
  const systems = rates.map(
    (perSecond): System => ({
      name: `at ${perSecond}`,
      drivers: [
        {
          client: 'fake',
          run: async ({ inFlight }, { seconds }) => {
            if (seconds !== roundSeconds) warmUps.push(`${perSecond}/s ×${inFlight}: ${seconds}`)
            if (perSecond === 0) throw new BenchError('down')
            return figuresOf(new Uint32Array(), { operations: perSecond * seconds, failed: 0, seconds, cpuSeconds: 0 })
          },
        },
      ],
      serverPids: () => [],
    }),
  )
  const cells = [1, 64].map(inFlight => ({ work: findWorkload('put')!, inFlight }))
  const plan = { cells, systems, rounds, seconds: roundSeconds, warmUpSeconds: 0 }
  const comparison = new Comparison(
    { ...plan, warmUpCount: () => ({ operations, isDefault }) },
    { ...settings, seconds: 0, stamp: '', signal: new AbortController().signal },
  )
  await comparison.run()
  return [comparison, warmUps]
}

t.test('the systems take turns at the highest concurrency, until the slowest has the count', async t => {
  const [{ measurements, shortWarmUps }, warmUps] = await compare(1_350, [900, 100])
  t.strictSame(
    warmUps,
    [1, 10, 3].flatMap(seconds => [`900/s ×64: ${seconds}`, `100/s ×64: ${seconds}`]),
  )
  t.strictSame(
    measurements.map(({ seconds }) => seconds),
    Array<number>(4).fill(roundSeconds),
  )
  t.strictSame(shortWarmUps, [])
  t.strictSame((await compare(0, [900]))[1], [])
})

t.test('a warm-up ends at its time limit with a note, and at once if a system fails', async t => {
  const [slow] = await compare(1_000, [900, 2])
  t.strictSame(slow.shortWarmUps, ['put, at 2: the warm-up was cut short after 120 s, with 240 of 1000 operations'])
  t.equal(slow.notes.size, 0)
  const [failing, warmUps] = await compare(1_000, [900, 0])
  t.strictSame(warmUps, ['900/s ×64: 1', '0/s ×64: 1'])
  t.match([...failing.notes].join(), /down/)
})

t.test('a default warm-up takes at most three times as long as the rounds, and never more than 120 s', async t => {
  const [short, warmUps] = await compare(1_000, [2], true)
  t.strictSame(warmUps, ['2/s ×64: 1', '2/s ×64: 2'])
  t.strictSame(short.shortWarmUps, ['put, at 2: the warm-up was cut short after 3 s, with 6 of 1000 operations'])
  t.match((await compare(1_000, [2], true, 41))[0].shortWarmUps, [/after 120 s/])
})

t.test("a short run also cuts a scenario's default --warm-up, and says so", async t => {
  const warmUpWith = (given: Partial<BenchOptions>): unknown[] => {
    const bench = { options: given, isGiven: name => name in given, caveats: new Set() } as Bench
    return [withDefaults(bench, { warmUp: 30, rounds: 5, seconds: 2 }).options.warmUp, ...bench.caveats]
  }
  t.strictSame(warmUpWith({}), [30])
  t.match(warmUpWith({ rounds: 1 }), [6, /cut from 30 s to 6 s/])
  t.strictSame(warmUpWith({ rounds: 1, warmUp: 40 }), [40])
})

t.test('the default count follows the keys of an operation, and --warm-up alone turns it off', async t => {
  t.strictSame(
    ['put', 'txn-2', 'txn-10', 'scan'].map(name => warmUpOperationsOf(findWorkload(name)!, settings)),
    [120_000, 60_000, 12_000, 2_400],
  )
  const countWith = (given: Partial<BenchOptions>): number =>
    warmUpCountOf({ options: given as BenchOptions, isGiven: name => name in given }, 500).operations
  t.strictSame([{}, { warmUp: 3 }, { warmUpOps: 0 }, { warmUp: 3, warmUpOps: 7 }].map(countWith), [500, 0, 0, 7])
})

t.test('a turn may have several rounds, and a precompiled system has no warm-up by count', async t => {
  const log: string[] = []
  const systems = ['a', 'b'].map(
    (name): System => ({
      name,
      isPrecompiled: name === 'b',
      serverPids: () => [],
      drivers: [
        {
          client: 'fake',
          run: async (_cell, { seconds }) => {
            log.push(name)
            return figuresOf(new Uint32Array(), { operations: 10, failed: 0, seconds, cpuSeconds: 0 })
          },
        },
      ],
    }),
  )
  const { measurements } = await new Comparison(
    {
      cells: [{ work: findWorkload('put')!, inFlight: 1 }],
      systems,
      rounds: 5,
      roundsPerTurn: 2,
      seconds: roundSeconds,
      warmUpSeconds: 1,
      warmUpCount: () => ({ operations: 10, isDefault: false }),
      beforeRun: async () => void log.push(' '),
    },
    { ...settings, seconds: 0, stamp: '', signal: new AbortController().signal },
  ).run()
  t.equal(log.join(''), 'aab a a b b b b a a a b')
  t.equal(measurements.map(({ system, round }) => system + round).join(' '), 'a1 a2 b1 b2 b3 b4 a3 a4 a5 b5')
})
