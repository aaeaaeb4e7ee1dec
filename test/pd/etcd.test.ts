/** The replicated etcd store, in virtual time. */
import t from 'tap'
import { ByteReader, ByteWriter } from '../../src/common/encoding/byte-codec.js'
import { utf8 } from '../../src/common/encoding/bytes.js'
import { limits } from '../../src/common/flow/limits.js'
import {
  compareOf,
  deleteOp,
  etcdLimits,
  putKey,
  putOp,
  rangeOp,
  readKeys,
  type EtcdMember,
  type RequestOp,
  type TxnRequest,
} from '../../src/pd/api.js'
import { EtcdState } from '../../src/pd/core/etcd/etcd-state.js'
import { checkTxn } from '../../src/pd/core/etcd/request-checks.js'
import { proposalLimits } from '../../src/pd/etcd/proposals.js'
import { rounds } from '../long.js'
import { play, refusalOf, type Cluster } from './cluster-kit.js'

const txn = (...success: RequestOp[]): TxnRequest => ({ compare: [], success, failure: [] })
const everything = { key: Uint8Array.of(0), rangeEnd: Uint8Array.of(0) }
const has = async (etcd: EtcdMember, key: string): Promise<boolean> =>
  (await readKeys(etcd, { key: utf8(key) })).count > 0n
const memberOf = (cluster: Cluster, name = cluster.followers[0]!): EtcdMember => cluster.members.get(name)!.etcd

/** All that a client can observe. */
const contents = ({ history, leases }: EtcdMember['state']): unknown => ({
  revisions: [history.revision, history.compactRevision],
  bytes: [history.liveBytes, history.historyBytes],
  keys: history.range({ start: '', end: '\u0100' }),
  leases: [...leases].map(([id, lease]) => [id, lease.ttlSeconds, [...lease.names].sort()]),
  events: [...history.eventsFrom(0n)].map(({ kv, previous }) => [kv, previous?.kv.version ? previous.kv : undefined]),
})

t.test('leases run out unless renewed, and get their whole TTL again from a new leader', t =>
  play(t, { members: 3, stores: 1 }, async cluster => {
    const etcd = memberOf(cluster)
    for (const id of [1n, 2n]) {
      await etcd.propose({ kind: 'grant', id, ttlSeconds: 10 })
      await putKey(etcd, { key: utf8(`lease ${id}`), lease: id })
    }
    const stop = cluster.load(() => etcd.propose({ kind: 'renew', id: 1n }), 3_000)
    await cluster.sleep(8_000)
    cluster.kill(cluster.leader)
    await cluster.until('a leader', () => cluster.leader !== '')
    const expiryMs = await cluster.until('the expiry', async () => !(await has(etcd, 'lease 2')))
    t.ok(expiryMs > 9_000 && expiryMs < 11_000, `expired ${expiryMs} ms after the election`)
    await cluster.sleep(12_000)
    t.ok(await has(etcd, 'lease 1'))
    t.same((await stop()).errors, [])
  }),
)

t.test('no acknowledged write is lost or applied twice while leaders are cut off', t =>
  play(t, { members: 3, stores: 1 }, async cluster => {
    const names = [...cluster.members.keys()]
    const acknowledged = [] as string[]
    const stale = [] as string[]
    const stops = names.map(name =>
      cluster.load(async round => {
        await putKey(memberOf(cluster, name), { key: utf8(`${name}/${round}`) })
        acknowledged.push(`${name}/${round}`)
      }, 100),
    )
    stops.push(
      ...names.map(name =>
        cluster.load(async () => {
          const last = acknowledged.at(-1)
          if (last !== undefined && !(await has(memberOf(cluster, name), last))) stale.push(`${name} misses ${last}`)
        }, 100),
      ),
    )
    for (const cutMs of [3_000, 9_000]) {
      await cluster.sleep(1_000)
      cluster.cut(cluster.leader, cluster.followers)
      await cluster.sleep(cutMs)
      cluster.links.healPartitions()
      await cluster.sleep(3_000)
    }
    const errors = (await Promise.all(stops.map(stop => stop()))).flatMap(seen => seen.errors)
    t.same(
      [...new Set(errors)],
      ['EtcdError: etcdserver: request timed out'],
      'only the member that was cut off for long fails',
    )
    const { kvs } = await readKeys(memberOf(cluster), everything)
    const versions = new Map(kvs.map(({ key, version }) => [new TextDecoder().decode(key), version]))
    t.ok(acknowledged.length > 200)
    t.same([acknowledged.filter(key => !versions.has(key)), new Set(versions.values()), stale], [[], new Set([1n]), []])
  }),
)

const smallLog = { compactEntries: 20, compactKeepEntries: 2 }
t.test('a store larger than a frame travels in a snapshot, and survives restarts', t =>
  play(t, { members: 3, stores: 1, pd: smallLog }, async cluster => {
    const behind = cluster.followers[0]!
    const etcd = memberOf(cluster, cluster.leader)
    cluster.kill(behind)
    await etcd.propose({ kind: 'grant', id: -5n, ttlSeconds: 600 })
    const put = (at: number, bytes: number) =>
      putKey(etcd, { key: utf8(`k${at}`), value: new Uint8Array(bytes).fill(at), lease: -5n })
    const keys = rounds(15, 67)
    for (let at = 0; at < keys + 3; at++) await put(at % keys, 1_000_000)
    for (let at = 0; at < 50; at++) await put(keys, 1)
    const digest = (state: EtcdMember['state']): Buffer => {
      const writer = new ByteWriter('varint')
      ;(state as EtcdState).write(writer)
      return Buffer.from(writer.finish())
    }
    const before = digest(etcd.state)
    t.ok(before.length > limits.frameBytesMax, 'with a history near its limit')
    const isRestored = async (name: string): Promise<boolean> => {
      await cluster.until('a linearizable read', async () => (await refusalOf(memberOf(cluster, name).sync())) === '')
      return digest(memberOf(cluster, name).state).equals(before)
    }
    await cluster.startMember(behind)
    t.ok(await isRestored(behind))
    const names = [...cluster.members.keys()]
    for (const name of names) cluster.kill(name)
    for (const name of names) await cluster.startMember(name)
    for (const name of names) t.ok(await isRestored(name))
    await memberOf(cluster).propose({ kind: 'revoke', id: -5n })
    t.equal(memberOf(cluster).state.history.liveBytes, 0, 'the lease still owns its keys')
  }),
)

t.test('a member without a leader queues a limited number of writes', t =>
  play(t, { members: 3, stores: 1 }, async cluster => {
    const etcd = memberOf(cluster)
    cluster.cut(cluster.followers[0]!, cluster.members.keys())
    const outcomes = await Promise.all(
      Array.from({ length: proposalLimits.waitingMax + 1 }, () => refusalOf(putKey(etcd, { key: utf8('k') }))),
    )
    t.same([...new Set(outcomes)], ['etcdserver: request timed out', 'etcdserver: too many requests'])
    t.equal((await readKeys(etcd, everything, true)).count, 0n, 'serializable reads are still served')
  }),
)

t.test('history is bounded, and an encoded state equals its original', async t => {
  const state = new EtcdState()
  state.apply({ kind: 'grant', id: 1n, ttlSeconds: 5 })
  for (let at = 0; at < 400; at++) {
    const key = utf8(`k${at % 7}`)
    state.txn(
      txn(
        at % 5 === 4
          ? deleteOp({ key })
          : putOp({ key, value: new Uint8Array(at < 380 ? 20_000 : 1), lease: BigInt(at % 2) }),
      ),
    )
  }
  const { history } = state
  t.ok(history.historyBytes <= etcdLimits.historyBytesMax && history.compactRevision > 100n)
  t.match(state.txn(txn(rangeOp({ ...everything, revision: history.compactRevision - 1n }))), {
    error: { message: /compacted/ },
  })
  t.ok(state.txn(txn(rangeOp({ ...everything, revision: history.compactRevision }))).ok)
  state.apply({ kind: 'compact', revision: history.revision - 10n })
  const writer = new ByteWriter('varint')
  const copy = new EtcdState()
  state.write(writer)
  copy.read(new ByteReader(writer.finish(), 'a test', 'varint'))
  t.same(contents(copy), contents(state))
})

t.test('a transaction may delete all keys and put one again', async t => {
  const state = new EtcdState()
  const key = utf8('k')
  state.txn(txn(putOp({ key, value: key })))
  const again = txn(deleteOp(everything), putOp({ key, ignoreValue: true, ignoreLease: true }))
  t.equal(checkTxn(again), undefined)
  state.txn(again)
  t.match(state.history.get('k'), { createRevision: 3n, version: 1n })
})

t.test('a full store refuses what makes it grow', async t => {
  const noSpace = { error: { message: 'etcdserver: mvcc: database space exceeded' } }
  const large = new EtcdState()
  const many = new EtcdState()
  const value = new Uint8Array(1_000_000)
  const put = (state: EtcdState, at: number, bytes = 0) =>
    state.txn(txn(putOp({ key: Uint8Array.of(at), value: value.subarray(0, bytes) })))
  for (let at = 0; at < 67; at++) put(large, at, value.length)
  t.match(
    [put(large, 67, value.length), put(large, 0, value.length), large.history.liveKeys],
    [noSpace, { ok: true }, 67],
  )

  const keys = Array.from({ length: etcdLimits.liveKeysMax - 1 }, (_, at) => ({
    key: Uint8Array.of(at >> 16, at >> 8, at),
    value: value.subarray(0, 0),
    revision: 1n,
  }))
  many.apply({ kind: 'import', keys, revision: 1n, isLast: true })
  t.match([put(many, 200), put(many, 201), put(many, 200)], [{ ok: true }, noSpace, { ok: true }])
  many.txn(txn(deleteOp({ key: Uint8Array.of(200) })))
  t.match(put(many, 201), { ok: true })
})

t.test('limits', async t => {
  const key = utf8('k')
  const reads = (count: number): RequestOp[] => Array.from({ length: count }, () => rangeOp(everything))
  const nested = (depth: number): TxnRequest => (depth === 1 ? txn() : txn({ requestTxn: nested(depth - 1) }))
  const sized = (bytes: number): TxnRequest => txn(putOp({ key, value: new Uint8Array(bytes - 1) }))
  const lists = (count: number): TxnRequest =>
    txn(...Array.from({ length: count }, () => ({ requestTxn: txn(...reads(127)) })))
  for (const [make, max, error] of [
    [(count: number) => txn(...reads(count)), 128, /too many operations/],
    [nested, 16, /too many operations/],
    [lists, 8, /too many operations/],
    [
      (count: number) => ({ ...txn(), compare: reads(count).map(() => compareOf({ key })) }),
      128,
      /too many operations/,
    ],
    [sized, etcdLimits.requestBytesMax, /too large/],
  ] as const)
    t.match([checkTxn(make(max))?.message ?? 'accepted', checkTxn(make(max + 1))?.message], ['accepted', error])

  const state = new EtcdState()
  for (let at = 1; at <= etcdLimits.leasesMax; at++) state.apply({ kind: 'grant', id: BigInt(at), ttlSeconds: 5 })
  t.match(state.apply({ kind: 'grant', id: -1n, ttlSeconds: 5 }), { error: { message: /10000 leases exist/ } })
  for (let at = 0; at < 600; at++) state.txn(txn(putOp({ key: utf8(`k${at}`) })))
  t.match(state.txn(lists(8)), { error: { message: /span more than 524288 keys/ } })

  const { stamp } = state.leases.get(1n)!
  state.apply({ kind: 'renew', id: 1n })
  state.apply({ kind: 'expire', id: 1n, stamp })
  t.ok(state.leases.has(1n), 'a renewal that is in the log before the expiry wins')
})
