/** PD is started on an old copy of its data. Real nodes in virtual time. */
import t, { type Test } from 'tap'
import { LogStateKind } from '../../src/engine/api.js'
import { ClusterState } from '../../src/pd/core/cluster-state.js'
import { EpochHistory, epochsMax } from '../../src/pd/core/regions/epoch-history.js'
import { pdRegionId } from '../../src/pd/group/raft-storage.js'
import { logIndex } from '../../src/common/ids.js'
import { engineKey, play, refusalOf, type Cluster } from './cluster-kit.js'

const shape = { members: 1, stores: 3 }
const storeNames = ['store-1', 'store-2', 'store-3']

/** Copies a member's data. @returns kills the member and puts the copy back */
function copyOf(c: Cluster, name: string): () => Promise<void> {
  const { node, disk } = c.machine(name)
  const { truncatedIndex, truncatedTerm, lastIndex, hardState } = disk.log.region(pdRegionId)!
  const entries = disk.log.entries(pdRegionId, logIndex(truncatedIndex + 1), logIndex(lastIndex + 1), 1 << 30)
  const state = disk.log.state(pdRegionId, LogStateKind.Region)
  return async () => {
    c.kill(name)
    disk.wipe()
    const log = disk.openLog(node.boot(), error => {
      throw error
    })
    const batch = log.batch()
    batch.reset(pdRegionId, truncatedIndex, truncatedTerm)
    batch.entries(pdRegionId, entries)
    batch.hardState(pdRegionId, hardState!)
    if (state !== undefined) batch.state(pdRegionId, LogStateKind.Region, state)
    await new Promise<void>(resolve => {
      log.append(batch, true, resolve)
    })
    c.kill(name)
  }
}

/** With `--accept-data-loss`, which overrides the witnesses (reverted-member.test.ts), and none of the checks here. */
const startCopy = (c: Cluster, name: string): Promise<unknown> => c.startMember(name, 2379, { use: () => {} })

async function restart(c: Cluster, ...names: string[]): Promise<void> {
  for (const name of names) c.kill(name)
  for (const name of names) await c.startMember(name)
}

/** No id or timestamp is handed out until `count` members have stopped, and only those stop. */
async function expectRefusal(t: Test, c: Cluster, count = 1): Promise<void> {
  const asked = await Promise.all([refusalOf(c.pd.tso(1)), refusalOf(c.pd.askSplit(someRegion, 1))])
  t.notOk(asked.includes(''), 'neither a timestamp nor an id')
  await c.until('PD stops', () => c.ended.length >= count)
  for (const end of c.ended.splice(0))
    t.match(end, /^pd-\d: OutdatedPdError: .*older copy.*karst ctl recover-pd --stores store-\d:20160/)
}

let someRegion: Awaited<ReturnType<Cluster['routes']>>[number]['region']

async function begin(c: Cluster): Promise<void> {
  await c.client().raw.put('z', 'kept')
  await c.sleep(6_000)
  someRegion = (await c.routes())[0]!.region
}

t.test('a sole PD restored from before a split refuses to serve, each time that it is started', t =>
  play(t, shape, async c => {
    await begin(c)
    const restore = copyOf(c, 'pd-1')
    await restart(c, 'pd-1')
    await c.split('g')
    await restore()
    for (let start = 0; start < 3; start++) {
      await startCopy(c, 'pd-1')
      await expectRefusal(t, c)
    }
    t.equal(c.stores.size, 3)
  }),
)

t.test(
  'a copy of a running PD that is behind in timestamps alone is refused, also after all stores have restarted',
  t =>
    play(t, shape, async c => {
      await begin(c)
      const restore = copyOf(c, 'pd-1')
      await c.sleep(12_000)
      for (const name of storeNames) c.kill(name)
      await restore()
      await startCopy(c, 'pd-1')
      t.match(await refusalOf(c.pd.tso(1)), /waits for the stores/)
      void c.startStore('store-4')
      await c.sleep(5_000)
      t.notOk(c.logged.has('store-4 store.identity'), 'a new store gets no id')
      void c.startStore('store-2')
      await expectRefusal(t, c)
    }),
)

t.test('a store that missed the lost history does not open the restored PD, nor turn against the real one', t =>
  play(t, shape, async c => {
    await begin(c)
    c.kill('store-3')
    const old = copyOf(c, 'pd-1')
    await restart(c, 'pd-1')
    await c.split('g')
    const newest = copyOf(c, 'pd-1')
    await old()
    for (const name of ['store-1', 'store-2']) c.kill(name)
    await startCopy(c, 'pd-1')
    void c.startStore('store-3')
    await c.sleep(1_000)
    void c.startStore('store-1')
    await expectRefusal(t, c)
    await newest()
    await startCopy(c, 'pd-1')
    await c.split('m')
    t.equal(Buffer.from((await c.client().raw.get('z')) ?? []).toString(), 'kept')
  }),
)

for (const restored of [
  ['pd-1', 'pd-2'],
  ['pd-1', 'pd-2', 'pd-3'],
]) {
  t.test(`${restored.length} of 3 members restored: each one that comes to lead refuses`, t =>
    play(t, { ...shape, members: 3 }, async c => {
      await begin(c)
      const restores = restored.map(name => copyOf(c, name))
      await restart(c, 'pd-1', 'pd-2', 'pd-3')
      await c.split('g')
      c.kill('pd-3')
      for (const restore of restores) await restore()
      for (const name of restored) await startCopy(c, name)
      await expectRefusal(t, c, restored.length - 1)
    }),
  )
}

t.test('PD on its own data serves soon after a restart, also with a minority of the stores', t =>
  play(t, shape, async c => {
    await begin(c)
    const msToServe = async (): Promise<number> => {
      await restart(c, 'pd-1')
      return await c.until('a timestamp', async () => (await refusalOf(c.pd.tso(1))) === '')
    }
    c.kill('store-3')
    t.ok((await msToServe()) < 1_500)
    c.kill('store-2')
    t.ok((await msToServe()) < 8_000)
    const { state } = c.members.get('pd-1')!
    t.same(ClusterState.decode(state.encode()).position, state.position)
    t.same(ClusterState.decode(state.encode()).encode(), state.encode())
  }),
)

t.test('a store refuses to split into a region id that is in use', t =>
  play(t, shape, async c => {
    await c.split('g')
    const [left, right] = await c.routes()
    const { regionId, epoch } = right!.region
    const ids = { regionId: left!.region.regionId, peerIds: left!.region.peers.map(peer => peer.peerId) }
    c.members.get('pd-1')!.leadership!.askSplit = (_region, _count, done) => {
      done({ ok: true, value: [ids] })
    }
    const context = { regionId, epoch, peerId: right!.leader!.peerId, timeoutMs: 5_000 }
    const answer = await c
      .channel(`${c.nameOf(right!.leader!.storeId)}:20160`)
      .call('SplitRegion', { context, keys: [engineKey('m')] }, context)
    t.match(answer, { result: { ok: false, error: { reason: /in use.*recover-pd/ } } })
    await c.client().raw.put('h', 'v')
  }),
)

t.test('positions older than the kept epochs are compared by their bounds', async t => {
  const history = new EpochHistory()
  const bounds = (epoch: number): { idBound: number; tsoBoundMs: number } => ({
    idBound: 1_000 * epoch,
    tsoBoundMs: 10 * epoch,
  })
  const last = epochsMax + 10
  for (let epoch = 1; epoch <= last; epoch++) history.record(epoch + 7, true, bounds(epoch))
  const missing = (epoch: number, change = {}): string | undefined =>
    history.missing({ generation: 0, epoch, token: epoch + 7, ...bounds(epoch + 1), ...change }, bounds(last + 1))
  for (const epoch of [1, 10, 11, 12, last]) t.equal(missing(epoch), undefined)
  t.match(missing(1, { idBound: 11_001 }), /ids up to 11001/)
  t.match(missing(11, { tsoBoundMs: 121 }), /timestamps 1 ms/)
  t.match(missing(11, { token: 1 }), /leadership/)
  t.match(missing(last + 1), /leadership/)
})
