/** Region errors and refusals of a BatchCommands stream: that they are cheap, and that they stay right. In virtual time. */
import t from 'tap'
import type { Region } from '../../src/common/cluster/region.js'
import type { RegionError } from '../../src/common/errors.js'
import { storeId, type PeerId, type RegionId } from '../../src/common/ids.js'
import { err, ok } from '../../src/common/result.js'
import { Identity } from '../../src/common/roles.js'
import type { EncodedHandler, MessageReceiver, MessageStream } from '../../src/gateway/grpc/call.js'
import type { MethodTable } from '../../src/gateway/grpc/method-table.js'
import { V1Keys } from '../../src/gateway/keys/v1-keys.js'
import { ExpiredDeadlines } from '../../src/gateway/kv/expired-deadlines.js'
import { StoreCalls } from '../../src/gateway/kv/store-calls.js'
import { addTikvService, type TikvServiceOptions } from '../../src/gateway/kv/tikv-service.js'
import type { BatchCommandsResponse, BatchedResponse } from '../../src/kvproto/generated/tikvpb.js'
import { codecOf } from '../../src/kvproto/proto-codec.js'
import { engineKeyOf } from '../../src/rawkv/codec.js'
import { RequestAdmission } from '../../src/server/requests/request-admission.js'
import type { RpcHandler } from '../../src/transport/api.js'
import type { RpcName } from '../../src/wire/messages.js'
import { Machine } from '../sim/loads/machine.js'

const regionId = 7 as RegionId
const key = Buffer.from('x\0\0\0k')
const rawKey = Buffer.from('r\0\0\0k')
const usualContext = { regionId: 7n, regionEpoch: { version: 3n }, peer: { id: 8n, storeId: 1n }, apiVersion: 2 }
const commandsOf = (context: object = usualContext) => ({
  RawGet: { context, key: rawKey },
  RawPut: { context, key: rawKey, value: key },
  Get: { context, key, version: 5n },
  BatchGet: { context, keys: [key], version: 5n },
  Prewrite: { context, mutations: [{ key, value: key }], primaryLock: key, startVersion: 5n << 18n },
  Commit: { context, keys: [key], startVersion: 5n, commitVersion: 6n },
  // These two have no fast path.
  RawDelete: { context, key: rawKey },
  RawBatchGet: { context, keys: [rawKey] },
})
type Name = keyof ReturnType<typeof commandsOf>
const names = Object.keys(commandsOf()) as Name[]
const notLeader = (peerId: number): RegionError => ({
  kind: 'NotLeader',
  regionId,
  leader: { peerId: peerId as PeerId, storeId: storeId(2), role: 'voter' },
})

/** One stream to a store whose handlers take 1 ms, and return `error`. */
class Stream extends Machine {
  error: RegionError | undefined
  handled = 0
  readonly deadlines = new ExpiredDeadlines(this.env.clock)
  /** The leader that the store follows, if `error` names none. */
  leaderId = 0
  /** The requests that the general path has sent. */
  general = 0
  readonly #responses: BatchedResponse[] = []
  #receiver!: MessageReceiver
  #sent = 0

  constructor(more: Partial<TikvServiceOptions> = {}) {
    super('region errors', 'store')
    const { env, deadlines } = this
    const redirect = (): number => (this.error?.kind === 'NotLeader' ? (this.error.leader?.peerId ?? 0) : this.leaderId)
    const admission = new RequestAdmission(env, { leads: () => this.error === undefined, redirect, startsCold: true })
    const handler: RpcHandler<RpcName> = (_request, respond) => {
      this.handled++
      this.node.charge(1)
      respond(this.error ? err(this.error) : ok({ errors: [], minCommitTs: 0n, onePcCommitTs: 0n } as never))
    }
    const served = ['RawGet', 'RawPut', 'RawDelete', 'RawBatchGet', 'KvGet', 'KvPrewrite', 'KvCommit'] as const
    const handlers = Object.fromEntries(served.map(name => [name, admission.admitted(name, handler)]))
    const ids = { storeId: () => storeId(1), clusterId: () => 5n }
    const options = { env, admission, deadlines, handlers, ...ids, destroyRange: () => Promise.resolve(), ...more }
    const calls = new StoreCalls(options)
    const send = calls.send.bind(calls)
    calls.send = (...args) => {
      this.general++
      return send(...args)
    }
    const ignore = (): void => {}
    const stream = {
      ...{ remote: 'a:1', isEnded: false, release: ignore, retain: ignore, setPaused: ignore },
      claim: () => ({ bytes: 0, reach: () => true, end: ignore }),
      defer: (run: () => void) => env.defer(run),
      receive: (receiver: MessageReceiver) => (this.#receiver = receiver),
      writeNow: (message: Uint8Array) => {
        const { requestIds, responses } = codecOf<BatchCommandsResponse>('tikvpb.BatchCommandsResponse').decode(message)
        for (const [at, id] of requestIds.entries()) this.#responses[Number(id)] = responses[at]!
        return true
      },
    }
    const add = (_service: string, _unary: object, streams: { BatchCommands: EncodedHandler }): void => {
      streams.BatchCommands.serve(stream as unknown as MessageStream)
    }
    addTikvService({ add } as unknown as MethodTable, calls, options, 256 << 20)
  }

  #post(atMs: number, requests: readonly object[]): void {
    const requestIds = requests.map(() => BigInt(this.#sent++))
    const message = codecOf<object>('tikvpb.BatchCommandsRequest').encode({ requests, requestIds })
    this.env.post(atMs, () => this.#receiver.onMessage(message))
  }

  /** @returns the command's region error */
  async send(name: Name, context?: object) {
    const id = this.#sent
    this.#post(0, [{ [name]: commandsOf(context)[name] }])
    for (let step = 0; step < 10 && this.#responses[id] === undefined; step++) {
      this.run(5)
      await new Promise(setImmediate)
    }
    return this.#responses[id]![name]!.regionError
  }

  get unanswered(): number {
    return this.#sent - Object.keys(this.#responses).length
  }

  burst(atMs: number, commands: number): void {
    this.#post(atMs, Array(commands).fill({ RawGet: commandsOf().RawGet }))
  }

  /** Sends four times the capacity for that long. @returns the responses of the last second */
  flood(name: Name, ms: number): BatchedResponse[] {
    for (let atMs = 0; atMs < ms; atMs += 10) this.#post(atMs, Array(40).fill({ [name]: commandsOf()[name] }))
    this.run(ms + 500)
    return this.#responses.slice(this.#sent - 4_000)
  }
}

t.test('a repeated NotLeader needs no handler, and follows the leader at once', async t => {
  const stream = new Stream()
  for (const leaderId of [9, 10]) {
    stream.error = notLeader(leaderId)
    stream.handled = 0
    for (const name of [...names, ...names])
      t.equal((await stream.send(name))?.notLeader?.leader?.id, BigInt(leaderId), name)
    t.equal(stream.handled, names.length)
  }
  const otherStore = { ...usualContext, peer: { id: 8n, storeId: 2n } }
  t.ok((await stream.send('RawGet', otherStore))?.storeNotMatch, 'another context is checked')
  stream.error = undefined
  t.equal(await stream.send('RawGet'), undefined, 'the store leads')
})

// A follower passes on the NotLeader of a former leader, from which it has requested a read index.
t.test("a replica read's NotLeader is not repeated", async t => {
  const stream = new Stream()
  for (const mode of [{ replicaRead: true }, { staleRead: true }])
    for (const name of ['Get', 'BatchGet', 'RawBatchGet'] as const) {
      const context = { ...usualContext, ...mode }
      stream.error = notLeader((stream.leaderId = 9))
      t.ok((await stream.send(name, context))?.notLeader)
      stream.error = { kind: 'ReadIndexNotReady', regionId, reason: 'the handler has run' }
      t.ok((await stream.send(name, context))?.readIndexNotReady, name)
    }
})

t.test('delayed refusals are sent after 5 s, however many are due in one long iteration', async t => {
  const stream = new Stream()
  const { env, node } = stream
  for (let atMs = 0; atMs < 5_000; atMs += 50) stream.burst(atMs, 200)
  stream.run(4_500)
  stream.deadlines.onHealthCheck({ remote: 'a:9' })
  stream.burst(0, 8_000)
  const keepBusy = (): void => {
    node.charge(200)
    env.setTimer(0, keepBusy)
  }
  stream.run(4_000)
  t.ok(stream.unanswered >= 7_000, `${stream.unanswered} are delayed`)
  env.post(0, keepBusy)
  stream.run(2_000)
  t.equal(stream.unanswered, 0)
})

t.test('a health check counts for 3 s, for its own host and certificate', async t => {
  const deadlines = new ExpiredDeadlines({ ...new Stream().env.clock, monotonicMs: () => 0 })
  const clientOf = (remote: string, name: string) => ({ remote, identity: new Identity(name, 'read-only', () => {}) })
  deadlines.onHealthCheck(clientOf('a:9', 'shop'))
  t.ok(deadlines.has(clientOf('a:1', 'shop'), 2_900))
  t.notOk(deadlines.has(clientOf('a:1', 'shop'), 3_100))
  t.notOk(deadlines.has(clientOf('b:1', 'shop'), 0))
  t.notOk(deadlines.has(clientOf('a:1', 'bank'), 0), 'another client behind the same NAT')
})

for (const v1Keys of [undefined, new V1Keys('1')]) {
  t.test(`the fast path encodes region errors as the general path does, in view ${v1Keys ? 1 : 2}`, async t => {
    const stream = new Stream({ v1Keys })
    const context = { ...usualContext, apiVersion: v1Keys ? 0 : 2 }
    const bound = engineKeyOf(v1Keys?.raw(rawKey) ?? rawKey)
    const regionAt = (version: number): Region => ({
      regionId,
      startKey: bound,
      endKey: Buffer.of(),
      epoch: { confVer: 1, version },
      peers: [],
    })
    const errors: RegionError[] = [
      { kind: 'NotLeader', regionId, leader: undefined },
      notLeader(9),
      notLeader(10),
      { kind: 'EpochNotMatch', currentRegions: [regionAt(4)] },
      { kind: 'EpochNotMatch', currentRegions: [regionAt(5)] },
      { kind: 'RegionNotFound', regionId },
      { kind: 'RegionNotInitialized', regionId },
      { kind: 'MismatchPeerId', requestPeerId: 8, storePeerId: 11 },
      { kind: 'KeyNotInRegion', regionId, key: bound, startKey: bound, endKey: Buffer.of() },
      { kind: 'DiskFull', storeIds: [storeId(1)], reason: 'full' },
    ]
    for (const error of errors) {
      stream.error = error
      const expected = await stream.send('RawDelete', context)
      stream.general = 0
      for (const name of [...names.slice(0, -2), 'RawGet'] as const)
        t.same(await stream.send(name, context), expected, `${error.kind}, ${name}`)
      t.equal(stream.general, 0)
    }
  })
}

t.test('only with server.grpc-fail-on-overload does an overload fail calls, also just after a start', async t => {
  const kindsOf = (name: Name, failsOnOverload: boolean, ms = 3_000): string[] => {
    const kinds = new Stream({ failsOnOverload }).flood(name, ms).map(response => {
      const { regionError, error } = response[name] as NonNullable<BatchedResponse['RawPut']>
      if (regionError?.serverIsBusy !== undefined) return 'busy'
      return /overloaded and did not run/.test(regionError?.message ?? String(error)) ? 'failed' : 'served'
    })
    return [...new Set(kinds)].sort()
  }
  t.same(kindsOf('RawGet', true), ['failed', 'served'])
  t.same(kindsOf('RawPut', true), ['failed', 'served'])
  t.same(kindsOf('Prewrite', true), ['busy', 'served'], 'its transaction may hold locks')
  t.same(kindsOf('RawPut', false, 6_000), ['busy', 'served'])
})
