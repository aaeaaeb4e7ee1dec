// Clients that do not read their responses hold a bounded part of a gRPC server's memory, and others are served.
import { connect as connectHttp2, type ClientHttp2Session } from 'node:http2'
import { createServer, type AddressInfo, type Socket } from 'node:net'
import t from 'tap'
import { fromUtf8 } from '../../src/common/encoding/bytes.js'
import type { Env } from '../../src/common/env.js'
import { storeId } from '../../src/common/ids.js'
import { ok } from '../../src/common/result.js'
import { ResponseBudget } from '../../src/gateway/grpc/response-budget.js'
import { batchCommands } from '../../src/gateway/kv/batch-commands.js'
import type { BatchCommandsRequest, TikvService } from '../../src/kvproto/generated/tikvpb.js'
import { GrpcServer, type UnaryCalls } from '../../src/gateway/grpc/grpc-server.js'
import { codecOf } from '../../src/kvproto/proto-codec.js'
import { rawCommands } from '../../src/gateway/kv/raw-commands.js'
import { StoreCalls } from '../../src/gateway/kv/store-calls.js'
import { bounded } from '../../src/gateway/kv/tikv-service.js'
import { GrpcClient } from './grpc-client.js'

const bytesMax = 1 << 20
const value = new Uint8Array(100_000)
const longValue = new Uint8Array(400_000)
const clock = { nowMs: 1_000 }
const env = {
  clock: { monotonicMs: () => clock.nowMs, wallMs: () => Date.now() },
  log: () => {},
  defer: (run: () => void) => {
    setImmediate(run)
  },
  // Time passes only when a test moves the clock.
  setTimer: () => ({ cancel: () => {} }),
} as unknown as Env

/** A gRPC server on which every key has a value, and one key a long value. */
async function open(): Promise<{ readonly address: string; readonly answers: ResponseBudget }> {
  const answers = new ResponseBudget(env, bytesMax)
  const calls = new StoreCalls({
    env,
    storeId: () => storeId(1),
    clusterId: () => 1n,
    handlers: {
      RawGet: ({ key }, respond) => {
        respond(ok({ value: fromUtf8(key).endsWith('long') ? longValue : value }))
      },
    },
  })
  const commands = bounded(rawCommands(calls) as UnaryCalls<TikvService>, 1 << 30)
  const server = new GrpcServer(env, { responses: answers })
  server.add<TikvService>('tikvpb.Tikv', commands, { BatchCommands: batchCommands(env, commands) })
  const sockets = new Set<Socket>()
  const listener = createServer(socket => {
    sockets.add(socket)
    server.accept(socket)
  })
  await new Promise<void>(resolve => {
    listener.listen(0, '127.0.0.1', resolve)
  })
  t.teardown(() => {
    server.close()
    listener.close()
    for (const socket of sockets) socket.destroy()
  })
  return { address: `127.0.0.1:${(listener.address() as AddressInfo).port}`, answers }
}

const rawGet = { key: Buffer.from('r\0\0\0a'), cf: '' }
const longGet = { key: Buffer.from('r\0\0\0long'), cf: '' }

/** Asks for so many values and looks at none. */
function askAndLeave(address: string, values: number): ClientHttp2Session {
  const session = connectHttp2(`http://${address}`)
  session.on('error', () => {})
  const stream = session.request({
    ':method': 'POST',
    ':path': '/tikvpb.Tikv/BatchCommands',
    'content-type': 'application/grpc',
    te: 'trailers',
  })
  stream.on('error', () => {})
  const ids = Array.from({ length: values }, (_, at) => BigInt(at))
  const message = codecOf<BatchCommandsRequest>('tikvpb.BatchCommandsRequest').encode({
    requests: ids.map(() => ({ RawGet: rawGet })),
    requestIds: ids,
  })
  const header = Buffer.alloc(5)
  header.writeUInt32BE(message.length, 1)
  stream.write(Buffer.concat([header, message]))
  return session
}

async function until(isTrue: () => boolean | Promise<boolean>): Promise<void> {
  while (!(await isTrue()))
    await new Promise(resolve => {
      setTimeout(resolve, 10)
    })
}

t.test('each connection takes a share of the free memory, so some is always left for the next', async t => {
  const { address, answers } = await open()
  const client = new GrpcClient<TikvService>(address, 'tikvpb.Tikv')
  t.teardown(() => {
    client.close()
  })
  const lazy = [askAndLeave(address, 100)]
  await until(() => answers.heldBytes > value.length)
  t.ok(answers.heldBytes < bytesMax / 2, `the first holds ${answers.heldBytes} bytes`)
  while (lazy.length < 20) {
    lazy.push(askAndLeave(address, 1))
    t.equal((await client.call('RawGet', rawGet)).value.length, value.length, 'who reads is served')
  }
  t.ok(answers.heldBytes > bytesMax / 2 && answers.heldBytes < bytesMax, `all of them hold ${answers.heldBytes} bytes`)

  t.equal(
    (await client.call('RawGet', longGet)).regionError?.serverIsBusy?.reason,
    'responses are not being read',
    'for much there is no room',
  )
  const gone = new Promise(resolve => {
    lazy[0]!.once('close', resolve)
  })
  clock.nowMs += 11_000
  t.equal(
    (await client.call('RawGet', longGet)).value.length,
    longValue.length,
    'until those who stand still have to go',
  )
  await gone
  await until(() => answers.heldBytes === 0)
})

t.test('a client that reads its responses gets them whole, whatever their size', async t => {
  const { address, answers } = await open()
  const client = new GrpcClient<TikvService>(address, 'tikvpb.Tikv')
  t.teardown(() => {
    client.close()
  })
  for (let at = 0; at < 50; at++) t.equal((await client.call('RawGet', rawGet)).value.length, value.length)
  await until(() => answers.heldBytes === 0)
})
