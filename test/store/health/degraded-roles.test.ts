/** A disk degrades while its store takes part in a transfer, a membership change or a merge. The region keeps serving. */
import t from 'tap'
import type { PeerRef } from '../../../src/common/cluster/region.js'
import type { RegionRoute } from '../../../src/wire/messages.js'
import { isLong, rounds } from '../../long.js'
import { engineKey, play, type Cluster } from '../../pd/cluster-kit.js'

const forever = 3_600_000
const faults: Record<string, (c: Cluster, name: string) => void> = {
  'runs out of space': (c, name) => c.machine(name).disk.fill(0, c.now + forever),
  'takes 2 s for a sync': (c, name) => {
    c.machine(name).disk.syncDelayMs = 2_000
  },
  hangs: (c, name) => {
    c.machine(name).disk.stuckUntil = c.now + forever
  },
}

const routeOf = async (c: Cluster, key = 'a'): Promise<RegionRoute> => (await c.pd.getRegion(engineKey(key)))!
const followerOf = ({ region, leader }: RegionRoute) => region.peers.find(one => one.peerId !== leader!.peerId)!

/** Polls every 0.2 ms of virtual time, to catch a state that lasts for one round trip. */
async function moment(c: Cluster, condition: () => boolean): Promise<void> {
  for (const from = c.now; !condition(); await c.sleep(0.2)) if (c.now - from > 15_000) throw new Error('not reached')
}

/** Makes PD move a follower to the spare store. @returns as soon as the leader has given the new peer this role */
async function replaceFollower(c: Cluster, role: PeerRef['role']): Promise<{ leader: string; spare: string }> {
  const route = await routeOf(c)
  const leader = c.nameOf(route.leader!.storeId)
  const meta = (await c.pd.getStores()).find(one => one.storeId === followerOf(route).storeId)!
  await c.pd.putStore({ ...meta, state: 'offline' })
  const newPeer = () =>
    c.stores
      .get(leader)!
      .peers(route.region.regionId)[0]!
      .region.peers.find(one => one.role === role)
  await moment(c, () => newPeer() !== undefined)
  return { leader, spare: c.nameOf(newPeer()!.storeId) }
}

/** Starts a merge. @returns the source's route, as soon as the source is frozen */
async function freezeForMerge(c: Cluster): Promise<RegionRoute> {
  await c.split('m')
  await c.sleep(1_000)
  const [route, { region: target }] = [await routeOf(c), await routeOf(c, 'x')]
  const { regionId, epoch } = route.region
  await c.pd.addOperator({ kind: 'mergeRegion', regionId, epoch, target: target.regionId })
  const leader = c.stores.get(c.nameOf(route.leader!.storeId))!
  await moment(c, () => leader.peers(regionId)[0]!.region.epoch.version > epoch.version)
  return route
}

/** Each prepares a situation, and returns the store whose disk then degrades. */
const roles: Record<string, (c: Cluster) => Promise<string>> = {
  'a follower': async c => c.nameOf(followerOf(await routeOf(c)).storeId),
  'a transfer target': async c => {
    const route = await routeOf(c)
    const context = { ...route.region, peerId: route.leader!.peerId, timeoutMs: 5_000 }
    const toStoreId = followerOf(route).storeId
    c.stores.get(c.nameOf(route.leader!.storeId))!.transferLeader(context, toStoreId, () => {})
    return c.nameOf(toStoreId)
  },
  'a snapshot target': async c => (await replaceFollower(c, 'learner')).spare,
  'a learner': async c => {
    const { spare: name } = await replaceFollower(c, 'learner')
    await moment(c, () => (c.stores.get(name)!.peers(0)[0]?.region.peers.length ?? 0) > 0)
    return name
  },
  'the leader of a joint configuration': async c => (await replaceFollower(c, 'incomingVoter')).leader,
  'an incoming voter': async c => (await replaceFollower(c, 'incomingVoter')).spare,
  "a merge's leader": async c => c.nameOf((await freezeForMerge(c)).leader!.storeId),
  "a merge's follower": async c => c.nameOf(followerOf(await freezeForMerge(c)).storeId),
}

for (const [at, [role, prepare]] of Object.entries(roles).entries()) {
  // The roles take the faults in turn, and the long run has every pair.
  for (const [fault, strike] of Object.entries(faults).filter((_, nth, all) => isLong || nth === at % all.length)) {
    t.test(`the disk of ${role} ${fault}`, t =>
      play(t, { members: 1, stores: 4, hasDiskSpace: true, store: { regionHeartbeatMs: 1_000 } }, async c => {
        const { raw } = c.client()
        const put = (round: number): Promise<void> =>
          raw.put(round % 2 === 0 ? 'a' : 'x', `${round}`, { retryUndetermined: true, timeoutMs: 3_000 })
        await put(0)
        const name = await prepare(c)
        strike(c, name)
        const endSettling = c.load(put, 300)
        await c.sleep(12_000)
        await endSettling()
        const leaders = async (): Promise<unknown[]> => (await c.routes()).map(({ leader }) => leader?.storeId)
        const before = await leaders()
        const end = c.load(put, 300)
        await c.sleep(rounds(6_000, 25_000))
        const { errors, longestMs } = await end()
        t.same(errors, [])
        t.ok(longestMs < 500, `${longestMs} ms`)
        t.same(await leaders(), before, 'leaders stay')
        t.equal(c.stores.get(name)!.stats().leaderCount, 0)
        // An offline store exits once it is empty.
        for (const reason of c.ended.splice(0)) t.match(reason, /is a tombstone/)
      }),
    )
  }
}
