/** PD's event history, on real members and stores in virtual time. */
import t from 'tap'
import { storeId } from '../../src/common/ids.js'
import { allEvents } from '../../src/dashboard/history.js'
import { ClusterState } from '../../src/pd/core/cluster-state.js'
import { decodeProposal, encodeProposal } from '../../src/pd/core/commands.js'
import { boundedEvent, eventsMax, eventTextBytesMax, withEvents } from '../../src/pd/core/event-history.js'
import { runtimeFields } from '../../src/config/runtime-keys.js'
import { error } from '../../src/health/events/draft.js'
import { EventReporter } from '../../src/health/events/reporter.js'
import type { ClusterEvent, EventQuery } from '../../src/wire/event-messages.js'
import { play, refusalOf, type Cluster } from './cluster-kit.js'

const sample = (id: number, more: Partial<ClusterEvent> = {}): ClusterEvent => ({
  id,
  atMs: id,
  level: 'info',
  kind: 'sample',
  storeId: 0,
  node: '',
  text: `event ${id}`,
  by: '',
  ...more,
})

/** Oldest first. */
const eventsOf = async ({ pd }: Cluster, query: Partial<EventQuery> = {}): Promise<ClusterEvent[]> =>
  (await pd.getEvents({ ...allEvents, ...query })).events.toReversed()
const kindsOf = async (cluster: Cluster, query: Partial<EventQuery>): Promise<string[]> =>
  (await eventsOf(cluster, query)).map(({ kind }) => kind)
const untilEvent = (cluster: Cluster, kind: string, count = 1): Promise<number> =>
  cluster.until(`${count} of ${kind}`, async () => {
    await cluster.sleep(1_000)
    return (await eventsOf(cluster, { kind }).catch(() => [])).length >= count
  })

t.test('failures and repairs are recorded once, across changes of the leader and a restart of all members', async t => {
  const pd = { maxStoreDownMs: 60_000, compactEntries: 20, compactKeepEntries: 5 }
  await play(t, { members: 3, stores: 3, hasEvents: true, pd }, async cluster => {
    await cluster.sleep(25_000)
    t.same(await kindsOf(cluster, { kind: 'store' }), ['store-joined', 'store-joined', 'store-joined'])
    const lost = cluster.storeIds.get('store-3')!
    cluster.kill('store-3')
    await untilEvent(cluster, 'store-disconnected')

    const first = cluster.leader
    cluster.kill(first)
    await untilEvent(cluster, 'pd-down')
    await untilEvent(cluster, 'store-down')
    await cluster.startMember(first)
    await cluster.startStore('store-4')
    await untilEvent(cluster, 'regions-replicated')
    await untilEvent(cluster, 'repair', 2)
    t.match(await eventsOf(cluster, { kind: 'pd' }), [
      { text: `${first} is the PD leader` },
      { text: `${cluster.leader} is the PD leader, after ${first}` },
      { text: `PD member ${first} does not respond`, level: 'error' },
      { text: `PD member ${first} responds again` },
    ])
    t.match((await eventsOf(cluster, { kind: 'repair' }))[1]!.text, /^PD added or replaced 1 replica, in region \d+$/)

    const before = await eventsOf(cluster)
    const names = [...cluster.members.keys()]
    for (const name of names) cluster.kill(name)
    cluster.kill('store-1')
    for (const name of names) await cluster.startMember(name)
    await cluster.startStore('store-1')
    await cluster.sleep(70_000)
    const after = await eventsOf(cluster)
    t.same(after.slice(0, before.length), before)
    t.same(
      after
        .slice(before.length)
        .map(({ kind }) => kind)
        .sort(),
      ['pd-leader', 'store-restarted'],
    )
    t.same(await kindsOf(cluster, { storeIds: [lost] }), ['store-joined', 'store-disconnected', 'store-down'])

    await cluster.startStore('store-3')
    await untilEvent(cluster, 'store-up')
    t.same((await kindsOf(cluster, { storeIds: [lost], withinMs: 30_000 })).sort(), ['store-restarted', 'store-up'])
    await cluster.sleep(2_000)
    const [own, ...others] = [...cluster.members.values()].map(({ state }) => state.events)
    for (const other of others) t.same([other.events, other.conditions], [own!.events, own!.conditions])
  })
})

t.test('an outage and a full disk have a beginning and an end', async t => {
  await play(t, { members: 1, stores: 3, hasEvents: true, hasDiskSpace: true }, async cluster => {
    await cluster.sleep(25_000)
    for (const name of ['store-1', 'store-2']) cluster.kill(name)
    await untilEvent(cluster, 'regions-unavailable')
    for (const name of ['store-1', 'store-2']) await cluster.startStore(name)
    await untilEvent(cluster, 'regions-available')

    const { disk } = cluster.machine('store-3')
    const space = disk.space.bind(disk)
    disk.space = nowMs => ({ ...space(nowMs), availableBytes: 0 })
    await untilEvent(cluster, 'disk-full')
    disk.space = space
    await untilEvent(cluster, 'disk-recovered')
    t.same(await kindsOf(cluster, { kind: 'disk', storeIds: [cluster.storeIds.get('store-1')!] }), [])
    t.match((await eventsOf(cluster, { kind: 'disk-full' }))[0], { level: 'error', text: /has a full disk: 0 B of / })
  })
})

t.test('a change names who made it, over either protocol and through a follower', async t => {
  await play(t, { members: 3, stores: 3, hasEvents: true }, async cluster => {
    const { pd } = cluster
    const post = async (path: string, body: object): Promise<unknown> => {
      const request = { method: 'POST', path: `/pd/api/v1/${path}`, search: '', query: new URLSearchParams() }
      const from = { headers: {}, trust: 'admin', sender: 'ops (10.0.0.9)' } as const
      const page = await cluster.pages
        .get(cluster.followers[0]!)!
        .page({ ...request, ...from, body: JSON.stringify(body) })
      return (page as { readonly code?: number }).code
    }
    await cluster.sleep(3_000)
    const id = cluster.storeIds.get('store-2')!
    t.equal(await post('config', { 'gc.life-time': '1h' }), 200)
    t.equal(await post('config', { 'gc.life-time': '1h' }), 200, 'which changes nothing')
    t.equal(await post('config', { 'gc.life-time': '2h', password: 'hunter2' }), 400)
    t.equal(await post('config', { 'gc.life-time': null }), 200)
    await pd.setStoreLabels(id, { zone: 'z1' })
    await pd.changeScheduling({ action: 'pause', scheduler: 'balance-leader' })
    await pd.setPlacement(JSON.stringify({ group_id: 'orders', id: 'r', role: 'learner', count: 1 }))
    await pd.setLeaderPriority(cluster.memberId(cluster.leader), 5)
    await pd.removeMember(await pd.addMember('pd-4'))
    await pd.putStore({ ...(await pd.getStores()).find(one => one.storeId === id)!, state: 'offline' })
    const changes = (await eventsOf(cluster)).filter(({ by }) => by !== '')
    t.same(
      changes.map(({ text, by }) => [text, by.startsWith('tool') ? 'tool' : by]),
      [
        ['PD: gc.life-time = "1h"', 'ops (10.0.0.9)'],
        ['PD: gc.life-time was reset (was "1h")', 'ops (10.0.0.9)'],
        [`store ${id} now has the labels zone=z1`, 'tool'],
        ['the scheduler balance-leader was paused', 'tool'],
        ['the placement rules of group orders were set', 'tool'],
        [`PD member ${cluster.leader} has leader priority 5`, 'tool'],
        ['PD member pd-4 was added', 'tool'],
        ['PD member pd-4 was removed', 'tool'],
        [`store ${id} is offline: its replicas are being moved`, 'tool'],
      ],
    )

    for (const owner of ['br-123e4567-e89b-42d3-a456-426614174000', 'br-1 has ended. All is well'])
      await pd.setGcBarrier({ owner, ts: await pd.tso(1), ttlMs: 5_000, reason: '' })
    await untilEvent(cluster, 'backup-br', 2)
    t.match(await eventsOf(cluster, { kind: 'backup' }), {
      length: 2,
      0: { text: /br-123e\S+ has begun/ },
      1: { text: /br-123e\S+ has ended/ },
    })
  })
  t.same(
    runtimeFields.filter(({ kind }) => ['text', 'list', 'labels', 'urls'].includes(kind)).map(({ key }) => key),
    ['replication.location-labels', 'replication.isolation-level'],
    "the history shows the value of each of PD's replicated settings, so a new text must not be a secret",
  )
})

t.test('a report waits for PD, keeps its time, counts once, and is cut to the limits', async t => {
  await play(t, { members: 1, stores: 1, hasEvents: true }, async cluster => {
    const { pd, env } = cluster
    await cluster.sleep(3_000)
    const atMs = cluster.members.get('pd-1')!.env.clock.wallMs()
    cluster.kill('pd-1')
    let reports = 0
    const reporter = new EventReporter(env, async report => {
      await pd.reportEvents(report)
      return ++reports > 1
    })
    reporter.add(error('crash', '€'.repeat(10_000)))
    await cluster.sleep(60_000)
    await cluster.startMember('pd-1')
    await cluster.until('the repeated report', () => reports === 2)
    const events = await eventsOf(cluster, { kind: 'crash' })
    t.match(events, { length: 1, 0: { text: /^€+…$/ } })
    t.ok(Buffer.byteLength(events[0]!.text) <= eventTextBytesMax)
    t.ok(Math.abs(events[0]!.atMs - atMs) < 1_000, 'a minute before it arrived')

    const odd = [-1, 0.5, -1e300, 1e300].map((time, at) => sample(at + 1, { atMs: time }))
    await pd.reportEvents({ events: odd, sentAtMs: 5, isBySender: true })
    for (const event of await eventsOf(cluster, { kind: 'sample' })) {
      t.doesNotThrow(() => new Date(event.atMs).toISOString())
      t.match(event.by, /^tool/)
    }
    const many = Array.from({ length: 101 }, (_, at) => sample(at))
    t.match(
      await refusalOf(pd.reportEvents({ events: many, sentAtMs: 0, isBySender: false })),
      /is 100, and this request has 101/,
    )
    t.has(await pd.getEvents({ ...allEvents, kind: 'sample', eventsMax: 1 }), { count: 4, events: { length: 1 } })
  })
})

t.test('a flood of one kind displaces only its own, on every member alike', async t => {
  const whole = new ClusterState()
  const restored = { state: new ClusterState() }
  const rare = sample(1, { kind: 'config-pd', storeId: storeId(4), node: 'h1', by: 'ops' })
  for (let round = 0; round < 30; round++) {
    const events = round === 0 ? [rare] : Array.from({ length: 100 }, (_, at) => sample(100 * round + at))
    const batch = { events, conditions: new Map([[`watch/${round % 3}`, round % 2 === 0 ? '' : 'on']]) }
    const { command } = decodeProposal(
      encodeProposal({ incarnation: 1, sequence: round }, { kind: 'recordEvents', batch }),
    )
    for (const state of [whole, whole, restored.state]) state.apply(command)
    restored.state = ClusterState.decode(restored.state.encode())
  }
  t.same([whole.events.events.length, whole.events.events[0], whole.events.events[1]!.id], [eventsMax, rare, 1_001])
  t.equal(Buffer.compare(whole.encode(), restored.state.encode()), 0)
  t.equal(whole.changes, 0, 'events do not make PD check its regions again')
  t.equal(withEvents([rare], [sample(2), sample(3)], 2).at(-1)!.id, 3)
  t.equal(boundedEvent(sample(1, { text: 'a\ud800' })).text, 'a\ufffd', 'as it is after encoding')
})
