// Raft messages and snapshots on slow and distant paths, in virtual time.
import t from 'tap'
import { emptyBytes } from '../../../src/common/encoding/bytes.js'
import { ok } from '../../../src/common/result.js'
import type { PathQuality } from '../../../src/sim/geography.js'
import { SendWindow } from '../../../src/transport/pacing/send-window.js'
import { Pair, append, heartbeat, incompressible } from './kit.js'

const small = incompressible(300)
const sixMb = incompressible(6e6)
const downs = (pair: Pair): number | undefined => pair.links.metrics()['transport_raft_link_downs_total']
const appendsOf = (pair: Pair, region: number): Pair['arrivals'] =>
  pair.arrivals.filter(({ envelope }) => envelope.regionId === region && envelope.message.type === 3)

/** Alternates heartbeats of region 1 and small entries of region 2. @returns their worst delay beyond half a round trip */
function worstWait(pair: Pair, { rttMs }: PathQuality, isDone: () => boolean): number {
  let worstMs = 0
  for (let at = 0; !isDone(); at++)
    worstMs = Math.max(worstMs, pair.delayOf(at % 2 === 0 ? heartbeat(1) : append(2, at, small)))
  return Math.round(worstMs - rttMs / 2)
}

const paths: readonly (PathQuality & { bytes: number; withinMs: number; waitMsMax: number })[] = [
  { rttMs: 70, mbitPerSecond: 8, bytes: 6e6, withinMs: 6_600, waitMsMax: 70 },
  { rttMs: 60, mbitPerSecond: 20, bytes: 6e6, withinMs: 2_900, waitMsMax: 60 },
  { rttMs: 70, mbitPerSecond: 1_000, bytes: 6e6, withinMs: 900, waitMsMax: 70 },
  { rttMs: 2, mbitPerSecond: 1_000, bytes: 6e6, withinMs: 100, waitMsMax: 30 },
  { rttMs: 2, mbitPerSecond: 8, bytes: 2e6, withinMs: 2_300, waitMsMax: 60 },
  { rttMs: 300, mbitPerSecond: 20, bytes: 6e6, withinMs: 5_000, waitMsMax: 300 },
  { rttMs: 70, mbitPerSecond: 0.5, bytes: 1e6, withinMs: 18_000, waitMsMax: 600 },
  // A packet that is lost twice holds up its connection for 1.5 s.
  { rttMs: 300, mbitPerSecond: 20, loss: 0.01, bytes: 6e6, withinMs: 20_000, waitMsMax: 2_000 },
]
for (const path of paths) {
  void t.test(`a large entry uses the path, and nothing waits behind it: ${JSON.stringify(path)}`, async t => {
    const pair = await Pair.start(path)
    const data = sixMb.subarray(0, path.bytes)
    // The second time, the window has been learned.
    for (const round of [1, 2]) {
      const startMs = pair.nowMs
      pair.send(append(1, round, data))
      const waitMs = worstWait(pair, path, () => appendsOf(pair, 1).length === round)
      const { atMs, envelope } = appendsOf(pair, 1).at(-1)!
      t.ok(atMs - startMs < path.withinMs, `arrived after ${Math.round(atMs - startMs)} ms`)
      t.ok(waitMs <= path.waitMsMax, `others waited ${waitMs} ms at most`)
      t.equal(Buffer.compare(envelope.message.entries[0]!.data, data), 0)
      pair.pass(1_000)
    }
    t.equal(downs(pair), 0)
  })
}

void t.test('the window follows a rate that falls and rises, and a longer route', async t => {
  const pair = await Pair.start({ rttMs: 60, mbitPerSecond: 40 })
  const megabyte = sixMb.subarray(0, 1e6)
  let index = 0
  const transfer = (path: PathQuality): { mbit: number; waitMs: number } => {
    pair.geography.setPath('a', 'b', path)
    pair.send(...[1, 2, 3, 4, 5].map(() => append(1, ++index, megabyte)))
    pair.until(() => appendsOf(pair, 1).length === index - 2)
    const waitMs = worstWait(pair, path, () => appendsOf(pair, 1).length === index)
    const [from, , to] = appendsOf(pair, 1).slice(-3)
    return { mbit: 16_000 / (to!.atMs - from!.atMs), waitMs }
  }
  for (const [rttMs, mbitPerSecond] of [
    [60, 40],
    [60, 8],
    [60, 40],
    [200, 8],
  ] as const) {
    const { mbit, waitMs } = transfer({ rttMs, mbitPerSecond })
    t.ok(
      mbit > 0.85 * mbitPerSecond && waitMs < rttMs,
      `${mbit.toFixed(1)} of ${mbitPerSecond} Mbit/s, and a wait of ${waitMs} ms`,
    )
  }
})

void t.test('a path that became slow and distant while it was idle is measured again', async t => {
  const pair = await Pair.start({ rttMs: 2 })
  pair.delayOf(append(1, 1, sixMb))
  const path = { rttMs: 60, mbitPerSecond: 20 }
  pair.geography.setPath('a', 'b', path)
  pair.pass(2_500)
  const startMs = pair.nowMs
  pair.send(append(1, 2, sixMb))
  const waitMs = worstWait(pair, path, () => appendsOf(pair, 1).length === 2)
  t.ok(
    waitMs <= 60 && pair.nowMs - startMs < 2_900,
    `it took ${pair.nowMs - startMs} ms, and others waited ${waitMs} ms at most`,
  )
})

void t.test('overloaded event loops at both ends do not choke a path', async t => {
  for (const [path, withinMs] of [
    [{ rttMs: 2, mbitPerSecond: 1_000 }, 400],
    [{ rttMs: 60, mbitPerSecond: 20 }, 2_900],
  ] as const) {
    const pair = await Pair.start(path)
    for (const side of ['a', 'b'] as const) pair.overload(side, 20)
    const tookMs = pair.delayOf(append(1, 1, sixMb))
    t.ok(tookMs < withinMs, `${Math.round(tookMs)} ms`)
  }
})

void t.test('a busy event loop, which delays and batches receipts, does not shrink the window', async t => {
  const window = new SendWindow()
  window.observeRtt(2)
  for (let nowMs = 0; nowMs < 2_000; nowMs += 40) {
    const flights = []
    while (window.waitMs(false, nowMs) === 0) flights.push(window.sent(4 << 10, false, nowMs))
    window.confirmed(flights, nowMs + 40)
  }
  t.ok(window.bytes > 4 << 20, `${window.bytes} bytes`)
})

void t.test(
  'the appends of a region stay in order whatever their sizes, and a medium one overtakes a large one',
  async t => {
    const pair = await Pair.start({ rttMs: 40, mbitPerSecond: 20 })
    const sizes = [1e6, 10, 0, 100e3, 20e3, 400e3, 10, 10, 16e3, 0, 30e3]
    for (const [at, bytes] of sizes.entries()) {
      for (const region of [1, 2])
        pair.send(bytes === 0 ? append(region, at) : append(region, at, sixMb.subarray(0, bytes)))
      pair.pass(at % 3)
    }
    t.ok(pair.delayOf(append(3, 1, sixMb.subarray(0, 100e3))) < 300)
    pair.pass(3_000)
    for (const region of [1, 2])
      t.same(
        appendsOf(pair, region).map(({ envelope }) => envelope.message.index),
        [...sizes.keys()],
      )
    t.equal(pair.links.metrics()['transport_raft_queued_bytes'], 0)
  },
)

void t.test('small entries that exceed the rate delay no heartbeat, and do not starve a large one', async t => {
  const path = { rttMs: 60, mbitPerSecond: 8 }
  const pair = await Pair.start(path)
  pair.send(
    append(1, 1, sixMb.subarray(0, 400e3)),
    ...Array.from({ length: 400 }, (_, at) => append(10 + at, 1, sixMb.subarray(0, 10e3))),
  )
  const startMs = pair.nowMs
  let worstMs = 0
  while (pair.links.metrics()['transport_raft_queued_bytes']! > 0)
    worstMs = Math.max(worstMs, pair.delayOf(heartbeat(1)))
  t.ok(worstMs < 30 + 120, `a heartbeat took ${worstMs} ms`)
  t.ok(appendsOf(pair, 1)[0]!.atMs - startMs < 3_000)
})

void t.test(
  'a probe that is repeated while it is on its way is sent once, and again only when its response is overdue',
  async t => {
    const pair = await Pair.start({ rttMs: 70, mbitPerSecond: 8 })
    const data = sixMb.subarray(0, 900e3)
    for (let at = 0; at < 8; at++) {
      pair.send(at < 3 ? append(1, 5, data) : append(1, 5, data, small))
      pair.pass(200)
    }
    const seen = (): number[][] =>
      appendsOf(pair, 1).map(({ envelope: { message } }) => [message.index, ...message.entries.map(one => one.index)])
    t.same(seen(), [
      [5, 6],
      [6, 7],
    ])
    t.equal(pair.links.metrics()['transport_raft_dropped_total{reason="repeat"}'], 6)
    pair.pass(1_000)
    pair.delayOf(append(1, 5, data, small))
    t.same(seen().at(-1), [5, 6, 7])
  },
)

void t.test('a snapshot shares the window with Raft, and its chunks stay in order', async t => {
  const path = { rttMs: 60, mbitPerSecond: 20 }
  const sequences: number[] = []
  const pair = await Pair.start(path, {
    handlers: {
      SnapshotChunk: ({ sequence }, respond) => {
        sequences.push(sequence)
        respond(ok({}))
      },
    },
  })
  const channel = pair.storeChannel()
  const chunks = [3e6, 10, 256e3, 10].map((bytes, sequence) =>
    pair.begin(
      channel,
      'SnapshotChunk',
      { snapshotId: '1-1', sequence, rows: sixMb.subarray(0, bytes), crc32c: 0 },
      { timeoutMs: 500, limitMs: Infinity, isBulk: true },
    ),
  )
  pair.send(append(1, 1, sixMb.subarray(0, 2e6)))
  const waitMs = worstWait(pair, path, () => chunks.every(({ outcome }) => outcome !== undefined))
  t.ok(waitMs <= 60, `others waited ${waitMs} ms at most`)
  t.same(
    chunks.map(({ outcome }) => outcome),
    Array(4).fill('answered'),
  )
  t.same(sequences, [0, 1, 2, 3])
  t.ok(chunks[3]!.tookMs < 2_800 && appendsOf(pair, 1).length === 1, `both were done after ${chunks[3]!.tookMs} ms`)
})

void t.test('a cut is noticed during a transfer, and the next connection has the whole window', async t => {
  const pair = await Pair.start({ rttMs: 70, mbitPerSecond: 8 })
  pair.send(append(1, 1, sixMb))
  pair.pass(1_000)
  t.ok(pair.links.isReplicating())
  pair.geography.isolate('b')
  t.ok(pair.until(() => downs(pair) === 1) < 5_500)
  t.notOk(pair.links.isReplicating())
  pair.geography.heal()
  pair.until(() => pair.links.metrics()['transport_raft_links_connected'] === 1)
  t.ok(pair.delayOf(append(1, 1, sixMb.subarray(0, 1e6))) < 1_300)
})

void t.test('a local path without zones has no segments, until it turns out to be slow', async t => {
  const pair = await Pair.start({ rttMs: 0.2, mbitPerSecond: 1_000 }, { zones: ['', ''] })
  const segments = (): number | undefined => pair.links.metrics()['transport_segments_sent_total']
  const megabytes = (): void => {
    pair.send(...[1, 2, 3, 4, 5].map(region => append(region, pair.nowMs >> 0, sixMb.subarray(0, 1e6))))
  }
  megabytes()
  pair.pass(3_000)
  t.same([pair.arrivals.length, segments()], [5, 0])
  pair.geography.setPath('a', 'b', { rttMs: 0.2, mbitPerSecond: 8 })
  megabytes()
  pair.pass(6_000)
  t.same([pair.arrivals.length, segments(), downs(pair)], [10, 0, 0], 'receipts keep the link alive')
  megabytes()
  t.ok(pair.delayOf(heartbeat(1)) < 100)
})

void t.test('a node without segments gets and sends plain frames', async t => {
  for (const hellos of [
    [{ framing: undefined }, {}],
    [{}, { framing: undefined }],
  ] as const) {
    const pair = await Pair.start({ rttMs: 70, mbitPerSecond: 20 }, { hellos })
    pair.send(append(1, 1, sixMb.subarray(0, 3e6)), append(1, 2, emptyBytes))
    pair.pass(3_000)
    t.same([pair.arrivals.length, pair.links.metrics()['transport_segments_sent_total'], downs(pair)], [2, 0, 0])
    t.equal(pair.server.metrics()['transport_receipts_sent_total'], 0)
  }
})
