// After an outage of all members, the first leader that serves knows that nobody has served before it.
import t from 'tap'
import { Group, World } from '../kit.js'

const outageMs = 600_000

/** @returns how far the next leader's timestamps lag behind its wall clock */
function lagAfterOutage(seed: number, restart: (group: Group, world: World) => void): number {
  const world = new World(seed)
  const group = new Group(world, 3)
  group.startAll()
  group.awaitLeader()
  world.runFor(2_000)
  for (const member of group.members) group.kill(member, 1)
  world.runFor(outageMs)
  restart(group, world)
  const { node, env } = group.awaitLeader()
  return env.clock.wallMs() - node!.leadership!.timestamps.clockMs
}

const seeds = [1, 2, 3, 4, 5, 6]

void t.test('a leader whose own sync is slower than its first heartbeat round', async t => {
  for (const seed of seeds) {
    const lagMs = lagAfterOutage(seed, (group, world) => {
      group.startAll()
      const candidate = (): (typeof group.members)[number] | undefined =>
        group.members.find(({ node }) => node!.describe().role === 'candidate')
      world.until(() => candidate() !== undefined)
      const slow = candidate()!
      // Its vote is already being synced.
      world.runFor(0.1)
      slow.disk.syncMs = 300
    })
    t.ok(lagMs < 1_000, `seed ${seed}: ${lagMs} ms`)
  }
})

void t.test('the successor of a leader that was killed before it recorded anything', async t => {
  for (const seed of seeds) {
    const lagMs = lagAfterOutage(seed, (group, world) => {
      group.startAll()
      const elected = (): (typeof group.members)[number] | undefined =>
        group.members.find(({ node }) => node!.describe().role === 'leader')
      world.until(() => elected() !== undefined)
      world.runFor(0.2)
      group.kill(elected()!)
    })
    t.ok(lagMs < 1_000, `seed ${seed}: ${lagMs} ms`)
  }
})

void t.test('the successor of a leader that committed only a command that a follower forwarded', async t => {
  for (const seed of seeds) {
    const lagMs = lagAfterOutage(seed, (group, world) => {
      group.startAll()
      world.until(() => group.members.some(({ node }) => node!.describe().role === 'candidate'))
      const slow = group.members.find(({ node }) => node!.describe().role === 'candidate')!
      world.runFor(0.1)
      slow.disk.syncMs = 900
      const { node, memberId } = group.members.find(member => member !== slow)!
      world.until(() => node!.describe().leader !== 0)
      // A member that starts at a new address announces it as soon as it knows a leader.
      const member = { memberId, name: 'moved', clientUrls: ['http://moved:2379'], peerUrls: ['http://moved:2380'] }
      node!.propose({ kind: 'putMember', member }, () => {})
      world.runFor(400)
      group.kill(slow)
    })
    t.ok(lagMs < 1_000, `seed ${seed}: ${lagMs} ms`)
  }
})

void t.test('a follower has a leader, for its metric, as soon as it hears one', async t => {
  const world = new World(1)
  const group = new Group(world, 3)
  group.startAll()
  const hasHeard = (): boolean => group.members.some(({ node }) => node!.group.leaderSilenceMs < Infinity)
  t.notOk(hasHeard())
  t.ok(world.until(hasHeard))
  t.ok(
    group.members.every(({ node }) => node!.leadership === undefined),
    'although that has committed nothing yet',
  )
})

void t.test('two distant members that reject each other try again before the election timeout', async t => {
  let ties = 0
  for (const seed of seeds) {
    const world = new World(seed)
    const group = new Group(world, 2)
    group.extraDelaysMs.set(2, 150)
    group.startAll()
    const all = (role: string): boolean => group.members.every(({ node }) => node!.describe().role === role)
    const hasLeader = (): boolean => group.members.some(({ node }) => node!.describe().role === 'leader')
    world.until(() => all('candidate') || hasLeader())
    if (hasLeader()) continue
    ties++
    t.ok(world.until(() => all('follower')))
    const [lostAtMs, { term }] = [world.nowMs, group.members[0]!.node!.describe()]
    t.ok(world.until(hasLeader))
    t.ok(world.nowMs - lostAtMs < 1_500, `seed ${seed}: ${world.nowMs - lostAtMs} ms`)
    t.equal(group.awaitLeader().node!.describe().term, term + 1, 'one at a time')
  }
  t.ok(ties > 0)
})
