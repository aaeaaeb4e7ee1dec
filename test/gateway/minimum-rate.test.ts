/** When memory runs out, a gRPC client on a slow link keeps its share as long as it sends and reads at the minimum rate. */
import t from 'tap'
import type { Env } from '../../src/common/env.js'
import type { TikvService } from '../../src/kvproto/generated/tikvpb.js'
import { Status, type StreamCalls, type UnaryCalls } from '../../src/gateway/grpc/call.js'
import { GrpcServer } from '../../src/gateway/grpc/grpc-server.js'
import { codecOf } from '../../src/kvproto/proto-codec.js'
import { ResponseBudget } from '../../src/gateway/grpc/response-budget.js'
import { FakeWorld } from '../transport/fake.js'
import { RawGrpc, framed, listen, outcomeOf, testEnv, until } from './raw-grpc.js'

const path = '/tikvpb.Tikv/RawGet'
const get = (bytes: number): Buffer => framed(codecOf('kvrpcpb.RawGetRequest').encode({ key: Buffer.alloc(bytes) }))

void t.test('an incomplete request gives way only if it arrives too slowly', async t => {
  for (const [bytesPer5s, slowCode, otherCode] of [
    [50_000, Status.OK, Status.RESOURCE_EXHAUSTED],
    [5_000, Status.RESOURCE_EXHAUSTED, Status.OK],
  ]) {
    const { env, clock } = testEnv()
    const server = new GrpcServer(env, { requestBytesMax: 1 << 20 })
    server.add<TikvService>(
      'tikvpb.Tikv',
      { RawGet: () => Promise.resolve({}) } as unknown as UnaryCalls<TikvService>,
      {} as StreamCalls<TikvService>,
    )
    const address = await listen(t, server)
    const slow = new RawGrpc(t, address)
    const request = get(500_000)
    const stream = slow.open(path)
    const outcome = outcomeOf(stream)
    let at = 0
    const send = async (bytes: number): Promise<void> => {
      await new Promise(resolve => {
        stream.write(request.subarray(at, (at += bytes)), resolve)
      })
      // Its response shows that the server has read what came before.
      await slow.call(path, get(1))
    }
    await send(200_000)
    await until(() => server.requests.usual.heldBytes >= 200_000)
    for (let step = 0; step < 5; step++) {
      clock.nowMs += 5_000
      await send(bytesPer5s!)
    }
    t.equal((await new RawGrpc(t, address).call(path, get(600_000))).code, otherCode)
    stream.end(request.subarray(at))
    t.equal((await outcome).code, slowCode)
  }
})

void t.test('a large response counts as being read while its socket takes it at the minimum rate', async t => {
  const world = new FakeWorld()
  const budget = new ResponseBudget(world.env('store') as Env)
  const startMs = world.nowMs
  const closed = [] as number[]
  for (const bytesPerMs of [0, 2, 10]) {
    budget
      .open(
        { remote: 'client' },
        () => {
          closed.push(bytesPerMs)
        },
        () => bytesPerMs * (world.nowMs - startMs),
      )
      .onSent(4 << 20)
  }
  world.run(60_000)
  budget.evictStalled()
  t.same(closed, [0, 2])
})
