import t from 'tap'
import type { Account } from '../../bench/overload/loader.js'
import { measuresOf, type Round, type RowResult } from '../../bench/overload/measures.js'
import { sectionOf } from '../../bench/overload/report.js'
import { runRounds } from '../../bench/overload/rounds.js'

const slots = (...spans: readonly (readonly [length: number, count: number])[]): number[] =>
  spans.flatMap(([length, count]) => new Array<number>(length).fill(count))
const account = (due: number[], succeeded: number[], failures = {}): Account => ({
  due,
  succeeded,
  ended: succeeded,
  failures,
  lagMs: 0,
})

/** Two seconds at 400 a second, then eight at 70. After the overload, nothing succeeds for `lostSlots`. */
const roundOf = (lostSlots: number, failures = {}): Round => ({
  capacities: [80, 100],
  plannedCapacity: 80,
  overloadSeconds: 2,
  flood: account(slots([20, 40], [80, 7]), slots([20, 6], [lostSlots, 0], [80 - lostSlots, 7]), failures),
  leadInSeconds: 0,
  loaded: undefined,
  machineIdle: 0.5,
})

t.test('the measures of a round', async t => {
  t.same(measuresOf(roundOf(13, { undetermined: 16 })), {
    capacity: 100,
    goodput: 0.6,
    recoverySeconds: 1.3,
    undetermined: 0.02,
  })
  t.equal(measuresOf(roundOf(0)).recoverySeconds, 0)
  t.equal(measuresOf(roundOf(75)).recoverySeconds, Infinity)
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
    system: 'karst',
    rounds: [roundOf(10), lagging(roundOf(70)), grown, roundOf(20), roundOf(75)],
  }
  const { rows, notes, isMet } = sectionOf([result], 3)
  t.same(rows[0]!.slice(2, 6), ['3 of 5', '100', '0.60', '2.0'])
  t.match(notes.join('\n'), /round 2 is invalid.*1001 ms behind.*\n.*round 3 is invalid.*grew from 80 to 110/)
  t.strictSame([isMet, sectionOf([result], 4).isMet], [true, false])
})

t.test('a round that finishes a third more than the planned capacity is invalid', async t => {
  const notesAt = (perSlot: number): string => {
    const flood = account(slots([100, 40]), slots([100, perSlot]))
    return sectionOf([{ row: 'put', system: 'TiKV', rounds: [{ ...roundOf(0), flood }] }], 1).notes.join('\n')
  }
  t.notMatch(notesAt(10), /is invalid/)
  t.match(notesAt(11), /round 1 is invalid.*far more than the closed loop/)
})

t.test("a failed call of the loader fails karst's row, but not the peer's", async t => {
  const rounds = [{ ...roundOf(0), loaded: account([5], [3], { error: 2 }) }]
  const [karst, peer] = ['karst', 'TiKV'].map(system => sectionOf([{ row: 'put', system, rounds }], 1))
  t.same(karst!.rows[0]!.slice(-2), ['5', '2'])
  t.strictSame([karst!.isMet, peer!.isMet], [false, true])
})

/** Runs six rounds on a rig that takes no time. `roundFor` gets the number of finished rounds. */
async function rehearse(roundFor: (done: number) => Round, signal = new AbortController().signal) {
  const result: RowResult = { row: 'put', system: 'karst', rounds: [] }
  let capacities = 0
  const rig = { capacity: async () => (capacities++, 100), overload: async () => roundFor(result.rounds.length) }
  await runRounds(result, rig, { rounds: 6, seconds: 2, signal, onRound: () => {} })
  return { rounds: result.rounds.length, capacities }
}

t.test('rounds share their capacity measurements, and invalid ones are repeated up to a limit', async t => {
  t.strictSame(await rehearse(() => roundOf(0)), { rounds: 6, capacities: 8 })
  t.has(await rehearse(done => (done === 1 ? lagging(roundOf(0)) : roundOf(0))), { rounds: 7 })
  t.has(await rehearse(() => lagging(roundOf(0))), { rounds: 8 })
})

t.test('an interrupted run keeps its rounds', async t => {
  const stop = new AbortController()
  const roundFor = (done: number): Round => {
    if (done === 1) stop.abort()
    return roundOf(0)
  }
  t.has(await rehearse(roundFor, stop.signal), { rounds: 2 })
})
