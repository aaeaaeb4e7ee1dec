// Round trips between PD's members that are too long for the lease.
import { connectFrom } from '../../src/sim/cluster/connect-from.js'
import { isLong } from '../long.js'
import { putKey, readKeys } from '../../src/pd/etcd/operations.js'
import { DegradedPd, nearMs } from './degraded-kit.js'
import { ask } from './kit.js'

for (const rttMs of isLong ? [420, 510, 1_000, 2_000, 2_800] : [510])
  DegradedPd.test(`a leader whose zone is ${rttMs} ms away hands over for as long as that lasts`, async (t, kit) => {
    const { pd, pdLeader } = kit.zones
    await pd.transferPdLeader(kit.zones.memberId('a'))
    kit.setDistance('a', rttMs)
    const limitMs = 8_000 + 5 * rttMs
    // Beyond 2 s, requests to the old leader can outlast the client's timeout of 10 s, so only the outcome is checked.
    const idleMs = rttMs > 2_000 ? limitMs - 1_000 : 0
    await kit.zones.cluster.pause(idleMs)
    await kit.expectMove(t, limitMs - idleMs)
    const { term } = kit
    await t.rejects(pd.transferPdLeader(kit.zones.memberId('a')), /cannot lead PD now: its round trip to a majority/)
    t.equal(kit.term, term)
    kit.setDistance('a', nearMs)
    await kit.zones.until('the leadership returns', () => pdLeader() === 'a', 30_000)
  })

for (const rttMs of isLong ? [510, 1_000, 2_000] : [2_000])
  DegradedPd.test(`PD serves everything when all members are ${rttMs} ms apart`, async (t, kit) => {
    const { cluster, pd, pdLeader } = kit.zones
    kit.setDistance('abc', rttMs)
    await cluster.pause(5 * rttMs + 5_000)
    const { term } = kit
    const waitMs = await kit.timestamps(5_000)
    t.ok(waitMs < 2 * rttMs + 300, `a timestamp takes at most ${waitMs} ms`)
    t.equal(kit.term, term, 'no election')
    t.notOk(cluster.world.pdHosts.some(host => host.pd!.hasLease))

    const near = cluster.connection(cluster.machine(pdLeader())).client
    for (const client of [pd, near.pd]) await client.setLeaderPriority(kit.zones.memberId('a'), 5)
    near.close()
    const ids = ask(kit.host(pdLeader()).pd!.server.handlers, 'AllocId', { count: 5_000 })
    await kit.zones.until('more ids than are reserved', () => ids.result !== undefined)
    t.ok(ids.result!.ok)
    const key = Uint8Array.of(1, rttMs % 256)
    await putKey(kit.host('b').pd!.etcd, { key, value: key })
    for (const zone of 'ac') t.equal((await readKeys(kit.host(zone).pd!.etcd, { key })).kvs.length, 1)
    // Each of these takes about ten round trips.
    const admin = connectFrom(cluster.machine('b'), cluster.world.pdAddresses, { pdTimeoutMs: 20 * rttMs })
    await admin.pd.removeMember(await admin.pd.addMember(`spare-${rttMs}`))
    await admin.pd.transferPdLeader(kit.zones.memberId('c'))
    admin.close()
    t.equal(pdLeader(), 'c')
    await kit.timestamps(1_000)
  })

DegradedPd.test('a member that restarts 2 s away from the others connects to them again', async (t, kit) => {
  const { cluster } = kit.zones
  kit.setDistance('abc', 2_000)
  await cluster.pause(10_000)
  const host = kit.host(kit.zones.pdLeader() === 'c' ? 'b' : 'c')
  host.boot()
  await kit.zones.until('it has started', () => host.pd !== undefined)
  const { committed } = kit.host(kit.zones.pdLeader()).pd!.describe()
  const isFollowing = (): boolean => kit.host(kit.zones.pdLeader()).pd!.group.isInStep(host.memberId)
  await cluster.pause(6_000)
  await t.resolves(
    kit.zones.until('it follows', () => isFollowing() && host.pd!.describe().applied > committed, 30_000),
  )
})
