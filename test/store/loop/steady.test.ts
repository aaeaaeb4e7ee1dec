// The steady path: its frame, its negotiation, and the cases in which a store must leave it.
import t from 'tap'
import { concatBytes, copyBytes, emptyBytes, utf8 } from '../../../src/common/encoding/bytes.js'
import { logIndex, peerId, regionId, storeId, term } from '../../../src/common/ids.js'
import { message, type MessageFields } from '../../../src/raft/message.js'
import { EntryType, MessageType, type Entry } from '../../../src/raft/types.js'
import { listenRpc } from '../../../src/transport/incoming/rpc-server.js'
import { createRaftLinks } from '../../../src/transport/peers/raft-links.js'
import { FrameReader } from '../../../src/wire/frame.js'
import { FrameWriter } from '../../../src/wire/frame-writer.js'
import type { Hello, RaftEnvelope } from '../../../src/wire/messages.js'
import { checkEnvelope } from '../../../src/wire/raft-rules.js'
import { Framing } from '../../../src/wire/segments.js'
import { decodeSteady, encodeSteady, encodeSteadyInParts } from '../../../src/wire/steady-frame.js'
import { FakeWorld } from '../../transport/fake.js'
import { hello, secret } from '../../transport/real.js'
import { Stores } from '../situation-kit.js'

/** As it arrives in a steady frame. A peer's id ends in its store's. */
const steady = (from: number, to: number, fields: MessageFields, region = 1): RaftEnvelope => ({
  regionId: regionId(region),
  epoch: { confVer: 0, version: 0 },
  message: message({ from, to, ...fields }),
  from: { peerId: peerId(from), storeId: storeId(from % 10), role: 'voter' },
  to: { peerId: peerId(to), storeId: storeId(to % 10), role: 'voter' },
  startKey: emptyBytes,
  endKey: emptyBytes,
  isTombstone: false,
  isSteady: true,
})

function append(inTerm: number, index: number, ...texts: string[]): MessageFields {
  const entries = texts.map(
    (text, at): Entry => ({
      term: term(inTerm),
      index: logIndex(index + 1 + at),
      type: EntryType.Normal,
      data: utf8(text),
    }),
  )
  return { type: MessageType.Append, term: inTerm, logTerm: inTerm, index, commit: index, entries }
}

const ack = (inTerm: number, index: number): MessageFields => ({
  type: MessageType.AppendResponse,
  term: inTerm,
  index,
})

const samples = [
  steady(11, 12, append(7, 9, 'one', '', 'three')),
  steady(21, 22, ack(3, 2 ** 31), 2),
  steady(11, 12, append(2 ** 32, 2 ** 51), 2 ** 40),
]

function frameOf(envelopes: readonly RaftEnvelope[]): FrameReader {
  const writer = new FrameWriter()
  encodeSteady(envelopes, writer)
  const reader = new FrameReader()
  reader.reset(copyBytes(writer.view()))
  reader.next()
  return reader
}

t.test('a frame in parts has the bytes of a whole one, and does not copy its entry', async t => {
  for (let length = 1; length <= 8; length++) {
    const envelope = steady(11, 12, append(7, 9, 'x'.repeat(length)))
    const parts = encodeSteadyInParts(envelope, new FrameWriter())
    t.strictSame(concatBytes(...parts), frameOf([envelope]).bytes)
    t.equal(parts[1], envelope.message.entries[0]!.data)
  }
})

t.test('a steady frame returns its messages', async t => {
  t.strictSame(decodeSteady(frameOf(samples), storeId(1)), { ok: true, value: samples })
})

t.test('a damaged steady frame is rejected, or yields messages that the general rules accept', async t => {
  const frame = frameOf(samples)
  const { bytes, bodyStart, bodyEnd } = frame
  let rejected = 0
  const check = (): void => {
    const decoded = decodeSteady(frame, storeId(1))
    if (decoded.ok) decoded.value.forEach(checkEnvelope)
    else rejected++
  }
  for (let at = bodyStart; at < bodyEnd; at++) {
    const original = bytes[at]!
    for (bytes[at] of [0, 1, 3, 0x10, 0x7f, 0x80, 0xff]) check()
    bytes[at] = original
  }
  for (frame.bodyEnd = bodyStart; frame.bodyEnd < bodyEnd; frame.bodyEnd++) check()
  t.ok(rejected > 400, `${rejected} rejected`)
  t.match(decodeSteady(frameOf([steady(11, 12, append(7, 2 ** 52 - 1, 'a', 'b'))]), storeId(1)), { ok: false })
  t.match(decodeSteady(frameOf([steady(11, 12, ack(0, 5))]), storeId(1)), { ok: false })
})

t.test('steady and other messages stay in order, and a node without steady frames gets whole envelopes', async t => {
  const whole = { epoch: { confVer: 4, version: 5 }, startKey: utf8('a') }
  const heartbeat = { ...steady(11, 12, { type: MessageType.Heartbeat, term: 7 }), isSteady: false }
  const sent = [samples[0]!, heartbeat, samples[1]!, samples[2]!, heartbeat].map(one => ({ ...one, ...whole }))
  const arrivals = async (theirs: Partial<Hello>): Promise<RaftEnvelope[]> => {
    const world = new FakeWorld()
    const got: RaftEnvelope[] = []
    await listenRpc({
      env: world.env('store-2'),
      address: 'two:1',
      secret,
      hello: () => ({ ...hello('store', 2), ...theirs }),
      handlers: {},
      onRaft: one => {
        got.push(one)
      },
    })
    const links = createRaftLinks({
      env: world.env('store-1'),
      secret,
      hello: () => hello('store', 1),
      addressOf: () => 'two:1',
    })
    for (const one of sent) links.send(storeId(2), one)
    links.flush()
    world.run(10)
    t.strictSame(
      got.map(one => one.message),
      sent.map(one => one.message),
    )
    return got
  }
  t.same(
    (await arrivals({})).map(one => one.epoch.confVer),
    [0, 4, 0, 0, 4],
  )
  t.same(
    (await arrivals({ framing: Framing.Segments })).map(one => one.epoch.confVer),
    [4, 4, 4, 4, 4],
  )
})

function stream(stores: Stores, count: number): void {
  for (let at = 0; at < count; at++) {
    stores.mustPut('k', `v${at}`)
    stores.world.runFor(10)
  }
}

t.test('a stream of writes is replicated by steady messages, and survives a crash of all stores', async t => {
  const stores = new Stores(3)
  stream(stores, 5)
  const others: number[] = []
  // The fixture reorders messages, so a few appends are rejected.
  stores.onSend = ({ isSteady, message: { type, reject } }) => {
    if (isSteady !== true && !reject) others.push(type)
  }
  stream(stores, 200)
  t.same(new Set(others), new Set([MessageType.Heartbeat, MessageType.HeartbeatResponse]))
  const stored = stores.on(1).log!.region(regionId(1))!
  t.ok(stored.lastIndex - stored.hardState!.commit <= 17, 'the stored commit index follows the log')
  for (const machine of stores.machines) stores.kill(machine)
  for (const machine of stores.machines) stores.start(machine)
  t.equal(stores.mustGet('k'), 'v199')
  t.same(stores.fatal, [])
})

t.test('a new replica is created by whole envelopes, never by a steady message', async t => {
  const stores = new Stores(4)
  const now = stores.term(stores.on(1))
  stores.on(4).store!.onRaft(steady(11, 14, append(now, 5, 'x')))
  stores.on(2).store!.onRaft(steady(11, 92, append(now, 5, 'x')))
  stores.world.runFor(50)
  t.same([stores.infoOn(4, 1), stores.infoOn(2, 1)?.peerId], [undefined, 12])
})

t.test('steady messages that no correct peer could have sent change nothing', async t => {
  const stores = new Stores(3)
  stream(stores, 5)
  stores.world.runFor(300)
  const state = (): unknown =>
    [1, 2, 3].map(store => stores.infoOn(store, 1)!).map(one => [one.term, one.lastIndex, one.committed])
  const before = state()
  const { term: now, lastIndex } = stores.infoOn(1, 1)!
  const refused = [
    steady(12, 11, ack(now, lastIndex + 1)),
    steady(11, 11, ack(now, lastIndex)),
    steady(13, 12, append(now, lastIndex, '')),
    steady(12, 11, append(now, lastIndex, '')),
    steady(11, 12, append(now + 2 ** 33, lastIndex, '')),
  ]
  const ignored = [
    steady(11, 12, append(now, lastIndex + 9, '')),
    steady(11, 12, append(now - 1, lastIndex, '')),
    steady(11, 12, { ...append(now, lastIndex), commit: 2 ** 40 }),
    steady(13, 12, ack(now, lastIndex)),
    steady(77, 11, ack(now, lastIndex)),
  ]
  for (const one of [...refused, ...ignored]) stores.on(one.to.storeId).store!.onRaft(one)
  stores.world.runFor(300)
  t.same(state(), before)
  t.equal(stores.figure('raft_messages_refused_total'), refused.length)
  stream(stores, 1)
  t.same(stores.fatal, [])
})
