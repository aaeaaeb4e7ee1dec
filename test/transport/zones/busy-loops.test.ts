// A busy event loop delays receipts as a router's queue does. A sender must not mistake either for the other.
import t from 'tap'
import { storeId } from '../../../src/common/ids.js'
import { SendWindow } from '../../../src/transport/pacing/send-window.js'
import { Pair, append, incompressible } from './kit.js'
import { Mesh } from './mesh.js'

const data = incompressible(6e6)
const near = { rttMs: 2, mbitPerSecond: 1_000 }
const far = { rttMs: 60, mbitPerSecond: 20 }
const faults = {
  'late input': (pair: Pair, side: 'a' | 'b'): void => {
    pair.overload(side, 150)
  },
  'random stalls': (pair: Pair, side: 'a' | 'b'): void => {
    pair.stall(side, 150)
  },
  'slow iterations': (pair: Pair, side: 'a' | 'b'): void => {
    ;(side === 'a' ? pair.near : pair.far).node.iterationMs = 150
  },
}

void t.test('the first transfer on a link that may be shared is not held back by stalls of 150 ms', async t => {
  for (const [fault, sides, path, senders, withinMs] of [
    ['late input', ['a', 'b'], near, 64, 6_000],
    ['late input', ['a'], far, 64, 30_000],
    ['random stalls', ['a', 'b'], near, 256, 10_000],
    ['random stalls', ['a'], far, 256, 20_000],
    ['slow iterations', ['b'], far, 256, 10_000],
    ['slow iterations', ['a', 'b'], far, 64, 40_000],
  ] as const) {
    const pair = await Pair.start(path)
    pair.paths.to(storeId(2)).shareAmong(senders)
    pair.pass(3_000)
    for (const side of sides) faults[fault](pair, side)
    const tookMs = pair.delayOf(append(1, 1, data))
    t.ok(tookMs < withinMs, `${Math.round(tookMs)} ms with ${fault} at ${sides.join(' and ')}`)
  }
})

void t.test('a sender with iterations of 400 ms delivers the largest entries within the settling time', async t => {
  const pair = await Pair.start(near)
  pair.paths.to(storeId(2)).shareAmong(4)
  pair.pass(3_000)
  pair.near.node.iterationMs = 400
  const tookMs = pair.delayOf(append(1, 1, data))
  t.ok(tookMs < 15_000, `${Math.round(tookMs)} ms`)
})

for (const zone of ['a', 'b'] as const)
  void t.test(`a slow store in zone ${zone} does not take the link from the healthy ones`, async t => {
    const mesh = await Mesh.start(8, { rttMs: 60, mbitPerSecond: 8, queueMs: 1_000 })
    mesh.connect(mesh.pairs)
    mesh.slowDown(zone, 0, 150)
    const healthy = mesh.pairs
      .map(pair => mesh.write(pair, { bytes: 20e3 }))
      .filter((_writer, at) => mesh.pairs[at]![zone === 'a' ? 0 : 1] !== 0)
    mesh.pass(2_000)
    const { medianMs } = mesh.pass(6_000)
    const bytes = healthy.reduce((sum, { arrived }) => sum + arrived * 20e3, 0)
    t.ok(medianMs < 60 && bytes > 3e6, `a queue of ${medianMs} ms; the healthy pairs sent ${bytes} of 8e6 bytes`)
  })

void t.test('an idle path follows a longer route, even if no two pings agree', async t => {
  const window = new SendWindow()
  window.senders = 4
  for (const rttMs of [1, 62, 90, 61, 80]) window.observeRtt(rttMs)
  window.pingRttMs = 61
  for (let nowMs = 0; nowMs < 1_000; nowMs += 62) {
    const flights = []
    while (window.waitMs(false, nowMs) === 0) flights.push(window.sent(1_024, false, nowMs))
    for (const [at, flight] of flights.entries()) window.confirmed([flight], nowMs + 61 + at / flights.length)
  }
  t.ok(window.bytes >= 32 << 10, `a window of ${window.bytes} bytes`)
})
