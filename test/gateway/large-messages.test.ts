/** Large requests and responses, against a store whose answers are given. */
import { once } from 'node:events'
import { connect } from 'node:http2'
import { createServer, type AddressInfo } from 'node:net'
import { buffer } from 'node:stream/consumers'
import { deflateSync, gzipSync } from 'node:zlib'
import t from 'tap'
import type { Env } from '../../src/common/env.js'
import { storeId } from '../../src/common/ids.js'
import type { KeyError } from '../../src/common/keys/key-error.js'
import { limits } from '../../src/common/flow/limits.js'
import { ok } from '../../src/common/result.js'
import { PackedRows } from '../../src/common/encoding/rows.js'
import { messageCommandsMax } from '../../src/gateway/kv/batch-message.js'
import type { RawBatchScanRequest, ScanRequest } from '../../src/kvproto/generated/kvrpcpb.js'
import type {
  BatchCommandsRequest,
  BatchCommandsResponse,
  BatchedRequest,
  BatchedResponse,
  TikvService,
} from '../../src/kvproto/generated/tikvpb.js'
import type { MessageStream } from '../../src/gateway/grpc/call.js'
import { GrpcServer } from '../../src/gateway/grpc/grpc-server.js'
import { codecOf, type Sent } from '../../src/kvproto/proto-codec.js'
import { counting } from '../../src/gateway/grpc/value-count.js'
import { rawCommands } from '../../src/gateway/kv/raw-commands.js'
import { StoreCalls } from '../../src/gateway/kv/store-calls.js'
import { storeServices } from '../../src/gateway/kv/store-services.js'
import { readCommands } from '../../src/gateway/kv/txn-reading.js'
import type { RpcHandlers } from '../../src/transport/api.js'
import { answersOf, GrpcClient } from './grpc-client.js'
import { withDefaults } from './messages.js'

const env = {
  clock: { monotonicMs: () => 0, wallMs: () => 0 },
  log: () => {},
  defer: (run: () => void) => {
    setImmediate(run)
  },
  setTimer: (_ms: number, run: () => void) => {
    setImmediate(run)
  },
} as unknown as Env
const options = { env, storeId: () => storeId(1), clusterId: () => 1n }
const caller = { remote: 'test', arrivedAtMs: 0, bytes: 100 }
const context = { apiVersion: 2 }
const key = Buffer.from('r\0\0\0a')
const mib = Buffer.alloc(1 << 20)

const puts = { running: 0, mostAtOnce: 0 }
const handlers: RpcHandlers = {
  RawGet: (_request, respond) => {
    respond(ok({ value: mib }))
  },
  KvGet: ({ keys }, respond) => {
    const statistics = { processedVersions: keys.length, processedVersionsSize: 0, totalVersions: 0 }
    respond(ok({ rows: PackedRows.of([]), commitTs: [], errors: [], keysRead: keys.length, statistics }))
  },
  RawPut: (_request, respond) => {
    puts.mostAtOnce = Math.max(puts.mostAtOnce, ++puts.running)
    setImmediate(() => {
      puts.running--
      respond(ok({}))
    })
  },
}
const server = storeServices({ ...options, handlers, destroyRange: () => Promise.resolve() })
const listener = createServer(socket => {
  server.accept(socket)
})
await new Promise<void>(resolve => {
  listener.listen(0, '127.0.0.1', resolve)
})
const tikv = new GrpcClient<TikvService>(`127.0.0.1:${(listener.address() as AddressInfo).port}`, 'tikvpb.Tikv')
t.teardown(() => {
  tikv.close()
  server.close()
  listener.close()
})

/** Sends the commands in one message. The client accepts messages of up to 4 MiB. @returns the responses in the order of the requests */
async function batch(requests: readonly Sent<BatchedRequest>[]): Promise<readonly (BatchedResponse | undefined)[]> {
  const stream = tikv.stream('BatchCommands')
  const requestIds = requests.map((_, at) => BigInt(at))
  stream.end(codecOf<BatchCommandsRequest>('tikvpb.BatchCommandsRequest').encode({ requests, requestIds }))
  const messages = await answersOf<BatchCommandsResponse>(stream, 'tikvpb.BatchCommandsResponse', Infinity)
  const byId = new Map(messages.flatMap(message => message.requestIds.map((id, at) => [id, message.responses[at]])))
  return requestIds.map(id => byId.get(id))
}

const put = (value: Uint8Array): Sent<BatchedRequest> => ({ RawPut: { context, key, value } })

t.test('48 writes of 1 MiB in one message all succeed, 32 MiB at a time', async t => {
  const responses = await batch(Array.from({ length: 48 }, () => put(mib)))
  t.same(
    responses.map(response => response?.RawPut),
    Array.from({ length: 48 }, () => ({})),
  )
  t.equal(puts.mostAtOnce, 32)
  t.equal(server.requests.oversized.heldBytes, 0, 'the message no longer counts against the budget')
})

t.test(
  'oversized messages of all streams share one budget, which is returned after use and when a stream ends',
  async t => {
    const small = new GrpcServer(env, { oversizedBytesMax: 54 << 20 })
    const received: MessageStream[] = []
    const serve = (stream: MessageStream): void => {
      stream.receive({
        onMessage: () => {
          stream.write(Buffer.of(received.push(stream)))
        },
        onEnd: () => {
          stream.finish()
        },
        onClose: () => {},
      })
    }
    small.add<TikvService>('tikvpb.Tikv', {} as never, { BatchCommands: { messageBytesMax: 40 << 20, serve } })
    const socket = createServer(connection => {
      small.accept(connection)
    })
    await new Promise<void>(resolve => {
      socket.listen(0, '127.0.0.1', resolve)
    })
    const client = new GrpcClient<TikvService>(`127.0.0.1:${(socket.address() as AddressInfo).port}`, 'tikvpb.Tikv')
    t.teardown(() => {
      for (const one of [client, small, socket]) one.close()
    })
    const send = (stream: ReturnType<typeof client.stream>, mebibytes: number): Promise<unknown> => {
      stream.write(Buffer.alloc(mebibytes << 20))
      return once(stream, 'data')
    }
    const first = client.stream('BatchCommands')
    const second = client.stream('BatchCommands')
    await send(first, 24)
    await t.rejects(send(client.stream('BatchCommands'), 24), /RESOURCE_EXHAUSTED.*memory together/)
    await t.resolves(send(second, 16), 'a message within the usual limit is not counted')
    received[0]!.release()
    await t.resolves(send(second, 24))
    await Promise.all([once(second, 'status'), second.resume().end()])
    await t.resolves(send(first, 24))
    await Promise.all([once(first, 'status'), first.resume().end()])
  },
)

t.test('a command over the limit fails alone', async t => {
  const tooLarge = Buffer.alloc(limits.frameBytesMax)
  const [before, large, after] = await batch([put(key), put(tooLarge), put(key)])
  t.same([before?.RawPut, after?.RawPut], [{}, {}])
  t.match(large?.RawPut?.regionError, { message: /exceeds the limit of 16777216/, raftEntryTooLarge: Object })
  await t.rejects(
    tikv.call('RawPut', { context, key, value: tooLarge }),
    /RESOURCE_EXHAUSTED/,
    'unary calls keep the limit',
  )
})

t.test('a batch get may have more than 16 MiB of long keys, but not of short ones', async t => {
  const request = {
    context,
    version: 1n,
    keys: new Array<Buffer>(5_120).fill(Buffer.from('x\0\0\0'.padEnd(3_400, 'k'))),
  }
  const responses = [(await batch([{ BatchGet: request }]))[0]?.BatchGet, await tikv.call('KvBatchGet', request)]
  t.same(
    responses.map(response => response?.execDetailsV2?.scanDetailV2?.processedVersions),
    [5_120n, 5_120n],
  )
  const emptyKeys = Buffer.alloc(17 << 20, Buffer.of((2 << 3) | 2, 0))
  const packed = Buffer.concat([
    Buffer.of((1 << 3) | 2, 0x86, 0x80, 0xc0, 0x08, (13 << 3) | 2, 0x81, 0x80, 0xc0, 0x08),
    Buffer.alloc((17 << 20) + 1, 1),
  ])
  const decoder = counting('kvrpcpb.BatchGetRequest', { decode: () => 'decoded' })
  for (const bytes of [emptyKeys, packed]) t.throws(() => decoder.decode(bytes), /more than 1048576 values/)
})

t.test('a compressed message may be as large as any other, and keeps its place in the stream', async t => {
  const codec = codecOf<BatchCommandsRequest>('tikvpb.BatchCommandsRequest')
  const messages = [
    codec.encode({
      requests: new Array<Sent<BatchedRequest>>(4).fill(put(Buffer.alloc(5e6))),
      requestIds: [0n, 1n, 2n, 3n],
    }),
    codec.encode({ requests: [put(key)], requestIds: [4n] }),
  ]
  const session = connect(`http://127.0.0.1:${(listener.address() as AddressInfo).port}`)
  t.teardown(() => {
    session.destroy()
  })
  const send = async (encoding: string, compressed: readonly Buffer[]): Promise<readonly unknown[]> => {
    const stream = session.request({
      ':method': 'POST',
      ':path': '/tikvpb.Tikv/BatchCommands',
      'content-type': 'application/grpc',
      'grpc-encoding': encoding,
    })
    let status: unknown
    for (const event of ['response', 'trailers'])
      stream.on(event, (fields: Record<string, string>) => {
        status = fields['grpc-status']
      })
    stream.end(
      Buffer.concat(
        compressed.flatMap(bytes => [Buffer.from(`01${bytes.length.toString(16).padStart(8, '0')}`, 'hex'), bytes]),
      ),
    )
    const ids: bigint[] = []
    for (let rest = await buffer(stream); rest.length > 0; rest = rest.subarray(5 + rest.readUInt32BE(1))) {
      const { requestIds, responses } = codecOf<BatchCommandsResponse>('tikvpb.BatchCommandsResponse').decode(
        rest.subarray(5, 5 + rest.readUInt32BE(1)),
      )
      ids.push(...requestIds.filter((_, at) => responses[at]?.RawPut?.regionError === undefined))
    }
    return [status, ids.sort().join()]
  }
  const zipped = messages.map(message => gzipSync(message, { level: 1 }))
  t.same(await send('gzip', zipped), ['0', '0,1,2,3,4'])
  t.same(
    await send(
      'deflate',
      messages.map(message => deflateSync(message, { level: 1 })),
    ),
    ['0', '0,1,2,3,4'],
  )
  t.same(await send('gzip', [zipped[0]!.subarray(0, -9), zipped[1]!]), ['3', ''], 'a cut-off message ends the stream')
  t.same([server.requests.oversized.heldBytes, server.requests.usual.heldBytes], [0, 0])
})

t.test('large responses are spread over several messages', async t => {
  const responses = await batch(Array.from({ length: 12 }, () => ({ RawGet: { context, key } })))
  t.same(
    responses.map(response => response?.RawGet?.value.length),
    Array.from({ length: 12 }, () => mib.length),
  )
})

t.test('a message may hold more commands than run at a time, up to a limit', async t => {
  const empty = (count: number): Sent<BatchedRequest>[] => Array.from({ length: count }, () => ({ Empty: {} }))
  t.ok((await batch(empty(5_000))).every(response => response?.cmd === 'Empty'))
  await t.rejects(batch(empty(messageCommandsMax + 1)), /more than 65536 commands/)
})

t.test('a batch scan returns 150,000 rows of one range', async t => {
  const page = PackedRows.of(Array.from({ length: 10_000 }, () => ({ key, value: key })))
  const { RawBatchScan } = rawCommands(
    new StoreCalls({
      ...options,
      handlers: {
        RawScan: (_request, respond) => {
          respond(ok({ rows: page, more: true }))
        },
      },
    }),
  )
  const request = withDefaults<RawBatchScanRequest>('kvrpcpb.RawBatchScanRequest', {
    ranges: [{ startKey: key }],
    eachLimit: 150_000,
  })
  t.equal((await RawBatchScan(request, caller)).kvs?.length, 150_000)
})

t.test('a scan waits until a lock has left the memory of the leader', async t => {
  const locked = {
    kind: 'Locked',
    lock: { key, primaryLock: key, secondaries: [], lockType: 'Put' },
  } as unknown as KeyError
  const nothing = { commitTs: [], statistics: { processedVersions: 0, processedVersionsSize: 0, totalVersions: 0 } }
  let attempts = 0
  const { KvScan } = readCommands(
    new StoreCalls({
      ...options,
      handlers: {
        KvScan: ({ start }, respond) => {
          respond(
            ok(
              ++attempts < 3
                ? { ...nothing, rows: PackedRows.of([]), errors: [locked], resume: start }
                : { ...nothing, rows: PackedRows.of([{ key, value: key }]), errors: [], resume: undefined },
            ),
          )
        },
      },
    }),
  )
  const { pairs, error } = await KvScan(withDefaults<ScanRequest>('kvrpcpb.ScanRequest', { limit: 5 }), caller)
  t.same([pairs?.length, pairs?.[0]?.error, error, attempts], [1, undefined, undefined, 3])
})
