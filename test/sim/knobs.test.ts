import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { packageRoot } from '#package'
import { knob, knobValue, knobValues, type Knob, type Knobs } from '../../src/common/knobs.js'
import { connect, startCluster } from '../../src/index.js'
import * as internal from '../../src/server/cluster.js'
import { drawPlan } from '../../src/sim/cluster/run.js'
import { DrawnKnobs, fixedKnobs } from '../../src/sim/drawn-knobs.js'
import { OracleFailure } from '../../src/sim/failure.js'
import { report } from '../../src/sim/outcome.js'
import { SimRandom } from '../../src/sim/random.js'
import { runTwice } from '../../src/sim/run.js'
import { useSteadyClock } from '../steady-clock.js'

const rows = knob('test.rows', { usual: 1_024, least: 2 })
const shared = knob('test.shared', { usual: 1 << 20, least: 0, scope: 'cluster' })
const seeds = Array.from({ length: 400 }, (_, seed) => seed)

const sources = readdirSync(join(packageRoot, 'src'), { recursive: true, encoding: 'utf8' })
  .filter(path => path.endsWith('.ts'))
  .map(path => ({ path, text: readFileSync(join(packageRoot, 'src', path), 'utf8') }))

void t.test('without knobs, a value is the usual one', async t => {
  t.equal(knobValue(rows, undefined), 1_024)
  t.same(knobValues({ rows, shared }, fixedKnobs({ [shared.name]: 0 })), { rows: 1_024, shared: 0 })
  t.throws(() => knobValue(rows, fixedKnobs({ [rows.name]: 1 })), /test.rows takes an integer from 2 to 1024, not 1/)
  t.throws(() => knob('test.empty', { usual: 1, least: 1 }), /least < usual/)
})

void t.test('drawn values are valid, and cover the least, small, middle and usual ones', async t => {
  const values = seeds.map(seed => new DrawnKnobs(seed).forNode('a').of(rows))
  const share = (low: number, high: number) =>
    values.filter(value => value >= low && value <= high).length / values.length
  t.ok(values.every(Number.isInteger))
  t.equal(share(2, 1_024), 1)
  for (const [low, high, least] of [
    [2, 2, 0.15],
    [3, 16, 0.15],
    [17, 1_023, 0.05],
    [1_024, 1_024, 0.2],
  ] as const)
    t.ok(share(low, high) > least, `${low} to ${high}`)
})

void t.test('a value follows from the seed, the name and the scope, whatever else was drawn', async t => {
  const differing = { rows: 0, shared: 0, order: 0 }
  for (const seed of seeds) {
    const knobs = new DrawnKnobs(seed)
    const again = new DrawnKnobs(seed)
    differing.shared += +(knobs.forNode('a').of(shared) !== knobs.forNode('b').of(shared))
    differing.rows += +(knobs.forNode('a').of(rows) !== knobs.forNode('b').of(rows))
    differing.order += +(again.forNode('b').of(rows) !== knobs.forNode('b').of(rows))
  }
  t.match(differing, { shared: 0, order: 0 })
  t.ok(differing.rows > seeds.length / 2)
})

void t.test('the report lists the values that were handed out and are not the usual ones', async t => {
  const other = knob('test.other', { usual: 9, least: 1 })
  const knobs = new DrawnKnobs(1, { [rows.name]: 3, [shared.name]: 5, [other.name]: 'usual' })
  for (const node of ['b', 'a']) knobValues({ shared, rows, other }, knobs.forNode(node))
  t.same(knobs.describe(), ['test.rows: a=3 b=3', 'test.shared: 5'])
})

const planOf = (seed: number, drawsKnobs: boolean) => drawPlan(new SimRandom(seed, 'cluster'), { drawsKnobs })

void t.test('most cluster seeds draw knobs, which changes nothing else of their plan', async t => {
  const drawing = seeds.filter(seed => planOf(seed, true).knobs)
  t.ok(drawing.length > 0.6 * seeds.length && drawing.length < 0.9 * seeds.length, `${drawing.length} seeds`)
  const { knobs, ...rest } = planOf(drawing[0]!, true)
  t.equal(knobs?.seed, drawing[0])
  t.strictSame(rest, planOf(drawing[0]!, false))
})

void t.test('a cluster seed with drawn knobs is deterministic, and its report shows them', async t => {
  // These seeds have no drill.
  const seed = seeds.find(one => one % 4 === 2 && planOf(one, true).knobs && !planOf(one, true).gateway)!
  const { outcome, otherHash } = await runTwice('cluster', { seed, untilMs: 2_000, print: undefined, drawsKnobs: true })
  t.equal(outcome.failure, undefined)
  t.equal(otherHash, undefined)
  const { knobs, ...failed } = { ...outcome, failure: new OracleFailure('a rule', 'a file', '') }
  const text = report({ ...failed, knobs: knobs! }, 'this')
  t.match(text, /^ {2}knob +store\.[a-z.-]+: store-1=\d+/m)
  t.notMatch(text, '--usual-knobs')
  t.match(report(failed, 'this'), /replay .* --usual-knobs$/)
})

void t.test('every knob has a name of its own', async t => {
  const names = sources
    .filter(({ path }) => path !== 'common/knobs.ts')
    .flatMap(({ text }) => [...text.matchAll(/\bknob\(\s*'([^']+)'/g)].map(([, name]) => name!))
  t.ok(names.length > 30)
  t.same(
    names.filter((name, at) => names.indexOf(name) !== at || !/^[a-z]+(\.[a-z-]+)+$/.test(name)),
    [],
  )
})

void t.test('no flag or configuration key can set a knob: only the simulator has code that draws them', async t => {
  const outside = sources.filter(({ path }) => !path.startsWith('sim/'))
  t.same(
    outside
      .filter(({ text }) => /from '[^']*drawn-knobs|implements Knobs|\bof: \(?\w+\)? =>/.test(text))
      .map(({ path }) => path),
    [],
  )
  t.same(
    outside
      .filter(({ path, text }) => /^(cli|server\/(config|node))\//.test(path) && /\bKnobs\b/.test(text))
      .map(({ path }) => path),
    [],
  )
})

void t.test("the package's functions pass no knobs to a node, whatever they are given", async t => {
  useSteadyClock()
  const resolved: string[] = []
  const knobs: Knobs = {
    of: ({ name, usual }: Knob) => {
      resolved.push(name)
      return usual
    },
  }
  const options = { stores: 1, knobs, knobsOf: () => knobs }
  await t.rejects(startCluster(options), /no option "knobs"/)
  const cluster = await (startCluster as typeof internal.startCluster)({ stores: 1 }, () => knobs)
  t.teardown(() => cluster.close())
  const settings = { timeoutMs: 60_000, knobs }
  await t.rejects(connect(cluster.pdAddresses, settings), /no option "knobs"/)
  t.throws(() => cluster.client(settings), /no option "knobs"/)
  const client = await connect(cluster.pdAddresses, { timeoutMs: 60_000 })
  await client.raw.put('key', 'value')
  await client.close()
  await cluster.client({ timeoutMs: 60_000 }).raw.get('key')
  t.same(resolved, [])

  await (await internal.startCluster({ stores: 1 }, () => knobs)).close()
  t.ok(resolved.includes('txn.scan.keys'), "the tests' own entry does pass them")
})
