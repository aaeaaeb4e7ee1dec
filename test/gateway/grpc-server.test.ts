/** The gRPC server by itself: call lifetimes, backpressure, budgets, keep-alive and forwarding. */
import { once } from 'node:events'
import { constants, createServer as createHttp2Server, type ServerHttp2Stream } from 'node:http2'
import { connect, createServer, type AddressInfo } from 'node:net'
import { gzipSync } from 'node:zlib'
import t, { type Test } from 'tap'
import type { BackupService } from '../../src/kvproto/generated/backup.js'
import type { ChangeDataEvent, ChangeDataRequest, ChangeDataService } from '../../src/kvproto/generated/cdcpb.js'
import type { RawGetRequest, RawGetResponse } from '../../src/kvproto/generated/kvrpcpb.js'
import type { BatchCommandsRequest, TikvService } from '../../src/kvproto/generated/tikvpb.js'
import { CallError, Status, type CallContext, type UnaryCalls } from '../../src/gateway/grpc/call.js'
import { GrpcServer, type GrpcServerOptions } from '../../src/gateway/grpc/grpc-server.js'
import { codecOf } from '../../src/kvproto/proto-codec.js'
import { batchCommands } from '../../src/gateway/kv/batch-commands.js'
import { framed, listen, outcomeOf, RawGrpc, testEnv, until } from './raw-grpc.js'

const { env, clock, errors } = testEnv()
const getPath = '/tikvpb.Tikv/RawGet'
const batchPath = '/tikvpb.Tikv/BatchCommands'
const feedPath = '/cdcpb.ChangeData/EventFeed'
const get = (key: Uint8Array, cf = ''): Buffer => codecOf<RawGetRequest>('kvrpcpb.RawGetRequest').encode({ key, cf })
const valueOf = (message: Buffer | undefined): Buffer =>
  Buffer.from(codecOf<RawGetResponse>('kvrpcpb.RawGetResponse').decode(message!).value)
const feed = (regionId: bigint): Buffer =>
  framed(codecOf<ChangeDataRequest>('cdcpb.ChangeDataRequest').encode({ regionId }))
const key = Buffer.from('key')

/** RawGet echoes its key, or with cf `wait` waits for the end of its call. EventFeed echoes. `backup` sends without end. */
async function start(t: Test, options: GrpcServerOptions = {}) {
  const seen = { calls: [] as CallContext[], sent: 0, endedStreams: 0 }
  const server = new GrpcServer(env, options)
  const commands = {
    RawGet: async ({ key, cf }, { call }) => {
      seen.calls.push(call!)
      if (cf === 'wait') await once(call!.signal, 'abort')
      if (cf === 'fail') throw new CallError(Status.NOT_FOUND, 'größer als 100 %\n')
      return { value: key }
    },
  } as Pick<UnaryCalls<TikvService>, 'RawGet'> as UnaryCalls<TikvService>
  server.add<TikvService>('tikvpb.Tikv', commands, { BatchCommands: batchCommands(env, commands) })
  server.add<Pick<ChangeDataService, 'EventFeed'>>(
    'cdcpb.ChangeData',
    {},
    {
      EventFeed: async stream => {
        try {
          for await (const { regionId } of stream) await stream.send({ events: [{ regionId }] })
        } finally {
          seen.endedStreams++
        }
      },
    },
  )
  server.add<BackupService>(
    'backup.Backup',
    {},
    {
      backup: async (_request, stream) => {
        for (; !stream.call.isEnded; seen.sent++) await stream.send({ error: { msg: 'x'.repeat(10_000) } })
        seen.endedStreams++
      },
    },
  )
  const address = await listen(t, server)
  return { server, address, seen, client: new RawGrpc(t, address) }
}

t.test('a handler sees metadata, the address and the deadline, and its status reaches the client', async t => {
  const { client, seen } = await start(t)
  t.same(
    valueOf((await client.call(getPath, framed(get(key)), { colour: 'red', 'grpc-timeout': '2H' })).messages[0]),
    key,
  )
  const [call] = seen.calls
  t.same([call!.metadata('colour'), call!.deadlineAtMs - clock.nowMs, call!.identity], ['red', 7_200_000, undefined])
  t.equal(call!.remote, `127.0.0.1:${client.session.socket.localPort}`)
  t.match(await client.call(getPath, framed(get(key, 'fail'))), {
    code: Status.NOT_FOUND,
    details: 'größer als 100 %\n',
  })
  t.match(await client.call('/tikvpb.Tikv/DispatchMPPTask', framed(key)), {
    code: Status.UNIMPLEMENTED,
    details: /DispatchMPPTask/,
  })
  t.match(await client.call(getPath, framed(get(key, 'wait')), { 'grpc-timeout': '5m' }), {
    code: Status.DEADLINE_EXCEEDED,
  })
})

t.test('a reset stream or a closed connection aborts every command of a batch', async t => {
  const requests = Array.from({ length: 20 }, () => ({ RawGet: { key, cf: 'wait' } }))
  const batch = codecOf<BatchCommandsRequest>('tikvpb.BatchCommandsRequest').encode({
    requests,
    requestIds: requests.map(() => 1n),
  })
  for (const how of ['reset', 'disconnect']) {
    const { client, seen, server } = await start(t)
    const stream = client.open(batchPath)
    stream.write(framed(batch))
    await until(() => seen.calls.length === 20)
    t.notOk(seen.calls.some(call => call.signal.aborted))
    if (how === 'reset') stream.close(constants.NGHTTP2_CANCEL)
    else client.session.destroy()
    await until(() => seen.calls.every(call => call.signal.aborted) && server.responses.heldBytes === 0)
  }
})

t.test('a stream is reassembled from single bytes, and ends when the client half-closes', async t => {
  const { client } = await start(t)
  const stream = client.open(feedPath)
  const outcome = outcomeOf(stream)
  for (const byte of Buffer.concat([feed(1n), feed(0n), feed(300n)]))
    await new Promise(done => {
      stream.write(Buffer.of(byte), done)
    })
  stream.end()
  const { code, messages } = await outcome
  t.same(
    [code, messages.map(bytes => codecOf<ChangeDataEvent>('cdcpb.ChangeDataEvent').decode(bytes).events[0]!.regionId)],
    [0, [1n, 0n, 300n]],
  )
})

t.test('send waits for a client that does not read, and returns when the client leaves', async t => {
  const { client, seen } = await start(t)
  client.open('/backup.Backup/backup').end(framed(Buffer.alloc(0)))
  client.open(feedPath).write(feed(1n))
  await until(() => seen.sent > 0)
  for (let round = 0; round < 10; round++) await client.call(getPath, framed(get(key)))
  t.ok(seen.sent < 40, `${seen.sent} messages of 10 kB were sent`)
  client.session.destroy()
  await until(() => seen.endedStreams === 2)
})

t.test('compressed messages are accepted, and broken framing gets a status', async t => {
  const { client, server } = await start(t)
  const gzip = { 'grpc-encoding': 'gzip' }
  t.same(valueOf((await client.call(getPath, framed(gzipSync(get(key)), 1), gzip)).messages[0]), key)
  const cases = [
    [framed(gzipSync(Buffer.alloc(17 << 20)), 1), gzip, Status.RESOURCE_EXHAUSTED, /decompressed message exceeds/],
    [framed(key, 1), gzip, Status.INVALID_ARGUMENT, /cannot decompress/],
    [framed(key, 1), { 'grpc-encoding': 'zstd' }, Status.UNIMPLEMENTED, /zstd/],
    [framed(key, 7), {}, Status.INVALID_ARGUMENT, /flag 7/],
    [framed(key, 0, 0xffff_ffff), {}, Status.RESOURCE_EXHAUSTED, /exceeds the limit of 16777216/],
    [framed(key, 0, 100), {}, Status.INVALID_ARGUMENT, /middle of a message/],
    [Buffer.of(0, 0), {}, Status.INVALID_ARGUMENT, /middle of a message/],
    [Buffer.alloc(0), {}, Status.INVALID_ARGUMENT, /no request/],
    [Buffer.concat([framed(get(key)), framed(get(key))]), {}, Status.INVALID_ARGUMENT, /several/],
  ] as const
  for (const [body, headers, code, details] of cases)
    t.match(await client.call(getPath, body, headers), { code, details })
  const refused = client.open(getPath, { 'grpc-encoding': 'zstd' }).end(framed(key, 1)).resume()
  t.match(
    await new Promise(resolve => {
      refused.on('response', resolve)
    }),
    { 'grpc-accept-encoding': 'identity,deflate,gzip' },
  )
  t.equal(server.requests.usual.heldBytes, 0)
})

t.test('incomplete messages of all connections share a budget, from which a stalled one is evicted', async t => {
  const { server, address, client } = await start(t, { requestBytesMax: 4 << 20 })
  const large = framed(get(Buffer.alloc(1_400_000)))
  const stalled = [1, 2].map(() => new RawGrpc(t, address).open(getPath))
  const outcomes = stalled.map(outcomeOf)
  for (const stream of stalled) stream.write(large.subarray(0, -1))
  await until(() => server.requests.usual.heldBytes > 2_800_000)
  t.match(await client.call(getPath, large), { code: Status.RESOURCE_EXHAUSTED, details: /memory together/ })
  t.match(
    await client.call(getPath, framed(get(Buffer.alloc(60_000)))),
    { code: Status.OK },
    'small messages are still served',
  )
  clock.nowMs += 10_000
  t.match(await client.call(getPath, large), { code: Status.OK })
  for (const stream of stalled) stream.end(large.subarray(-1))
  t.same((await Promise.all(outcomes)).map(({ code }) => code).sort(), [Status.OK, Status.RESOURCE_EXHAUSTED])
  t.equal(server.requests.usual.heldBytes, 0)
})

t.test('a silent connection is pinged, and closed only if it does not respond', async t => {
  const { address, client } = await start(t, { keepAliveMs: 20 })
  for (let pings = 0; pings < 4; pings++) await once(client.session, 'ping')
  const mute = connect(Number(address.split(':')[1]), '127.0.0.1').resume()
  mute.write('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0')
  await once(mute, 'close')
  t.match(await client.call(getPath, framed(get(key))), { code: Status.OK })
})

t.test("a Go client's bandwidth probes are paced while it receives little, and every ping is acknowledged", async t => {
  const { client } = await start(t)
  const probe = Buffer.of(2, 4, 16, 16, 9, 14, 7, 7)
  const ping = (payload: Buffer): Promise<Buffer> =>
    new Promise((resolve, reject) => {
      client.session.ping(payload, (error, _, echo) => {
        if (error === null) resolve(echo)
        else reject(error)
      })
    })
  await client.call(getPath, framed(get(key)))
  /** Sends a probe and then another ping, ten times. @returns how often the probe was overtaken */
  const overtaken = async (value: Buffer): Promise<number> => {
    let count = 0
    for (let round = 0; round < 10; round++) {
      await client.call(getPath, framed(get(value)))
      // Node matches acknowledgements to pings by their order, so the first callback gets the first one.
      const [first, second] = await Promise.all([ping(probe), ping(Buffer.from('ordinary'))])
      t.same([first, second].sort(Buffer.compare), [probe, Buffer.from('ordinary')])
      if (second.equals(probe)) count++
    }
    return count
  }
  t.equal(await overtaken(Buffer.alloc(4 << 10)), 0, 'the window of a client that receives much grows at once')
  t.ok((await overtaken(key)) > 0)
  t.same(await Promise.all([probe, probe, probe, probe].map(ping)), [probe, probe, probe, probe], 'several at a time')
})

t.test("the server reports a health check with its client's address", async t => {
  const remotes: string[] = []
  const { client } = await start(t, { onHealthCheck: ({ remote }) => remotes.push(remote) })
  t.match(await client.call('/grpc.health.v1.Health/Check', framed(Buffer.of())), { code: Status.OK })
  t.match(remotes, [/^127.0.0.1:\d+$/])
})

t.test('calls are forwarded to registered stores only', async t => {
  const target = await start(t)
  const outsider = await start(t)
  const { client, seen } = await start(t, { forwardTo: () => Promise.resolve([target.address]) })
  const via = { 'tikv-forwarded-host': target.address }
  const value = Buffer.alloc(3 << 20, 7)
  const large = await client.call(getPath, framed(get(value)), via)
  t.ok(large.code === Status.OK && valueOf(large.messages[0]).equals(value))
  t.equal(target.seen.calls[0]!.metadata('tikv-forwarded-host'), undefined, 'a call is forwarded once')
  t.match(await client.call(getPath, framed(get(key, 'fail')), via), {
    code: Status.NOT_FOUND,
    details: 'größer als 100 %\n',
  })
  t.match(await client.call(feedPath, Buffer.concat([feed(1n), feed(2n)]), via), {
    code: Status.OK,
    messages: { length: 2 },
  })

  for (const host of [outsider.address, `${target.address}/x`, `${target.address}@${outsider.address}`]) {
    t.match(await client.call(getPath, framed(get(key)), { 'tikv-forwarded-host': host }), {
      code: Status.PERMISSION_DENIED,
    })
  }
  t.same([seen.calls.length, outsider.seen.calls.length], [0, 0])
  t.match(
    await client.call(getPath, framed(get(key)), { 'tikv-forwarded-host': '' }),
    { code: Status.OK },
    'Java sends an empty host',
  )

  const cancelled = client.open(getPath, via).end(framed(get(key, 'wait')))
  await until(() => target.seen.calls.length === 3)
  cancelled.close(constants.NGHTTP2_CANCEL)
  await until(() => target.seen.calls[2]!.isEnded)

  const open = client.open(feedPath, via)
  const outcome = outcomeOf(open)
  open.write(feed(1n))
  await once(open, 'data')
  target.server.close()
  t.match(await outcome, { code: Status.UNAVAILABLE, details: /cannot forward/ })
  t.match(await client.call(getPath, framed(get(key)), via), { code: Status.UNAVAILABLE })
})

t.test('four forwarded responses of a megabyte need no round trip beyond that of their requests', async t => {
  const responseBytes = 1_000_000
  // A round trip is needed whenever a response exceeds what the target may send at once.
  const windows: { readonly stream: number; readonly connection: number }[] = []
  const target = createHttp2Server().on('stream', (stream: ServerHttp2Stream) => {
    const { remoteSettings, state } = stream.session!
    windows.push({ stream: remoteSettings.initialWindowSize!, connection: state.remoteWindowSize! })
    stream.respond({ 'grpc-status': '0' }, { endStream: true })
  })
  await once(target.listen(0, '127.0.0.1'), 'listening')
  t.teardown(() => target.close())
  const address = `127.0.0.1:${(target.address() as AddressInfo).port}`
  const { client } = await start(t, { forwardTo: () => Promise.resolve([address]) })
  const call = () => client.call(getPath, framed(get(key)), { 'tikv-forwarded-host': address })
  t.match([await call(), await call()], [{ code: Status.OK }, { code: Status.OK }])
  const { stream, connection } = windows[1]!
  t.ok(stream >= responseBytes, `a stream's window has ${stream} bytes`)
  t.ok(connection >= 4 * responseBytes, `the connection's window has ${connection} bytes`)
})

t.test('a forwarded request that the target refuses before it has ended gets that status', async t => {
  const target = await start(t)
  const { client } = await start(t, { forwardTo: () => Promise.resolve([target.address]) })
  const via = { 'tikv-forwarded-host': target.address }
  const large = framed(Buffer.alloc(3 << 20), 0, 1 << 30)
  t.match(await client.call(getPath, large, via), { code: Status.RESOURCE_EXHAUSTED })
  t.match(await client.call('/tikvpb.Tikv/Unknown', large, via), { code: Status.UNIMPLEMENTED })
  t.match(await client.call(getPath, framed(get(key)), via), { code: Status.OK })
})

t.test(
  'a call to a store that does not respond fails after 3 s, and one to a store that is down not at once',
  async t => {
    const silent = createServer(socket => {
      socket.resume().on('error', () => {})
    }).listen(0, '127.0.0.1')
    await once(silent, 'listening')
    const address = `127.0.0.1:${(silent.address() as AddressInfo).port}`
    const { client } = await start(t, { forwardTo: () => Promise.resolve([address]) })
    const call = () => client.call(getPath, framed(get(key)), { 'tikv-forwarded-host': address })
    t.match(await call(), { code: Status.UNAVAILABLE, details: /no response within 3000 ms/ })
    await once(silent.close(), 'close')
    const startedMs = performance.now()
    t.match(await call(), { code: Status.UNAVAILABLE })
    t.ok(performance.now() - startedMs > 200)
  },
)

t.test('nothing was logged as a bug', async t => {
  t.same(errors, [])
})
