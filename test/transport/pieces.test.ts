/** The messages to a server are pieces of one stream of frames: cut anywhere, bounded in bytes and time, of all connections together. */
import t from 'tap'
import { ok } from '../../src/common/result.js'
import { defaultBudgets, transportLimits } from '../../src/transport/limits.js'
import { listenRpc, type RpcServer } from '../../src/transport/incoming/rpc-server.js'
import { context } from '../wire/samples.js'
import { FakeWorld, type FakeEnd } from './fake.js'
import { describe, helloFrame, join, requestFrame } from './frames.js'
import { hello, secret } from './real.js'

const kib = 1 << 10
const { pieceBytesMax } = transportLimits
const { unfinishedBytesMax, unfinishedMsMax } = defaultBudgets

interface Client {
  readonly end: FakeEnd
  heard(): string[]
  isEnded(): boolean
}
interface Served {
  readonly world: FakeWorld
  readonly rpc: RpcServer
  readonly puts: number[]
  client(): Client
}

async function serve(): Promise<Served> {
  const world = new FakeWorld()
  const puts: number[] = []
  const rpc = await listenRpc({
    env: world.env('server'),
    address: 'server:1',
    secret,
    hello: () => hello('store', 1),
    handlers: {
      RawPut: ({ value }, respond) => {
        puts.push(value.length)
        if (!value.every(byte => byte === 7)) throw new Error('the value came in another order')
        respond(ok({}))
      },
    },
  })
  const client = (): Client => {
    const heard: string[] = []
    let isEnded = false
    world.dials.length = 0
    const { network } = world.env('client')
    const end = network.dial('server:1', {
      onMessage: bytes => {
        heard.push(...describe(new Uint8Array(bytes)))
      },
      onClose: () => {
        isEnded = true
      },
    }) as FakeEnd
    world.run(2)
    end.send(helloFrame(hello('client')))
    world.run(2)
    return { end, heard: () => heard, isEnded: () => isEnded }
  }
  return { world, rpc, puts, client }
}

const put = (id: number, valueBytes: number): Uint8Array =>
  requestFrame('RawPut', id, {
    context,
    key: new Uint8Array(3),
    value: new Uint8Array(valueBytes).fill(7),
    ttlSeconds: 0,
  })

function sendCut(end: FakeEnd, bytes: Uint8Array, pieceBytes: (index: number) => number): void {
  for (let at = 0, index = 0; at < bytes.length; index++) {
    const next = at + pieceBytes(index)
    end.send(bytes.subarray(at, next))
    at = next
  }
}

t.test('frames are served however the stream is cut', async t => {
  const sizes = [0, 1, 100, 5 * kib, 70 * kib, 9, 200 * kib]
  const stream = join(...sizes.map((size, index) => put(index + 1, size)))
  const cuts: Readonly<Record<string, (index: number) => number>> = {
    'at the limit': () => pieceBytesMax,
    'in small pieces': index => 1 + (index % 301),
    'in odd pieces': index => 1 + ((index * 7_919) % 100_003),
    'in one': () => stream.length,
  }
  for (const [name, cut] of Object.entries(cuts)) {
    const { world, rpc, puts, client } = await serve()
    const { end, heard } = client()
    sendCut(end, stream, cut)
    world.run(100)
    t.same(puts, sizes, name)
    t.same(heard(), ['Hello', ...sizes.map((_, index) => `RawPut ${index + 1} →`)], name)
    t.equal(rpc.metrics().transport_unfinished_bytes, 0)
    t.same(world.crashes, [])
  }
})

t.test('a frame that is not finished in time closes its connection with a message; others continue', async t => {
  const { world, rpc, client } = await serve()
  const slow = client()
  const healthy = client()
  slow.end.send(put(1, 100 * kib).subarray(0, 90 * kib))
  world.run(unfinishedMsMax - 2_000)
  t.notOk(slow.isEnded())
  t.ok(rpc.metrics().transport_unfinished_bytes! >= 90 * kib)
  world.run(4_000)
  t.match(
    slow.heard().at(-1),
    /ProtocolError: a frame is still incomplete, and 30 s behind the minimum rate of 8000 bytes per second/,
  )
  t.ok(slow.isEnded())
  t.equal(rpc.metrics().transport_unfinished_bytes, 0)
  healthy.end.send(put(2, 1))
  world.run(10)
  t.equal(healthy.heard().at(-1), 'RawPut 2 →')
})

t.test('frames that are not finished share one budget: the oldest goes first', async t => {
  const { world, rpc, client } = await serve()
  const beginning = put(1, 8 * kib * kib).subarray(0, 3 * kib * kib)
  const clients = Array.from({ length: 40 }, () => {
    const one = client()
    one.end.send(beginning)
    world.run(10)
    return one
  })
  const held = rpc.metrics().transport_unfinished_bytes!
  t.ok(held <= unfinishedBytesMax && held > unfinishedBytesMax / 2, `${held} bytes`)
  const ended = clients.map(one => one.isEnded())
  t.same(
    ended,
    [...ended].sort((left, right) => Number(right) - Number(left)),
    'the oldest',
  )
  t.match(clients[0]!.heard().at(-1), /ProtocolError: too many frames are incomplete/)
  t.equal(rpc.metrics().transport_unfinished_connections_total, ended.filter(Boolean).length)
  for (const one of clients) one.end.close('done')
  world.run(10)
  t.equal(rpc.metrics().transport_unfinished_bytes, 0, 'given back')
})

t.test('a header that announces much costs little', async t => {
  const { world, rpc, client } = await serve()
  const header = put(1, 15 * kib * kib).slice(0, 100)
  for (let i = 0; i < 100; i++) client().end.send(header)
  world.run(10)
  t.ok(rpc.metrics().transport_unfinished_bytes! <= 100 * 64 * kib)
})

t.test('nonsense behind a whole frame is damage at once', async t => {
  const { world, client } = await serve()
  const { end, heard } = client()
  end.send(join(put(1, 5), new Uint8Array(40).fill(1)))
  world.run(10)
  t.same(heard().slice(1), ['RawPut 1 →', 'ProtocolError: bad magic 0x101: this is not a karst frame'])
})
