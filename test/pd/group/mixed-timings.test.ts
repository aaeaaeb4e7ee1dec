// PD members whose timing settings differ: no two hold a lease at once, and leadership stays put.
import t from 'tap'
import type { PdConfig } from '../../../src/pd/config.js'
import { Group, World, type Member } from '../kit.js'

type Timing = Pick<PdConfig, 'tickMs' | 'electionTicks' | 'leaseMs' | 'saveIntervalMs'>
const usual: Timing = { tickMs: 100, electionTicks: 15, leaseMs: 500, saveIntervalMs: 3_000 }
const slow: Timing = { tickMs: 1_000, electionTicks: 15, leaseMs: 5_000, saveIntervalMs: 10_000 }
const fast: Timing = { tickMs: 10, electionTicks: 7, leaseMs: 50, saveIntervalMs: 100 }

function restartWith(group: Group, member: Member, timing: Timing): void {
  group.kill(member)
  Object.assign(group.config, timing)
  group.start(member)
}

/** Elects a leader with one timing, and then restarts its followers with another. */
function mixed(ofLeader: Timing, ofFollowers: Timing): { group: Group; leader: Member; followers: Member[] } {
  const group = new Group(new World(1), 3, { ...ofLeader })
  group.startAll()
  group.world.runFor(20 * ofLeader.tickMs)
  const leader = group.awaitLeader()
  const followers = group.members.filter(member => member !== leader)
  for (const member of followers) {
    restartWith(group, member, ofFollowers)
    group.world.runFor(8_000)
  }
  return { group, leader, followers }
}

function isolate({ cut, members }: Group, { memberId: id }: Member): void {
  for (const { memberId: other } of members) cut.add(`${id}>${other}`).add(`${other}>${id}`)
}

/** Runs until a follower leads. @returns whether the old leader's lease had ended by then */
function failsOverSafely({ world }: Group, leader: Member, followers: readonly Member[]): boolean {
  return world.until(() => followers.some(({ node }) => node!.isLeader), 30_000) && !leader.node!.hasLease
}

t.test('a lease that is longer than the guards of the other members ends before they elect a leader', async t => {
  const { group, leader, followers } = mixed(slow, usual)
  t.ok(leader.node!.hasLease)
  isolate(group, leader)
  t.ok(failsOverSafely(group, leader, followers))
})

t.test('members that restart twice with a shorter guard keep the earlier one', async t => {
  const { group, leader, followers } = mixed(slow, slow)
  isolate(group, leader)
  for (let round = 0; round < 2; round++) {
    for (const member of followers) restartWith(group, member, usual)
    group.world.runFor(800)
  }
  t.ok(leader.node!.hasLease)
  t.ok(failsOverSafely(group, leader, followers))
})

for (const [name, ofLeader, ofFollowers] of [
  ['a slow leader keeps usual followers', slow, usual],
  ['a slow leader keeps fast followers', slow, fast],
  ['a usual leader keeps fast followers', usual, fast],
  ['a fast leader keeps slow followers', fast, slow],
] as const) {
  t.test(`${name}, and serves without gaps`, async t => {
    const { group, leader } = mixed(ofLeader, ofFollowers)
    t.notOk(group.world.until(() => leader.node!.leadership === undefined, 10_000))
    t.same(group.world.errors, [])
  })
}
