/** Bad records and exceptions in request code fail one request. The store and its replicas stay. */
import t from 'tap'
import { emptyBytes, utf8 } from '../../src/common/encoding/bytes.js'
import type { ServerError } from '../../src/common/errors.js'
import { ts } from '../../src/common/ids.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { singleKey } from '../../src/common/keys/request-range.js'
import { ok, type Result } from '../../src/common/result.js'
import { isTxnValueKey, sharedSpace } from '../../src/common/keys/row-kinds.js'
import { Cf, wholeValue, type Engine } from '../../src/engine/api.js'
import { BatchWriter } from '../../src/engine/batch-writer.js'
import { versionKey } from '../../src/mvcc/keys.js'
import { storedValue } from '../../src/rawkv/codec.js'
import { deleteRawRange } from '../../src/rawkv/range-delete.js'
import { containedEnv, containedHandler } from '../../src/server/requests/contained-requests.js'
import type { RegionView } from '../../src/store/api.js'
import type { RpcHandler } from '../../src/transport/api.js'
import type { RpcName } from '../../src/wire/messages.js'
import { engineKey, play, refusalOf, type Cluster } from '../pd/cluster-kit.js'
import { StoreCluster } from './kit.js'
import { TestEnv } from '../world.js'

const three = { members: 1, stores: 3 }
const long = 'v'.repeat(3_000)
const bug = (): never => {
  throw new TypeError('injected bug')
}
const enginesOf = (c: Cluster): Engine[] => [...c.stores.keys()].map(name => c.machine(name).disk.engine)
const leaderOf = async (c: Cluster): Promise<string> => c.nameOf((await c.routes())[0]!.leader!.storeId)
const peersOf = async (c: Cluster): Promise<number[]> => (await c.routes())[0]!.region.peers.map(({ peerId }) => peerId)
const total = (c: Cluster, metric: string): number =>
  [...c.figures.values()].reduce((sum, figures) => sum + figures()[metric]!, 0)
const loggedBy = (c: Cluster, event: string): string[] =>
  [...c.stores.keys()].filter(name => c.logged.has(`${name} ${event}`))

async function drain(rows: AsyncIterable<unknown>): Promise<unknown[]> {
  const all = []
  for await (const row of rows) all.push(row)
  return all
}

function dropFirstLongValue(engine: Engine): void {
  const { rows } = engine.scan({ cf: Cf.Default, start: emptyBytes, end: emptyBytes, rowsMax: 100, bytesMax: 1e6 })
  engine.write(new BatchWriter().del(Cf.Default, rows.find(({ key }) => isTxnValueKey(key.length))!.key).finish())
}

t.test('a value that every replica lacks fails its key, and no replica is rebuilt', t =>
  play(t, three, async c => {
    const client = c.client()
    await client.transact(async txn => {
      for (const key of ['a', 'b']) txn.put(key, long)
    })
    await c.sleep(1_000)
    const peers = await peersOf(c)
    enginesOf(c).forEach(dropFirstLongValue)
    for (let round = 0; round < 10; round++) {
      t.match(await refusalOf(client.transact(txn => txn.get('a'))), /is invalid \(no value in CF default/)
      await c.sleep(3_000)
    }
    t.equal((await client.transact(txn => txn.get('b')))?.length, long.length)
    t.same([await peersOf(c), loggedBy(c, 'peer.damaged')], [peers, []])
    t.equal(total(c, 'store_bad_record_reads_total'), 10)
    t.equal(total(c, 'store_replicas_checked_total{verdict="equal"}'), 3, 'the replicas were compared once')
    await client.transact(async txn => {
      txn.delete('a')
    })
    t.equal(await client.transact(txn => txn.get('a')), undefined)
  }),
)

t.test('a value that only one replica lacks gets that replica rebuilt', t =>
  play(t, three, async c => {
    const client = c.client()
    await client.transact(async txn => {
      txn.put('a', long)
    })
    await c.sleep(1_000)
    const leader = await leaderOf(c)
    const peers = await peersOf(c)
    dropFirstLongValue(c.machine(leader).disk.engine)
    await c.until('the key is readable', async () => (await refusalOf(client.transact(txn => txn.get('a')))) === '')
    await c.until('a new replica', async () => (await peersOf(c)).some(id => !peers.includes(id)))
    t.same(loggedBy(c, 'peer.damaged'), [leader])
  }),
)

t.test('a malformed raw value fails each operation that reads it, and the sweeper passes it', t =>
  play(t, { ...three, store: { ttlCheckMs: 1_000 } }, async c => {
    const { raw } = c.client()
    for (const key of ['a', 'z']) await raw.put(key, long, { ttlSeconds: 5 })
    await c.sleep(1_000)
    const peers = await peersOf(c)
    for (const engine of enginesOf(c))
      engine.write(new BatchWriter().put(Cf.Default, engineKey('k'), Uint8Array.of(0xff)).finish())
    const reads = [
      () => raw.get('k'),
      () => raw.batchGet(['a', 'k']),
      () => raw.getTtl('k'),
      () => raw.compareAndSwap('k', undefined, 'v'),
      () => drain(raw.scan()),
      () => drain(raw.reverseScan({}, { keysOnly: true })),
    ]
    for (const read of reads) t.match(await refusalOf(read()), /a stored record in region \d+ is invalid/, String(read))
    await c.sleep(15_000)
    t.equal(total(c, 'store_expired_rows_swept_total'), 2)
    await raw.put('k', 'v')
    t.equal((await raw.get('k'))?.length, 1)
    t.same([await peersOf(c), loggedBy(c, 'peer.damaged'), loggedBy(c, 'request.exception')], [peers, [], []])
  }),
)

t.test('an exception fails one request of a client, cached or cold, and releases its latches', t =>
  play(t, three, async c => {
    const client = c.client()
    await client.raw.put('k', 'v')
    const put = (pessimistic: boolean): Promise<void> =>
      client.transact(
        async txn => {
          if (pessimistic) await txn.getForUpdate('k')
          txn.put('k', long)
        },
        { pessimistic },
      )
    await put(false)
    const requests = [
      () => client.raw.get('k'),
      () => client.raw.getTtl('k'),
      () => client.raw.batchGet(['k', 'l']),
      () => drain(client.raw.scan()),
      () => client.transact(txn => txn.get('k')),
      () => client.transact(txn => drain(txn.scan())),
      () => put(false),
      () => put(true),
    ]
    const { engine } = c.machine(await leaderOf(c)).disk
    // Using this answer throws.
    const poisoned = (...args: unknown[]): object => {
      c.scheduler.after(1, () => {
        ;(args.at(-1) as (result: unknown) => void)(ok(new Proxy({}, { get: bug })))
      })
      return { cancel: () => {} }
    }
    const scanLater = engine.scanLater.bind(engine)
    const cold = (): 'cold' => 'cold'
    const faults = {
      cached: { tryGet: bug, tryMultiGet: bug, tryScan: bug },
      cold: {
        tryGet: cold,
        tryMultiGet: cold,
        tryScan: cold,
        getLater: poisoned,
        multiGetLater: poisoned,
        // A store heartbeat may fall into the request's time. Its probe is not part of the request.
        scanLater: (...args: Parameters<Engine['scanLater']>) =>
          args[0].isOnce === true ? scanLater(...args) : poisoned(...args),
      },
    }
    const snapshot = engine.snapshot.bind(engine)
    for (const [path, fault] of Object.entries(faults)) {
      for (const request of requests) {
        const patch = { ...fault, snapshot: () => Object.assign(snapshot(), fault) }
        Object.assign(engine, patch)
        t.match(
          await refusalOf(request()),
          /failed to process this request \(injected bug\)/,
          `${path}: ${String(request)}`,
        )
        for (const name of Object.keys(patch)) Reflect.deleteProperty(engine, name)
        t.equal(await refusalOf(request()), '', 'the same request succeeds afterwards')
      }
    }
    t.same([loggedBy(c, 'peer.damaged'), total(c, 'store_pins')], [[], 0])
  }),
)

t.test('callbacks that run inside the turn of a store cannot stop it', async t => {
  // Without leases between stores, the reads need a ReadIndex round.
  const cluster = new StoreCluster(3, 1, { storeLeases: false })
  cluster.bootstrap(3)
  const store = cluster.elect().store!
  const context = cluster.context(cluster.region())
  const range = singleKey(utf8('k'))
  const errors: string[] = []
  const throwing = (result: Result<unknown, ServerError>): void => {
    if (!result.ok) errors.push(result.error.kind)
    bug()
  }
  cluster.world.runFor(3_000)
  store.read(context, range, throwing)
  store.readReplica(context, range, (store.peers(0)[0]!.applied + 1) as RegionView['visibleIndex'], throwing)
  cluster.world.runFor(100)
  const records = new BatchWriter().put(Cf.Default, utf8('k'), utf8('v')).finish()
  store.write(context, range, records, throwing, { onProposed: bug, onCommitted: bug, onSettled: bug })
  store.read(context, range, viewed => {
    if (viewed.ok) viewed.value.reader.getLater(Cf.Default, utf8('k'), wholeValue, bug)
  })
  cluster.world.runFor(100)
  t.equal(store.metrics()['store_index_reads_total'], 2, 'both reads waited for a quorum')
  t.same(
    errors.sort(),
    ['OtherFailure', 'OtherFailure', 'Undetermined'],
    'a write whose callback threw is not reported as rejected',
  )
  t.same([cluster.fatal, cluster.mustGet('k')], [[], 'v'])
})

t.test('a handler that throws gets exactly one response, and a timer that throws is logged', async t => {
  const env = new TestEnv()
  let logged = 0
  env.log = () => {
    logged++
  }
  const outcomes = (name: RpcName, handler: RpcHandler<RpcName>): string[] => {
    const seen: string[] = []
    containedHandler(env, name, handler)(
      {},
      result => {
        seen.push(result.ok ? 'ok' : result.error.kind)
      },
      undefined as never,
    )
    return seen
  }
  t.same(outcomes('RawGet', bug), ['OtherFailure'])
  t.same(outcomes('KvCommit', bug), ['Undetermined'])
  t.same(
    outcomes('RawPut', (_request, respond) => {
      respond(ok({}))
      bug()
    }),
    ['ok'],
  )
  containedEnv(env).setTimer(5, bug)
  containedEnv(env).defer(bug)
  await env.advance(10)
  t.equal(logged, 5)
})

t.test('a raw range delete keeps a value that a transaction writes at any moment during it', async t => {
  const cluster = new StoreCluster(3)
  cluster.bootstrap(3)
  const leader = cluster.elect()
  const context = cluster.context(cluster.region())
  for (let step = 0; step < 24; step++) {
    const wire = (last: number): Uint8Array => Uint8Array.of(...sharedSpace, step, last)
    const rawKey = encodeBytes(wire(1))
    const txnKey = encodeBytes(wire(2))
    const valueKey = Uint8Array.of(...txnKey, ...new Uint8Array(8))
    leader.store!.write(
      context,
      singleKey(rawKey),
      new BatchWriter().put(Cf.Default, rawKey, Uint8Array.of(0)).finish(),
      () => {},
    )
    cluster.world.runFor(300)
    const prewrite = (): void => {
      const records = new BatchWriter()
        .put(Cf.Lock, txnKey, utf8('lock'))
        .put(Cf.Default, valueKey, utf8('value'))
        .finish()
      leader.store!.write(context, singleKey(txnKey), records, () => {}, {
        term: cluster.term(leader) as RegionView['term'],
      })
    }
    let outcome: unknown
    cluster.world.at(cluster.world.nowMs + step / 2, prewrite)
    cluster.world.at(cluster.world.nowMs + 6, () => {
      deleteRawRange(
        leader.store!,
        { context, start: wire(0), end: wire(9) },
        () => false,
        result => {
          outcome = result.ok
        },
      )
    })
    cluster.world.runFor(300)
    t.same(
      [outcome, ...[rawKey, valueKey].map(key => leader.engine!.get(Cf.Default, key) !== undefined)],
      [true, false, true],
      `step ${step}`,
    )
  }
})

t.test('the expiry sweep keeps a transactional value that looks expired', async t => {
  const cluster = new StoreCluster(1, 1, { ttlCheckMs: 500 })
  cluster.bootstrap(1)
  const engine = cluster.elect().engine!
  const keys = [engineKey('k'), versionKey(engineKey('k'), ts(5n))]
  for (const key of keys) engine.write(new BatchWriter().put(Cf.Default, key, storedValue(utf8(long), 1)).finish())
  cluster.world.runFor(3_000)
  t.same(
    keys.map(key => engine.get(Cf.Default, key) !== undefined),
    [false, true],
  )
})

t.test('version GC passes a key with a malformed commit record', async t => {
  const cluster = new StoreCluster(1, 1, { gcCheckMs: 500 })
  cluster.bootstrap(1)
  const { engine, store } = cluster.elect()
  const key = engineKey('k', 'x')
  const garbage = [key]
  Object.assign(engine!, { takeGarbage: () => garbage.splice(0), tidy: () => true, setHorizon: () => {} })
  engine!.write(new BatchWriter().put(Cf.Write, versionKey(key, ts(5n)), Uint8Array.of(0xff)).finish())
  store!.onSafePoint(ts(9n))
  cluster.world.runFor(3_000)
  t.same([garbage, cluster.fatal], [[], []])
  t.match(cluster.world.errors.join(), /store.bad-record/)
})
