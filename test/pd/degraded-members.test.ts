// One PD member is degraded, in each way that leaves its process running. The other two must serve.
import { putKey } from '../../src/pd/etcd/operations.js'
import type { PdHost } from '../../src/sim/cluster/pd-host.js'
import { isLong } from '../long.js'
import { DegradedPd, staysMs } from './degraded-kit.js'

type Degrade = (kit: DegradedPd, host: PdHost) => void

/** Applies `change` to the links between the member and all other machines, in one direction. */
const eachLink =
  (direction: 'outgoing' | 'incoming', change: 'dead' | number): Degrade =>
  ({ zones }, { node: { name } }) => {
    const { links, pdHosts, storeHosts } = zones.cluster.world
    for (const other of [...[...pdHosts, ...storeHosts].map(({ node }) => node.name), 'guest-2']) {
      if (other === name) continue
      const [from, to] = direction === 'outgoing' ? [name, other] : [other, name]
      if (change === 'dead') links.cut(from, to)
      else links.slowDown(from, to, change)
    }
  }

const slowLoop =
  (ms: number): Degrade =>
  (_, { node }) => {
    node.iterationMs = ms
  }
const slowDisk =
  (ms: number): Degrade =>
  (_, { disk }) => {
    disk.syncDelayMs = ms
  }

/** The fault, the time within which clients are served by another leader, and whether `npm run test:all` tries it. */
const faults: readonly (readonly [what: string, degrade: Degrade, limitMs: number, isShort?: boolean])[] = [
  ['outgoing links take 600 ms', eachLink('outgoing', 600), 10_000],
  ['incoming links take 600 ms', eachLink('incoming', 600), 10_000],
  ['outgoing links take 6 s', eachLink('outgoing', 6_000), 10_000],
  ['incoming links take 2 s', eachLink('incoming', 2_000), 18_000],
  ['incoming links take 6 s', eachLink('incoming', 6_000), 10_000],
  ['outgoing links are dead', eachLink('outgoing', 'dead'), 8_000],
  ['incoming links are dead', eachLink('incoming', 'dead'), 8_000],
  ['event-loop iterations take 150 ms', slowLoop(150), 10_000, true],
  ['event-loop iterations take 400 ms', slowLoop(400), 15_000],
  ['event-loop iterations take 1 s', slowLoop(1_000), 20_000],
  ['syncs take 700 ms', slowDisk(700), 10_000, true],
  ['syncs take 1.3 s', slowDisk(1_300), 8_000],
  [
    'disk stalls',
    (_, { disk }) => {
      disk.stuckUntil = Number.MAX_SAFE_INTEGER
    },
    5_000,
  ],
  [
    'disk is full or read-only',
    (_, { disk }) => {
      disk.isReadOnly = true
    },
    5_000,
  ],
]

for (const [what, degrade, limitMs, isShort = false] of faults) {
  if (isShort || isLong)
    DegradedPd.test(`a leader whose ${what} is replaced`, async (t, kit) => {
      degrade(kit, kit.host('a'))
      await kit.expectMove(t, limitMs)
    })

  if (isLong || what.endsWith('150 ms'))
    DegradedPd.test(`a follower whose ${what} does not disturb the leader, whatever its priority`, async (t, kit) => {
      const { term, zones } = kit
      degrade(kit, kit.host('c'))
      const beforeMs = await kit.timestamps(limitMs)
      await zones.pd.setLeaderPriority(zones.memberId('c'), 9)
      const waitMs = Math.max(beforeMs, await kit.timestamps(staysMs))
      t.ok(waitMs < 50, `a timestamp takes at most ${waitMs} ms`)
      t.same([zones.pdLeader(), kit.term], ['a', term])
    })
}

DegradedPd.test('a leader that only its peers can reach is replaced', async (t, kit) => {
  const { links, storeHosts } = kit.zones.cluster.world
  for (const name of [...storeHosts.map(({ node }) => node.name), 'guest-2']) links.cut(name, kit.host('a').node.name)
  await kit.expectMove(t, 20_000)
})

DegradedPd.test('the leader stays and serves when all event loops are slow', async (t, kit) => {
  const { term } = kit
  for (const zone of 'abc') slowLoop(150)(kit, kit.host(zone))
  const waitMs = await kit.timestamps(staysMs)
  t.ok(waitMs < 2_000, `a timestamp takes at most ${waitMs} ms`)
  t.equal(kit.term, term)
})

/** Makes the leader's event loop slow, with this share of the time as its own CPU time. */
function busyLeader(kit: DegradedPd, share: number, iterationMs = 150): void {
  const { clock } = kit.host('a').node
  Object.assign(clock, { cpuMs: () => share * clock.monotonicMs() })
  slowLoop(iterationMs)(kit, kit.host('a'))
}

DegradedPd.test('a leader stays when its own work makes its event loop slow', async (t, kit) => {
  const { term } = kit
  busyLeader(kit, 0.3)
  const waitMs = await kit.timestamps(staysMs)
  t.ok(waitMs < 2_000, `a timestamp takes at most ${waitMs} ms`)
  t.match(kit.host('a').pd!.preference.report().degradation, 'event loop')
  t.equal(kit.term, term)
})

DegradedPd.test('a leader stays when its own work also lengthens its round trips and syncs', async (t, kit) => {
  const { term } = kit
  busyLeader(kit, 1, 550)
  await kit.timestamps(staysMs)
  const { recentRttMs = 0, syncMs = 0 } = kit.host('a').pd!.preference.report()
  t.ok(recentRttMs >= 500 && syncMs >= 500, `a round trip takes ${recentRttMs} ms, and a sync ${syncMs} ms`)
  t.equal(kit.term, term)
})

DegradedPd.test('a busy leader whose disk is much slower than its work hands over', async (t, kit) => {
  busyLeader(kit, 1, 110)
  slowDisk(700)(kit, kit.host('a'))
  await kit.expectMove(t, 10_000)
})

DegradedPd.test('a busy leader that mostly waits for a core hands over', async (t, kit) => {
  busyLeader(kit, 0.2)
  await kit.expectMove(t, 10_000)
})

DegradedPd.test('a degraded leader whose transfer fails steps down', async (t, kit) => {
  const { world } = kit.zones.cluster
  kit.setDistance('a', 510)
  await kit.zones.until('the transfer begins', () => kit.host('a').pd!.group.transferee !== 0)
  const target = world.pdHosts.find(({ memberId }) => memberId === kit.host('a').pd!.group.transferee)!
  world.links.cut(kit.host('a').node.name, target.node.name)
  await kit.zones.until('another member leads', () => /[bc]/.test(kit.zones.pdLeader()), 15_000)
  t.equal(world.logged.get('pd.leader-steps-down'), 1)
})

DegradedPd.test('one pause of the disk does not move the leader, however many syncs it delays', async (t, kit) => {
  const { term, zones } = kit
  const { pd, disk } = kit.host('a')
  disk.stuckUntil = zones.cluster.nowMs + 800
  const writes = []
  for (let key = 1; key <= 5; key++, await zones.cluster.pause(10))
    writes.push(putKey(pd!.etcd, { key: Uint8Array.of(key), value: Uint8Array.of(key) }))
  await Promise.all(writes)
  const seen = await zones.seen(
    () => String(pd!.preference.metrics()['pd_raft_member_degraded']),
    () => zones.cluster.pause(6_000),
  )
  t.same([seen, kit.term], ['0', term])
})
