import { setTimeout } from 'node:timers/promises'
import t from 'tap'
import { emptyBytes } from '../../../src/common/encoding/bytes.js'
import type { Env } from '../../../src/common/env.js'
import { coprocessorSettings } from '../../../src/config/coprocessor-fields.js'
import { mustLoadConfig } from '../../../src/config/load.js'
import { storeSchema } from '../../../src/config/store-schema.js'
import { KeyCodec } from '../../../src/common/keys/key-codec.js'
import type { TaskSpec } from '../../../src/coprocessor/pool/messages.js'
import { idleMs } from '../../../src/coprocessor/pool/task-loop.js'
import { WorkerPool } from '../../../src/coprocessor/pool/worker-pool.js'
import { packRanges } from '../../../src/coprocessor/scan/ranges.js'
import { addon } from '../../../src/engine/native.js'
import { patienceMs, waitFor } from '../../../src/verify/waiting.js'
import { latest, ScanBed } from '../scan/kit.js'
import { bytes, rowKey } from '../tidb-rows.js'
import { TestProgram } from './programs.js'

const bed = new ScanBed()
bed.put(Array.from({ length: 20_000 }, (_, handle) => [rowKey(1, handle), bytes(0)]))
const snapshot = bed.engine.snapshot()

/** The pool's timers fire only when a test runs them. */
const timers = new Map<() => void, number>()
const env = {
  log: () => undefined,
  setTimer: (ms: number, run: () => void) => {
    timers.set(run, ms)
    return { cancel: () => timers.delete(run) }
  },
} as unknown as Env
const settings = { workers: 1, tasksMax: 20, cacheBytes: 0, taskMemoryBytesMax: 1 << 20, oversizedBytesMax: 16 << 20 }
const newPool = (): WorkerPool => new WorkerPool(env, settings, new URL('./programs.js', import.meta.url).href)
let pool = newPool()
async function replacePool(): Promise<void> {
  await pool.close()
  pool = newPool()
}
t.teardown(async () => {
  await pool.close()
  await bed.close()
})

function start(
  type: number,
  rows = 10,
  remote?: string,
  to = pool,
  claim?: TaskSpec['claim'],
): { readonly cancel: (() => void) | undefined; readonly outcome: Promise<string> } {
  const codec = KeyCodec.unprefixed
  const spec = {
    program: { format: 'tipb', type, bytes: emptyBytes },
    at: latest,
    layout: codec.layout,
    snapshot: snapshot.shared,
    pagingSize: 0,
    claim,
    ranges: packRanges([codec.engineRange(rowKey(1, 0), rowKey(1, rows))]),
    memoryBytesMax: settings.taskMemoryBytesMax,
  } as const
  let cancel: (() => void) | undefined
  const outcome = new Promise<string>(resolve => {
    cancel = to.submit({
      client: remote === undefined ? undefined : { remote },
      spec,
      done: one => {
        resolve(one.kind === 'data' ? Buffer.from(one.data).toString() : 'reason' in one ? one.reason : one.kind)
      },
    })
  })
  return { cancel, outcome }
}

const figure = (name: string): number => pool.metrics()[`coprocessor_${name}`]!
const tasks = (short: number, long: number): Promise<true> =>
  waitFor(`${short} short and ${long} long tasks`, patienceMs, () =>
    Promise.resolve((figure('tasks{lane="short"}') === short && figure('tasks{lane="long"}') === long) || undefined),
  )

void t.test('workers start on first use, and a long scan moves to the long lane', async t => {
  await replacePool()
  t.equal(figure('workers{lane="short"}'), 0)
  t.equal(await start(TestProgram.count).outcome, '10')
  const before = figure('long_tasks_total')
  t.equal(await start(TestProgram.count, 20_000).outcome, '20000')
  t.equal(figure('long_tasks_total'), before + 1)
})

void t.test('the long lane does not read again what the short lane has read', async t => {
  // Of 20 batches, the short lane reads four, or fewer if its time runs out.
  const reads = Number(await start(TestProgram.reads, 20_000).outcome)
  t.ok(reads >= 16 && reads < 20, `the long lane read ${reads} batches`)
})

void t.test('a worker that has become idle takes tasks again', async t => {
  await setTimeout(idleMs + 200)
  t.same(await Promise.all([10, 20_000].map(rows => start(TestProgram.count, rows).outcome)), ['10', '20000'])
})

void t.test('a task that needs more than four times its memory runs again with the oversized limit', async t => {
  t.equal(await start(TestProgram.large).outcome, '10')
})

void t.test('endless tasks block neither short nor long ones, and stop when cancelled', async t => {
  const endless = Array.from({ length: 8 }, () => start(TestProgram.yieldForever))
  await tasks(0, 8)
  t.same(await Promise.all([10, 20_000].map(rows => start(TestProgram.count, rows).outcome)), ['10', '20000'])
  for (const { cancel } of endless) cancel!()
  await tasks(0, 0)
})

void t.test('a full pool refuses a task, and queued tasks can be cancelled', async t => {
  const endless = Array.from({ length: settings.tasksMax }, () => start(TestProgram.spin))
  t.equal(start(TestProgram.count).cancel, undefined)
  for (const { cancel } of endless) cancel!()
  await tasks(0, 0)
  t.equal(await start(TestProgram.count).outcome, '10')
})

void t.test('one client cannot fill the pool', async t => {
  const endless = Array.from({ length: settings.tasksMax }, () => start(TestProgram.yieldForever, 10, 'greedy'))
  t.equal(endless.filter(({ cancel }) => cancel !== undefined).length, 18)
  t.equal(await start(TestProgram.count, 10, 'other').outcome, '10')
  for (const { cancel } of endless) cancel?.()
  await tasks(0, 0)
})

void t.test('a group that has all that it can get leaves quota and slots to another on its connection', async t => {
  const as = (share: number, type: number) => start(type, 20_000, 'tidb', pool, { share, weight: 8, urgency: 'low' })
  const endless = Array.from({ length: settings.tasksMax }, () => as(1, TestProgram.yieldForever))
  await tasks(0, 18)
  const other = as(2, TestProgram.count)
  t.equal(other.cancel && (await other.outcome), '20000')
  for (const { cancel } of endless) cancel?.()
  await tasks(0, 0)
})

void t.test('of two groups with 40 sessions each, HIGH finishes at least four times the scans of LOW', async t => {
  const shared = new WorkerPool(env, { ...settings, tasksMax: 1_024 }, pool.programsUrl)
  t.teardown(() => shared.close())
  for (const [what, type, rows] of [
    ['short', TestProgram.count, 2_000],
    ['long', TestProgram.count, 12_000],
    ['oversized', TestProgram.large, 10],
  ] as const) {
    const finished: number[] = []
    const session = async (weight: number): Promise<void> => {
      while (finished.length < 150) {
        await start(type, rows, 'tidb', shared, { share: weight, weight, urgency: 'low' }).outcome
        finished.push(weight)
      }
    }
    await Promise.all(Array.from({ length: 80 }, (_, at) => session(at % 2 === 0 ? 1 : 16)))
    const low = finished.slice(0, 150).filter(weight => weight === 1).length
    t.ok(150 - low >= 4 * low, `${what} tasks: ${150 - low} and ${low}`)
  }
})

void t.test('a crash fails only the task that caused it', async t => {
  t.equal(await start(TestProgram.throw).outcome, 'TypeError: a bug')
  t.equal(figure('worker_crashes_total'), 0)
  const outcomes = await Promise.all([TestProgram.exit, TestProgram.count].map(type => start(type).outcome))
  t.match(outcomes, [/worker crashed/, /^10$/])
  t.equal(figure('worker_crashes_total'), 1)
})

void t.test('closing in the middle of tasks detaches every worker from the engine', async t => {
  t.teardown(replacePool)
  start(TestProgram.spin)
  await tasks(0, 1)
  start(TestProgram.hang)
  await pool.close()
  t.equal(addon.engineStats(bed.engine.handle)[4], 1)
  t.equal(timers.size, 0)
})

void t.test('coprocessor.plan-cache decides whether a worker decodes a plan again', async t => {
  for (const [keys, decodes] of [
    [{}, '1'],
    [{ 'coprocessor.plan-cache': false }, '2'],
  ] as const) {
    const values = mustLoadConfig(storeSchema, { flags: {}, keys: { 'pd.endpoints': ['127.0.0.1:2379'], ...keys } })
    const other = new WorkerPool(env, coprocessorSettings(values), pool.programsUrl)
    t.teardown(() => other.close())
    t.equal(await start(TestProgram.decodes, 0, undefined, other).outcome, decodes)
  }
})
