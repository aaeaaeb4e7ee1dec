/** One certificate, however many connections it opens, leaves memory for the others. */
import t from 'tap'
import { utf8 } from '../../src/common/encoding/bytes.js'
import type { Network } from '../../src/common/env.js'
import { ok } from '../../src/common/result.js'
import type { Role } from '../../src/common/roles.js'
import { PackedRows } from '../../src/common/encoding/rows.js'
import type { RpcHandlers } from '../../src/transport/api.js'
import { defaultBudgets, transportLimits } from '../../src/transport/limits.js'
import { listenRpc } from '../../src/transport/incoming/rpc-server.js'
import { FrameDecoder, rpcNameOf } from '../../src/wire/codec.js'
import { FrameReader } from '../../src/wire/frame.js'
import type { Hello } from '../../src/wire/messages.js'
import { certified } from '../clients.js'
import { context } from '../wire/samples.js'
import { FakeWorld } from './fake.js'
import { Greeting, join, requestFrame } from './frames.js'
import { hello, secret } from './real.js'

const mib = 1 << 20
const get = (id: number, bytes = 1): Uint8Array => requestFrame('RawGet', id, { context, key: new Uint8Array(bytes) })
const scan = (id: number, start = utf8('a')): Uint8Array =>
  requestFrame('RawScan', id, { context, start, end: utf8('b'), rowsMax: 9, keysOnly: false, reverse: false })

function* outcomesOf(message: Uint8Array): Generator<string> {
  const reader = new FrameReader()
  for (reader.reset(message); reader.next() === 'frame';) {
    const name = rpcNameOf(reader.kind)
    const decoded = name && new FrameDecoder().decodeResponse(name, reader)
    if (decoded?.ok === true) yield decoded.value.ok ? 'ok' : decoded.value.error.kind
  }
}

async function serve(handlers: RpcHandlers, budgets = defaultBudgets) {
  const world = new FakeWorld()
  const env = world.env('server')
  let identity: unknown
  const network: Pick<Network, 'listen'> = {
    listen: (address, accept) =>
      env.network.listen(address, connection => accept(Object.assign(connection, { identity }))),
  }
  const rpc = await listenRpc({
    env,
    network,
    address: 'store:1',
    secret,
    hello: () => hello('store', 1),
    handlers,
    budgets,
  })
  const connect = (
    role: Role | undefined,
    { as = hello('client'), isStalled = false }: { as?: Hello; isStalled?: boolean } = {},
  ) => {
    identity = role && certified(role, role).identity
    const heard = [] as string[]
    const greeting = new Greeting(as)
    world.env('raw').network.dial('store:1', {
      onMessage: bytes => {
        heard.push(...outcomesOf(bytes))
        const owed = greeting.answerTo(bytes)
        if (owed !== undefined && owed.length > 0) dialler.send(owed)
      },
      onClose: () => {},
    })
    const { dialler, acceptor } = world.wires.at(-1)!
    world.run(5)
    dialler.send(greeting.frame)
    world.run(5)
    acceptor.isStalled = isStalled
    /** @returns the responses */
    return (...frames: Uint8Array[]): string[] => {
      heard.length = 0
      dialler.send(join(...frames))
      world.run(50)
      return heard
    }
  }
  return { world, connect, metric: (name: string): number => rpc.metrics()[name]! }
}

t.test('requests in flight', async t => {
  const { connect, metric } = await serve({ RawGet: () => {} }, { ...defaultBudgets, requestBytesMax: mib })
  const gets = Array.from({ length: 64 }, (_, id) => get(id, 8_000))
  for (let count = 0; count < 4; count++) connect('read-only')(...gets)
  t.same(connect('read-only')(get(1, 8_000)), ['ServerIsBusy'])
  t.ok(metric('transport_request_bytes') < 0.8 * mib)
  for (const role of ['read-write', 'admin'] as const) t.same(connect(role)(get(1, 8_000)), [], `${role} is served`)
  for (let count = 0; count < 8; count++) connect(undefined)(...gets)
  t.same(connect(undefined)(get(1, 8_000)), ['ServerIsBusy'])
  t.same(
    connect(undefined, { as: hello('store', 2) })(get(1, 8_000)),
    [],
    'a node is served when the budget is used up',
  )
})

t.test('the smallest request budget still admits a window of the largest snapshot chunks', async t => {
  const { connect, metric } = await serve({ SnapshotChunk: () => {} }, { ...defaultBudgets, requestBytesMax: mib })
  const send = connect(undefined, { as: hello('store', 2) })
  for (let sequence = 0; sequence < 4; sequence++) {
    const chunk = { snapshotId: '2-1', sequence, rows: new Uint8Array(4 * mib), crc32c: 0 }
    t.same(send(requestFrame('SnapshotChunk', sequence + 1, chunk)), [])
  }
  t.ok(metric('transport_request_bytes') > 16 * mib)
})

t.test('unread pages, and the reads that wait behind them', async t => {
  const rows = PackedRows.of([{ key: utf8('k'), value: new Uint8Array(4 * mib - 1_000) }])
  const { world, connect, metric } = await serve({
    RawScan: (_request, respond) => {
      respond(ok({ rows, more: true }))
    },
  })
  for (let count = 0; count < 14; count++)
    connect('read-only', { isStalled: true })(scan(1), scan(2, new Uint8Array(8_000)))
  t.ok(metric('transport_request_bytes') > (14 * 8_000) / 2, 'waiting reads are counted')
  for (const role of ['read-write', 'admin'] as const) t.same(connect(role)(scan(1)), ['ok'], role)
  world.run(5 * transportLimits.stalledMsMax)
  t.equal(metric('transport_request_bytes'), 0)
})

t.test('unread values, for which nothing is reserved', async t => {
  const value = new Uint8Array(mib / 2)
  const budgets = { ...defaultBudgets, responseBytesMax: 4 * mib }
  for (const [role, heldMax] of [
    ['read-only', 4 * mib],
    [undefined, 17 * mib],
  ] as const) {
    const { world, connect, metric } = await serve(
      {
        RawGet: (_request, respond) => {
          respond(ok({ value }))
        },
      },
      budgets,
    )
    for (let count = 0; count < 40; count++) connect(role, { isStalled: true })(get(1))
    t.ok(metric('transport_answer_bytes') < heldMax, `${metric('transport_answer_bytes')} bytes`)
    if (role !== undefined) t.same(connect('admin')(get(1)), ['ok'])
    world.run(transportLimits.stalledMsMax + 3_000)
    t.equal(metric('transport_answer_bytes'), 0, 'connections that do not read are closed')
  }
})
