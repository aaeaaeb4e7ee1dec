// Who has nothing to do is not looked at: a tick costs what is busy in it, however many regions there are.
import t from 'tap'
import { type Timed, Timetable } from '../../../src/store/context/timetable.js'
import { StoreCluster } from '../kit.js'

class One implements Timed {
  plannedTick = 0
  readonly visits: number[] = []
  constructor(public dueTick: number) {}
}

function run(table: Timetable<One>, ticks: number, then: (one: One) => void = () => {}): void {
  for (let i = 0; i < ticks; i++) {
    table.next(one => {
      one.visits.push(table.ticks.now)
      then(one)
    })
  }
}

t.test('each is visited in the tick in which it is due, and in no other', t => {
  const table = new Timetable<One>()
  const busy = new One(0)
  const soon = new One(5)
  const late = new One(200)
  const asleep = new One(Infinity)
  for (const one of [busy, soon, late, asleep]) table.plan(one)
  run(table, 300, one => {
    if (one !== busy) one.dueTick = Infinity
  })
  t.same([busy.visits.length, soon.visits, late.visits, asleep.visits], [300, [5], [200], []])
  t.end()
})

t.test('a peer that is rescheduled by an event is visited sooner; a postponed one is not visited early', t => {
  const table = new Timetable<One>()
  const woken = new One(Infinity)
  const hurried = new One(60)
  const putOff = new One(10)
  for (const one of [woken, hurried, putOff]) table.plan(one)
  run(table, 3)
  woken.dueTick = 0
  hurried.dueTick = 8
  for (let i = 0; i < 5; i++) for (const one of [woken, hurried]) table.plan(one)
  // A heartbeat came: nobody tells the timetable, it finds out when the page is there.
  putOff.dueTick = 30
  run(table, 100, one => {
    one.dueTick = Infinity
  })
  t.same([woken.visits, hurried.visits, putOff.visits], [[4], [8], [30]])
  t.end()
})

t.test('without store leases, idle regions cost a fraction of their ticks, and serve the next request', t => {
  const cluster = new StoreCluster(3, 1, { electionTicksMin: 15, storeLeases: false })
  cluster.bootstrap(3)
  const keys = Array.from({ length: 20 }, (_, at) => `k${at + 10}`)
  for (const key of keys) cluster.mustSplit(key)
  const visited = (): number =>
    cluster.machines.reduce((sum, { store }) => sum + (store!.metrics()['store_region_ticks_total'] ?? 0), 0)
  cluster.world.runFor(5_000)
  const before = visited()
  cluster.world.runFor(10_000)
  // 100 ticks of 21 regions on three stores; leaders still heartbeat, every fifth tick.
  const share = (visited() - before) / (100 * 21 * 3)
  t.ok(share > 0 && share < 0.1, `visited in ${(100 * share).toFixed(1)} % of their ticks`)
  for (const key of keys) {
    cluster.mustPut(key, key)
    t.equal(cluster.mustGet(key), key)
  }
  t.same(cluster.fatal, [])
  t.end()
})

t.test('a region whose leader falls silent is woken by its own followers', t => {
  const cluster = new StoreCluster(3)
  cluster.bootstrap(3)
  cluster.mustPut('a', '1')
  const leader = cluster.elect()
  cluster.world.runFor(10_000)
  cluster.isolate(leader.id)
  t.ok(
    cluster.world.until(() => cluster.leader() !== undefined && cluster.leader() !== leader, 5_000),
    'another leads in time',
  )
  t.same(cluster.fatal, [])
  t.end()
})
