/** The logic of `npm run compat -- programs`, on this tree alone. */
import t from 'tap'
import { calls, type CallName } from './calls.js'
import { drawProgram } from './draw.js'
import { parseOptions } from './options.js'
import type { Activity, Outcome, Program } from './program.js'
import { runProgram, type Host } from './run-program.js'
import { currentSimulator } from './simulator.js'
import { combine, confirmSlowdown, verdictOf, withChangelog } from './verdict.js'
import { runInVirtualTime } from './virtual-time.js'

const good: Outcome = { tookMs: 1_000, limitShare: 0.66, failures: {}, wrongData: [] }
const failures = { 'rawGet TimeoutError': 1 }
const callNames = Object.keys(calls) as CallName[]

const inTurn = (names: CallName[], more: Partial<Activity> = {}): Program => ({
  seed: 1,
  site: { requestMs: 0 },
  activities: [{ pace: { kind: 'loop', count: names.length, workers: 1 }, calls: names, valueBytes: 16, ...more }],
})

const runWith = (program: Program, injectBug: (host: Host) => void): Promise<Outcome> =>
  runInVirtualTime(currentSimulator, program, host => {
    injectBug(host)
    return runProgram(host, program)
  })

void t.test('the subject must match a release that had a third of its time to spare', async t => {
  const verdict = (subject: Partial<Outcome>, release: Partial<Outcome> = {}): string =>
    verdictOf({ subject: { ...good, ...subject }, release: { ...good, ...release } })
  t.equal(verdict({ tookMs: 1_250 }), 'passed')
  t.equal(verdict({ tookMs: 1_251 }), 'slower')
  t.equal(verdict({ failures }), 'failed')
  t.equal(verdict({ failures }, { limitShare: 0.67 }), 'not compared')
  t.equal(verdict({ failures }, { failures }), 'not compared')
  t.equal(verdict({ wrongData: ['lost'] }, { failures }), 'wrong data')
  t.equal(withChangelog('slower', false), 'slower')
  t.equal(withChangelog('slower', true), 'in the changelog')
  t.equal(withChangelog('wrong data', true), 'wrong data')
  t.strictSame(combine([{ ...good, tookMs: 9_000, failures }, { ...good, tookMs: 5 }, good]), { ...good, failures })
})

void t.test('a slowdown counts if it holds for most of nine cluster seeds', async t => {
  const slow = { subject: { ...good, tookMs: 2_000 }, release: good }
  const same = { subject: good, release: good }
  const verdict = async (slowSeeds: number, others = same): Promise<string> =>
    verdictOf(await confirmSlowdown(slow, offset => Promise.resolve(offset < slowSeeds ? slow : others)))
  t.equal(await verdict(4), 'passed')
  t.equal(await verdict(5), 'slower')
  t.equal(await verdict(8, { ...same, subject: { ...good, failures } }), 'failed')
  t.equal(await verdict(8, { ...same, release: { ...good, failures } }), 'slower')
})

void t.test('the default seeds draw every call, pace and kind of site', async t => {
  const programs = Array.from({ length: 200 }, (_, at) => drawProgram(at + 1))
  const activities = programs.flatMap(program => program.activities)
  t.strictSame(drawProgram(1), programs[0])
  t.strictSame(new Set(activities.flatMap(activity => activity.calls)), new Set(callNames))
  t.strictSame(new Set(activities.map(({ pace }) => pace.kind)), new Set(['burst', 'loop', 'ticker']))
  for (const field of ['isSplit', 'clientPath', 'zonePath', 'resultMs', 'iterationMs'] as const)
    t.ok(
      programs.some(({ site }) => Boolean(site[field])),
      field,
    )
})

void t.test('the options select programs', async t => {
  const { programs } = parseOptions(['3-4', 'burst-of-gets'])
  t.strictSame(
    programs.map(([name]) => name),
    ['3', '4', 'burst-of-gets'],
  )
  t.throws(() => parseOptions(['4-3']), /"4-3" is neither/)
})

void t.test('every call succeeds, and a second run has the same outcome', async t => {
  const program = { ...inTurn(callNames), site: { requestMs: 1, isSplit: true }, holdsLock: true }
  const outcome = await runInVirtualTime(currentSimulator, program)
  t.strictSame([outcome.failures, outcome.wrongData], [{}, []])
  t.strictSame(await runInVirtualTime(currentSimulator, program), outcome)
})

void t.test('a call is measured against its own limit', async t => {
  const program = inTurn(['txnGetPut', 'txnGetPut'], { thinkMs: 700, limitMs: 1_000 })
  const { tookMs, limitShare } = await runInVirtualTime(currentSimulator, program)
  t.strictSame([Math.floor(tookMs / 100), limitShare.toFixed(1)], [14, '0.7'])
})

void t.test('wrong reads, lost writes, and failed writes that were applied are found', async t => {
  const outcome = await runWith(inTurn(['rawGet', 'txnPut', 'rawPut', 'add']), ({ client, inspector }) => {
    Object.assign(client, { transact: async () => {}, add: async () => 1 })
    Object.assign(client.raw, {
      get: async () => new Uint8Array(16),
      put: async (key: string, value: Uint8Array) => {
        await inspector.raw.put(key, value)
        throw new Error('nothing was written')
      },
    })
  })
  t.strictSame(outcome.failures, { 'rawPut Error': 1 })
  t.strictSame(outcome.wrongData, [
    '0/0/stored/00000 has a wrong value',
    '0/0/new/2/0 was written by a call that failed',
    '0/0/new/1/0 is missing',
    '0/0/counter/0 is 0 after 1 adds',
  ])
})
