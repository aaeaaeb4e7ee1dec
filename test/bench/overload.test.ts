import t from 'tap'
import { besideSectionOf } from '../../bench/overload/beside-report.js'
import { settingNotesOf } from '../../bench/overload/beside-tikv.js'
import type { Account } from '../../bench/overload/loader.js'
import { measuresOf, missesOf } from '../../bench/overload/measures.js'
import type { Round, RowResult } from '../../bench/overload/measures.js'
import { sectionOf, verdictOf } from '../../bench/overload/report.js'
import { runRounds } from '../../bench/overload/rounds.js'
import type { Schedule } from '../../bench/overload/rounds.js'

const slots = (...spans: readonly (readonly [length: number, count: number])[]): number[] =>
  spans.flatMap(([length, count]) => new Array<number>(length).fill(count))
const account = (due: number[], succeeded: number[], failures = {}): Account => ({
  due,
  succeeded,
  ended: succeeded,
  failures,
  failedMs: 0,
  lagMs: 0,
})

/** Two seconds at 400 a second, then eight at 70. After the overload, nothing succeeds for `lostSlots`. */
const roundOf = (lostSlots: number, failures = {}): Round => ({
  capacities: [80, 100],
  plannedCapacity: 80,
  overloadSeconds: 2,
  flood: account(slots([20, 40], [80, 7]), slots([20, 6], [lostSlots, 0], [80 - lostSlots, 7]), failures),
  neighbour: account(slots([20, 1]), slots([19, 1])),
  elections: 0,
  loadCpuSeconds: 1,
  machineIdle: 0.5,
})

t.test('the measures of a round', async t => {
  t.same(measuresOf(roundOf(13, { undetermined: 16 })), {
    capacity: 100,
    goodput: 0.6,
    recoverySeconds: 1.3,
    undetermined: 0.02,
    neighbour: 0.95,
  })
  t.equal(measuresOf(roundOf(0)).recoverySeconds, 0)
  t.equal(measuresOf(roundOf(75)).recoverySeconds, Infinity)
})

t.test('each client has its own required rate, and only transactions a limit on unknown outcomes', async t => {
  const rounds = [roundOf(60, { undetermined: 16 })]
  t.same(missesOf({ row: 'txn', client: 'TypeScript', rounds }), [
    'in time',
    'recovery',
    'undetermined',
    'second keyspace',
  ])
  t.same(missesOf({ row: 'put', client: 'Go', rounds }), ['recovery', 'second keyspace'])
})

t.test("the light load's rates are for each CPU second of the leader", async t => {
  const round: Round = { ...roundOf(0), capacityCores: [0.4, 1], overloadCores: 0.55 }
  t.equal(measuresOf(round).capacity, 200)
  t.strictSame(missesOf({ row: 'put', client: 'light', rounds: [round] }), [])
  t.strictSame(missesOf({ row: 'get', client: 'light', rounds: [round] }), ['in time'])
})

t.test('calls that finish during the lead-in of an overload do not count', async t => {
  const flood = account(slots([100, 40]), slots([40, 10], [60, 1]))
  t.equal(measuresOf({ ...roundOf(0), flood, overloadSeconds: 10, leadInSeconds: 5 }).goodput, 0.1)
})

const lagging = (round: Round): Round => ({ ...round, flood: { ...round.flood, lagMs: 1_001 } })

t.test('a round that did not offer its load is named, and is not counted', async t => {
  const grown: Round = { ...roundOf(70), capacities: [80, 110] }
  const result: RowResult = {
    row: 'put',
    client: 'Go',
    rounds: [roundOf(10), lagging(roundOf(70)), grown, roundOf(20), roundOf(75)],
  }
  const { rows, notes } = sectionOf([result], 3, '')
  t.same(rows[0]!.slice(2, 6), ['3 of 5', '100 (100–100)', '0.60 (0.60–0.60)', '2.0 (1.0–never)'])
  t.match(notes.join('\n'), /round 2 is invalid.*1001 ms behind.*\n.*round 3 is invalid.*grew from 80 to 110/)
  t.match(verdictOf(result, 4), /^INCOMPLETE: 3 of 4 valid rounds/)
  t.equal(verdictOf({ ...result, rounds: [grown] }, 1), 'INCOMPLETE: 0 of 1 valid rounds')
})

t.test('beside TiKV, CPU time is for each success after the lead-in, and a row without successes has none', async t => {
  const usage = { cpuSeconds: 0.03, memoryMib: 700, diskMib: 90 }
  const flood = { ...account(slots([20, 40], [80, 7]), slots([10, 30], [10, 6], [80, 7])), p99Ms: 2_500 }
  const served: Round = { ...roundOf(0), neighbour: undefined, leadInSeconds: 1, usage, flood }
  const starved: Round = { ...served, flood: account(flood.due, []) }
  const results = [[served, lagging(starved)], [starved]].map(
    (rounds): RowResult => ({ row: 'get', client: 'Go', rounds }),
  )
  const { rows, isMet } = besideSectionOf(results, 1, [])
  t.strictSame(rows, [
    ['get', '1 of 2', '100', '0.60', '0.0', '2,500', '500', '700', '90', '0', '0'],
    ['get', '1 of 1', '100', '0.00', '>6', '–', '–', '700', '90', '0', '0'],
  ])
  t.strictSame([isMet, besideSectionOf(results, 2, []).isMet], [true, false])
})

t.test('the overload beside TiKV names the changed settings of both systems', t => {
  t.match(settingNotesOf(['raft-engine.cache-size=8MiB']), [
    /karst: .*raft-election-timeout-ticks=50.*block-cache\.capacity=960MiB.*raft-engine\.cache-size=8MiB/,
    /TiKV: .*block-cache\.capacity="1024MiB"/,
  ])
  t.end()
})

/** Runs two workloads with both clients on rigs that take no time. `roundFor` gets the name of the row, and its number of rounds. */
async function rehearse(
  roundFor: (name: string, done: number) => Round,
  more: Partial<Schedule> = {},
  cluster?: string,
) {
  const results = (['TypeScript', 'Go'] as const).flatMap(client =>
    ['put', 'get'].map((row): RowResult => ({ row, client, rounds: [], ...(cluster && { cluster }) })),
  )
  const seen = { order: [] as string[], capacities: 0, mostAtOnce: 0, sharedCluster: false }
  const running: string[] = []
  const step = async (row: string): Promise<void> => {
    seen.sharedCluster ||= running.includes(row)
    seen.mostAtOnce = Math.max(seen.mostAtOnce, running.push(row))
    await Promise.resolve()
    running.splice(running.indexOf(row), 1)
  }
  await runRounds(results, {
    rounds: 6,
    seconds: 2,
    parallel: 1,
    signal: new AbortController().signal,
    rigOf: row => ({
      async capacity() {
        await step(row)
        seen.capacities++
        return { perSecond: 100 }
      },
      async overload(client) {
        await step(row)
        return roundFor(
          `${row} ${client}`,
          results.find(one => one.row === row && one.client === client)!.rounds.length,
        )
      },
    }),
    onRound: ({ row, client }) => seen.order.push(`${row} ${client}`),
    ...more,
  })
  return { ...seen, counts: results.map(({ rounds }) => rounds.length), errors: results.map(({ error }) => error) }
}

t.test('rows take turns in series that share their capacity measurements', async t => {
  const { order, capacities } = await rehearse(() => roundOf(0))
  const pass = ['put TypeScript', 'get TypeScript', 'put Go', 'get Go'].flatMap(name => [name, name, name])
  t.same(order, [...pass, ...pass])
  t.equal(capacities, 4 * (1 + 2 * 4))
})

t.test('rows run at once only on separate clusters', async t => {
  t.has(await rehearse(() => roundOf(0), { parallel: 4 }), {
    mostAtOnce: 2,
    sharedCluster: false,
    counts: [6, 6, 6, 6],
  })
  t.has(await rehearse(() => roundOf(0), { parallel: 4 }, 'shared'), { mostAtOnce: 1, counts: [6, 6, 6, 6] })
})

t.test('invalid rounds are repeated up to a limit, and a row that fails does not stop the others', async t => {
  const { counts, errors } = await rehearse((name, done) => {
    if (name === 'get Go' && done === 2) throw new Error('a load program has exited')
    return name === 'put Go' || (name === 'put TypeScript' && done === 1) ? lagging(roundOf(0)) : roundOf(0)
  })
  t.same(counts, [7, 6, 8, 2])
  t.same(errors, [undefined, undefined, undefined, 'a load program has exited'])
})

t.test('an interrupted run keeps its rounds', async t => {
  const stop = new AbortController()
  const roundFor = (_: string, done: number): Round => {
    if (done === 2) stop.abort()
    stop.signal.throwIfAborted()
    return roundOf(0)
  }
  const { counts, errors } = await rehearse(roundFor, { signal: stop.signal })
  t.same([counts, errors[0]], [[2, 0, 0, 0], undefined])
})
