// PD merges the stores' reports into the checkpoint in steps of a fixed size.
import { queryObjects } from 'node:v8'
import t from 'tap'
import { ByteWriter } from '../../src/common/encoding/byte-codec.js'
import { compareBytes, utf8 } from '../../src/common/encoding/bytes.js'
import { composeTs, physicalOf, ts } from '../../src/common/ids.js'
import { allKeys } from '../../src/common/keys/key-range.js'
import type { Knob } from '../../src/common/knobs.js'
import { packSpans, SpanReader, unpackedBytesMax } from '../../src/logbackup/packed-spans.js'
import { Advancer, type AdvancerPorts } from '../../src/logbackup/pd/advancer.js'
import { ReportBuffer } from '../../src/logbackup/pd/report-buffer.js'
import { SpanSweep } from '../../src/logbackup/pd/span-sweep.js'
import { TaskRecord } from '../../src/logbackup/pd/task-record.js'
import { coveredTs } from '../../src/logbackup/spans.js'
import { isWanted, reportOf } from '../../src/logbackup/store/log-backup.js'
import { RegionFeeds } from '../../src/logbackup/store/region-feeds.js'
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
  const sweep = new SpanSweep(reports.map(packSpans))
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
  await fc.assert(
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

t.test(
  'keys of any length and any timestamps survive packing, and a report that is cut off claims no more',
  async t => {
    const key = fc
      .tuple(fc.constantFrom(0, 3, 31, 200), fc.uint8Array({ minLength: 1, maxLength: 5, max: 2 }))
      .map(([length, tail]) => Uint8Array.from([...Array<number>(length).fill(255), ...tail]))
    const time = fc.oneof(fc.constant(1n << 60n), fc.bigInt(1n, (1n << 63n) - 1n)).map(ts)
    let covered = 0
    await fc.assert(
      fc.property(fc.array(fc.tuple(key, time, fc.nat(2), fc.nat(20))), fc.nat(), (rows, cut) => {
        const borders = [new Uint8Array(), ...rows.map(([border]) => border).sort(compareBytes)]
        const reports: CheckpointSpan[][] = [[], [], []]
        for (const [at, start] of borders.entries()) {
          const [, time, store, shape] = rows[at] ?? [start, ts(1n << 62n), 0, 9]
          // Some spans are missing, and some overlap the next.
          const end = borders[at + (shape < 5 ? 2 : 1)] ?? new Uint8Array()
          if (shape > 0) reports[store]!.push({ start, end, ts: time })
        }
        const expected = coveredTs(reports.flat(), allKeys)
        if (expected > 0n) covered++
        const [first, ...others] = reports.map(packSpans)
        const withPrefix = reports[0]!.map((_span, at) =>
          coveredTs([reports[0]!.slice(0, at), ...reports.slice(1)].flat(), allKeys),
        )
        const damaged = new SpanSweep([first!.subarray(0, cut % first!.length), ...others]).step(Infinity)!
        return swept(reports, 3).ts === expected && [expected, ...withPrefix].includes(damaged)
      }),
      { numRuns: 300 },
    )
    t.ok(covered > 100, `${covered} cases cover all keys`)
  },
)

t.test('any bytes are a report that ends, and few bytes cannot unpack to more than the limit', async t => {
  const packed = packSpans([spanOf(0, 1, 3, 7), spanOf(1, 2, 3, 8), spanOf(2, 3, 3, 8)])
  const byte = fc.oneof(fc.nat(9), fc.nat(255))
  const results = new Set<bigint | undefined>()
  await fc.assert(
    fc.property(fc.array(fc.tuple(fc.nat(packed.length - 1), byte), { maxLength: 3 }), changes => {
      const damaged = packed.slice()
      for (const [at, value] of changes) damaged[at] = value
      results.add(new SpanSweep([damaged]).step(packed.length))
    }),
    { numRuns: 500 },
  )
  t.strictSame([results.has(0n), results.has(7n), results.has(undefined)], [true, true, false])

  const keyBytes = 1 << 16
  const writer = new ByteWriter('varint').uint(2_001)
  for (const length of [0, keyBytes, 8]) writer.uint(0).bytes(new Uint8Array(length))
  for (let span = 0; span < 2_000; span++) for (const shared of [0, keyBytes, 8]) writer.uint(shared).uint(0)
  let spans = 0
  for (const reader = new SpanReader(writer.finish()); reader.next();) spans++
  t.equal(spans, Math.floor(unpackedBytesMax / (keyBytes + 8)))
})

t.test('a packed span takes about as many bytes as its keys differ from the previous ones', async t => {
  const spans = Array.from({ length: 1_000 }, (_, at) => spanOf(1 + 100 * at, 2 + 100 * at, Infinity, 7))
  t.ok(packSpans(spans).length < 13 * spans.length, `${packSpans(spans).length} bytes`)
})

t.test("a store's reports alternate between two buffers, and never overwrite the one that is being merged", async t => {
  const report = new ReportBuffer()
  const buffers = new Set<unknown>()
  report.replace(Uint8Array.of(0, 0))
  for (let round = 0; round < 4; round++) {
    const lent = report.lend()
    buffers.add(lent.buffer)
    for (const flush of [9, 8, round + 1]) report.replace(Uint8Array.of(flush, flush))
    t.strictSame([...lent], [round, round])
  }
  t.equal(buffers.size, 2)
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

/**
 * One store flushes every 2 s and syncs every second, for two minutes. PD merges 1,000 spans a second, so that a large cluster is cheap.
 * @param sweepMs  how long the slices of a merge wait
 * @returns the reports that PD gets, and the largest lag
 */
async function reported(
  count: number,
  { inspect = (_advancer: Advancer) => {}, sweepMs = 0, isWaitedFor = false } = {},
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
  let sliced: { job: () => boolean; atMs: number } | undefined
  const of = ({ name, usual, least }: Knob): number => (name === 'logbackup.spans-per-second' ? least : usual)
  const ports = {
    env: { clock: { monotonicMs: () => nowMs }, knobs: { of } },
    gc: { status: () => ({ now: composeTs(nowMs, 0), barriers: [] }), setBarrier, owners: [] },
    slices: {
      run(job: () => boolean) {
        if (sweepMs > 0) sliced = { job, atMs: nowMs + sweepMs }
        else while (job());
      },
    },
    storeIds: () => [1],
    isLeading: () => true,
    registry: () => undefined,
    homes: () => ({}),
    memberIds: () => [],
  }
  const advancer = new Advancer(ports as unknown as AdvancerPorts, task as unknown as TaskRecord)
  const found = { reports: 0, lagMs: 0, problems: [] as string[] }
  for (let last: Responses['SyncLogBackup'] | undefined; (nowMs += 1_000) < 122_000;) {
    if (sliced?.atMs === nowMs) while (sliced.job());
    if (isWaitedFor) advancer.want(composeTs(nowMs, 0))
    const flush = Math.floor(nowMs / 2_000)
    const spans = isWanted(flush, last)
      ? Array(count).fill(Object.assign(new Span(), allKeys, { ts: composeTs(2_000 * flush, 0) }))
      : []
    const common = { revision: 1n, incarnation: 1, startTs: 1n, wantedTs: 0n, head: '', problem: '', failure: [] }
    const request = {
      ...common,
      ...(spans.length > 0 && reportOf({ flush, spans, head: '' })),
      storedTs: task.progress.checkpointTs,
    }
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
  await reported(10, { inspect: advancer => void (kept = advancer) })
  t.equal(queryObjects(Span, { format: 'count' }), 0)
  t.ok(kept!.task.progress.checkpointTs > 0n)
})

t.test('in a large cluster, stores send spans only shortly before PD merges them', async t => {
  t.strictSame(await reported(20), { reports: 60, lagMs: 1_000, problems: [] })
  const { reports, lagMs, problems } = await reported(32_000)
  t.ok(reports >= 4 && reports <= 5, `${reports} reports of 60 flushes`)
  t.ok(lagMs <= 32_000 + 5_000, `the checkpoint is at most ${lagMs} ms old`)
  t.strictSame(problems, [], 'which is no stall')
})

t.test(
  'a merge that overruns its interval brings no more reports, but a caller that waits for the checkpoint does',
  async t => {
    const { reports } = await reported(20_000, { sweepMs: 50_000 })
    t.ok(reports >= 3 && reports <= 4, `${reports} reports for three merges`)
    const waited = await reported(8_000, { isWaitedFor: true })
    t.equal(waited.reports, 60)
    t.ok(waited.lagMs <= 8_000 / 2 + 2_000, `the checkpoint is at most ${waited.lagMs} ms old`)
  },
)

t.test("PD parses a task's progress once for each change", t => {
  const log = new SimLog()
  return play(t, { members: 1, stores: 3, logBackup: log.host }, async c => {
    await log.start(c)
    const saves = t.capture(TaskRecord.prototype, 'saveProgress', TaskRecord.prototype.saveProgress)
    const parses = t.capture(JSON, 'parse', JSON.parse)
    await c.sleep(6_000)
    const saved = saves().length
    const parsed = parses().filter(({ args }) => args[0].startsWith('{"logId"')).length
    parses.restore()
    t.ok(saved > 0 && parsed > 0 && parsed <= saved + 1, `${parsed} times for ${saved} changes`)
  })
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
    t.strictSame(new Set(syncs().map(({ args }) => args[1].packedFlush ?? args[1].flush)), new Set([0]))
    syncs.restore()
    await log.catchUp(c)
    t.strictSame(await log.rows(), { a: 'v', b: 'v' })
  })
})

t.test('a store whose spans are too large to report says so, and the log continues once they fit', t => {
  const log = new SimLog()
  return play(t, { members: 1, stores: 1, logBackup: log.host }, async c => {
    await log.start(c)
    const { snapshot } = RegionFeeds.prototype
    let added: CheckpointSpan[] = []
    let hasSpans = true
    t.capture(RegionFeeds.prototype, 'snapshot', function (this: RegionFeeds) {
      const { spans, commit } = snapshot.call(this)
      return { spans: hasSpans ? [...added, ...spans] : [], commit }
    })
    const keys = [1, 2].map(byte => new Uint8Array(8 << 10).fill(byte))
    const problems = async (): Promise<string> => String((await c.pd.controlLogBackup({})).problems)
    // The first report is too large only when it is unpacked, and the second only for a frame.
    for (const [length, distinct] of [
      [13_000, 1],
      [1_100, 2],
    ] as const) {
      added = Array.from({ length }, (_, at) => ({
        start: keys[at % distinct]!,
        end: keys[at % distinct]!,
        ts: ts(1n),
      }))
      await c.client().transact(txn => Promise.resolve(txn.put('k', `${length}`)))
      await c.sleep(3_000)
      t.match(await problems(), /store \d+: the checkpoint cannot advance, because the boundary keys/)
      if (distinct === 1) {
        hasSpans = false
        await c.sleep(5_000)
        t.equal(await problems(), '', 'a store that has no spans left has no problem')
        hasSpans = true
      }
      added = []
      await log.catchUp(c)
      t.strictSame([await log.rows(), await problems()], [{ k: `${length}` }, ''])
    }
  })
})
