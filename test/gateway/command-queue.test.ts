// Commands of a batch that wait for admission before they are parsed.
import protobuf from 'protobufjs'
import t, { type Test } from 'tap'
import type { EarlyAdmission, WaitingRequest } from '../../src/common/flow/waiting-request.js'
import { storeId } from '../../src/common/ids.js'
import { err, ok } from '../../src/common/result.js'
import { storeServices, type StoreGrpcOptions } from '../../src/gateway/kv/store-services.js'
import { batchCommands } from '../../src/gateway/kv/batch-commands.js'
import { CommandHints } from '../../src/gateway/kv/load-hints.js'
import { RunningRequests } from '../../src/gateway/kv/running-requests.js'
import { StoreCalls } from '../../src/gateway/kv/store-calls.js'
import type { Caller, MessageReceiver, MessageStream } from '../../src/gateway/grpc/call.js'
import type { BatchCommandsResponse, BatchedResponse } from '../../src/kvproto/generated/tikvpb.js'
import { codecOf } from '../../src/kvproto/proto-codec.js'
import { CoprocessorService } from '../../src/coprocessor/service.js'
import { RpcEndpoint } from '../../src/server/network/rpc-endpoint.js'
import type { RpcHandler } from '../../src/transport/api.js'
import { servedBy } from '../../src/wire/requests.js'
import { framed, listen, RawGrpc, testEnv } from './raw-grpc.js'

const context = {
  regionId: 7n,
  regionEpoch: { confVer: 2n, version: 3n },
  peer: { id: 8n, storeId: 1n },
  apiVersion: 2,
}
const key = Buffer.from('x\0\0\x05k')
const rawKey = Buffer.from('r\0\0\x05k')
const version = 1_234n << 18n
const queued = {
  RawGet: { context, key: rawKey },
  RawBatchGet: { context, keys: [rawKey, rawKey] },
  RawPut: { context, key: rawKey, value: key, ttl: 9n },
  RawDelete: { context, key: rawKey },
  RawBatchDelete: { context, keys: [rawKey] },
  RawBatchPut: { context, pairs: [{ key: rawKey, value: key }] },
  RawScan: { context, startKey: rawKey, limit: 1 },
  Get: { context, key, version },
  Scan: { context, startKey: key, limit: 1, version },
  Prewrite: { context, mutations: [{ key }], primaryLock: key, startVersion: version },
  BatchGet: { context, keys: [key, key], version },
  Coprocessor: { context: { ...context, keyspaceId: 5 }, tp: 103n, startTs: version, ranges: [{ start: key }] },
}
const put = { RawPut: { context, key: Buffer.from('r\0\0\0k'), value: key } }
const busy = { kind: 'ServerIsBusy', reason: 'overloaded', backoffMs: 250, estimatedWaitMs: 300 } as const
const encoded = (command: object): Buffer => codecOf<object>('tikvpb.BatchedRequest').encode(command)
const field = (tag: number, ...parts: Uint8Array[]): Buffer =>
  Buffer.from(protobuf.Writer.create().uint32(tag).bytes(Buffer.concat(parts)).finish())
/** A command may be encoded already. */
const batchOf = (commands: readonly object[]): Buffer =>
  Buffer.concat([
    ...commands.map(command => field(0x0a, command instanceof Uint8Array ? command : encoded(command))),
    codecOf<object>('tikvpb.BatchCommandsRequest').encode({ requestIds: commands.map((_command, at) => BigInt(at)) }),
  ])

/** It has a backlog, and leads region 7. */
const admissionOf = (enqueue: (request: WaitingRequest) => void, overloadedKeyspace = -1): EarlyAdmission => ({
  isBacklogged: () => true,
  leads: regionId => regionId === 7,
  redirect: () => 0,
  isOld: () => false,
  isOverloaded: ({ share }) => share === overloadedKeyspace,
  report: () => undefined,
  enqueue: (request, isScan) => {
    enqueue(request)
    return { share: request.keyspace, priority: request.priority, isScan }
  },
})

interface Outcome {
  readonly waited: WaitingRequest[]
  /** For each put that reached the store: whether it had been admitted. */
  readonly puts: unknown[]
  readonly responses: BatchedResponse[]
}

/** Sends a batch to a store with a backlog. Its commands leave the queue when all have been read. */
async function send(
  t: Test,
  commands: readonly object[],
  decide: (request: WaitingRequest) => void,
  options: Partial<StoreGrpcOptions> & { overloadedKeyspace?: number } = {},
): Promise<Outcome> {
  const outcome: Outcome = { waited: [], puts: [], responses: [] }
  const RawPut: RpcHandler<'RawPut'> = (_request, respond, { hints }) => {
    outcome.puts.push(hints?.isAdmitted)
    respond(ok({}))
  }
  const enqueue = (request: WaitingRequest): void => {
    outcome.waited.push(request)
    setImmediate(decide, request)
  }
  const server = storeServices({
    env: testEnv().env,
    handlers: { RawPut },
    admission: admissionOf(enqueue, options.overloadedKeyspace),
    storeId: () => storeId(1),
    clusterId: () => 5n,
    destroyRange: () => Promise.resolve(),
    ...options,
  })
  const client = new RawGrpc(t, await listen(t, server))
  for (const message of (await client.call('/tikvpb.Tikv/BatchCommands', framed(batchOf(commands)))).messages) {
    const { requestIds, responses } = codecOf<BatchCommandsResponse>('tikvpb.BatchCommandsResponse').decode(message)
    for (const [at, id] of requestIds.entries()) outcome.responses[Number(id)] = responses[at]!
  }
  return outcome
}

const refuse = (request: WaitingRequest): void => request.refuse({ ok: false, error: busy })
const admit = (request: WaitingRequest): void => request.run()

t.test('each kind of command waits in its keyspace, and its refusal has its own kind', async t => {
  const commands = Object.entries(queued).map(([name, command]) => ({ [name]: command }))
  const { waited, puts, responses } = await send(t, commands, refuse)
  t.same(puts, [])
  for (const [at, name] of (Object.keys(queued) as (keyof typeof queued)[]).entries()) {
    const { keyspace, writes, startMs, timeoutMs } = waited[at]!
    const expected = [5, /Put|Delete|Prewrite/.test(name), name.startsWith('Raw') ? 0 : 1_234, 30_000]
    t.same([keyspace, writes, startMs, timeoutMs], expected, name)
    t.match(responses[at]?.[name]?.regionError?.serverIsBusy, { backoffMs: 250n, estimatedWaitMs: 300 }, name)
  }
})

t.test('a store that has not started redirects each kind of command', async t => {
  const settings = { workers: 1, tasksMax: 1, taskMemoryBytesMax: 1 << 20, cacheBytes: 0 }
  const coprocessor = new CoprocessorService({ env: testEnv().env, settings, reads: () => undefined })
  t.teardown(() => coprocessor.close())
  const ranges = [{ startKey: rawKey }]
  const commands = Object.entries({ ...queued, RawBatchScan: { context, ranges, eachLimit: 1 }, ScanLock: { context } })
  const { handlers } = new RpcEndpoint(servedBy('store'))
  const batch = commands.map(([name, command]) => ({ [name]: command }))
  const { responses } = await send(t, batch, admit, { handlers, coprocessor })
  for (const [at, [name]] of commands.entries())
    t.match(responses[at], { [name]: { regionError: { notLeader: { regionId: 7n, leader: undefined } } } }, name)
})

t.test('an admitted command runs once, without a second wait, and is still checked', async t => {
  const misdirected = { RawPut: { ...put.RawPut, context: { ...context, peer: { id: 8n, storeId: 2n } } } }
  const { waited, puts, responses } = await send(t, [put, misdirected], admit)
  t.same([waited.length, puts], [2, [true]])
  t.same(
    responses.map(({ RawPut }) => RawPut?.regionError?.storeNotMatch?.requestStoreId),
    [undefined, 2n],
  )
})

t.test('commits, locks, misrouted commands and those without a single share are not queued here', async t => {
  const commands = [
    { Commit: { context, keys: [key], startVersion: 5n, commitVersion: 6n } },
    { RawPut: { ...put.RawPut, value: Buffer.alloc(1 << 20) } },
    { RawPut: { ...put.RawPut, context: { ...context, regionId: 9n } } },
    { PessimisticLock: queued.Prewrite },
    { Coprocessor: { ...queued.Coprocessor, tasks: [{ regionId: 9n }] } },
    { RawGet: { key: rawKey } },
  ]
  const { waited, puts, responses } = await send(t, commands, refuse)
  t.same([waited.length, puts, responses.filter(({ cmd }) => cmd !== undefined).length], [0, [false, false], 6])
})

t.test('a replica read waits on a follower, and a command keeps its hints', async t => {
  const commands = [
    { regionId: 9n, replicaRead: true },
    { priority: 1 },
    { isRetryRequest: true },
    { busyThresholdMs: 70 },
  ].map(fields => ({
    Get: { ...queued.Get, context: { ...context, ...fields } },
  }))
  const { waited } = await send(t, commands, refuse)
  t.match(
    waited.map(({ hints }) => hints!.read(false)),
    [{ isRetry: false }, { urgency: 'low' }, { isRetry: true }, { busyThresholdMs: 70 }],
  )
})

t.test(
  'an overloaded keyspace has the excess of each kind refused on arrival, and the rest of the message is served',
  async t => {
    for (const name of Object.keys(queued) as (keyof typeof queued)[]) {
      const flood = Array<object>(40).fill({ [name]: queued[name] })
      const { waited, puts, responses } = await send(
        t,
        [...flood, put],
        request => (request.keyspace === 5 ? refuse : admit)(request),
        { overloadedKeyspace: 5 },
      )
      const early = responses.filter(response => response[name]?.regionError?.serverIsBusy?.estimatedWaitMs === 250)
      t.strictSame([waited.length, early.length, puts], [17, 24, [true]], name)
    }
  },
)

t.test('a misrouted command reaches the store, also directly after refused ones of its kind', async t => {
  const misrouted = [9n, 7n + (1n << 7n), 7n + (1n << 32n)].map(regionId => ({
    RawPut: { ...put.RawPut, context: { ...context, regionId } },
  }))
  const { puts } = await send(t, [...Array<object>(20).fill(put), ...misrouted], refuse, { overloadedKeyspace: 0 })
  t.strictSame(puts, [false, false, false])
})

t.test('a command that a later field replaces is neither refused nor queued as what it seems to be', async t => {
  const commit = encoded({ Commit: { context, keys: [key], startVersion: 5n, commitVersion: 6n } })
  // If the unknown fixed32 were skipped as a varint, its other bytes would begin a field that covers the second context.
  const get = codecOf<object>('kvrpcpb.GetRequest')
  const second = get.encode({ context: { ...context, regionId: 9n } })
  const fixed32 = Uint8Array.of(0x7d, 0, 0x7a, 1 + second.length, 0)
  const commands = [
    Buffer.concat([encoded({ RawGet: queued.RawGet }), commit]),
    field(0x0a, get.encode(queued.Get), fixed32, second),
  ]
  const flood = Array<object>(20).fill({ RawGet: queued.RawGet })
  const { waited, responses } = await send(t, [...flood, ...commands], admit, { overloadedKeyspace: 5 })
  t.same(
    responses.slice(flood.length).map(({ cmd }) => cmd),
    ['Commit', 'Get'],
  )
  t.equal(waited.length, 16, 'only those of the flood')
})

t.test('a truncated or damaged command gets one response, and does not end its stream', async t => {
  const commands = Object.entries(queued).flatMap(([name, command]) => {
    const whole = encoded({ [name]: command })
    return [...whole.keys()].flatMap(at => [whole.subarray(0, at), whole.with(at, 0xff), whole.with(at, 0)])
  })
  const { responses } = await send(t, commands, admit)
  t.equal(Object.keys(responses).length, commands.length)
})

t.test('an admitted write that a busy store has refused is not repeated after its stream has ended', async t => {
  const call = { isEnded: false }
  const hints = Object.assign(new CommandHints(), { isAdmitted: true })
  let attempts = 0
  const RawPut: RpcHandler<'RawPut'> = (_request, respond) => {
    call.isEnded = true
    respond(attempts++ === 0 ? err({ kind: 'ServerIsBusy', reason: 'a burst', backoffMs: 1 }) : ok({}))
  }
  const options = { env: testEnv().env, handlers: { RawPut }, storeId: () => storeId(1), clusterId: () => 0n }
  const caller = { remote: 'a', arrivedAtMs: 0, bytes: 1, call, hints } as unknown as Caller
  await t.rejects(new StoreCalls(options).send('RawPut', {} as never, caller))
  t.equal(attempts, 1)
})

t.test('waiting commands count against the memory for requests', async t => {
  const memory = { requestBytesMax: 64 << 10, responseBytesMax: 64 << 20 }
  const { puts } = await send(t, Array<object>(100).fill(put), admit, { memory })
  t.equal(puts.length, 100, 'those that do not fit are held')
  const { waited } = openStream(100, new RunningRequests(memory.requestBytesMax))
  t.ok(waited.length > 0 && waited.length < 16, `${waited.length} are in the admission queue`)
})

t.test('a flood leaves held memory to another lane, until both have about the same', async t => {
  const running = new RunningRequests(256 << 20)
  const block = 64 << 10
  const flood = { remote: 'a', bytes: 0 }
  const other = { remote: 'b', bytes: 0 }
  const fill = (lane: typeof flood): void => {
    while (!running.isFullFor(lane.bytes) && running.hold(lane, block)) lane.bytes += block
  }
  fill(flood)
  fill(other)
  t.ok(flood.bytes > 100 << 20 && other.bytes > 10 << 20, `${flood.bytes} and ${other.bytes} bytes`)
  for (let served = 0; served < 1_000; served++) {
    running.releaseHeld(flood, block)
    flood.bytes -= block
    fill(flood)
    fill(other)
  }
  t.ok(other.bytes > 0.9 * flood.bytes, `then ${flood.bytes} and ${other.bytes}`)
  t.ok(running.heldFraction < 15 / 16, 'no stream is paused')
})

/** Sends that many puts. None leaves the queue. */
function openStream(
  count: number,
  running: RunningRequests,
  identity?: object,
): { waited: WaitingRequest[]; ran: unknown[]; end: () => void } {
  const waited: WaitingRequest[] = []
  const ran: unknown[] = []
  const ignore = (): void => {}
  const receivers: MessageReceiver[] = []
  const stream = {
    ...{ remote: 'a', identity, isEnded: false, release: ignore, setPaused: ignore, retain: ignore, claim: ignore },
    receive: (receiver: MessageReceiver) => receivers.push(receiver),
  }
  const ports = { admission: admissionOf(request => waited.push(request)), running, v1Keyspace: undefined }
  const fastPath = { run: (bytes: unknown) => ran.push(bytes) }
  batchCommands(testEnv().env, {} as never, fastPath as never, ports).serve(stream as unknown as MessageStream)
  receivers[0]!.onMessage(batchOf(Array<object>(count).fill(put)))
  const end = (): void => {
    stream.isEnded = true
    receivers[0]!.onClose()
  }
  return { waited, ran, end }
}

t.test('the waiting commands of a stream that has ended do not run, and free their memory', async t => {
  const running = new RunningRequests(64 << 10)
  const { waited, ran, end } = openStream(100, running)
  t.ok(running.heldFraction > 0.5)
  end()
  waited.forEach(admit)
  t.strictSame([ran.length, running.heldFraction], [0, 0])
})

t.test("a tenant's commands wait only in its own keyspaces", async t => {
  const waitedWith = (keyspace: number): number =>
    openStream(1, new RunningRequests(1 << 20), { allows: () => false, tenant: { keyspaces: new Set([keyspace]) } })
      .waited.length
  t.strictSame([waitedWith(0), waitedWith(5)], [1, 0])
})

t.test(
  'after its call has ended, a request that a busy store has refused is repeated only if it finishes a transaction',
  async t => {
    for (const name of ['RawPut', 'KvCommit'] as const) {
      const call = { isEnded: false }
      let attempts = 0
      const handler = (_request: object, respond: (result: never) => void): void => {
        call.isEnded = true
        respond((attempts++ === 0 ? err({ kind: 'ServerIsBusy', reason: 'a burst', backoffMs: 1 }) : ok({})) as never)
      }
      const options = {
        env: testEnv().env,
        handlers: { [name]: handler },
        storeId: () => storeId(1),
        clusterId: () => 0n,
      }
      const caller = { remote: 'a', arrivedAtMs: 0, bytes: 1, call } as Caller
      const [outcome] = await Promise.allSettled([new StoreCalls(options).send(name, {} as never, caller)])
      t.same([outcome.status, attempts], name === 'RawPut' ? ['rejected', 1] : ['fulfilled', 2], name)
    }
  },
)
