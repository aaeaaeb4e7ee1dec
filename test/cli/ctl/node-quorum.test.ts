/** `karst ctl node` checks PD's quorum itself, because PD's leader may not know yet that a member is down. */
import t from 'tap'
import { memberProblems } from '../../../src/cli/ctl/ctl-status.js'
import type { Obstacle } from '../../../src/common/obstacles.js'
import { quorumObstacles } from '../../../src/health/pd-quorum.js'
import { Nodes } from '../../../src/pd/core/stores/nodes.js'
import type { Connection } from '../../../src/client/connect/connection.js'
import type { StoreMeta } from '../../../src/wire/messages.js'

const stores = ['a', 'b', 'c'].map(
  (host, at) => ({ storeId: at + 1, address: `${host}:20160`, labels: {}, state: 'up' }) as StoreMeta,
)

interface Case {
  /** The host of each member. The first one leads, and a fourth is a learner. */
  readonly hosts: string
  readonly silent?: string
  readonly leaderless?: string
  /** The members that PD's leader has found on the host. */
  readonly stopped?: readonly string[]
  readonly fourth?: string
  readonly evicted?: number
  readonly ofPd?: readonly Obstacle[]
}

/** @returns why host `a` is not safe to stop */
async function obstacles({
  hosts,
  silent,
  leaderless,
  stopped,
  fourth = 'learner',
  evicted,
  ofPd = [],
}: Case): Promise<string> {
  const members = hosts.split('').map((host, at) => ({
    name: `p${at + 1}`,
    clientUrls: [`http://${host}:${at + 1}`],
    peerUrls: [],
    isLeader: at === 0,
    role: at < 3 ? 'voter' : fourth,
  }))
  const schedulers = evicted === undefined ? [] : [{ name: `evict-leader-${evicted}`, isPaused: false }]
  const connection = {
    pd: {
      getMembers: () => Promise.resolve(members),
      getStores: () => Promise.resolve(stores),
      getScheduling: () => Promise.resolve({ schedulers, stores: [] }),
    },
    channel: (address: string) => {
      const result = { ok: true, value: { members: address === leaderless ? [] : members } }
      return { call: () => Promise.resolve({ answered: address !== silent, result }) }
    },
  } as unknown as Connection
  return (await quorumObstacles(connection, new Nodes(stores).all[0]!, ofPd, stopped)).map(({ text }) => text).join()
}

t.test('a leader that reports no obstacle', async t => {
  t.equal(await obstacles({ hosts: 'abc' }), '')
  t.match(await obstacles({ hosts: 'aabc' }), /1 of 3 voters left: this host runs p1, p2$/)
  t.match(await obstacles({ hosts: 'abc', silent: 'c:3' }), /p3 does not respond/)
  t.match(await obstacles({ hosts: 'abc', evicted: 2 }), /p2 counts as stopped because node store-2 is in maintenance/)
  t.equal(await obstacles({ hosts: 'bac', silent: 'b:1' }), '', 'the leader has just responded')
})

t.test('members that are known by another name, know no leader, or are being removed', async t => {
  t.equal(await obstacles({ hosts: 'xyz', silent: 'z:3' }), '')
  t.match(await obstacles({ hosts: 'xyz', silent: 'z:3', stopped: ['p2'] }), /runs p2, and p3 does not respond/)
  t.match(await obstacles({ hosts: 'abc', leaderless: 'b:2' }), /1 of 3 voters left/)
  t.equal(await obstacles({ hosts: 'abcd', stopped: ['p1'] }), '')
  t.match(await obstacles({ hosts: 'abcd', stopped: ['p1'], fourth: 'leaving' }), /still removing its member p4/)
})

t.test("PD's own obstacle is not repeated", async t => {
  const own = 'PD would lose its quorum, by its own count'
  const ofPd = [
    { kind: 'other', text: 'regions 1 would lose their quorum' },
    { kind: 'pd-quorum', text: own },
  ]
  t.equal(await obstacles({ hosts: 'aab', ofPd }), own)
})

t.test('ctl status does not count learners for the quorum', async t => {
  /** @param members  `v` is a voter and `l` a learner. Those in upper case respond. */
  const hasQuorum = (members: string): boolean =>
    memberProblems(
      members.split('').map((letter, at) => ({
        memberId: at + 1,
        name: `p${at + 1}`,
        clientUrls: [],
        peerUrls: [],
        isLeader: false,
        role: 'vV'.includes(letter) ? 'voter' : 'learner',
        answers: 'VL'.includes(letter),
        knowsLeader: true,
      })),
      true,
    ).every(({ kind }) => kind !== 'pd-without-quorum')
  t.strictSame(['Vl', 'VVvl', 'VvL', 'VvvLL'].map(hasQuorum), [true, true, false, false])
})
