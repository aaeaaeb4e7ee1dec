/** A frozen machine: its clocks, its timers and its packets. */
import t from 'tap'
import type { Connection } from '../../src/common/env.js'
import { frozenLeaseSince } from '../../src/sim/cluster/checks/oracles.js'
import { describeSeed, planSeeds } from '../../src/sim/cluster/run.js'
import { Links } from '../../src/sim/links.js'
import { SimRandom } from '../../src/sim/random.js'
import { ZoneNetwork } from './network-kit.js'

function setUp() {
  const network = new ZoneNetwork('freeze')
  const { scheduler } = network
  const runUntil = (atMs: number): void => {
    while (scheduler.step(atMs));
  }
  return { scheduler, runUntil, guest: network.boot('guest', 'a'), peer: network.boot('peer', 'a') }
}

t.test('the clocks continue without a gap, and timers are late by the pauses', async t => {
  const { scheduler, runUntil, guest } = setUp()
  const { clock, node } = guest
  const startMs = clock.monotonicMs()
  const fired: number[][] = []
  for (const ms of [50, 150, 5_000])
    guest.setTimer(ms, () => fired.push([scheduler.now, clock.monotonicMs() - startMs].map(Math.floor)))
  const cancelled = guest.setTimer(200, () => t.fail('a cancelled timer fires'))
  for (const atMs of [100, 3_110]) {
    runUntil(atMs)
    const before = [clock.monotonicMs(), clock.wallMs()]
    node.freeze('wait')
    runUntil(atMs + 3_000)
    t.strictSame([clock.monotonicMs(), clock.wallMs()], before)
    node.thaw()
    t.strictSame([clock.monotonicMs(), clock.wallMs()], before)
  }
  cancelled.cancel()
  runUntil(20_000)
  t.strictSame(fired, [
    [50, 50],
    [6_150, 150],
    [11_000, 5_000],
  ])
})

t.test('a kill ends the freeze', async t => {
  const { runUntil, guest } = setUp()
  const startMs = guest.clock.wallMs()
  guest.setTimer(10, () => t.fail('a timer of the killed process fires'))
  guest.node.freeze('lost')
  runUntil(1_000)
  const { clock, node } = guest.node.boot()
  runUntil(1_500)
  t.strictSame([clock.wallMs() - startMs, node.isFrozen], [500, false])
})

for (const [packets, arrivesAt] of [
  ['wait', 1_100],
  ['lost', 1_500],
] as const) {
  t.test(`packets that ${packets === 'wait' ? 'wait arrive at the thaw' : 'are lost are retransmitted'}`, async t => {
    const { scheduler, runUntil, guest, peer } = setUp()
    const received: number[][] = []
    const onMessage = (bytes: Uint8Array): void =>
      void received.push([bytes[0]!, Math.floor(scheduler.now / 100) * 100])
    await guest.network.listen('guest:1', () => ({ onMessage, onClose: () => {} }))
    const dial = (): Connection => peer.network.dial('guest:1', { onMessage: () => {}, onClose: () => {} })
    const busy = dial()
    const idle = dial()
    runUntil(100)
    guest.node.freeze(packets)
    busy.send(Uint8Array.of(1))
    busy.send(Uint8Array.of(2))
    runUntil(1_100)
    t.strictSame(received, [])
    guest.node.thaw()
    idle.send(Uint8Array.of(3))
    runUntil(5_000)
    t.strictSame(received.sort(), [
      [1, arrivesAt],
      [2, arrivesAt],
      [3, 1_100],
    ])
  })
}

t.test('a lease lasts through freezes only for what was left of it', async t => {
  const { runUntil, guest } = setUp()
  const { node } = guest
  t.equal(frozenLeaseSince(node, 500), undefined)
  for (const atMs of [100, 3_300]) {
    runUntil(atMs)
    node.freeze('wait')
    runUntil(atMs + 3_000)
    node.thaw()
  }
  const since = [6_599, 6_600, 6_799, 6_800].map(atMs => {
    runUntil(atMs)
    return frozenLeaseSince(node, 500)
  })
  t.strictSame(since, [100, 3_300, 3_300, undefined])
})

t.test("the end of a freeze's partition leaves a later partition in place", async t => {
  const links = new Links(new SimRandom(1, 'links'))
  const freeze = {}
  links.cut('a', 'b', freeze)
  links.healPartitions()
  links.cut('a', 'b')
  links.cut('a', 'c', freeze)
  links.healCutsOf(freeze)
  t.strictSame([links.isCut('a', 'b'), links.isCut('a', 'c')], [true, false])
})

t.test("a plan shows PD's lease, which no seed with freezes has", async t => {
  const plans = Array.from({ length: 200 }, (_, seed) => describeSeed({ seed, drawsKnobs: true }))
  const leased = plans.filter(plan => plan.includes('PD confirms timestamps by lease'))
  t.ok(leased.length > 15 && leased.length < 50, `${leased.length} with the lease`)
  t.notMatch(leased.join(), 'freezes')
})

t.test(
  'seeds draw freezes, or else sometimes raw reads by lease, and seeds a billion apart share their plan',
  async t => {
    const plans = Array.from({ length: 200 }, (_, seed) => describeSeed({ seed }))
    const count = (text: string): number => plans.filter(plan => plan.includes(text)).length
    t.ok(count('freezes') > 50 && count('freezes') < 110, `${count('freezes')} with freezes`)
    const leased = plans.filter(plan => plan.includes('raw reads by lease'))
    t.ok(leased.length > 15 && leased.length < 50, `${leased.length} with the lease`)
    t.notMatch(leased.join(), 'freezes')
    t.equal(describeSeed({ seed: 7 + 3 * planSeeds }), plans[7])
  },
)
