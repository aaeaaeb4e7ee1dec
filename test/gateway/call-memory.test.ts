/** Whatever a gRPC client makes the server hold is counted, limited, and taken back when another client needs it. */
import { once } from 'node:events'
import { connect, type ClientHttp2Stream } from 'node:http2'
import { createServer, type AddressInfo } from 'node:net'
import t, { type Test } from 'tap'
import { ok } from '../../src/common/result.js'
import type { Role } from '../../src/common/roles.js'
import type { ChangeDataService } from '../../src/kvproto/generated/cdcpb.js'
import type { PDService } from '../../src/kvproto/generated/pdpb.js'
import type { TikvService } from '../../src/kvproto/generated/tikvpb.js'
import { Status, type UnaryCalls } from '../../src/gateway/grpc/call.js'
import { GrpcServer, type GrpcServerOptions } from '../../src/gateway/grpc/grpc-server.js'
import { codecOf } from '../../src/kvproto/proto-codec.js'
import { ResponseBudget } from '../../src/gateway/grpc/response-budget.js'
import { batchCommands } from '../../src/gateway/kv/batch-commands.js'
import { tsoStream } from '../../src/gateway/pd/tso-stream.js'
import type { PdClient } from '../../src/pd/api.js'
import { certified } from '../clients.js'
import { isLong } from '../long.js'
import { framed, outcomeOf, testEnv, until } from './raw-grpc.js'

const mib = 1 << 20
const { env, clock, errors } = testEnv()
const getPath = '/tikvpb.Tikv/RawGet'
const tsoPath = '/pdpb.PD/Tso'
const encoded = (type: string, message: object): Buffer => framed(codecOf(type).encode(message))
const get = (bytes: number): Buffer => encoded('kvrpcpb.RawGetRequest', { key: Buffer.alloc(bytes) })
const repeated = (message: Buffer, bytes: number): Buffer => Buffer.alloc(bytes - (bytes % message.length), message)
const tso = encoded('pdpb.TsoRequest', { count: 1 })

async function start(t: Test, options: GrpcServerOptions) {
  const server = new GrpcServer(env, options)
  const commands = { RawGet: () => Promise.resolve({}) } as unknown as UnaryCalls<TikvService>
  server.add<TikvService>('tikvpb.Tikv', commands, { BatchCommands: batchCommands(env, commands) })
  const Tso = tsoStream({
    env,
    pd: { clusterId: 1n } as PdClient,
    ownTso: ({ count }, respond) => {
      respond(ok({ physicalMs: 1, logical: 1, count }))
    },
  })
  server.add<Pick<PDService, 'Tso'>>('pdpb.PD', {}, { Tso })
  server.add<Pick<ChangeDataService, 'EventFeed'>>(
    'cdcpb.ChangeData',
    {},
    {
      EventFeed: async stream => {
        for await (const { regionId } of stream) await stream.send({ events: [{ regionId }] })
      },
    },
  )
  let identity: unknown
  const listener = createServer(socket => {
    server.accept(Object.assign(socket, { identity }))
  }).listen(0, '127.0.0.1')
  await once(listener, 'listening')
  t.teardown(() => {
    for (const one of [server, listener]) one.close()
  })
  /** With a window of 0, the client reads no response. */
  const dial = async (role?: Role, initialWindowSize = 65_535) => {
    identity = role && certified(role, role).identity
    const session = connect(`http://127.0.0.1:${(listener.address() as AddressInfo).port}`, {
      maxSessionMemory: 2_000,
      settings: { initialWindowSize },
    })
    await once(
      session.on('error', () => {}),
      'remoteSettings',
    )
    const open = (path: string, headers = {}): ClientHttp2Stream =>
      session
        .request({ ':method': 'POST', ':path': path, 'content-type': 'application/grpc', ...headers })
        .on('error', () => {})
    return { session, open, call: async (path: string, body: Buffer) => (await outcomeOf(open(path).end(body))).code }
  }
  return { server, dial }
}

const written = (stream: ClientHttp2Stream, bytes: Buffer): Promise<unknown> =>
  new Promise(resolve => {
    stream.write(bytes, resolve)
  })

t.test('input behind unread responses is counted on every kind of stream', async t => {
  const batch = encoded('tikvpb.BatchCommandsRequest', {
    requests: Array(5_000).fill({ Empty: {} }),
    requestIds: Array(5_000).fill(1n),
  })
  const inputs = {
    [tsoPath]: tso,
    '/cdcpb.ChangeData/EventFeed': framed(Buffer.alloc(0)),
    '/tikvpb.Tikv/BatchCommands': batch,
  }
  for (const [path, message] of Object.entries(inputs)) {
    const {
      server: {
        streams: { open, waiting },
      },
      dial,
    } = await start(t, { waitingBytesMax: 3 * mib })
    const greedy = await dial(undefined, 0)
    await written(greedy.open(path), repeated(message, mib / 2))
    await until(() => waiting.heldBytes > 0.4 * mib)
    await Promise.all(Array.from({ length: 6 }, () => written(greedy.open(path), repeated(message, mib / 2))))
    await new Promise(resolve => greedy.session.ping(resolve))
    t.ok(waiting.heldBytes <= 3 * mib, `${path}: ${waiting.heldBytes} bytes`)
    t.equal(await (await dial()).call(tsoPath, repeated(tso, 700)), Status.OK)
    greedy.session.destroy()
    await until(() => waiting.heldBytes + open.heldBytes === 0)
  }
})

t.test('700 Tso streams that read nothing', { skip: !isLong }, async t => {
  const { dial } = await start(t, {})
  const greedy = await dial(undefined, 0)
  const input = repeated(tso, mib - 16)
  const before = process.memoryUsage.rss()
  for (let count = 0; count < 700; count++) await written(greedy.open(tsoPath), input)
  const grownMib = Math.round((process.memoryUsage.rss() - before) / mib)
  t.ok(grownMib < 350, `${grownMib} MiB`)
  t.comment(`${grownMib} MiB`)
})

t.test('a complete request whose client never half-closes gives way', async t => {
  const {
    server: {
      requests: { usual },
    },
    dial,
  } = await start(t, { requestBytesMax: 4 * mib })
  const stalled = [(await dial()).open(getPath), (await dial()).open(getPath)]
  const outcome = outcomeOf(stalled[0]!)
  for (const [at, stream] of stalled.entries()) {
    stream.write(get(1_400_000))
    await until(() => usual.heldBytes > (at + 1) * 1_400_000)
  }
  const other = await dial()
  t.equal(await other.call(getPath, get(1_400_000)), Status.RESOURCE_EXHAUSTED)
  clock.nowMs += 10_000
  t.equal(await other.call(getPath, get(1_400_000)), Status.OK)
  t.match(await outcome, { code: Status.RESOURCE_EXHAUSTED, details: /incomplete/ })
})

t.test('memory is taken back at once from a client that holds more than its share', async t => {
  const cases = [
    [undefined, undefined, 400_000, Status.OK],
    ['read-only', 'read-write', 400_000, Status.OK],
    ['read-only', 'admin', 2_900_000, Status.OK],
    ['admin', 'read-only', 400_000, Status.RESOURCE_EXHAUSTED],
    ['read-only', 'read-only', 400_000, Status.RESOURCE_EXHAUSTED],
  ] as const
  for (const [holder, taker, bytes, code] of cases) {
    const {
      server: {
        requests: { usual },
      },
      dial,
    } = await start(t, { requestBytesMax: 4 * mib })
    const greedy = await dial(holder)
    for (let count = 0; count < 6; count++) greedy.open(getPath).write(get(500_000))
    await until(() => usual.heldBytes > 3_000_000)
    t.equal(await (await dial(taker)).call(getPath, get(bytes)), code, `${taker} after ${holder}`)
  }
})

t.test('open streams and their header fields are counted, also after their call has ended', async t => {
  const {
    server: {
      streams: { open },
    },
    dial,
  } = await start(t, { openBytesMax: mib })
  const greedy = await dial()
  const streams = Array.from({ length: 250 }, (_, at) =>
    greedy.open('/no.Such/Method', at < 20 ? { padding: 'x'.repeat(30_000) } : {}),
  )
  const headers = await Promise.all(
    streams.map(async stream => (await once(stream, 'response'))[0] as Record<string, string>),
  )
  t.same(
    new Set(headers.map(one => Number(one['grpc-status']))),
    new Set([Status.UNIMPLEMENTED, Status.RESOURCE_EXHAUSTED]),
  )
  t.ok(open.heldBytes > 0.99 * mib && open.heldBytes <= mib)
  t.equal(await (await dial()).call(getPath, get(1)), Status.OK)
  await until(() => open.heldBytes === 0)
})

t.test('open calls and forwarded calls have quotas', async t => {
  const { server, dial } = await start(t, { limitedCallsMax: 64, forwardTo: () => new Promise(() => {}) })
  const reader = await dial('read-only')
  for (let count = 0; count < 49; count++) reader.open(tsoPath)
  await until(() => server.streams.limitedCalls.total === 49)
  t.equal(await (await dial('read-only')).call(getPath, get(1)), Status.RESOURCE_EXHAUSTED)
  t.equal(await (await dial('read-write')).call(getPath, get(1)), Status.OK)
  const greedy = await dial()
  const other = await dial()
  const forward = { 'tikv-forwarded-host': 'store.invalid:1' }
  for (let count = 0; count < 448; count++) greedy.open(getPath, forward)
  t.match(await outcomeOf(greedy.open(getPath, forward).end()), {
    code: Status.RESOURCE_EXHAUSTED,
    details: /forwarded calls/,
  })
  const waiting = other.open(getPath, forward)
  let isRefused = false
  waiting.on('response', () => {
    isRefused = true
  })
  await other.call(getPath, get(1))
  t.notOk(isRefused, 'another connection is still forwarded')
})

t.test('the connections of a certificate share a quota of response memory', async t => {
  const budget = new ResponseBudget(env, 64 * mib)
  const closed: string[] = []
  const open = (name: string, role: Role) =>
    budget.open(certified(name, role), () => {
      closed.push(name)
    })
  const claims = Array.from({ length: 64 }, () => open('reader', 'read-only').claim().reach(mib))
  t.equal(claims.filter(Boolean).length, 49)
  t.ok(
    open('writer', 'read-write')
      .claim()
      .reach(4 * mib),
  )
  const admin = open('ops', 'admin')
  admin.onSent(2 * mib)
  for (let count = 0; count < 12; count++) open('reader', 'read-only').onSent(mib)
  t.same(
    new Set(closed),
    new Set(['reader']),
    'responses without a claim cost only their own certificate its connections',
  )
  open('hoarder', 'read-only').onSent(100 * mib)
  t.notOk(
    open('writer', 'read-write')
      .claim()
      .reach(100 * mib),
  )
  t.ok(admin.claim().reach(100 * mib), 'an admin gets the place of the oversized response')
  t.equal(closed.at(-1), 'hoarder')
})

t.test('nothing was logged as a bug', async t => {
  t.same(errors, [])
})
