import t from 'tap'
import { emptyBytes, utf8 } from '../../src/common/encoding/bytes.js'
import { peerId, ts } from '../../src/common/ids.js'
import { Cf, type Row } from '../../src/engine/api.js'
import { BatchWriter } from '../../src/engine/batch-writer.js'
import { encodeLock, LockType, newLock } from '../../src/mvcc/lock.js'
import { storedValue } from '../../src/rawkv/codec.js'
import type { ReplicaVerdict } from '../../src/wire/maintenance-messages.js'
import { engineKey, play, refusalOf, type Cluster } from '../pd/cluster-kit.js'

/** None: it was refused. */
async function check(c: Cluster, key = engineKey('a')): Promise<readonly ReplicaVerdict[]> {
  const { region, leader } = (await c.pd.getRegion(key)) ?? {}
  if (region === undefined || leader === undefined) return []
  const context = { regionId: region.regionId, epoch: region.epoch, peerId: leader.peerId, timeoutMs: 10_000 }
  const { safePoint } = await c.pd.getGcStatus()
  const answer = await c
    .channel(`${c.nameOf(leader.storeId)}:20160`)
    .call('CheckRegion', { context, safePoint }, context)
  return answer.answered && answer.result.ok
    ? answer.result.value.replicas.toSorted((left, right) => left.storeId - right.storeId)
    : []
}
const verdicts = async (c: Cluster): Promise<string> => (await check(c)).map(one => one.verdict).join()
const rowsOf = (c: Cluster, name: string, cf: Cf): readonly Row[] =>
  c.machine(name).disk.engine.scan({ cf, start: emptyBytes, end: emptyBytes, rowsMax: 10_000, bytesMax: 1 << 26 }).rows

t.test('the replica that differs is named with the kind of row, also when it leads', t =>
  play(t, { members: 1, stores: 3 }, async c => {
    const client = c.client()
    await Promise.all(Array.from({ length: 600 }, (_, at) => client.raw.put(`k${1_000 + at}`, 'v')))
    await client.transact(async txn => {
      for (const key of ['a', 'b', 'c']) txn.put(key, key.repeat(200_000))
    })
    await c.sleep(1_000)
    t.equal(await verdicts(c), 'equal,equal,equal')
    const lock = encodeLock(newLock({ type: LockType.Delete, primary: utf8('p'), startTs: ts(5n), ttl: 1n }))
    const cases = [
      [
        'store-1',
        Cf.Default,
        engineKey('k1599'),
        storedValue(utf8('w'), 0),
        'differs',
        /^raw rows: 600 #\w+, on store \d+: 600/,
      ],
      ['store-2', Cf.Default, rowsOf(c, 'store-2', Cf.Default).at(-1)!.key, undefined, 'differs', /^long values: 2 /],
      ['store-3', Cf.Write, rowsOf(c, 'store-3', Cf.Write)[0]!.key, undefined, 'differs', /^versions: 2 /],
      ['store-2', Cf.Lock, engineKey('z', 'x'), lock, 'differs', /^locks: 1 /],
      ['store-3', Cf.Lock, engineKey('z', 'x'), Uint8Array.of(9), 'differs', /^locks: 1 /],
    ] as const
    for (const [name, cf, key, value, verdict, detail] of cases) {
      const { engine } = c.machine(name).disk
      const set = (to: Uint8Array | undefined): void => {
        engine.write((to ? new BatchWriter().put(cf, key, to) : new BatchWriter().del(cf, key)).finish())
      }
      const before = engine.get(cf, key)
      set(value)
      const odd = (await check(c)).filter(one => one.verdict !== 'equal')
      t.match([odd.length, odd[0]], [1, { storeId: c.storeIds.get(name), verdict, detail }])
      set(before)
    }
    t.match(c.figures.get('store-1')!(), { 'store_replicas_checked_total{verdict="differs"}': 5, store_pins: 0 })
    t.equal(
      (await Promise.all([1, 2, 3, 4, 5].map(() => check(c)))).filter(one => one.length > 0).length,
      2,
      'two at a time',
    )
    c.kill('store-3')
    c.machine('store-2').disk.engine.write(new BatchWriter().del(Cf.Default, engineKey('k1000')).finish())
    t.equal(await verdicts(c), 'differs,differs,skipped', 'of two, nobody can say which is right')
  }),
)

t.test('replicas that have collected more or less garbage are equal', t => {
  const store = { gcCheckMs: 500, storeHeartbeatMs: 500, idleFlushMs: 1_000 }
  return play(t, { members: 1, stores: 3, store }, async c => {
    const client = c.client()
    for (let round = 0; round < 20; round++)
      await client.transact(async txn => {
        for (const key of ['a', 'b']) txn.put(key, `${round}`.repeat(2_000))
      })
    await client.transact(async txn => {
      txn.delete('b')
    })
    await c.sleep(1_000)
    c.cut('store-3', ['pd-1'])
    await c.pd.raiseSafePoint(await c.pd.tso(1))
    await c.until('garbage is gone', () => rowsOf(c, 'store-1', Cf.Write).length === 1)
    t.equal(rowsOf(c, 'store-3', Cf.Write).length, 41)
    t.equal(await verdicts(c), 'equal,equal,equal')
  })
})

t.test('no false alarm amid writes, splits, merges, snapshots and restarts, on engines that differ', t => {
  const shape = { members: 1, stores: 4, store: { regionHeartbeatMs: 300 } }
  return play(t, shape, async c => {
    const { disk } = c.machine('store-2')
    disk.quality = { ...disk.quality, inlineBytesMax: 0, stallChance: 0.2, stallMeanMs: 20 }
    await c.stop('store-2')
    await c.startStore('store-2')
    const client = c.client()
    const seen: string[] = []
    const ends = [
      ...['a', 'z'].map(key => c.load(round => client.raw.put(key, `${round}`), 10)),
      ...['a', 'z'].map(key =>
        c.load(async () => {
          seen.push(...(await check(c, engineKey(key))).map(one => one.verdict))
        }),
      ),
    ]
    const epoch = { confVer: 0, version: 0 }
    for (let round = 0; round < 3; round++) {
      await c.split('m')
      const { regionId, peers } = (await c.routes())[0]!.region
      const storeId = [...c.storeIds.values()].find(id => !peers.some(peer => peer.storeId === id))!
      const moved = [
        { peerId: peerId(0), storeId, role: 'voter' },
        { ...peers[2]!, role: 'learner' },
      ] as const
      await c.until(
        'a move',
        async () => (await refusalOf(c.pd.addOperator({ kind: 'changePeers', regionId, epoch, peers: moved }))) === '',
      )
      await c.sleep(1_000)
      await c.until('a merge', async () => {
        const target = (await c.routes())[1]?.region.regionId
        if (target !== undefined) await refusalOf(c.pd.addOperator({ kind: 'mergeRegion', regionId, epoch, target }))
        return target === undefined
      })
      c.kill('store-3')
      await c.sleep(200)
      await c.startStore('store-3')
    }
    await Promise.all(ends.map(end => end()))
    t.same([...new Set(seen)].sort(), ['equal', 'skipped'])
    t.ok(seen.filter(verdict => verdict === 'equal').length > 100, `${seen.length} verdicts`)
  })
})
