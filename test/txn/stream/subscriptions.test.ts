/** What a subscription receives from its store, in virtual time. */
import t, { type Test } from 'tap'
import { BackgroundBudget } from '../../../src/common/flow/background-budget.js'
import { isDestruction } from '../../../src/meta/files/ingest-history.js'
import { isLeaseEnvelope } from '../../../src/wire/lease-heartbeat.js'
import { emptyBytes, fromUtf8, utf8 } from '../../../src/common/encoding/bytes.js'
import { encodeBytes } from '../../../src/common/encoding/memcomparable.js'
import { PackedRows } from '../../../src/common/encoding/rows.js'
import { physicalOf, regionId, type Ts } from '../../../src/common/ids.js'
import { tsNext, tsPrevious, tsZero } from '../../../src/common/keys/ts-codec.js'
import { KeyCodec } from '../../../src/common/keys/key-codec.js'
import { err } from '../../../src/common/result.js'
import type { Mutation } from '../../../src/mvcc/commands.js'
import { userKey } from '../../../src/mvcc/keys.js'
import { largeLocks } from '../../../src/mvcc/lock-index.js'
import { lastChangeJumpMin } from '../../../src/mvcc/reader.js'
import type { ChangeStream, ConsumerKind, SubscribeRequest, Subscription } from '../../../src/txn/stream/api.js'
import type { Requests } from '../../../src/wire/messages.js'
import { readAt } from '../model-client.js'
import { key, put, TxnStores } from '../stores.js'
import { Consumer, nameOf, textOf, type Received } from './consumer.js'

const del = (name: string): Mutation => put(name, '', { op: 'Del' })
const between = (start: string, end: string): Pick<SubscribeRequest, 'start' | 'end'> => ({
  start: encodeBytes(key(start)),
  end: encodeBytes(key(end)),
})

class StreamStores extends TxnStores {
  readonly #consumers: Consumer[] = []

  constructor(readonly t: Test) {
    super()
    this.cluster.link()
    this.run(50)
  }

  get stream(): ChangeStream {
    return this.txnsOf(this.cluster.leader()!).changes
  }
  metric(name: string): number {
    return this.txnsOf(this.cluster.leader()!).metrics()[`change_stream_${name}`]!
  }
  run(ms: number): void {
    this.cluster.world.runFor(ms)
  }

  consumer(kind?: ConsumerKind): Consumer {
    this.#consumers.push(new Consumer(this.stream, kind))
    return this.#consumers.at(-1)!
  }
  subscribe(from: Ts, more: Partial<SubscribeRequest> = {}, consumer = this.consumer()): Received {
    return consumer.subscribe(this.cluster.region(), from, more)
  }

  /** Runs until the subscription has reached `ts` or failed. @returns the time that this took */
  reach(received: Received, ts = this.now(), msMax = 10_000): number {
    const { world } = this.cluster
    const beganMs = world.nowMs
    if (!world.until(() => received.resolvedTs >= ts || received.error !== undefined, msMax))
      throw new Error(`the subscription is at ${received.resolvedTs}, and not at ${ts}`)
    return world.nowMs - beganMs
  }

  prewrite(mutations: readonly Mutation[], more: Partial<Requests['KvPrewrite']> = {}, startTs = this.now()): Ts {
    this.t.strictSame(this.must('KvPrewrite', this.prewriteOf(startTs, mutations, more)).errors, [], 'prewritten')
    return startTs
  }
  write(mutations: readonly Mutation[], more: Partial<Requests['KvPrewrite']> = {}): { startTs: Ts; commitTs: Ts } {
    const startTs = this.prewrite(mutations, more)
    const commitTs = this.now()
    this.must('KvCommit', { keys: mutations.map(one => one.key), startTs, commitTs })
    return { startTs, commitTs }
  }
  writeRows(prefix: string, count: number, value: string): void {
    this.write(Array.from({ length: count }, (_, at) => put(`${prefix}${String(at).padStart(5, '0')}`, value)))
  }
  ingest(name: string, commitTs: Ts): string {
    const rows = PackedRows.of([{ key: key(name), value: utf8('ingested') }])
    const asked = this.ask('KvIngest' as 'KvGet', { commitTs, rows, deletes: [] } as never)
    this.cluster.world.until(() => asked.result !== undefined)
    return JSON.stringify(asked.result)
  }

  check(): void {
    for (const consumer of this.#consumers) consumer.check()
    this.t.same(this.cluster.fatal, [])
  }
}

function scenario(name: string, script: (t: Test, world: StreamStores) => void): void {
  void t.test(name, t => {
    const world = new StreamStores(t)
    script(t, world)
    world.check()
    t.end()
  })
}

const sorted = ({ changes }: Received): Received['changes'] =>
  changes.toSorted((left, right) => Number(left.commitTs - right.commitTs))

scenario('every commit path delivers its start timestamp, old value and source, live and in a scan', (t, world) => {
  const long = 'l'.repeat(3_000)
  world.write([put('a', 'before')])
  const from = world.now()
  const live = world.subscribe(from)
  world.reach(live)
  const starts = [world.write([put('a', long)], { txnSource: 1n }).startTs]
  world.write([put('a', '', { op: 'Lock' })])
  world.must('KvBatchRollback', { keys: [key('a')], startTs: world.prewrite([put('a', 'rolled back')]) })
  starts.push(world.prewrite([put('a', 'one phase')], { tryOnePc: true, txnSource: 2n }))
  world.run(5)
  starts.push(world.write([del('a')], { secondaries: [], txnSource: 3n }).startTs)
  starts.push(world.prewrite([put('a', '')], { txnSource: 1n << 40n }))
  world.must('KvResolveLock', { fates: [{ startTs: starts[3]!, commitTs: world.now() }], keys: [] })
  starts.push(world.write([put('a', 'last')]).startTs)
  const scanned = world.subscribe(from)
  const plain = world.subscribe(from, { wantsOldValues: false })
  for (const received of [live, scanned, plain]) world.reach(received)
  const texts = [`before -> ${long}`, `${long} -> one phase`, 'one phase -> none', 'none -> ', ' -> last']
  t.same(
    sorted(live).map(change => [textOf(change), change.startTs, change.txnSource]),
    texts.map((text, at) => [`a: ${text}`, starts[at], [1n, 2n, 3n, 1n << 40n, 0n][at]]),
  )
  t.same(sorted(scanned), sorted(live))
  t.same(
    sorted(plain),
    sorted(live).map(change => ({ ...change, oldValue: undefined })),
  )
})

scenario('a subscription gets only its range, and only the commits above its checkpoint', (t, world) => {
  const { commitTs } = world.write([put('a', '1'), put('b', '1'), put('c', '1')])
  const [at, below] = [commitTs, tsPrevious(commitTs)].map(ts => world.subscribe(ts, between('b', 'c')))
  world.reach(below!)
  world.write([put('a', '2'), put('b', '2'), put('c', '2')])
  for (const received of [at!, below!]) world.reach(received)
  t.same(at!.changes.map(textOf), ['b: 1 -> 2'])
  t.same(below!.changes.map(textOf), ['b: none -> 1', 'b: 1 -> 2'])
})

scenario('a commit is resolved within 20 ms, and a rewritten commit record is no change', (t, world) => {
  const received = world.subscribe(world.now())
  world.run(1_000)
  const { commitTs } = world.write([put('a', '1')])
  t.ok(world.reach(received, commitTs) <= 20)
  world.prewrite([put('open', '1')])
  const held = world.write([put('b', '1')]).commitTs
  for (const [name, startTs] of [['a', commitTs] as const, ['b', held] as const])
    world.must('KvCleanup', { key: key(name), startTs, currentTs: tsZero })
  world.reach(received)
  t.same(received.changes.map(nameOf), ['a', 'b'])
})

scenario('a stream of commits is resolved at the interval, and single commits at once again', (t, world) => {
  const consumer = world.consumer()
  const received = world.subscribe(world.now(), {}, consumer)
  const writeFor = (ms: number): Ts => {
    const untilMs = world.cluster.world.nowMs + ms
    for (; ; world.run(2)) {
      const { commitTs } = world.write([put('a', '1')])
      if (world.cluster.world.nowMs >= untilMs) return commitTs
    }
  }
  writeFor(300)
  const before = consumer.batchSizes.length
  const last = writeFor(1_000)
  const count = consumer.batchSizes.length - before
  t.ok(count >= 9 && count <= 11, `${count} resolved timestamps in a second`)
  t.ok(world.reach(received, last) < 120)
  world.run(300)
  t.ok(world.reach(received, world.write([put('a', '2')]).commitTs) < 20)
})

scenario('idle regions advance together, and stay quiet', (t, world) => {
  const { cluster } = world
  const leader = cluster.leader()!
  const regions = ['b', 'c', 'd'].flatMap(name => cluster.mustSplit(name).slice(0, 1)).concat(cluster.region())
  world.run(15_000)
  const asleep = (): number => leader.store!.metrics()['store_regions_asleep']!
  t.equal(asleep(), 4)
  let messages = 0
  cluster.onSend = envelope => void (isLeaseEnvelope(envelope) || messages++)
  const consumer = world.consumer()
  const all = regions.map(region => consumer.subscribe(region, world.now()))
  world.run(3_000)
  t.ok(all.every(received => world.reach(received) <= 110))
  t.same([asleep(), messages, consumer.batchSizes.at(-1)], [4, 0, 4])
})

scenario('a split, a leader change and a wrong request end a subscription with a region error', (t, world) => {
  const { cluster } = world
  const kindOf = (received: Received): unknown => {
    world.run(200)
    return received.error?.kind === 'region' && received.error.error.kind
  }
  t.equal(kindOf(world.subscribe(world.now(), { version: 99 })), 'EpochNotMatch')
  t.equal(kindOf(world.subscribe(world.now(), { regionId: regionId(999) })), 'RegionNotFound')
  t.equal(kindOf(world.subscribe(world.now(), between('c', 'b'))), 'KeyNotInRegion')
  const split = world.subscribe(world.now())
  const consumer = world.consumer()
  consumer.pause()
  const moved = world.subscribe(world.now(), {}, consumer)
  const { id } = world.transfer()
  t.equal(kindOf(moved), 'NotLeader', 'also while the session is paused')
  const refused = world.subscribe(world.now(), {}, consumer)
  t.equal(kindOf(refused), 'NotLeader')
  t.match(refused.error, { error: { leader: { storeId: id } } })
  t.equal(kindOf(split), 'NotLeader')
  const received = world.subscribe(world.now())
  cluster.mustSplit('m')
  t.equal(kindOf(received), 'EpochNotMatch')
  t.same([world.metric('subscriptions'), world.stream.list()], [0, []])
})

for (const how of ['is repeated', 'ends'] as const) {
  scenario(`a lock that a split gives away holds nothing back if the first lock scan ${how} after it`, (t, world) => {
    const { cluster } = world
    const parentId = cluster.region().regionId
    const startTs = world.prewrite([put('a', '1')], { lockTtl: 600_000n })
    const late: (() => void)[] = []
    const restore = cluster.machines.map(({ store }) => {
      const readReplica = store!.readReplica.bind(store)
      store!.readReplica = (context, range, index, done) =>
        readReplica(context, range, index, viewed => {
          late.push(() => done(how === 'ends' ? viewed : err({ kind: 'StaleCommand' })))
        })
      return () => (store!.readReplica = readReplica)
    })
    world.transfer()
    world.run(50)
    cluster.mustSplit('x\0\0\0m')
    t.ok(late.length > 0, 'the scan was under way')
    for (const run of [...restore, ...late]) run()
    world.run(2_000)
    const leader = cluster.machines.find(({ store }) => store!.leads(parentId))!
    const parent = leader.store!.regionAt(encodeBytes(key('z')))!
    t.equal(parent.regionId, parentId)
    t.ok(world.txnsOf(leader).safeTs(parent) > startTs)
  })
}

scenario('a quiet leader that is cut off ends its subscriptions, and resolves nothing more', (t, world) => {
  const received = world.subscribe(world.now())
  world.run(15_000)
  world.cluster.isolate(world.cluster.leader()!.id)
  const cutTs = world.now()
  world.reach(received, cutTs)
  t.match(received.error, { kind: 'region' })
  t.ok(received.resolvedTs < cutTs)
})

scenario('the store resolves the locks of dead transactions', (t, world) => {
  const received = world.subscribe(world.now())
  world.prewrite([put('expired', '1'), put('expired too', '1')])
  world.prewrite([put('orphan', '1')], { primary: key('never written') })
  const startTs = world.prewrite([put('primary', '1'), put('secondary', '1')], { lockTtl: 600_000n })
  world.must('KvCommit', { keys: [key('primary')], startTs, commitTs: world.now() })
  world.prewrite([put('async 1', '1'), put('async 2', '1')], { secondaries: [key('async 2')] })
  world.prewrite([put('async in part', '1')], { secondaries: [key('async lost')] })
  world.run(5_000)
  t.ok(world.reach(received) < 200)
  t.same(received.changes.map(nameOf).sort(), ['async 1', 'async 2', 'primary', 'secondary'])
  t.equal(world.metric('resolved_locks_total'), 5)
})

scenario('live transactions are pushed, delay the feed by about a second, and commit later', (t, world) => {
  const received = world.subscribe(world.now())
  const lockTtl = 600_000n
  const long = world.prewrite([put('long', '1')], { lockTtl })
  const pessimistic = world.now()
  world.must('KvPessimisticLock', world.lockOf(pessimistic, 'locked', 0, { lockTtl }))
  world.prewrite([put('unlocked', '1')], { lockTtl, primary: key('locked'), forUpdateTs: pessimistic }, pessimistic)
  const staleTs = world.now()
  for (let round = 0; round < 5; round++) t.ok(world.reach(received, world.write([put('a', '1')]).commitTs) < 1_300)
  t.match(world.must('KvCommit', { keys: [key('long')], startTs: long, commitTs: staleTs }).errors, [
    { kind: 'CommitTsExpired' },
  ])
  world.must('KvCommit', { keys: [key('long')], startTs: long, commitTs: world.now() })
  const early = world.prewrite([put('early', '1')], { lockTtl, primary: key('late primary') })
  world.run(2_000)
  world.prewrite([put('late primary', '1')], { lockTtl }, early)
  t.ok(world.reach(received) < 1_300, 'a primary lock that arrives late is pushed too')
  world.must('KvCommit', { keys: [key('late primary'), key('early')], startTs: early, commitTs: world.now() })
  world.reach(received)
  t.same(received.changes.slice(5).map(nameOf), ['long', 'late primary', 'early'])
  t.equal(world.metric('resolved_locks_total'), 0)
})

scenario('a pipelined transaction is pushed, and delivers the last flush of each key', (t, world) => {
  const long = 'l'.repeat(3_000)
  world.write([put('a', 'before'), put('b', 'before')])
  const from = world.now()
  const live = world.subscribe(from)
  const startTs = world.now()
  const flush = (generation: bigint, ...mutations: Mutation[]): void => {
    const request = { mutations, primary: key('primary'), startTs, generation, lockTtl: 600_000n, txnSource: 5n }
    t.same(world.must('KvFlush', { ...request, assertionLevel: 'Off' }).errors, [])
  }
  // More locks than the leader tracks one by one.
  const rows = Array.from({ length: largeLocks.usual + 10 }, (_, at) => put(`row${at}`, '1'))
  flush(1n, put('primary', '1'), put('a', long), put('b', 'first'), ...rows)
  const staleTs = world.now()
  t.ok(world.reach(live) < 1_300)
  flush(2n, put('primary', '2'), put('a', 'short'), del('b'), put('c', long))
  flush(1n, put('a', 'a delayed copy'))
  t.match(world.must('KvCommit', { keys: [key('primary')], startTs, commitTs: staleTs }).errors, [
    { kind: 'CommitTsExpired' },
  ])
  t.same(live.changes, [])
  const commitTs = world.now()
  world.must('KvCommit', { keys: [key('primary')], startTs, commitTs })
  world.reach(live)
  flush(2n, put('c', long))
  const scanned = world.subscribe(from)
  for (const received of [live, scanned]) {
    world.reach(received)
    const { changes, error } = received
    t.same(
      [
        error,
        changes.length,
        changes
          .filter(one => !nameOf(one).startsWith('row'))
          .map(textOf)
          .sort(),
      ],
      [
        undefined,
        rows.length + 4,
        ['a: before -> short', 'b: before -> none', `c: none -> ${long}`, 'primary: none -> 2'],
      ],
    )
    t.ok(changes.every(one => one.startTs === startTs && one.commitTs === commitTs && one.txnSource === 5n))
  }
})

scenario('keys of the V1 view have their old values, and the store resolves their locks', (t, world) => {
  const { v1 } = KeyCodec
  const long = 'l'.repeat(3_000)
  const putV1 = (name: string, value: string): Mutation => put(name, value, { key: v1.toStored(utf8(name)) })
  world.write([putV1('t', long), putV1('t\0', 'before')])
  const from = world.now()
  const range = v1.engineRange(utf8('t'), utf8('u'))
  const live = world.subscribe(from, range)
  world.reach(live)
  const mutations = ['s', 't', 't\0', 't, in two groups', 'u'].map(name => putV1(name, 'new'))
  const startTs = world.prewrite([...mutations, put('t', 'of the V2 view')], { lockTtl: 600_000n })
  world.must('KvCommit', { keys: [mutations[0]!.key], startTs, commitTs: world.now() })
  world.reach(live)
  const scanned = world.subscribe(from, range)
  world.reach(scanned)
  for (const { changes } of [live, scanned]) {
    t.same(
      changes.map(({ engineKey, oldValue }) => [
        fromUtf8(v1.toClient(userKey(engineKey))),
        oldValue && fromUtf8(oldValue),
      ]),
      [
        ['t', long],
        ['t\0', 'before'],
        ['t, in two groups', undefined],
      ],
    )
  }
})

scenario('old timestamps that correct clients commit at are not late', (t, world) => {
  const feed = world.subscribe(world.now(), between('a', 'i'))
  const backup = world.subscribe(world.now(), {}, world.consumer('backup'))
  const lockTtl = 600_000n
  const oldTs = world.now()
  const rewrittenTs = world.write([put('a', '1')]).commitTs
  const fallsBack = world.now()
  for (const received of [feed, backup]) world.reach(received)
  world.must('KvCleanup', { key: key('a'), startTs: rewrittenTs, currentTs: tsZero })
  t.match(world.ingest('index', oldTs), /"ok":true/)
  world.prewrite([put('b', '1')], { lockTtl, secondaries: [key('c')] }, fallsBack)
  world.prewrite([put('c', '1')], { lockTtl, primary: key('b'), secondaries: [], maxCommitTs: oldTs }, fallsBack)
  const slow = world.now()
  const { minCommitTs } = world.must(
    'KvPrewrite',
    world.prewriteOf(slow, [put('d', '1')], { lockTtl, secondaries: [] }),
  )
  world.run(3_000)
  world.must('KvCommit', { keys: [key('b'), key('c')], startTs: fallsBack, commitTs: world.now() })
  world.run(1_000)
  world.must('KvCommit', { keys: [key('d')], startTs: slow, commitTs: minCommitTs })
  for (const received of [feed, backup]) {
    world.reach(received)
    t.same([received.error, received.changes.map(nameOf).sort()], [undefined, ['a', 'b', 'c', 'd']])
  }
})

scenario('a secondary key is delivered although a range delete has removed its committed primary key', (t, world) => {
  const received = world.subscribe(world.now(), between('s', 't'))
  const startTs = world.prewrite([put('primary', '1'), put('secondary', '1')], { lockTtl: 600_000n })
  const commitTs = world.now()
  world.must('KvCommit', { keys: [key('primary')], startTs, commitTs })
  world.must('KvDeleteRange', between('p', 'q'))
  world.run(3_000)
  t.ok(received.resolvedTs < commitTs)
  world.must('KvCommit', { keys: [key('secondary')], startTs, commitTs })
  world.reach(received)
  t.same([received.changes.map(nameOf), received.error], [['secondary'], undefined])
})

for (const how of ['KvCommit', 'KvResolveLock'] as const) {
  scenario(`${how} below a resolved timestamp fails every stream of its key, also after a resume`, (t, world) => {
    const from = world.now()
    const [feed, beside] = [between('a', 'b'), between('b', 'c')].map(range => world.subscribe(from, range))
    const backup = world.subscribe(from, {}, world.consumer('backup'))
    const startTs = world.now()
    const commitTs = world.now()
    for (const received of [feed!, backup]) world.reach(received)
    world.prewrite([put('a', 'late')], {}, startTs)
    if (how === 'KvCommit') world.must(how, { keys: [key('a')], startTs, commitTs })
    else world.must(how, { fates: [{ startTs, commitTs }], keys: [] })
    world.run(100)
    for (const { error } of [feed!, backup]) t.match(error, { kind: 'gap', cause: 'lateCommit' })
    world.reach(beside!)
    t.equal(beside!.error, undefined)
    world.transfer()
    world.run(50)
    const [resumed, fresh] = [feed!.resolvedTs, world.now()].map(ts => world.subscribe(ts, between('a', 'b')))
    world.reach(fresh!)
    t.match([resumed!.error, fresh!.error === undefined], [{ kind: 'gap' }, true])
  })
}

scenario('a Lock record that is committed at or below its last change does not send readers upwards', (t, world) => {
  const first = world.now()
  const second = world.now()
  const below = world.now()
  const { commitTs: changed } = world.write([put('a', 'later')])
  const lock = [put('a', '', { op: 'Lock' })]
  for (let count = 0; count < lastChangeJumpMin; count++) world.write(lock)
  for (const [startTs, commitTs] of [
    [first, below],
    [second, changed],
  ] as const) {
    world.prewrite(lock, { skipConstraintCheck: true }, startTs)
    world.must('KvCommit', { keys: [key('a')], startTs, commitTs })
    const { rows } = world.must('KvScan', {
      at: readAt(commitTs),
      ...between('a', 'b'),
      isReverse: false,
      rowsMax: 10,
      keysOnly: false,
      sampleStep: 0,
    })
    // The second read would never end.
    if (!t.equal(rows.unpack().length, 0)) return
  }
})

scenario('a commit below the position of a watch fails the watch', (t, world) => {
  const startTs = world.now()
  const commitTs = world.now()
  const poll = (after: Ts, wanted: Ts): unknown => {
    const request = { ...between('a', 'b'), after, afterKey: emptyBytes, wanted, waitMs: 500 }
    const asked = world.ask('KvWatch' as 'KvGet', request as never)
    world.cluster.world.until(() => asked.result !== undefined)
    return asked.result
  }
  const position = world.now()
  t.match(poll(startTs, position), { ok: true })
  world.prewrite([put('a', 'late')], {}, startTs)
  world.must('KvCommit', { keys: [key('a')], startTs, commitTs })
  world.run(100)
  t.match(poll(position, tsZero), { error: { code: 'MissedIngest' } })
})

scenario('overlapping prewrites of transactions that began long ago do not hold the feed back', (t, world) => {
  const starts = Array.from({ length: 20 }, () => world.now())
  world.run(60_000)
  const received = world.subscribe(world.now())
  world.reach(received)
  const from = world.now()
  for (const [at, startTs] of starts.entries()) {
    world.prewrite([put(`${at}`, '1')], { lockTtl: 600_000n }, startTs)
    if (at > 0) world.must('KvCommit', { keys: [key(`${at - 1}`)], startTs: starts[at - 1]!, commitTs: world.now() })
    world.run(10)
  }
  t.ok(received.resolvedTs > from)
})

scenario('a stalled consumer stays within the memory limit, delays nobody, and misses nothing', (t, world) => {
  const memoryBytes = 200_000
  world.stream.configure({ memoryBytes })
  const from = world.now()
  const stalled = world.consumer()
  const slow = world.subscribe(from, {}, stalled)
  const fast = world.subscribe(from)
  world.reach(slow)
  stalled.pause()
  for (let round = 0; round < 30; round++) {
    world.writeRows('row', 100, `${round}`)
    if (world.metric('bytes') > memoryBytes) t.fail(`${world.metric('bytes')} bytes are queued`)
    if (world.reach(fast) > 120) t.fail('the other consumer was delayed')
  }
  t.same([fast.changes.length, slow.changes.length, world.metric('overflows_total')], [3_000, 0, 1])
  t.match(world.stream.list(), [{ isPaused: true, state: 'waiting', queuedBytes: 0 }, { state: 'live' }])
  t.ok(world.metric('delay_seconds') > 0.3)
  stalled.resume()
  world.reach(slow)
  t.same(sorted(slow).map(textOf), sorted(fast).map(textOf))
  t.equal(world.metric('bytes'), 0)
})

scenario(
  '10,000 subscriptions of one region get their own keys, and stay within the limit when stalled',
  (t, world) => {
    const memoryBytes = 1 << 20
    world.stream.configure({ memoryBytes })
    const consumer = world.consumer()
    const from = world.now()
    const nameAt = (at: number): string => `row${String(at).padStart(5, '0')}`
    const all = Array.from({ length: 10_000 }, (_, at) =>
      world.subscribe(from, between(nameAt(at >> 2), `${nameAt(at >> 2)}.`), consumer),
    )
    world.run(3_000)
    const { commitTs } = world.write([put(nameAt(7), 'live')])
    t.ok(world.reach(all[28]!, commitTs) <= 20)
    t.equal(consumer.batchSizes.at(-1), 4, 'the others advance at the interval')
    consumer.pause()
    world.writeRows('row', 2_500, 'v')
    t.ok(world.metric('bytes') <= memoryBytes && world.metric('overflows_total') > 5_000)
    consumer.resume()
    const end = world.now()
    for (const received of all) world.reach(received, end)
    t.ok(
      all.every(
        ({ changes }, at) =>
          changes.map(nameOf).join() ===
          Array(at >> 2 === 7 ? 2 : 1)
            .fill(nameAt(at >> 2))
            .join(),
      ),
    )
  },
)

scenario('a consumer that always overflows still advances', (t, world) => {
  world.stream.configure({ memoryBytes: 1 })
  const from = world.now()
  world.writeRows('old', 300, 'v')
  world.run(2_000)
  const consumer = world.consumer()
  const received = world.subscribe(from, {}, consumer)
  consumer.onEvent = () => consumer.pause()
  const target = world.now()
  for (let round = 0; round < 60 && received.resolvedTs < target; round++) {
    world.write([put('a', `${round}`)])
    consumer.resume()
    world.run(20)
  }
  t.ok(received.resolvedTs >= target)
  t.equal(new Set(received.changes.map(nameOf).filter(name => name !== 'a')).size, 300)
})

scenario('a consumer that stalls in its first scans does not keep the others out', (t, world) => {
  world.stream.configure({ scansMax: 2 })
  const stalled = world.consumer()
  stalled.pause()
  const waiting = [1, 2, 3].map(() => world.subscribe(world.now(), {}, stalled))
  const other = world.subscribe(world.now())
  world.reach(other)
  t.same(
    [...waiting, other].map(({ error }) => error?.kind),
    [undefined, undefined, 'busy', undefined],
  )
})

scenario('a checkpoint from before the upgrade is a gap on every store', (t, world) => {
  const from = world.now()
  world.run(10)
  world.historySinceMs = physicalOf(world.now())
  const [before, after] = [from, world.now()].map(ts => world.subscribe(ts))
  world.reach(after!)
  t.match(before!.error, { kind: 'gap', cause: 'upgrade', reason: /before the upgrade/ })
  t.equal(after!.error, undefined)
})

scenario('a restarted store neither ingests nor streams until PD has responded', (t, world) => {
  const from = world.now()
  world.historySinceMs = undefined
  t.match(world.ingest('row1', from), /ServerIsBusy.*only just started/)
  const early = world.subscribe(from)
  world.reach(early)
  t.match(early.error, { kind: 'busy', reason: /only just started/ })
  world.historySinceMs = 0
  t.match(world.ingest('row1', world.now()), /"ok":true/)
})

scenario("scans are limited in number and rate, and keep within the store's budget", (t, world) => {
  const from = world.now()
  for (const prefix of 'abcde') world.writeRows(prefix, 1_000, 'v'.repeat(100))
  const until = world.now()
  world.stream.configure({ scanBytesPerSecond: 1 << 20, scansMax: 2 })
  const [first, , third] = [world.subscribe(from), world.subscribe(until, between('x', 'y')), world.subscribe(from)]
  const ms = world.reach(first, until)
  t.ok(ms > 600 && ms < 1_200, `${ms} ms for 0.9 MB`)
  t.match(third.error, { kind: 'busy' })
  world.stream.configure({ scanBytesPerSecond: 1 << 30, scansMax: 2 })
  t.ok(world.reach(world.subscribe(from), until) < 300)
  const { env, store } = world.cluster.leader()!
  const spent = new BackgroundBudget(env.clock, { load: 'serving', isOverloaded: false })
  const run = <T>(job: 'scan', step: () => T): T => {
    spent.chargeBytes(job, 1 << 30)
    return step()
  }
  Object.assign(store!.budget, { run, waitMs: (job: 'scan') => spent.waitMs(job) })
  const spentMs = world.reach(world.subscribe(from), until)
  t.ok(spentMs > 3_900, `${spentMs} ms, at a page a second`)
})

scenario('a checkpoint below the safe point is a gap, also when the safe point passes a stalled one', (t, world) => {
  world.write([put('a', '1')])
  const consumer = world.consumer()
  const stalled = world.subscribe(world.now(), {}, consumer)
  const healthy = world.subscribe(world.now())
  world.reach(stalled)
  consumer.pause()
  const safePoint = world.now()
  world.write([put('a', '2')])
  world.reach(healthy)
  world.cluster.leader()!.store!.onSafePoint(safePoint)
  const below = world.subscribe(tsPrevious(safePoint))
  const at = world.subscribe(safePoint)
  world.run(300)
  for (const { error, changes } of [stalled, below]) t.match([error, changes.length], [{ cause: 'safePoint' }, 0])
  t.same([at.changes.map(textOf), at.error, healthy.error], [['a: 1 -> 2'], undefined, undefined])
})

scenario('an ingest is refused in a followed range, and fails a consumer that was away', (t, world) => {
  const from = world.now()
  const consumer = world.consumer()
  const rows = world.subscribe(from, between('row', 'rox'), consumer)
  t.match(world.ingest('row1', from), /a change feed follows/)
  t.match(world.ingest('index1', from), /"ok":true/)
  world.reach(rows)
  t.equal(rows.error, undefined, 'an index build beside the feed')
  consumer.session.close()
  t.match(world.ingest('row1', tsNext(rows.resolvedTs)), /"ok":true/)
  world.transfer()
  world.run(50)
  const [missed, later] = [rows.resolvedTs, world.now()].map(ts => world.subscribe(ts, between('row', 'rox')))
  world.reach(later!)
  t.match(missed!.error, { kind: 'gap', cause: 'ingest', reason: /an import or restore/ })
  t.same([missed!.changes, later!.error], [[], undefined])
})

scenario('a subscription that wants only progress neither refuses an ingest nor fails for one', (t, world) => {
  const from = world.now()
  const request = { ...between('row', 'rox'), isProgressOnly: true }
  const live = world.subscribe(from, request)
  world.reach(live)
  t.match(world.ingest('row1', from), /"ok":true/)
  const resumed = world.subscribe(from, request)
  for (const received of [live, resumed]) world.reach(received)
  t.same([live.error, resumed.error], [undefined, undefined])
})

scenario('a log backup refuses nothing, and is told about ingests and destructions, also later', (t, world) => {
  world.stream.configure({ recordsDestructions: true })
  const from = world.now()
  const backup = world.subscribe(from, { wantsOldValues: false }, world.consumer('backup'))
  const consumer = world.consumer()
  const feed = world.subscribe(from, between('t', 'u'), consumer)
  world.reach(feed)
  t.match(world.ingest('index1', from), /"ok":true/)
  consumer.pause()
  world.write([put('t1', 'l'.repeat(2_000)), put('t2', '1')])
  world.must('KvDeleteRange', { start: encodeBytes(key('t')), end: emptyBytes })
  world.write([put('t2', '2')])
  consumer.resume()
  for (const received of [backup, feed]) world.reach(received)
  t.same([feed.changes.map(textOf), feed.error], [['t2: none -> 2'], undefined])
  t.same(
    backup.bulkWrites.map(one => [
      isDestruction(one) ? 'destruction' : 'ingest',
      fromUtf8(one.start).replaceAll(/[^a-z]/g, ''),
    ]),
    [
      ['ingest', 'xindex'],
      ['destruction', 'xt'],
    ],
  )
  world.transfer()
  world.run(50)
  const again = world.subscribe(from, {}, world.consumer('backup'))
  world.reach(again)
  t.same(again.bulkWrites, backup.bulkWrites)
})

scenario('a scan reports no progress after its consumer has lost changes to an exception', (t, world) => {
  const from = world.now()
  world.writeRows('k', 1_100, 'v')
  world.reach(world.subscribe(world.now()))
  let ended: Subscription<undefined> | undefined
  const session = world.stream.open<undefined>('test', 'backup', {
    onChanges: () => {
      throw new Error('a bug in the consumer')
    },
    onCaughtUp: () => {},
    onResolved: () => {},
    onError: subscription => void (ended = subscription),
  })
  const { regionId, epoch } = world.cluster.region()
  const whole = { regionId, version: epoch.version, start: emptyBytes, end: emptyBytes }
  session.subscribe({ ...whole, checkpointTs: from, wantsOldValues: false }, undefined)
  t.ok(world.cluster.world.until(() => ended !== undefined))
  t.equal(ended?.scanned, undefined)
})

scenario('an exception in a consumer ends its subscriptions, and no others', (t, world) => {
  const consumer = world.consumer()
  const broken = world.subscribe(world.now(), {}, consumer)
  const other = world.subscribe(world.now())
  consumer.onEvent = () => {
    throw new Error('a bug in the consumer')
  }
  world.reach(other, world.write([put('a', '1')]).commitTs)
  t.match(broken.error, { kind: 'region', error: { kind: 'OtherFailure' } })
})
