// Calls on slow and distant paths: progress extends an attempt, and never the caller's limit.
import t from 'tap'
import { utf8 } from '../../../src/common/encoding/bytes.js'
import { ok } from '../../../src/common/result.js'
import type { PathQuality } from '../../../src/sim/geography.js'
import { attemptOf } from '../../../src/transport/api.js'
import { defaultBudgets } from '../../../src/transport/limits.js'
import { Stall } from '../../../src/transport/memory/stall.js'
import { context } from '../../wire/samples.js'
import { Pair, incompressible, type PairOptions } from './kit.js'

const sixMb = incompressible(6e6)
const slow = { rttMs: 70, mbitPerSecond: 8 }
const put = (bytes: number) => ({ context, key: utf8('k'), value: sixMb.subarray(0, bytes), ttlSeconds: 0 })
/** The key is the size of the value. The server never responds to a get of 0 bytes. */
const get = (bytes: number) => ({ context, key: utf8(String(bytes)) })

async function serve(path: PathQuality, options: PairOptions = {}): Promise<{ pair: Pair; puts: number[] }> {
  const puts: number[] = []
  const pair = await Pair.start(path, {
    ...options,
    handlers: {
      RawPut: ({ value }, respond) => {
        puts.push(value.length)
        respond(ok({}))
      },
      RawGet: ({ key }, respond) => {
        const bytes = Number(Buffer.from(key).toString())
        if (bytes > 0) respond(ok({ value: sixMb.subarray(0, bytes) }))
      },
    },
  })
  return { pair, puts }
}

void t.test('an upload outlasts its attempt, and other calls overtake it', async t => {
  const { pair, puts } = await serve(slow)
  const channel = pair.clientChannel()
  const large = pair.begin(channel, 'RawPut', put(6e6), { timeoutMs: 2_000, limitMs: 10_000 })
  pair.pass(3_000)
  t.ok(pair.call(channel, 'RawPut', put(10), { timeoutMs: 2_000 }).tookMs < 140)
  t.match(pair.call(channel, 'RawGet', get(0), attemptOf(1_000)), { outcome: 'Timeout, sent' })
  t.equal(large.outcome, undefined, 'the upload did not extend the other call')
  pair.until(() => large.outcome !== undefined)
  t.same([large.outcome, puts], ['answered', [10, 6e6]])
})

void t.test(
  "the caller's limit ends an upload, which is then not executed and frees the path and the server's memory",
  async t => {
    const { pair, puts } = await serve(slow)
    const channel = pair.clientChannel()
    for (const options of [{ timeoutMs: 3_000 }, { timeoutMs: 1_000, limitMs: 3_000 }]) {
      const { outcome, tookMs } = pair.call(channel, 'RawPut', put(6e6), options)
      t.same([outcome, Math.round(tookMs / 100)], ['Timeout, not sent', 30])
      pair.pass(200)
      t.equal(pair.server.metrics()['transport_unfinished_bytes'], 0)
    }
    t.ok(pair.call(channel, 'RawPut', put(500e3), { timeoutMs: 3_000 }).tookMs < 800)
    t.same(puts, [500e3])
  },
)

void t.test(
  'a download outlasts its attempt, and so do the calls behind it, also from a server without receipts',
  async t => {
    for (const theirs of [{}, { framing: undefined }]) {
      const { pair } = await serve(slow, { hellos: [{}, theirs] })
      const channel = pair.clientChannel()
      const calls = [6e6, 10, ...Array<number>(100).fill(30e3)].map(bytes =>
        pair.begin(channel, 'RawGet', get(bytes), attemptOf(2_000)),
      )
      const limited = pair.begin(channel, 'RawGet', get(10), { timeoutMs: 2_000, limitMs: 4_000 })
      const ignored = pair.begin(channel, 'RawGet', get(0), attemptOf(2_000))
      pair.until(() => ignored.outcome !== undefined)
      t.same([...new Set(calls.map(({ outcome }) => outcome))], ['answered'])
      t.same([limited.outcome, Math.round(limited.tookMs / 100)], ['Timeout, sent', 40])
      t.ok(
        ignored.outcome === 'Timeout, sent' && ignored.tookMs < 12_000,
        `without a response it ends after ${ignored.tookMs} ms`,
      )
    }
  },
)

void t.test('a response that begins just before the end of its attempt is awaited', async t => {
  const pair = await Pair.start(slow, {
    handlers: {
      RawGet: (_request, respond) => {
        pair.far.setTimer(1_800, () => {
          respond(ok({ value: sixMb.subarray(0, 4e6) }))
        })
      },
    },
  })
  t.equal(pair.call(pair.clientChannel(), 'RawGet', get(1), attemptOf(2_000)).outcome, 'answered')
})

void t.test('an attempt waits while the server replicates over a slow link, and no longer', async t => {
  const state = { untilMs: Infinity }
  const { pair } = await serve({ rttMs: 0.2 }, { isReplicating: () => pair.nowMs < state.untilMs })
  state.untilMs = pair.nowMs + 20_000
  const { outcome, tookMs } = pair.call(pair.clientChannel(), 'RawGet', get(0), attemptOf(3_000))
  t.ok(outcome === 'Timeout, sent' && tookMs > 20_000 && tookMs < 23_500, `${outcome} after ${tookMs} ms`)
})

void t.test('an attempt gets the dial and the round trip on top of its timeout', async t => {
  const { pair } = await serve({ rttMs: 300 })
  const channel = pair.storeChannel()
  t.equal(pair.call(channel, 'Ping', { sentAtMs: 0 }, attemptOf(250)).outcome, 'answered')
  t.equal(pair.call(channel, 'Ping', { sentAtMs: 0 }, { timeoutMs: 250 }).outcome, 'Timeout, sent')
  t.equal(pair.call(pair.clientChannel(), 'Ping', { sentAtMs: 0 }, attemptOf(500)).outcome, 'answered')
})

void t.test('a frame may take any time at the minimum rate, and loses its memory below it', async t => {
  const budgets = { ...defaultBudgets, unfinishedMsMax: 10_000 }
  for (const framing of [1, undefined]) {
    const { pair, puts } = await serve({ rttMs: 70, mbitPerSecond: 0.1 }, { budgets })
    // A client without receipts would give up on its own, so it does not wait for the response.
    pair.begin(pair.clientChannel({ framing }), 'RawPut', put(500e3), { timeoutMs: framing === 1 ? 100_000 : 500 })
    t.ok(pair.until(() => puts.length > 0) > 3 * budgets.unfinishedMsMax)
  }
  const { pair } = await serve({ rttMs: 70, mbitPerSecond: 8 }, { budgets })
  const call = pair.begin(pair.clientChannel(), 'RawPut', put(6e6), { timeoutMs: 600_000 })
  pair.pass(3_000)
  pair.geography.setPath('a', 'b', { rttMs: 70, mbitPerSecond: 0.045 })
  t.ok(pair.until(() => call.outcome !== undefined) < 60_000, 'a fast start earned nothing')
  pair.pass(30_000)
  t.match(pair.server.metrics(), { transport_unfinished_connections_total: 1, transport_unfinished_bytes: 0 })
})

void t.test('a reader counts as stalled below the minimum rate, by its socket or by its own receipts', async t => {
  const after20s = (takenPerS: number, reportedPerS: number): number => {
    const stall = new Stall()
    let stalledMs = 0
    for (let second = 1; second <= 20; second++) {
      stall.reportedBytes = second * reportedPerS
      stalledMs = stall.sample(6e6, 6e6 - second * takenPerS)
    }
    return stalledMs
  }
  t.same(
    [after20s(0, 0), after20s(2_000, 0), after20s(8_000, 0), after20s(0, 8_000), after20s(0, 1e12)],
    [20_000, 15_000, 0, 0, 19_000],
  )
})
