/** etcd keys in the stores: the import of those that release 0.1.0 kept there, and the copies of today's. */
import t from 'tap'
import type { KarstClient } from '../../../src/client/client.js'
import { readU64 } from '../../../src/common/keys/ts-codec.js'
import { EtcdAccess } from '../../../src/gateway/etcd/etcd-access.js'
import { kvCalls } from '../../../src/gateway/etcd/kv-calls.js'
import { importBytesMax } from '../../../src/gateway/etcd/migrations/import-keys.js'
import { keepCopiesCurrent, revisionBytes, storedValue } from '../../../src/gateway/etcd/store-copies.js'
import type { PutRequest, RangeRequest } from '../../../src/kvproto/generated/etcdserverpb.js'
import { metadataKeyspace, MetadataStore } from '../../../src/gateway/pd/metadata-store.js'
import { deleteKeys, etcdLimits, putKey, type EtcdMember } from '../../../src/pd/api.js'
import { connectFrom } from '../../../src/sim/cluster/connect-from.js'
import { play, type Cluster } from '../../pd/cluster-kit.js'
import { withDefaults } from '../messages.js'
import { bytes, prefixed, text } from './etcd-client.js'

const caller = { remote: 'test', arrivedAtMs: 0, bytes: 0 }
const large = 64 << 10
const putOf = (key: string, value: string): PutRequest =>
  withDefaults<PutRequest>('etcdserverpb.PutRequest', { key: bytes(key), value: bytes(value) })

/** A member's gateway. @param change  wraps the member's replica */
function gatewayOf(cluster: Cluster, name: string, change: Partial<EtcdMember> = {}) {
  const client: KarstClient = connectFrom(cluster.env, ['pd-1:2379', 'pd-2:2379'], {
    pdTimeoutMs: 10_000,
    keyspace: metadataKeyspace,
  })
  const replica = cluster.members.get(name)!.etcd
  const etcd = new Proxy(replica, {
    get: (target, field: keyof EtcdMember) => {
      const value: unknown = change[field] ?? target[field]
      return typeof value === 'function' ? (value.bind(target) as unknown) : value
    },
  })
  const options = { env: cluster.env, pd: client.pd, kept: new MetadataStore(client.raw), etcd, savesCopies: true }
  const calls = kvCalls(new EtcdAccess(options), options)
  const range = (request: Partial<RangeRequest>) =>
    calls.Range(withDefaults<RangeRequest>('etcdserverpb.RangeRequest', request), caller)
  return {
    client,
    range,
    replica,
    options,
    put: (key: string, value: string) => calls.Put(putOf(key, value), caller),
    get: async (key: string) => text((await range({ key: bytes(key) })).kvs?.[0]?.value),
    /** Writes a key as 0.1.0 did: behind a timestamp, which is its revision. */
    putAsRelease: async (key: string, value: string) => {
      const revision = await client.pd.tso(1)
      const stored = Buffer.concat([Buffer.alloc(8), bytes(value)])
      stored.writeBigUInt64BE(revision)
      await client.raw.put(Buffer.concat([bytes('etcd/'), bytes(key)]), stored)
      return revision
    },
    oldKeys: async () => (await client.raw.scan({ prefix: 'etcd/' }).toArray()).length,
  }
}

t.test('all old keys are imported, also if an import is interrupted', t =>
  play(t, { members: 2, stores: 1 }, async cluster => {
    let chunks = 0
    const interrupted = gatewayOf(cluster, 'pd-1', {
      propose: command =>
        chunks++ === 0 ? cluster.members.get('pd-1')!.etcd.propose(command) : Promise.reject(new Error('interrupted')),
    })
    const written = new Map<string, readonly [string, bigint]>()
    for (const key of ['\0', '\xff', 'empty', ...'abcdefghijkl']) {
      const value = key.length === 1 ? key.repeat(large) : ''
      written.set(key, [value, await interrupted.putAsRelease(key, value)])
    }
    await t.rejects(interrupted.get('a'), /interrupted/)
    t.equal(await interrupted.oldKeys(), written.size)

    const first = gatewayOf(cluster, 'pd-1')
    const second = gatewayOf(cluster, 'pd-2')
    const [{ header }] = await Promise.all([first.put('new', '1'), second.put('other', '2')])
    t.ok(
      [...written.values()].every(([, revision]) => revision < header!.revision!),
      'revisions continue above the old ones',
    )
    const { kvs = [] } = await second.range({ key: bytes('\0'), rangeEnd: bytes('\0') })
    const found = new Map(kvs.map(kv => [text(kv.key), [text(kv.value), kv.modRevision]]))
    t.same(
      [...written].filter(([key, one]) => found.get(key)?.join() !== one.join()).map(([key]) => key),
      [],
    )
    t.equal(found.size, written.size + 2)
    t.equal(await first.oldKeys(), written.size + 2, 'the old keys remain as copies')
  }),
)

t.test('a put on a member that does not know of the import yet is not lost', t =>
  play(t, { members: 2, stores: 1 }, async cluster => {
    const first = gatewayOf(cluster, 'pd-1')
    await first.putAsRelease('k', 'old')
    const replica = cluster.members.get('pd-2')!.etcd
    let isBehind = true
    const behind = gatewayOf(cluster, 'pd-2', {
      get state() {
        return isBehind ? { ...replica.state, isImported: false } : replica.state
      },
      sync: () =>
        replica.sync().then(() => {
          isBehind = false
        }),
    })
    t.equal(await first.get('k'), 'old')
    await behind.put('k', 'new')
    t.equal(await first.get('k'), 'new')
  }),
)

/** Adds a key to the import's scan only, because writing so much to simulated stores takes seconds. @returns a function that undoes it */
function addToScan(kept: MetadataStore, key: string, valueBytes: number, count = 1): () => void {
  const scan = kept.scanEtcd.bind(kept)
  const value = storedValue(1n, new Uint8Array(valueBytes))
  kept.scanEtcd = async function* () {
    yield* scan()
    for (let at = 0; at < count; at++) yield { key: bytes(key + String(at).padStart(6, '0')), value }
  }
  return () => {
    kept.scanEtcd = scan
  }
}

for (const [limit, valueBytes, count] of [
  ['bytes', large, etcdLimits.liveBytesMax / large],
  ['keys', 0, etcdLimits.liveKeysMax],
] as const) {
  t.test(`keys above the quota of ${limit} are imported, and the store grows again once some are deleted`, t =>
    play(t, { members: 1, stores: 1 }, async cluster => {
      const gateway = gatewayOf(cluster, 'pd-1')
      await gateway.putAsRelease('k', 'old')
      addToScan(gateway.options.kept, 'many/', valueBytes, count)
      t.equal(await gateway.get('k'), 'old')
      t.equal((await gateway.range({ ...prefixed('many/'), countOnly: true })).count, BigInt(count))
      await gateway.put('k', 'new')
      await t.rejects(gateway.put('later', 'refused'), /database space exceeded/)

      await deleteKeys(gateway.replica, prefixed('many/0000'))
      await gateway.put('later', 'written')
      t.same([await gateway.get('k'), await gateway.get('later')], ['new', 'written'])
    }),
  )
}

t.test('keys that would not fit into a snapshot of PD stay in the stores, and are imported once they fit', t =>
  play(t, { members: 1, stores: 1 }, async cluster => {
    const gateway = gatewayOf(cluster, 'pd-1')
    await gateway.putAsRelease('k', 'old')
    const undo = addToScan(gateway.options.kept, 'huge', importBytesMax)
    await t.rejects(gateway.get('k'), /exceed 201326592 bytes.*raw keys under "etcd\/"/)
    t.same([await gateway.oldKeys(), gateway.replica.state.history.liveBytes], [1, 0])

    undo()
    await cluster.sleep(61_000)
    t.equal(await gateway.get('k'), 'old')
  }),
)

t.test('the stores have a copy of each acknowledged put, and later changes follow', t =>
  play(t, { members: 2, stores: 1 }, async cluster => {
    const gateways = [gatewayOf(cluster, 'pd-1'), gatewayOf(cluster, 'pd-2')] as const
    const [{ options, replica, get, put }] = gateways
    const copyOf = async (key: string) => (await options.kept.getEtcd(bytes(key)))?.subarray(revisionBytes)
    await Promise.all(
      Array.from({ length: 20 }, async (_, at) => {
        const { header } = await gateways[at % 2]!.put('contended', String(at))
        t.ok(readU64((await options.kept.getEtcd(bytes('contended')))!, 0) >= header!.revision!)
      }),
    )
    t.equal(text(await copyOf('contended')), await get('contended'))
    await put('k'.repeat(9_000), 'a key that the stores cannot hold has no copy')

    for (const key of ['changed', 'deleted', 'leased']) await put(key, 'old')
    keepCopiesCurrent(options)
    await replica.propose({ kind: 'grant', id: 1n, ttlSeconds: 600 })
    await putKey(replica, { key: bytes('changed'), value: bytes('new') })
    await putKey(replica, { key: bytes('leased'), lease: 1n })
    await deleteKeys(replica, { key: bytes('deleted') })
    await options.kept.swapEtcd(bytes('newer'), undefined, storedValue(1n << 62n, bytes('kept')))
    await cluster.sleep(61_000)
    t.same(await Promise.all(['changed', 'deleted', 'leased', 'newer'].map(copyOf)), [
      bytes('new'),
      undefined,
      undefined,
      bytes('kept'),
    ])
  }),
)

t.test('before the cluster has a store, a call fails at once and says so', t =>
  play(t, { members: 2, stores: 0 }, async cluster => {
    await t.rejects(gatewayOf(cluster, 'pd-1').get('a'), /start a store/)
  }),
)
