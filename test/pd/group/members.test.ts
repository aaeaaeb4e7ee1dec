import t from 'tap'
import { fromUtf8 } from '../../../src/common/encoding/bytes.js'
import { ClusterState } from '../../../src/pd/core/cluster-state.js'
import type { PdNode } from '../../../src/pd/pd-node.js'
import { pdMetrics } from '../../../src/http/pd-pages.js'
import { play, refusalOf, type Cluster } from '../cluster-kit.js'
import { rounds } from '../../long.js'

const rolesAt = (node: PdNode): Record<string, string | undefined> =>
  Object.fromEntries(node.members().map(one => [one.name, one.role]))
const leaderOf = (c: Cluster): PdNode => c.members.get(c.leader)!
const votes = (c: Cluster, name: string): Promise<number> =>
  c.until(
    `${name} votes`,
    () => c.leader !== '' && [...c.members.values()].every(node => rolesAt(node)[name] === 'voter'),
  )

/** Several clients; a timestamp that is not above all that anybody had when it was asked for, or is given twice, is an error. */
function timestamps(c: Cluster, pauseMs = 20): () => Promise<{ errors: string[]; longestMs: number; count: number }> {
  const given = new Set<bigint>()
  let highest = 0n
  const ends = Array.from({ length: 3 }, () => c.pdClient()).map(pd =>
    c.load(async () => {
      const above = highest
      const ts = await pd.tso(1)
      if (ts <= above || given.has(ts)) throw new Error(`${ts} after ${above}`)
      given.add(ts)
      if (ts > highest) highest = ts
    }, pauseMs),
  )
  return async () => {
    const all = await Promise.all(ends.map(end => end()))
    return {
      errors: all.flatMap(one => one.errors),
      longestMs: Math.max(...all.map(one => one.longestMs)),
      count: given.size,
    }
  }
}

t.test('one member becomes five, and five become another one; clients and stores follow', t =>
  play(t, { members: 1, stores: 1 }, async c => {
    const idle = c.pdClient()
    await idle.tso(1)
    const end = timestamps(c)
    const names = ['pd-2', 'pd-3', 'pd-4', 'pd-5']
    await Promise.all(names.map(name => c.startMember(name)))
    for (const name of names) await votes(c, name)
    for (const name of ['pd-1', 'pd-2', 'pd-3', 'pd-4']) await c.pd.removeMember(c.memberId(name))
    await c.until('the removed end', () => c.members.size === 1)
    t.equal(c.ended.splice(0).filter(text => text.includes('was removed from PD')).length, 4)
    t.same(rolesAt(leaderOf(c)), { 'pd-5': 'voter' })
    t.same((await end()).errors, [])
    t.ok(await idle.tso(1), 'a client that asked nothing meanwhile')
    c.kill('store-1')
    await c.startStore('store-1')
    t.pass('a store that is given the address of pd-1 alone')
  }),
)

t.test('a removed member is not needed again, whichever member loses power at that moment', async t => {
  for (let seed = 1; seed <= rounds(4, 10); seed++) {
    await play(t, { members: 2, stores: 0, seed }, async c => {
      await c.pd.removeMember(2)
      c.kill('pd-1')
      c.kill('pd-2')
      await c.startMember('pd-1')
      t.ok(await c.pd.tso(1))
    })
  }
})

t.test('a member removed before Raft reached it exits, also when the founders are gone', t =>
  play(t, { members: 1, stores: 0 }, async c => {
    await c.startMember('pd-2')
    await votes(c, 'pd-2')
    const { memberId } = await c.startMember('pd-3')
    c.kill('pd-3')
    await c.pd.removeMember(memberId)
    await c.pd.removeMember(1)
    await c.until('the founder ends', () => c.members.size === 1)
    await c.startMember('pd-3')
    await c.sleep(30_000)
    t.equal(c.ended.splice(0).filter(text => text.includes('was removed from PD')).length, 2)
  }),
)

t.test('a member that was removed while it was down logs that, or else that it finds no leader', t =>
  play(t, { members: 3, stores: 0 }, async c => {
    const removeWhileDown = async (name: string): Promise<void> => {
      const id = c.memberId(name)
      c.kill(name)
      await c.pd.removeMember(id)
    }
    await removeWhileDown('pd-3')
    await c.startMember('pd-3')
    await c.until('the log line', () => c.logged.has('pd-3 pd.member-removed'))
    await c.until('its exit', () => !c.members.has('pd-3'))
    t.match(c.ended.splice(0), [/was removed from PD/])

    await c.startMember('pd-4')
    await votes(c, 'pd-4')
    await removeWhileDown('pd-2')
    await c.startMember('pd-5')
    await votes(c, 'pd-5')
    for (const name of ['pd-1', 'pd-4']) {
      await c.pd.removeMember(c.memberId(name))
      await c.until(`${name} exits`, () => !c.members.has(name))
    }
    c.ended.splice(0)
    await c.startMember('pd-2')
    await c.sleep(20_000)
    t.same(
      [...c.logged].filter(line => line.endsWith('pd.member-isolated')),
      ['pd-2 pd.member-isolated'],
    )
  }),
)

t.test(
  'a member that is removed while it is down exits, also when only a new member listens at the addresses that it knows',
  t =>
    play(t, { members: 1, stores: 0 }, async c => {
      const join = async (name: string): Promise<void> => {
        await c.startMember(name)
        await votes(c, name)
      }
      await join('pd-2')
      await join('pd-3')
      const removed = c.memberId('pd-3')
      c.kill('pd-3')
      await c.pd.removeMember(removed)
      await join('pd-4')
      for (const name of ['pd-1', 'pd-2']) {
        await c.pd.removeMember(c.memberId(name))
        await c.until(`${name} exits`, () => !c.members.has(name))
      }
      c.ended.splice(0)
      c.machine('pd-2').disk.wipe()
      await join('pd-2')
      await c.startMember('pd-3')
      await c.sleep(30_000)
      t.match(c.ended.splice(0), [/was removed from PD/])
    }),
)

t.test(
  'a member that is removed while it is down exits, also when it learns of its successors while PD has no leader',
  t =>
    play(t, { members: 1, stores: 0 }, async c => {
      await c.startMember('pd-2')
      await votes(c, 'pd-2')
      const removed = c.memberId('pd-2')
      await c.pd.removeMember(removed)
      c.kill('pd-2')
      await c.startMember('pd-3')
      await votes(c, 'pd-3')
      c.kill('pd-3')
      await c.until('no leader', () =>
        c.members
          .get('pd-1')!
          .members()
          .every(member => !member.isLeader),
      )
      await c.startMember('pd-2')
      await c.sleep(3_000)
      c.cut('pd-2', ['pd-1'])
      await c.startMember('pd-3')
      await c.until('pd-3 leads', () =>
        c.pd.transferPdLeader(c.memberId('pd-3')).then(
          () => true,
          () => false,
        ),
      )
      await c.sleep(30_000)
      t.match(c.ended.splice(0), [/pd-2 was removed from PD/])
    }),
)

t.test('a member that never starts is listed as such and does not count', t =>
  play(t, { members: 3, stores: 0 }, async c => {
    const unstarted = await c.pd.addMember('unstarted')
    t.equal(await c.pd.addMember('unstarted'), unstarted)
    t.same([...ClusterState.decode(leaderOf(c).state.encode()).awaitedMembers], [[unstarted, 0]])
    await c.startStore('store-1')
    await c.until('it holds no feature back', () => leaderOf(c).state.features !== 0n)
    for (const name of ['pd-1', 'pd-2']) c.kill(name)
    await c.startMember('pd-1')
    t.ok(await c.pd.tso(1), 'two of three are a majority still')
    await c.startMember('pd-2')
    await c.startMember('pd-4')
    t.ok((await votes(c, 'pd-4')) < 3_000)
    t.equal(rolesAt(leaderOf(c))['unstarted'], 'awaited')
    t.match(pdMetrics(leaderOf(c)), {
      'pd_members{role="awaited"}': 1,
      'pd_members{role="voter"}': 4,
      pd_members_silent: 1,
    })
    t.match(await refusalOf(c.pd.transferPdLeader(unstarted)), /only a voter/)
    await c.pd.removeMember(unstarted)
    t.same(Object.keys(rolesAt(leaderOf(c))), ['pd-1', 'pd-2', 'pd-3', 'pd-4'])
  }),
)

t.test('members that move to other ports have one role and one address in every list', t =>
  play(t, { members: 3, stores: 0 }, async c => {
    await c.startMember('pd-4')
    c.kill('pd-4')
    await c.sleep(2_000)
    for (const node of c.members.values()) t.equal(rolesAt(node)['pd-4'], 'learner')
    await c.startMember('pd-4', 3379)
    await votes(c, 'pd-4')
    const ports = { 'pd-1': 2379, 'pd-2': 4379, 'pd-3': 5379, 'pd-4': 3379 }
    for (const name of Object.keys(ports)) c.kill(name)
    for (const [name, port] of Object.entries(ports)) await c.startMember(name, port)
    await c.sleep(15_000)
    for (const node of c.members.values()) {
      t.same(
        node.members().map(one => [one.name, one.role, ...one.clientUrls, ...one.peerUrls]),
        Object.entries(ports).map(([name, port]) => [
          name,
          'voter',
          `http://${name}:${port}`,
          `http://${name}:${port + 1}`,
        ]),
      )
      t.equal(node.describe().voters.length, 4)
    }
  }),
)

t.test('a member that was away follows a leader that joined meanwhile', t =>
  play(t, { members: 3, stores: 1 }, async c => {
    await c.sleep(1_000)
    c.kill('pd-3')
    const { memberId } = await c.startMember('pd-4')
    await votes(c, 'pd-4')
    await c.pd.transferPdLeader(memberId)
    await c.startMember('pd-3')
    t.ok((await votes(c, 'pd-4')) < 5_000)
  }),
)

t.test('an impossible membership change is refused with the reason, and changes nothing', t =>
  play(t, { members: 3, stores: 1 }, async c => {
    await c.sleep(1_000)
    await c.pd.transferPdLeader(1)
    t.match(await refusalOf(c.pd.removeMember(9)), /no member 9; it has 1 \(pd-1\), 2/)
    t.match(await refusalOf(c.pd.transferPdLeader(9)), /no member 9/)
    t.match(await refusalOf(c.pd.addMember('pd-2')), /has a member pd-2 already/)
    for (const name of ['', 'a=b', 'x'.repeat(129)])
      t.match(await refusalOf(c.pd.addMember(name)), /1 to 128 characters/)
    c.kill('pd-3')
    await c.sleep(100)
    for (const id of [1, 2]) t.match(await refusalOf(c.pd.removeMember(id)), /no majority.*start or remove pd-3 first/)
    t.match(await refusalOf(c.pd.transferPdLeader(3)), /pd-3 does not respond/)
    t.same([c.leader, leaderOf(c).describe().voters], ['pd-1', [1, 2, 3]])
    await c.pd.removeMember(3)
    await c.startMember('pd-3')
    const both = await Promise.all([1, 2].map(id => refusalOf(c.pdClient().removeMember(id))))
    t.match(both.sort(), [/^$/, /the last voter/], 'of two removals at once')
    await c.until('the removed end, also the one that was away', () => c.members.size === 1)
    t.match(c.ended.splice(0), [/was removed/, /was removed/])
    for (let at = 0; at < 6; at++) await c.pd.addMember(`more-${at}`)
    t.match(await refusalOf(c.startMember('pd-8')), /7 members at most/)
  }),
)

const transfers = rounds(100, 1_000)

t.test(`leadership moves ${transfers} times, and timestamps only rise`, t =>
  play(t, { members: 3, stores: 0 }, async c => {
    const end = timestamps(c, 1)
    const { term } = leaderOf(c).describe()
    for (let round = 0; round < transfers; round++) await c.pd.transferPdLeader(1 + (round % 2))
    const { errors, count } = await end()
    t.same(errors, [])
    t.ok(count > 2 * transfers && leaderOf(c).describe().term >= term + transfers - 1, `${count} timestamps`)
    const aheadMs = Number((await c.pd.tso(1)) >> 18n) - c.env.clock.wallMs()
    t.ok(aheadMs < 15_000, `they are ${aheadMs} ms ahead of the clock`)
  }),
)

t.test('leaders are killed, paused and cut off while clocks jump: timestamps only rise, and are back soon', t =>
  play(t, { members: 3, stores: 0 }, async c => {
    const end = timestamps(c, 200)
    const backMs = { kill: [] as number[], pause: [] as number[], cut: [] as number[] }
    for (let round = 0; round < rounds(7, 200); round++) {
      for (const [fault, times] of Object.entries(backMs)) {
        await c.sleep(2_000 + c.random.below(1_000))
        const { leader, now } = c
        const { node } = c.machine(leader)
        c.machine(c.random.pick([...c.members.keys()])!).node.clock.jumpWall(c.random.between(-3_600_000, 3_600_000))
        if (fault === 'kill') c.kill(leader)
        else if (fault === 'pause') node.pause()
        else c.cut(leader, [...c.followers, 'tool'])
        await c.pd.tso(1)
        times.push(Math.round(c.now - now))
        node.resume()
        c.links.heal()
        if (fault === 'kill') await c.startMember(leader)
      }
    }
    t.same((await end()).errors, [])
    for (const [fault, times] of Object.entries(backMs)) {
      const median = times.sort((left, right) => left - right)[times.length >> 1]!
      const worst = times.at(-1)!
      t.ok(
        fault === 'kill' ? median <= 1_000 && worst <= 3_000 : median <= 3_000,
        `${fault}: median ${median} ms, worst ${worst} ms`,
      )
    }
  }),
)

t.test('a leader that is cut from one follower, or from one store, stays', t =>
  play(t, { members: 3, stores: 3 }, async c => {
    const { leader } = c
    const { term } = leaderOf(c).describe()
    c.cut(leader, [c.followers[0]!, 'store-1'])
    await c.sleep(rounds(90_000, 600_000))
    t.same([c.leader, leaderOf(c).describe().term], [leader, term])
    t.match(pdMetrics(leaderOf(c)), { pd_stores_locked_out: 1, pd_members_silent: 1 })
  }),
)

t.test('a leader that only its followers reach hands over', async t => {
  for (let seed = 1; seed <= rounds(1, 5); seed++) {
    await play(t, { members: 3, stores: 3, seed }, async c => {
      const end = timestamps(c, 100)
      await c.sleep(6_000 + 1_000 * seed)
      const { leader } = c
      c.cut(leader, ['tool', ...c.stores.keys()])
      const ms = await c.until(
        'a heartbeat at another leader',
        () => ![leader, ''].includes(c.leader) && leaderOf(c).leadership!.tree.size > 0,
      )
      const { errors, longestMs } = await end()
      t.same(errors, [])
      t.ok(Math.max(ms, longestMs) <= 10_000, `heartbeats after ${ms} ms, timestamps after ${longestMs} ms`)
    })
  }
})

t.test('a leader whose disk hangs hands over', t =>
  play(t, { members: 3, stores: 0 }, async c => {
    const end = timestamps(c)
    await c.sleep(1_000)
    const { leader } = c
    c.machine(leader).disk.stuckUntil = c.now + 60_000
    t.ok((await c.until('another leader', () => ![leader, ''].includes(c.leader))) <= 3_000)
    await c.sleep(20_000)
    t.ok(pdMetrics(c.members.get(leader)!)['pd_disk_stalled_seconds']! > 19)
    const { errors, longestMs } = await end()
    t.same(errors, [])
    t.ok(longestMs < 1_000, `${longestMs} ms`)
  }),
)

t.test('when all disks hang the lease ends, and the same leader goes on afterwards', t =>
  play(t, { members: 3, stores: 0 }, async c => {
    await c.sleep(500)
    const { term } = leaderOf(c).describe()
    for (const name of c.members.keys()) c.machine(name).disk.stuckUntil = c.now + 10_000
    t.ok((await c.until('no lease', () => c.leader === '')) < 5_000)
    await c.pd.tso(1)
    t.equal(leaderOf(c).describe().term, term)
  }),
)

t.test('a sole member goes on routing while its disk hangs', t =>
  play(t, { members: 1, stores: 1 }, async c => {
    c.machine('pd-1').disk.stuckUntil = c.now + 60_000
    await c.sleep(10_000)
    t.equal((await c.routes()).length, 1)
  }),
)

t.test('each cluster metric is reported by one member, and none for a tombstone store', t =>
  play(t, { members: 3, stores: 4 }, async c => {
    const own = /^pd_(is_leader|has_lease|has_leader|raft_|disk_|region_sync_)/
    const scrape = (): [string, number][] =>
      [...c.members.values()].flatMap(node => Object.entries(pdMetrics(node))).filter(([name]) => !own.test(name))
    const tombstoned = (await c.pd.getStores()).at(-1)!
    c.kill('store-4')
    for (const state of ['offline', 'tombstone'] as const) await c.pd.putStore({ ...tombstoned, state }, true)
    for (const id of [1, 2, 1]) {
      await c.pd.transferPdLeader(id)
      await c.sleep(10_000)
      const figures = Object.fromEntries(scrape())
      t.equal(Object.keys(figures).length, scrape().length, 'none twice')
      t.match(figures, { pd_regions: 1, 'pd_stores_by_state{state="up"}': 3, 'pd_stores_by_state{state="unheard"}': 0 })
      t.same(
        Object.keys(figures).filter(name => name.includes(`store="${tombstoned.storeId}"`)),
        [],
      )
    }
  }),
)

t.test('a rolling restart of all stores and members under load: no client sees an error', t =>
  play(t, { members: 3, stores: 3 }, async c => {
    await c.split('k1', 'k2', 'k3')
    const client = c.client()
    const ends = [0, 1, 2, 3].map(at =>
      c.load(async round => {
        await client.raw.put(`k${at}`, `${round}`)
        if (fromUtf8((await client.raw.get(`k${at}`))!) !== `${round}`) throw new Error('another value')
      }, 50),
    )
    const counting = c.load(() =>
      client.transact(async txn => {
        const count = Number(fromUtf8((await txn.get('count')) ?? new Uint8Array(0)))
        txn.put('count', `${count + 1}`)
      }),
    )
    for (const name of [...c.members.keys(), ...c.stores.keys()]) {
      if (name.startsWith('pd')) await c.pd.transferPdLeader(c.memberId(name))
      await c.stop(name)
      await c.sleep(1_000)
      await (name.startsWith('pd') ? c.startMember(name) : c.startStore(name))
      await c.sleep(2_000)
    }
    const all = await Promise.all([counting, ...ends].map(end => end()))
    t.same(
      all.flatMap(one => one.errors),
      [],
    )
    t.ok(
      all.every(one => one.rounds > 200 && one.longestMs < 1_000),
      JSON.stringify(all),
    )
    t.equal(fromUtf8((await client.transact(txn => txn.get('count')))!), `${all[0]!.rounds}`)
  }),
)
