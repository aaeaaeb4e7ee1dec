// PD merges the stores' reports into the checkpoint in steps of a fixed size.
import { queryObjects } from 'node:v8'
import t from 'tap'
import { compareBytes, utf8 } from '../../src/common/encoding/bytes.js'
import { composeTs, physicalOf, ts } from '../../src/common/ids.js'
import { allKeys } from '../../src/common/keys/key-range.js'
import { Advancer } from '../../src/logbackup/pd/advancer.js'
import type { AdvancerPorts } from '../../src/logbackup/pd/advancer.js'
import { PackedSpans } from '../../src/logbackup/pd/packed-spans.js'
import { SpanSweep } from '../../src/logbackup/pd/span-sweep.js'
import type { TaskRecord } from '../../src/logbackup/pd/task-record.js'
import { coveredTs } from '../../src/logbackup/spans.js'
import { isWanted } from '../../src/logbackup/store/log-backup.js'
import type { CheckpointSpan } from '../../src/wire/log-backup-messages.js'
import type { Requests, Responses } from '../../src/wire/messages.js'
import { fc } from '../fast-check.js'
import { drawKnobs } from '../knobs.js'
import { play } from '../pd/cluster-kit.js'
import { SimLog } from './kit.js'

const spanOf = (from: number, to: number, last: number, at: number): CheckpointSpan => ({
  start: utf8(from === 0 ? '' : `${1e6 + from}`),
  end: utf8(to >= last ? '' : `${1e6 + to}`),
  ts: ts(BigInt(at)),
})

function swept(reports: readonly (readonly CheckpointSpan[])[], spansMax: number): { ts: bigint; steps: number } {
  const sweep = new SpanSweep(reports.map(spans => new PackedSpans(spans)))
  for (let steps = 1; ; steps++) {
    const reached = sweep.step(spansMax)
    if (reached !== undefined) return { ts: reached, steps }
  }
}

t.test('the result is that of one pass, and never higher for reports that are not sorted', async t => {
  const span = fc
    .tuple(fc.nat(4), fc.integer({ min: 1, max: 3 }), fc.integer({ min: 1, max: 9 }))
    .map(([from, length, at]) => spanOf(from, from + length, 5, at))
  let covered = 0
  fc.assert(
    fc.property(fc.array(fc.array(span, { maxLength: 5 }), { maxLength: 4 }), reports => {
      const expected = coveredTs(reports.flat(), allKeys)
      const sorted = reports.map(spans => spans.toSorted((left, right) => compareBytes(left.start, right.start)))
      if (expected > 0n) covered++
      return swept(sorted, 2).ts === expected && swept(reports, 2).ts <= expected
    }),
    { numRuns: 500 },
  )
  t.ok(covered > 50, `${covered} cases cover all keys`)
})

t.test('more spans take more steps, not longer ones', async t => {
  for (const count of [1_000, 10_000]) {
    const reports = [0, 1, 2, 3].map(store =>
      Array.from({ length: count / 4 }, (_, at) => spanOf(4 * at + store, 4 * at + store + 1, count, 7 + store)),
    )
    t.strictSame(swept(reports, 100), { ts: 7n, steps: count / 50 })
  }
})

t.test('a checkpoint that takes several slices advances, and the log has every row up to it', t => {
  const log = new SimLog()
  const knobs = drawKnobs(t, { fixed: { 'logbackup.spans-per-slice': 1 } })
  return play(t, { members: 1, stores: 3, logBackup: log.host, knobs }, async c => {
    await log.start(c)
    await c.client().transact(txn => Promise.resolve(txn.put('k', 'v')))
    await log.catchUp(c)
    t.strictSame(await log.rows(), { k: 'v' })
  })
})

class Span {}

/** One store flushes every 2 s and syncs every second, for two minutes. @returns the reports that PD gets, and the largest lag */
async function reported(
  count: number,
  inspect = (_advancer: Advancer) => {},
): Promise<{ reports: number; lagMs: number; problems: string[] }> {
  let nowMs = 1_000
  const task = {
    revision: 1n,
    name: 'log',
    isContinuous: true,
    isCurrent: true,
    progress: { checkpointTs: ts(0n), fromTs: ts(0n), heads: {} },
    saveProgress: async (progress: object) => Boolean(Object.assign(task, { progress })),
  }
  const setBarrier = (_barrier: unknown, done: (result: object) => void): void => done({ ok: true })
  const ports = {
    env: { clock: { monotonicMs: () => nowMs } },
    gc: { status: () => ({ now: composeTs(nowMs, 0), barriers: [] }), setBarrier, owners: [] },
    slices: {
      run(job: () => boolean) {
        while (job());
      },
    },
    storeIds: () => [1],
    isLeading: () => true,
    registry: () => undefined,
  }
  const advancer = new Advancer(ports as unknown as AdvancerPorts, task as unknown as TaskRecord)
  const found = { reports: 0, lagMs: 0, problems: [] as string[] }
  for (let last: Responses['SyncLogBackup'] | undefined; (nowMs += 1_000) < 122_000; ) {
    const flush = Math.floor(nowMs / 2_000)
    const spans = isWanted(flush, last)
      ? Array(count).fill(Object.assign(new Span(), allKeys, { ts: composeTs(2_000 * flush, 0) }))
      : []
    const common = { revision: 1n, incarnation: 1, startTs: 1n, wantedTs: 0n, head: '', problem: '', failure: [] }
    const request = { ...common, flush: spans.length > 0 ? flush : 0, spans, storedTs: task.progress.checkpointTs }
    last = await advancer.sync(1, request as unknown as Requests['SyncLogBackup'])
    found.reports += Number(spans.length > 0)
    found.lagMs = Math.max(found.lagMs, nowMs - physicalOf(task.progress.checkpointTs))
    found.problems.push(...advancer.problems)
  }
  inspect(advancer)
  return found
}

t.test('PD keeps no object for each span', async t => {
  let kept: Advancer | undefined
  await reported(10, advancer => (kept = advancer))
  t.equal(queryObjects(Span, { format: 'count' }), 0)
  t.ok(kept!.task.progress.checkpointTs > 0n)
})

t.test('in a large cluster, stores send spans only shortly before PD merges them', async t => {
  t.strictSame(await reported(1_000), { reports: 60, lagMs: 1_000, problems: [] })
  const { reports, lagMs, problems } = await reported(1_600_000)
  t.ok(reports >= 4 && reports <= 5, `${reports} reports of 60 flushes`)
  t.ok(lagMs <= 1.25 * 32_000 + 3_000, `the checkpoint is at most ${lagMs} ms old`)
  t.strictSame(problems, [], 'which is no stall')
})

t.test('a store sends no spans while PD defers them, and the log has every row afterwards', t => {
  const log = new SimLog()
  return play(t, { members: 1, stores: 3, logBackup: log.host }, async c => {
    await log.start(c)
    const { sync } = Advancer.prototype
    const syncs = t.capture(Advancer.prototype, 'sync', async function (this: Advancer, ...args) {
      return { ...(await sync.apply(this, args)), defersSpans: true }
    } as typeof sync)
    await c.sleep(2_000)
    syncs()
    for (const key of ['a', 'b']) {
      await c.client().transact(txn => Promise.resolve(txn.put(key, 'v')))
      await c.sleep(3_000)
    }
    t.strictSame(new Set(syncs().map(({ args }) => args[1].spans.length)), new Set([0]))
    syncs.restore()
    await log.catchUp(c)
    t.strictSame(await log.rows(), { a: 'v', b: 'v' })
  })
})
