// zstd between zones: what it saves, when it is skipped, and what a receiver refuses.
import t from 'tap'
import { utf8 } from '../../../src/common/encoding/bytes.js'
import { ok } from '../../../src/common/result.js'
import { zstd } from '../../../src/runtime/network/zstd.js'
import { attemptOf } from '../../../src/transport/api.js'
import { Link } from '../../../src/transport/outgoing/link.js'
import { LinkLog } from '../../../src/transport/link-log.js'
import { PeerPath } from '../../../src/transport/peers/peer-path.js'
import { FrameWriter } from '../../../src/wire/frame-writer.js'
import { SegmentFlag, encodeSegment, segmentBytesMax } from '../../../src/wire/segments.js'
import { hello, secret } from '../real.js'
import { Pair, append, incompressible, type PairOptions } from './kit.js'

const path = { rttMs: 20, mbitPerSecond: 100 }
const both = { compression: [zstd, zstd] } as const
const hex = (bytes: number): string => Buffer.from(incompressible(bytes)).toString('hex')
const row = (id: number): string =>
  JSON.stringify({
    id,
    token: hex(8),
    email: `user${(id * 7919) % 100_000}@example.com`,
    status: ['new', 'paid', 'sent'][id % 3],
    cents: (id * 31) % 9_973,
  })
const rows = Array.from({ length: 300 }, (_, id) => utf8(row(id)))
const table = utf8(Array.from({ length: 5_000 }, (_, id) => row(id)).join('\n'))

/** Sends each value as an append of its own, and checks what arrives. @returns the bytes on the path */
function bytesFor(pair: Pair, values: readonly Uint8Array[]): number {
  const before = pair.bytes
  for (const [at, value] of values.entries()) {
    pair.arrivals.length = 0
    pair.delayOf(append(1, Math.floor(pair.nowMs) + at, value))
    if (Buffer.compare(pair.arrivals[0]!.envelope.message.entries[0]!.data, value) !== 0)
      throw new Error(`value ${at} has changed`)
  }
  return pair.bytes - before
}

void t.test('JSON rows take less than half the bytes, one at a time and in bulk', async t => {
  for (const values of [rows, [table]]) {
    const plain = bytesFor(await Pair.start(path, { hellos: [{ framing: undefined }, {}] }), values)
    const compressed = bytesFor(await Pair.start(path, both), values)
    t.ok(compressed < 0.4 * plain, `${compressed} instead of ${plain} bytes`)
  }
})

void t.test('snapshots are compressed too, and the bytes are counted by pair of zones', async t => {
  const got: Uint8Array[] = []
  const pair = await Pair.start(path, {
    ...both,
    handlers: {
      SnapshotChunk: (chunk, respond) => {
        got.push(chunk.rows)
        respond(ok({}))
      },
    },
  })
  const chunk = { snapshotId: '1-1', sequence: 0, rows: table, crc32c: 0 }
  t.equal(
    pair.call(pair.storeChannel(), 'SnapshotChunk', chunk, { ...attemptOf(1_000), isBulk: true }).outcome,
    'answered',
  )
  t.equal(Buffer.compare(got[0]!, table), 0)
  const metrics = pair.links.metrics()
  const sent = pair.geography.bytes('a', 'b')
  t.ok(sent < table.length / 2)
  t.ok(Math.abs(metrics['transport_zone_bytes_total{from="a",to="b"}']! - sent) < 1_000)
  t.equal(metrics['transport_zone_bytes_total{from="b",to="a"}'], pair.geography.bytes('b', 'a'))
  t.ok(metrics['transport_compression_saved_bytes_total']! > table.length / 2)
  const [link] = pair.paths.report()
  t.match(link, { storeId: 2, isConnected: true, sentBytes: metrics['transport_zone_bytes_total{from="a",to="b"}'] })
  t.ok(link!.rttMs >= 20 && link!.rttMs < 23)
})

void t.test('incompressible data is mostly skipped, and compression resumes after it', async t => {
  const pair = await Pair.start(path, both)
  t.ok(bytesFor(pair, [incompressible(3e6)]) < 3.03e6)
  t.ok(pair.links.metrics()['transport_compression_skipped_bytes_total']! > 2.6e6)
  t.ok(bytesFor(pair, [table, table, table, table]) < 2 * table.length)
})

void t.test(
  'nothing is compressed within a zone, without zones, or if one side has it off; a new label takes effect',
  async t => {
    const cases: readonly PairOptions[] = [
      { ...both, zones: ['a', 'a'] },
      { ...both, zones: ['a', ''] },
      { compression: [zstd, undefined] },
      { compression: [undefined, zstd] },
    ]
    for (const options of cases) t.ok(bytesFor(await Pair.start(path, options), [table]) > table.length)
    const pair = await Pair.start(path, both)
    for (const zone of ['b', 'a', 'c']) {
      pair.label(['a', zone])
      t.equal(bytesFor(pair, [table]) < table.length / 2, zone !== 'a')
    }
  },
)

void t.test('a bad segment closes only its connection', async t => {
  const pair = await Pair.start(path, both)
  const compressed = (bytes: Uint8Array): Uint8Array => zstd.compressor().compress(bytes).slice()
  const segment = (flags: number, plainBytes: number, payload: Uint8Array): Uint8Array => {
    const writer = new FrameWriter()
    encodeSegment(flags, plainBytes, payload, writer)
    return writer.view()
  }
  const zipped = SegmentFlag.Compressed
  const nested = segment(0, 1, new Uint8Array(1))
  const cases = [
    ['store', segment(zipped, segmentBytesMax, compressed(new Uint8Array(50e6))), /does not have the stated/],
    ['store', segment(zipped, 50e6, compressed(new Uint8Array(50e6))), /over the limit of 16256/],
    ['store', segment(zipped, 100, incompressible(50)), /does not have the stated/],
    ['store', segment(zipped, 100, compressed(new Uint8Array(99))), /does not have the stated/],
    ['store', segment(0, 100, new Uint8Array(99)), /does not have the stated/],
    ['store', segment(0, 99, new Uint8Array(99)), /bad magic/],
    ['client', segment(0, nested.length, nested), /holds another Segment/],
    ['client', segment(zipped, 99, compressed(new Uint8Array(99))), /compression was not negotiated/],
  ] as const
  for (const [role, bytes, reason] of cases) {
    const reasons: string[] = []
    const parts = { env: pair.near, address: 'b:1', secret, log: new LinkLog(pair.near, 'b:1'), path: new PeerPath() }
    const link: Link = new Link(
      { ...parts, hello: () => hello(role, role === 'store' ? 3 : 0) },
      {
        refuses: () => undefined,
        onReady: () => {
          link.send(bytes)
        },
        onFrame: () => undefined,
        expectsResponses: () => false,
        onDown: why => {
          reasons.push(why)
        },
      },
    )
    pair.until(() => reasons.length > 0)
    t.match(reasons[0], reason)
  }
  t.ok(bytesFor(pair, rows.slice(0, 1)) > 0)
})
