import t from 'tap'
import { emptyBytes } from '../../../src/common/encoding/bytes.js'
import { BackgroundBudget, type Load } from '../../../src/common/flow/background-budget.js'
import { RateBorrower } from '../../../src/common/flow/shared-rate.js'
import { TokenBucket } from '../../../src/common/flow/token-bucket.js'
import { ok } from '../../../src/common/result.js'
import { ExportPacer } from '../../../src/backup/export/export-pacer.js'
import { ForegroundLoad } from '../../../src/store/context/foreground-load.js'
import { VersionCollector } from '../../../src/store/gc/version-collector.js'
import { IngestPace } from '../../../src/store/ingest/ingest-pace.js'
import { Priority } from '../../../src/store/ingest/limits.js'

await t.test('a token bucket saves one burst, and repays a debt at the current rate', async t => {
  let perSecond = 1_000
  const bucket = new TokenBucket(() => perSecond)
  t.equal(bucket.tokens(0), 100, 'it starts full')
  bucket.take(600, 0)
  t.same([bucket.waitMs(0), bucket.waitMs(200), bucket.waitMs(500), bucket.tokens(9_000)], [500, 300, 0, 100])
  perSecond = 2_000
  t.equal(bucket.waitMs(0), 250)
  bucket.take(1e6, 0, 2_000)
  t.equal(bucket.waitMs(0), 1_000, 'the debt is capped')
  perSecond = 0
  bucket.take(1e6, 0)
  t.equal(bucket.waitMs(0), 0, 'a rate of 0 is no limit')
  perSecond = 1_000
  t.equal(bucket.tokens(0), 100, 'and leaves no debt')
})

await t.test('a store is serving from 200 requests a second', async t => {
  let work = 0
  const load = new ForegroundLoad({ hasRequests: () => true, work: () => work, isOverloaded: () => false })
  const isServing = [5_000, 199, 200, 0].map((requests, second) => {
    work += requests
    load.sample(1_000 * second)
    return load.load === 'serving'
  })
  t.same(isServing, [false, false, true, false])
})

await t.test('a job repays its time at a quarter, and may take a step a second whatever it owes', async t => {
  let nowMs = 0
  const budget = new BackgroundBudget({ monotonicMs: () => nowMs }, { load: 'serving', isOverloaded: false })
  budget.run('gc', () => budget.run('gc', () => (nowMs += 14)))
  t.equal(budget.waitMs('gc'), 40, 'a step within a step is charged once')
  budget.chargeBytes('scan', 14 << 20)
  t.equal(budget.waitMs('gc'), 80)
  budget.chargeBytes('urgent', 1 << 30)
  t.same([budget.waitMs('urgent'), budget.waitMs('gc')], [0, 1_000])
  nowMs += 1_000
  t.equal(budget.waitMs('gc'), 0)
})

await t.test('a pause of the process within a step delays the job for at most a second', async t => {
  let nowMs = 0
  const budget = new BackgroundBudget({ monotonicMs: () => nowMs }, { load: 'serving', isOverloaded: false })
  budget.run('gc', () => (nowMs += 600_000))
  nowMs += 1_000
  budget.run('gc', () => (nowMs += 1))
  t.equal(budget.waitMs('gc'), 0)
})

await t.test('at a light load, a job yields to heavy requests, and not to its own work', async t => {
  const waitMs = (requestsMs: number): number => {
    let nowMs = 0
    let activeMs = 0
    const clock = { monotonicMs: () => nowMs, activeMs: () => activeMs }
    const budget = new BackgroundBudget(clock, { load: 'light', isOverloaded: false })
    nowMs += 40
    activeMs += requestsMs + 60
    budget.run('scan', () => (nowMs += 60))
    return budget.waitMs('scan')
  }
  t.same([waitMs(10), waitMs(30)], [0, 224])
})

await t.test('GC starts no compactions on an overloaded store', async t => {
  const started = [false, true].map(isOverloaded => {
    let count = 0
    const engine = { setHorizon: () => {}, takeGarbage: () => [], tidy: () => count++ }
    const budget = new BackgroundBudget({ monotonicMs: () => 0 }, { load: 'serving', isOverloaded })
    const horizon = { safePoint: { ts: 1n, durable: 1n }, pins: { end: () => {} } }
    const ports = { engine, budget, config: { gcCheckMs: 0 }, ...horizon }
    new VersionCollector(ports as never, {} as never, () => undefined).run()
    return count
  })
  t.same(started, [1, 0])
})

await t.test('GC is charged for the keys that it reads from the disk', async t => {
  let nowMs = 0
  const budget = new BackgroundBudget({ monotonicMs: () => nowMs }, { load: 'serving', isOverloaded: false })
  const reads: ((result: object) => void)[] = []
  const engine = {
    setHorizon: () => {},
    takeGarbage: () => [emptyBytes],
    tryScan: () => 'cold',
    scanLater: (_options: object, done: (result: object) => void) => reads.push(done),
  }
  const rows = {
    versionsAt: () => ({}),
    garbageOf: () => {
      nowMs += 14
      return []
    },
  }
  const replica = { region: { regionId: 1 }, appliedIndex: 1, visibleIndex: 1 }
  const horizon = { safePoint: { ts: 1n, durable: 1n }, pins: { end: () => {} } }
  const store = { guarded: (run: () => void) => run(), later: () => {} }
  new VersionCollector({ engine, budget, ...horizon, ...store } as never, rows as never, () => replica as never).run()
  reads[0]!(ok({ rows: [], more: false }))
  t.equal(budget.waitMs('gc'), 40)
})

await t.test("catch-up keeps a store's grant after a repair, but not its urgency", async t => {
  let nowMs = 0
  const demands: (boolean | undefined)[] = []
  const borrower = new RateBorrower(
    () => nowMs,
    demand => demands.push(demand?.isUrgent),
  )
  for (const need of ['urgent', 'none', 'none'] as const) {
    borrower.onUsed(1)
    nowMs += 1_000
    borrower.renew(need)
  }
  nowMs += 1_000
  borrower.renew('none')
  t.same(demands, [false, true, true, false, undefined])
})

await t.test('a waiting upload keeps the cost of its arrival, and late timers do not lower the rate', async t => {
  const stagedAtMs = (lateMs: number, servingUntilMs: number): number => {
    let nowMs = 0
    let isStaged = false
    const timers: (() => void)[] = []
    const signal = { load: (servingUntilMs > 0 ? 'serving' : 'idle') as Load, isOverloaded: false }
    const pace = new IngestPace({
      env: { clock: { monotonicMs: () => nowMs } },
      config: { ingestBytesPerSecond: 1_000 },
      backlog: { level: 0 },
      budget: new BackgroundBudget({ monotonicMs: () => nowMs }, signal),
      later: (ms: number, run: () => void) =>
        timers.push(() => {
          nowMs += ms + lateMs
          signal.load = nowMs < servingUntilMs ? 'serving' : 'idle'
          run()
        }),
    } as unknown as ConstructorParameters<typeof IngestPace>[0])
    pace.take(1_000, { priority: Priority.Committed }, () => (isStaged = true))
    while (timers.length > 0) timers.shift()!()
    t.ok(isStaged)
    return nowMs
  }
  t.same([stagedAtMs(0, 0), stagedAtMs(0, 500), stagedAtMs(200, 0)], [900, 7_900, 900])
})

await t.test('a new export rate applies only to the bytes that are read after the change', async t => {
  const { signal } = new AbortController()
  const waits: number[] = []
  let perSecond = 0
  const sleep = (ms: number): Promise<void> => Promise.resolve(void waits.push(ms))
  const pacer = new ExportPacer(
    () => perSecond,
    () => undefined,
    { nowMs: () => 0, sleep },
  )
  for (perSecond of [1_000, 100, 10_000, 0, 1_000]) await pacer.afterStep(0, 1_000, signal)
  t.same(waits, [900, 10_900, 11_000, 900])
})
