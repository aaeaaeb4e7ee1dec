// The gateway's side of the change feed, over HTTP/2, on a scripted change stream.
import t, { type Test } from 'tap'
import { emptyBytes } from '../../../src/common/encoding/bytes.js'
import { encodeBytes } from '../../../src/common/encoding/memcomparable.js'
import type { ServerError } from '../../../src/common/errors.js'
import { peerId, regionId, storeId, ts } from '../../../src/common/ids.js'
import { KeyCodec } from '../../../src/common/keys/key-codec.js'
import { defaultFeedLimits, FeedConsumers, type FeedLimits } from '../../../src/gateway/cdc/feed-consumers.js'
import { responseBytesMax } from '../../../src/gateway/cdc/feed-output.js'
import { addFeedService, type FeedServiceOptions } from '../../../src/gateway/cdc/feed-service.js'
import { KvAPI, LogType, OpType } from '../../../src/kvproto/generated/cdcpb.js'
import { Status } from '../../../src/gateway/grpc/call.js'
import { GrpcServer } from '../../../src/gateway/grpc/grpc-server.js'
import { V1Keys } from '../../../src/gateway/keys/v1-keys.js'
import type {
  ChangeConsumer,
  ChangeSession,
  ChangeStream,
  CommittedChange,
  StreamError,
  SubscribeRequest,
  Subscription,
} from '../../../src/txn/stream/api.js'
import { framed, listen, RawGrpc, testEnv, until } from '../raw-grpc.js'
import { bytes, FeedClient, multiplexed, text, type FeedRequest } from './feed-client.js'

type Scripted = Subscription<unknown> & { readonly request: SubscribeRequest }

class ScriptedSession implements ChangeSession<unknown> {
  readonly open = new Set<Scripted>()
  isPaused = false

  constructor(readonly consumer: ChangeConsumer<unknown>) {}

  subscribe(request: SubscribeRequest, tag: unknown): Scripted {
    const subscription = { tag, request, regionId: request.regionId, close: () => void this.open.delete(subscription) }
    this.open.add(subscription)
    return subscription
  }
  pause(): void {
    this.isPaused = true
  }
  resume(): void {
    this.isPaused = false
  }
  close(): void {
    this.open.clear()
  }
}

const clusterId = 7n
const header = { clusterId, ticdcVersion: '8.5.1' }
const java = { ticdcVersion: '5.0.0' }
const v1 = new V1Keys('1')
const regions = (count: number, first = 1) => Array.from({ length: count }, (_, at) => BigInt(first + at))

const change = (key: string, more: Partial<CommittedChange> = {}): CommittedChange => ({
  engineKey: KeyCodec.v1.toEngine(bytes(key)),
  startTs: ts(10n),
  commitTs: ts(11n),
  isDelete: false,
  value: bytes('new'),
  oldValue: undefined,
  txnSource: 0n,
  ...more,
})

async function start(t: Test, view: Partial<FeedServiceOptions> = { v1Keys: v1 }, limits: Partial<FeedLimits> = {}) {
  const { env, errors } = testEnv()
  const warnings: unknown[] = []
  const log: typeof env.log = (level, event, fields) => {
    if (level === 'warn') warnings.push({ event, ...fields })
    env.log(level, event, fields)
  }
  const sessions: ScriptedSession[] = []
  const open = (_name: string, _kind: string, consumer: ChangeConsumer<unknown>): ScriptedSession =>
    sessions[sessions.push(new ScriptedSession(consumer)) - 1]!
  const consumers = new FeedConsumers({ ...defaultFeedLimits, ...limits })
  const server = new GrpcServer(env)
  const source = { changes: () => ({ open }) as unknown as ChangeStream, consumers }
  addFeedService(server, { env: { ...env, log }, clusterId: () => clusterId, ...view }, source)
  const address = await listen(t, server)
  /** Opens a stream, and waits until the store has its subscriptions. */
  const subscribe = async (
    requests: readonly FeedRequest[],
    headers?: Record<string, string>,
    grpc = new RawGrpc(t, address),
  ) => {
    const client = new FeedClient(grpc, headers)
    const at = sessions.length
    client.send(...requests)
    await until(() => sessions[at]?.open.size === requests.length)
    const session = sessions[at]!
    return { client, session, consumer: session.consumer, all: [...session.open] }
  }
  return { dial: () => new RawGrpc(t, address), subscribe, sessions, consumers, server, errors, warnings }
}

t.test('a stream that breaks its order ends the call, but a consumer may subscribe again from anywhere', async t => {
  const { subscribe, errors } = await start(t)
  const request = { header, regionId: 5n, requestId: 9n, checkpointTs: 8n, register: {} }
  for (const [fault, reason] of [
    ['row', /no row is sent at or below a resolved timestamp/],
    ['timestamp', /a resolved timestamp never goes back/],
  ] as const) {
    const { client, consumer, session, all } = await subscribe([request], multiplexed)
    consumer.onResolved(ts(20n), all)
    await client.untilResolved(20n)
    client.send({ header, regionId: 5n, requestId: 9n, deregister: {} }, request)
    await until(() => session.open.size === 1 && !session.open.has(all[0]!))
    const again = [...session.open]
    consumer.onChanges(again[0]!, [change('a')])
    consumer.onResolved(ts(11n), again)
    await until(() => client.batches.length === 2)
    t.same(errors, [])
    if (fault === 'row') consumer.onChanges(again[0]!, [change('b')])
    else consumer.onResolved(ts(10n), again)
    t.equal((await client.untilEnded()).code, Status.INTERNAL)
    t.same([client.responses.length, session.open.size], [3, 0], 'nothing more was sent')
    t.match(errors.splice(0), [['gateway.call-failed', { reason }]])
  }
})

t.test('rows come in the order of the stream, before the timestamp that resolves them', async t => {
  const { subscribe } = await start(t)
  const request = { header, regionId: 5n, requestId: 9n, regionEpoch: { version: 3n }, checkpointTs: 8n, register: {} }
  const { client, consumer, all } = await subscribe([{ ...request, kvApi: KvAPI.TxnKV }], multiplexed)
  t.match(all[0]!.request, { regionId: 5, version: 3, checkpointTs: 8n, wantsOldValues: true })
  consumer.onChanges(all[0]!, [change('a', { oldValue: bytes('old') })])
  consumer.onCaughtUp(all[0]!)
  consumer.onChanges(all[0]!, [change('b', { isDelete: true, value: emptyBytes, txnSource: 1n })])
  consumer.onResolved(ts(11n), all)
  await client.untilResolved(11n)
  const [first, last] = client.responses
  t.match(first!.events, [{ regionId: 5n, requestId: 9n }])
  t.same(
    first!.events[0]!.entries!.entries.map(row => [
      [row.type, row.opType, row.startTs, row.commitTs, row.txnSource],
      [row.key, row.value, row.oldValue].map(text),
    ]),
    [
      [
        [LogType.COMMITTED, OpType.PUT, 10n, 11n, 0n],
        ['a', 'new', 'old'],
      ],
      [
        [LogType.INITIALIZED, 0, 0n, 0n, 0n],
        ['', '', ''],
      ],
      [
        [LogType.COMMITTED, OpType.DELETE, 10n, 11n, 1n],
        ['b', '', ''],
      ],
    ],
  )
  t.match(last!.resolvedTs, { regions: [5n], ts: 11n, requestId: 9n })
})

t.test("txn_source drops backfills always, and TiCDC's own writes with filter_loop", async t => {
  const { subscribe } = await start(t)
  for (const filterLoop of [false, true]) {
    const { client, consumer, all } = await subscribe([{ header, regionId: 1n, filterLoop }])
    const sources = [0n, 1n, 255n, 256n, 257n, 1n << 16n, 1n << 63n]
    consumer.onChanges(
      all[0]!,
      sources.map(txnSource => change('a', { txnSource })),
    )
    consumer.onResolved(ts(11n), all)
    await client.untilResolved(11n)
    t.same(
      client.rows.map(row => row.txnSource),
      filterLoop ? [0n] : [0n, 1n, 255n],
    )
  }
})

t.test('the bounds of a request are decoded, and those of a Java client are not widened', async t => {
  const { subscribe } = await start(t)
  const start1 = bytes('t\x80\0\0\0\0\0\0\xfd_r')
  const end1 = bytes('t\x80\0\0\0\0\0\0\xfd_s')
  const table = KeyCodec.v1.engineRange(start1, end1)
  const cases = [
    [{ header, startKey: encodeBytes(start1), endKey: encodeBytes(end1) }, table],
    [{ header: java, startKey: encodeBytes(start1), endKey: encodeBytes(end1) }, table],
    [{ header: java, startKey: start1, endKey: end1 }, table],
    [
      { header: java, startKey: start1 },
      { start: table.start, end: KeyCodec.v1.space.end },
    ],
    [{ header }, KeyCodec.v1.space],
    [{ header, startKey: start1, endKey: end1 }, KeyCodec.v1.space],
    [
      { header: java, startKey: end1, endKey: start1 },
      { start: table.end, end: table.end },
    ],
  ] as const
  for (const [request, range] of cases) {
    const { start: from, end: to } = (await subscribe([{ ...request, regionId: 1n }])).all[0]!.request
    t.same([text(from), text(to)], [text(range.start), text(range.end)])
  }
})

t.test('the V2 view has prefixed keys, and never those of the V1 view', async t => {
  const { subscribe } = await start(t, { hiddenKeys: () => v1 })
  const inside = { startKey: encodeBytes(bytes('x\xff\xff\xfe')), endKey: encodeBytes(bytes('x\xff\xff\xff')) }
  const { client, consumer, all } = await subscribe([
    { header, regionId: 1n },
    { header, regionId: 2n, ...inside },
  ])
  t.same(all[1]!.request.start, all[1]!.request.end)
  const keys = ['tb', 'x\0\0\0a', 'x\xff\xff\xffz']
  consumer.onChanges(all[0]!, [
    change('hidden'),
    ...keys.map(key => change('', { engineKey: encodeBytes(bytes(key)) })),
  ])
  consumer.onResolved(ts(11n), all)
  await client.untilResolved(11n)
  t.same(
    client.rows.map(row => text(row.key)),
    keys,
  )
})

t.test('each kind of consumer gets resolved timestamps in its form', async t => {
  const { subscribe } = await start(t)
  const resolve = async (...args: Parameters<typeof subscribe>) => {
    const { client, consumer, all } = await subscribe(...args)
    consumer.onResolved(ts(20n), all)
    const events = () => client.events.map(event => `${event.requestId}: ${event.regionId} at ${event.resolvedTs}`)
    await until(() => client.batches.flatMap(batch => batch.regions).length + events().length === all.length)
    return [...client.batches.map(batch => `${batch.requestId}: [${batch.regions.join()}]`), ...events()]
  }
  const three = (ticdcVersion: string, last = 3n) =>
    [
      [1n, 7n],
      [2n, 7n],
      [last, 8n],
    ].map(([id, requestId]) => ({ header: { clusterId, ticdcVersion }, regionId: id, requestId }))
  t.same(await resolve(three('8.5.1'), multiplexed), ['7: [1,2]', '8: [3]'])
  t.same(await resolve(three('8.5.1-alpha'), {}), ['0: [1,2,3]'])
  t.same(await resolve(three('4.0.8')), ['0: [1,2,3]'])
  t.same(await resolve(three('4.0.8', 1n)), ['7: [1,2]', '8: [1]'], 'one region twice needs request ids')
  for (const version of ['4.0.7', '', 'nightly'])
    t.same(await resolve(three(version)), ['7: 1 at 20', '7: 2 at 20', '8: 3 at 20'])
})

t.test('deregister ends one subscription or a whole request, with its waiting timestamp', async t => {
  const { subscribe, consumers } = await start(t)
  const requests = [1n, 2n].flatMap(requestId => regions(3).map(id => ({ header, requestId, regionId: id })))
  const { client, session } = await subscribe(requests, multiplexed)
  client.send(
    { requestId: 1n, regionId: 2n, deregister: {} },
    { requestId: 99n, deregister: {} },
    { requestId: 1n, regionId: 9n, notifyTxnStatus: {} },
    { requestId: 2n, deregister: {} },
  )
  await until(() => session.open.size === 2)
  t.same(
    [...session.open].map(one => one.regionId),
    [1, 3],
  )
  client.send(requests[1]!)
  await until(() => session.open.size === 3)
  client.stream.end()
  t.equal((await client.untilEnded()).code, Status.OK)
  t.same([client.responses, session.open.size, consumers.subscriptions.total], [[], 0, 0])
  t.match(consumers.metrics(), { cdc_streams: 0, cdc_unread_bytes: 0 })
})

t.test('invalid requests get their error, and the stream goes on', async t => {
  const { subscribe, dial, errors } = await start(t)
  const { client, session } = await subscribe([{ header, regionId: 1n }])
  client.send(
    { header, regionId: 1n },
    { header: { ...header, clusterId: 8n }, regionId: 2n },
    { header, regionId: 3n, kvApi: KvAPI.RawKV },
    { header, regionId: 4n, kvApi: 9 },
    { header },
    { header, regionId: 1n << 63n },
  )
  await until(() => client.errors.length === 6)
  t.match(client.errors, [
    { regionId: 1n, error: { duplicateRequest: { regionId: 1n } } },
    { regionId: 2n, error: { clusterIdMismatch: { current: 7n, request: 8n } } },
    { error: { compatibility: { requiredVersion: /raw keys have no change feed/ } } },
    { error: { compatibility: { requiredVersion: /kv_api 9 is unknown/ } } },
    { error: { regionNotFound: Object } },
    { error: { regionNotFound: { regionId: 1n << 63n } } },
  ])
  t.equal(session.open.size, 1)
  client.stream.write(framed(Buffer.of(0x0a, 0x7f)))
  t.equal((await client.untilEnded()).code, Status.INVALID_ARGUMENT)
  t.equal(session.open.size, 0)

  const large = new FeedClient(dial())
  large.send({ header, regionId: 1n, startKey: Buffer.alloc(70_000) })
  t.equal((await large.untilEnded()).code, Status.RESOURCE_EXHAUSTED)
  const unknown = new FeedClient(dial(), { features: 'stream-multiplexing, telepathy' })
  t.match(await unknown.untilEnded(), { code: Status.UNIMPLEMENTED, details: /"telepathy" is unknown/ })
  const withTtl = new FeedClient((await start(t, { v1Keys: new V1Keys('1ttl') })).dial())
  withTtl.send({ header, regionId: 1n })
  await until(() => withTtl.errors.length > 0)
  t.match(withTtl.errors[0]!.error!.compatibility!.requiredVersion, /storage.enable-ttl/)
  t.same(errors, [])
})

t.test("the stream's errors are mapped, come last, and free the ids", async t => {
  const { subscribe, warnings, consumers } = await start(t)
  const id = regionId(1)
  const ofRegion = (error: ServerError): StreamError => ({ kind: 'region', error })
  const gap: StreamError = { kind: 'gap', cause: 'safePoint', reason: 'versions were collected' }
  const stops = { compatibility: { requiredVersion: /versions were collected.*CDC:ErrChangefeedUnretryable/ } }
  const leader = { peerId: peerId(4), storeId: storeId(2), role: 'voter' } as const
  const cases: readonly (readonly [StreamError, object])[] = [
    [ofRegion({ kind: 'NotLeader', regionId: id, leader }), { notLeader: { leader: { id: 4n, storeId: 2n } } }],
    [ofRegion({ kind: 'EpochNotMatch', currentRegions: [] }), { epochNotMatch: Object }],
    [ofRegion({ kind: 'RegionNotFound', regionId: id }), { regionNotFound: { regionId: 3n } }],
    [ofRegion({ kind: 'OtherFailure', reason: 'a read failed' }), { regionNotFound: { regionId: 4n } }],
    [ofRegion({ kind: 'ServerIsBusy', reason: 'slow', backoffMs: 1 }), { serverIsBusy: { reason: 'slow' } }],
    [{ kind: 'busy', reason: 'many scans' }, { serverIsBusy: { reason: 'many scans' } }],
    [gap, stops],
    [gap, stops],
  ]
  const requests = regions(cases.length).map(one => ({ header, regionId: one }))
  const { client, session, consumer, all } = await subscribe(requests)
  consumer.onChanges(all[0]!, [change('a')])
  consumer.onResolved(ts(11n), [all[0]!])
  for (const [at, [error]] of cases.entries()) consumer.onError(all[at]!, error)
  await until(() => client.errors.length === cases.length)
  t.match(
    client.errors.map(({ error }) => error),
    cases.map(([, expected]) => expected),
  )
  t.same(
    client.responses.slice(0, 3).map(({ events }) => events[0]?.event),
    ['entries', undefined, 'error'],
  )
  t.match(warnings, [{ event: 'cdc.gap', region: 7n, reason: gap.reason }])
  t.equal(warnings.length, 1)
  t.equal(consumers.metrics()['cdc_errors_total{kind="compatibility"}'], 2)
  client.send(...requests)
  await until(() => session.open.size === cases.length)
})

t.test('a range without a key in its region gets only progress', async t => {
  const { client, session, consumer, all } = await (await start(t)).subscribe([{ header, regionId: 1n }], multiplexed)
  const startKey = KeyCodec.v1.toEngine(bytes('t'))
  const error: ServerError = {
    kind: 'KeyNotInRegion',
    regionId: regionId(1),
    key: emptyBytes,
    startKey,
    endKey: emptyBytes,
  }
  session.open.clear()
  consumer.onError(all[0]!, { kind: 'region', error })
  const [empty] = session.open
  t.equal(empty!.request.isProgressOnly, true)
  consumer.onChanges(empty!, [change('t')])
  consumer.onCaughtUp(empty!)
  consumer.onResolved(ts(20n), [empty!])
  await client.untilResolved(20n)
  t.same(client.rows, [])
})

t.test('an exception ends only its own call', async t => {
  const { subscribe, errors } = await start(t)
  const broken = await subscribe([{ header, regionId: 1n }])
  const other = await subscribe([{ header, regionId: 1n }])
  broken.consumer.onChanges(broken.all[0]!, [change('', { engineKey: bytes('not encoded') })])
  t.equal((await broken.client.untilEnded()).code, Status.INTERNAL)
  t.same([errors.length, broken.session.open.size, other.session.open.size], [1, 0, 1])
})

t.test('a response is at most 1 MiB, and a wider row is sent alone', async t => {
  const { client, consumer, all } = await (await start(t)).subscribe([{ header, regionId: 1n }])
  const sized = (size: number) => change('a', { value: Buffer.alloc(size), oldValue: Buffer.alloc(size) })
  consumer.onChanges(all[0]!, [...Array.from({ length: 7 }, () => sized(100_000)), sized(1 << 20), sized(1)])
  consumer.onResolved(ts(11n), all)
  await client.untilResolved(11n)
  t.same(
    client.responses.map(({ events }) => events[0]?.entries?.entries.length),
    [5, 2, 1, 1, undefined],
  )
  t.same(
    client.sizes.map(size => size > responseBytesMax),
    [false, false, true, false, false],
  )
})

t.test('a consumer with 10,000 subscriptions stops reading, at a bounded cost, and delays no other', async t => {
  const { subscribe, consumers, server, dial } = await start(t)
  const grpc = dial()
  const requests = regions(10_000).map(id => ({ header, regionId: id, requestId: 1n }))
  const { client, session, consumer, all } = await subscribe(requests, multiplexed, grpc)
  t.ok(server.streams.waiting.heldBytes > 10_000 << 10, 'the subscriptions are counted')
  client.stream.pause()
  const wide = change('a', { value: Buffer.alloc(50_000) })
  let sent = 0
  const other = await subscribe([{ header, regionId: 1n }], undefined, grpc)
  for (let round = 1n; round <= 20n; round++) {
    for (; !session.isPaused; sent++) consumer.onChanges(all[sent]!, [wide])
    other.consumer.onResolved(ts(round), other.all)
    await other.client.untilResolved(round)
  }
  t.ok(sent < 30, `${sent} rows were taken`)
  t.ok(server.responses.heldBytes > 0 && server.responses.heldBytes < 1 << 20)
  t.match(consumers.metrics(), { cdc_streams: 2, cdc_streams_paused: 1 })
  client.stream.resume()
  await until(() => !session.isPaused)
  for (let at = 11n; at <= 60n; at++) consumer.onResolved(ts(at), all)
  await client.untilResolved(60n)
  t.equal(client.rows.length, sent)
  t.same(
    client.batches.map(batch => batch.regions.length),
    [10_000],
    'one message has the last timestamp of all',
  )
  client.stream.destroy()
  await until(() => session.open.size === 0 && server.responses.heldBytes === 0)
  t.ok(server.streams.waiting.heldBytes < 2_000)
})

t.test('a stream that is full again after every resume still sends its resolved timestamps', async t => {
  const { subscribe } = await start(t)
  const { client, session, consumer, all } = await subscribe([{ header, regionId: 1n }])
  const wide = change('a', { commitTs: ts(1_000n), value: Buffer.alloc(600_000) })
  let rounds = 0
  const produce = (): void => {
    consumer.onResolved(ts(BigInt(++rounds)), all)
    consumer.onChanges(all[0]!, [wide])
  }
  // The store's session also delivers in a deferred call.
  session.resume = () => {
    session.isPaused = false
    if (rounds < 10) setImmediate(produce)
  }
  produce()
  await client.untilResolved(10n)
  t.ok(client.batches[0]!.ts < 10n, 'a timestamp came before the backlog ended')
})

t.test('the streams of a connection share a limit of unread bytes', async t => {
  const { subscribe, dial } = await start(t, undefined, { connectionBytesMax: 300_000 })
  const grpc = dial()
  const request = [{ header, regionId: 1n }]
  const first = await subscribe(request, undefined, grpc)
  const second = await subscribe(request, undefined, grpc)
  const elsewhere = await subscribe(request)
  first.client.stream.pause()
  first.consumer.onChanges(first.all[0]!, [change('a', { value: Buffer.alloc(400_000) })])
  const late = await subscribe(request, undefined, grpc)
  t.same(
    [first, second, late, elsewhere].map(({ session }) => session.isPaused),
    [true, true, true, false],
  )
  first.client.stream.destroy()
  await until(() => !second.session.isPaused && !late.session.isPaused)
})

t.test('a consumer that does not read its errors cannot send more requests', async t => {
  const { dial, consumers } = await start(t)
  const client = new FeedClient(dial())
  client.stream.pause()
  const refused = (): number => consumers.metrics()['cdc_errors_total{kind="regionNotFound"}'] ?? 0
  client.send(...Array.from({ length: 40_000 }, () => ({ header })))
  await until(() => consumers.metrics()['cdc_unread_bytes']! >= 4 << 20)
  t.ok(refused() < 30_000, `${refused()} were refused`)
  client.stream.resume()
  await until(() => client.responses.length === 40_000)
})

t.test('a client has a share of the streams and of the subscriptions', async t => {
  const { subscribe, dial, sessions } = await start(t, undefined, { streamsMax: 8, subscriptionsMax: 16 })
  const grpc = dial()
  const { client } = await subscribe(
    regions(14).map(id => ({ header, regionId: id })),
    undefined,
    grpc,
  )
  client.send({ header, regionId: 15n })
  await until(() => client.errors.length > 0)
  t.match(client.errors[0]!.error!.serverIsBusy!.reason, /too many subscriptions.*limit of 16/)
  const streams = Array.from({ length: 7 }, () => new FeedClient(grpc))
  t.match(await streams[6]!.untilEnded(), { code: Status.RESOURCE_EXHAUSTED, details: /too many change feed streams/ })
  await subscribe([{ header, regionId: 1n }])
  t.equal(sessions.length, 2, 'another client still gets both')
})
