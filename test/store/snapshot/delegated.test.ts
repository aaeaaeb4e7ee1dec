// A new replica in zone c gets its Raft snapshot from the replica that is already there, or from the leader in a if that one fails.
import t from 'tap'
import { equalBytes } from '../../../src/common/encoding/bytes.js'
import { peerId, type StoreId } from '../../../src/common/ids.js'
import type { Region } from '../../../src/common/cluster/region.js'
import { Cf } from '../../../src/engine/api.js'
import { engineKeyOf, wireKeyOfText } from '../../../src/rawkv/codec.js'
import { SimRandom } from '../../../src/sim/random.js'
import { threeZones } from '../../client/sim-cluster.js'
import { Zones, zoneRules } from '../../pd/zones-kit.js'
import { seed } from '../../seed.js'

const rows = 20
const rowBytes = 20_000
const snapshotBytes = rows * rowBytes
const zones = await Zones.start(
  {
    geo: { ...threeZones(), stores: ['a', 'b', 'c', 'c'], members: ['a'] },
    // A snapshot takes two seconds.
    store: {
      snapshotBytesPerSecond: snapshotBytes / 2,
      snapshotChunkBytes: rowBytes,
      storeHeartbeatMs: 500,
      stableMs: 200,
    },
    pd: { regionScheduleLimit: 0, storeLimit: 6_000 },
  },
  'a',
)
const { cluster, pd, client } = zones
const { world, geography } = cluster
const keyOf = (row: number): string => `row-${row + 10}`
const figure = (name: string): number => zones.store('a').store!.metrics()[name]!
const first = (): Region =>
  world
    .leaders()
    .map(({ region }) => region)
    .find(({ startKey }) => startKey.length === 0)!
/** The stores of zone c with and without a replica of the first region. */
const inC = (has: boolean): number =>
  [0, 1].find(nth => first().peers.some(peer => peer.storeId === zones.storeId('c', nth)) === has)!

/** Moves the first region's replica within zone c, and calls `meanwhile` once its snapshot is under way. @returns the bytes from a to c */
async function move(meanwhile?: (from: number, to: number) => unknown): Promise<number> {
  const from = inC(true)
  const to = inC(false)
  const [{ regionId, epoch, peers }, before] = [first(), geography.bytes('a', 'c')]
  const storeId: StoreId = zones.storeId('c', to)
  const old = peers.find(peer => peer.storeId === zones.storeId('c', from))!
  await pd.addOperator({
    kind: 'changePeers',
    regionId,
    epoch,
    peers: [
      { peerId: peerId(0), storeId, role: 'voter' },
      { ...old, role: 'learner' },
    ],
  })
  await zones.until('the snapshot is under way', () => zones.store('c', to).store!.stats().snapshotsReceiving > 0)
  await cluster.pause(500)
  await meanwhile?.(from, to)
  const hasAll = (): boolean =>
    Array.from({ length: rows }, (_, row) => engineKeyOf(wireKeyOfText(0, keyOf(row)))).every(key => {
      const [ours, theirs] = [zones.store('a'), zones.store('c', to)].map(({ disk }) =>
        disk.engine.get(Cf.Default, key),
      )
      return theirs !== undefined && equalBytes(ours!, theirs)
    })
  await zones.until('the new replica has all rows', hasAll)
  await zones.until('the move has ended', () => world.leaders().every(({ region }) => region.peers.length === 3))
  await cluster.pause(1_500)
  return geography.bytes('a', 'c') - before
}

t.test('a replica moves back and forth within zone c', async t => {
  await cluster.step(t, 'the rows do not cross zones, and writes during the transfer arrive too', async t => {
    await pd.setPlacement(zoneRules(['a', 'leader'], ['b', 'voter'], ['c', 'follower']))
    const random = new SimRandom(seed, 'rows')
    for (let row = 0; row < rows; row++) await client.raw.put(keyOf(row), random.bytes(rowBytes))
    await zones.until('the replicas are in place', () => zones.leaders() === 'a' && first().peers.length === 3)
    await cluster.pause(3_000)
    const bytes = await move(() => client.raw.put(keyOf(0), 'changed'))
    t.ok(bytes < snapshotBytes / 4, `${bytes} bytes from a to c`)
    t.same([figure('snapshots_delegated_total'), figure('snapshots_delegation_failed_total')], [1, 0])
  })

  await cluster.step(t, 'the leader sends its own snapshot if the delegate restarts', async t => {
    const bytes = await move(async from => {
      cluster.killStore(zones.storeIndex('c', from))
      await cluster.startStore(zones.storeIndex('c', from))
    })
    t.ok(bytes > snapshotBytes * 0.9, `${bytes} bytes from a to c`)
    t.same([figure('snapshots_delegated_total'), figure('snapshots_delegation_failed_total')], [1, 1])
  })

  await cluster.step(t, 'a snapshot that the recipient lost in a restart is sent again', async t => {
    await move(async (_from, to) => {
      cluster.killStore(zones.storeIndex('c', to))
      await cluster.startStore(zones.storeIndex('c', to))
    })
    t.equal(first().peers.length, 3)
  })

  await cluster.step(t, 'a split during the transfer reaches the new replica through the log', async t => {
    const before = figure('snapshots_delegated_total')
    const bytes = await move(
      () =>
        new Promise(resolve => {
          world.onLeaderOf(first().regionId, (store, { region: { regionId, epoch }, peerId: own }) => {
            const context = { regionId, epoch, peerId: own, timeoutMs: 5_000 }
            store.splitRegion(context, [engineKeyOf(wireKeyOfText(0, keyOf(rows / 2)))], resolve)
          })
        }),
    )
    t.equal(world.leaders().length, 2)
    t.ok(bytes < snapshotBytes / 4, `${bytes} bytes from a to c`)
    t.ok(figure('snapshots_delegated_total') > before)
  })
})
