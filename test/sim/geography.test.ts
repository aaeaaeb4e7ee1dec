// The simulated network between zones: delay, shared bandwidth, bounded queues, loss and cuts.
import t from 'tap'
import type { Connection } from '../../src/common/env.js'
import type { PathQuality } from '../../src/sim/geography.js'
import type { SimNode } from '../../src/sim/sim-env.js'
import { ZoneNetwork } from './network-kit.js'

/** A sender in zone a and a receiver in zone b. */
class TwoZones extends ZoneNetwork {
  readonly arrivals: { bytes: number; at: number }[] = []
  closedAt: number | undefined
  readonly #sender: SimNode

  constructor(quality: PathQuality) {
    super('geography')
    const { scheduler } = this
    this.#sender = this.boot('a').node
    this.geography.setPath('a', 'b', quality)
    void this.boot('b').network.listen('b:1', () => ({
      onMessage: ({ length }) => {
        this.arrivals.push({ bytes: length, at: scheduler.now })
      },
      onClose: () => {
        this.closedAt = scheduler.now
      },
    }))
  }

  pass(ms: number): void {
    for (const until = this.scheduler.now + ms; this.scheduler.step(until););
  }

  dial(): Connection {
    const state = { isOpen: false }
    const connection = this.#sender.env!.network.dial('b:1', {
      onOpen: () => {
        state.isOpen = true
      },
      onMessage: () => undefined,
      onClose: () => undefined,
    })
    while (!state.isOpen && this.scheduler.step(Infinity));
    connection.sendWhole?.()
    return connection
  }
}

const isNear = (value: number | undefined, wanted: number, margin: number): boolean =>
  Math.abs((value ?? Infinity) - wanted) <= margin

void t.test('a dial takes a round trip, and a message its size over the rate plus half a round trip', async t => {
  const net = new TwoZones({ rttMs: 70, mbitPerSecond: 8 })
  const connection = net.dial()
  const start = net.scheduler.now
  t.ok(isNear(start, 72, 2), `open at ${start}`)
  connection.send(new Uint8Array(6e6))
  net.pass(3_000)
  t.ok(isNear(connection.bufferedBytes(), 2.75e6, 1e5), 'the send buffer drains at the rate')
  net.pass(4_000)
  t.ok(isNear(net.arrivals[0]?.at, start + 6_035, 5), `arrived at ${net.arrivals[0]?.at}`)
  t.equal(net.geography.bytes('a', 'b'), 6e6)
  t.equal(net.geography.bytes('b', 'a'), 0)
})

void t.test(
  'connections share the rate, and a small message waits only for the queue, or for its own connection',
  async t => {
    const net = new TwoZones({ rttMs: 60, mbitPerSecond: 8, queueMs: 50 })
    const first = net.dial()
    const second = net.dial()
    const third = net.dial()
    const start = net.scheduler.now
    first.send(new Uint8Array(1e6))
    first.send(new Uint8Array(1))
    second.send(new Uint8Array(1e6))
    net.pass(500)
    third.send(new Uint8Array(2))
    net.pass(2_000)
    const after = (bytes: number): number[] =>
      net.arrivals.filter(one => one.bytes === bytes).map(({ at }) => at - start)
    t.ok(isNear(after(2)[0], 500 + 30 + 65, 20), `on another connection: ${after(2)[0]}`)
    t.same(
      [...after(1e6), ...after(1)].map(ms => isNear(ms, 2_000, 150)),
      [true, true, true],
    )
  },
)

void t.test('a lost packet arrives a timeout later, in order', async t => {
  const net = new TwoZones({ rttMs: 300, loss: 0.05 })
  const connection = net.dial()
  const start = net.scheduler.now
  for (let at = 0; at < 400; at++) {
    connection.send(new Uint8Array(at + 1))
    net.pass(10_000)
  }
  t.same(
    net.arrivals.map(({ bytes }) => bytes),
    Array.from({ length: 400 }, (_, at) => at + 1),
  )
  const late = net.arrivals.map(({ at }, index) => at - start - index * 10_000).filter(ms => ms > 160)
  t.ok(late.length > 4 && late.length < 45, `${late.length} of 400 were lost`)
  t.ok(late.every(ms => ms >= 650))
})

void t.test('a cut holds the data back until it heals, and a close follows the data', async t => {
  const net = new TwoZones({ rttMs: 20, mbitPerSecond: 1 })
  const connection = net.dial()
  net.geography.drop('a', 'b')
  connection.send(new Uint8Array(200_000))
  net.pass(5_000)
  t.same(net.arrivals, [])
  t.ok(net.geography.bytes('a', 'b') < 70_000, 'the sender stops at its window')
  net.geography.heal()
  net.pass(2_000)
  connection.send(new Uint8Array(50_000))
  connection.close('done')
  net.pass(2_000)
  t.same(
    net.arrivals.map(({ bytes }) => bytes),
    [200_000, 50_000],
  )
  t.ok(net.closedAt! > net.arrivals[1]!.at)
})
