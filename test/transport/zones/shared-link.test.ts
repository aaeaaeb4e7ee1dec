// Many senders on one slow link, in virtual time. test/sim/shared-link.test.ts has the same with whole stores.
import t, { type Test } from 'tap'
import { storeId } from '../../../src/common/ids.js'
import { isLong, longOnly, rounds } from '../../long.js'
import { Pair, append, incompressible } from './kit.js'
import { Mesh, type Measured } from './mesh.js'

const link = { rttMs: 60, mbitPerSecond: 8, queueMs: 1_000 }
const steadyMs = rounds(4_000, 30_000)

async function connected(size: number, quality = link, hasLabels = true): Promise<Mesh> {
  const mesh = await Mesh.start(size, quality, { hasLabels })
  mesh.connect(mesh.pairs)
  return mesh
}

function isSettled(t: Test, measured: Measured, utilizationMin = 0.85): void {
  const { medianMs, worstMs, utilization } = measured
  t.ok(medianMs <= 60 && worstMs <= 250 && utilization >= utilizationMin, JSON.stringify(measured))
}

for (const [name, size, hasLabels, bytes, utilizationMin] of [
  ['8 stores in a zone', 8, true, 100e3, 0.85],
  ...longOnly(['16 stores in a zone', 16, true, 100e3, 0.6]),
  ['stores without labels', 8, false, 100e3, 0.85],
  ['entries that are small enough to be urgent', 8, true, 10e3, 0.85],
] as const) {
  void t.test(`all pairs start at once, and the queue stays short: ${name}`, async t => {
    const mesh = await connected(size, link, hasLabels)
    for (const pair of mesh.pairs) mesh.write(pair, { bytes })
    const { worstMs } = mesh.pass(2_000)
    t.ok(worstMs < 400, `${worstMs} ms at the start`)
    isSettled(t, mesh.pass(steadyMs), utilizationMin)
    t.equal(mesh.metric('transport_raft_link_downs_total'), 0)
  })
}

void t.test('snapshots share the link with entries, and no sender starves', async t => {
  const mesh = await connected(4)
  const writers = mesh.pairs.filter((_pair, at) => at % 2 === 0).map(pair => mesh.write(pair))
  for (const pair of mesh.pairs.filter((_pair, at) => at % 2 === 1)) mesh.snapshot(pair)
  mesh.pass(2_000)
  isSettled(t, mesh.pass(8_000))
  const least = Math.min(...writers.map(({ arrived }) => arrived))
  t.ok(least >= 2, `the slowest writer sent ${least} entries, and an equal share is 6`)
})

void t.test('one busy pair gets the whole link, also after the others have stopped', async t => {
  const mesh = await connected(8)
  for (let region = 0; region < 2; region++) mesh.write([0, 0], { bytes: 1e6 })
  mesh.pass(1_000)
  isSettled(t, mesh.pass(2_000), 0.95)
  for (const pair of mesh.pairs.slice(1)) mesh.write(pair, { bytes: 20e3, entries: 1 })
  mesh.pass(4_000)
  isSettled(t, mesh.pass(2_000), 0.95)
})

// A new path is compared with the others to its zone, or without labels, with all distant ones.
for (const [hasLabels, settleMs] of [
  [true, 0],
  [false, 12_000],
] as const) {
  void t.test(
    `senders that connect one after another learn the real distance, ${hasLabels ? 'with' : 'without'} labels`,
    async t => {
      const mesh = await Mesh.start(8, link, { hasLabels })
      for (const pair of mesh.pairs) {
        mesh.write(pair)
        mesh.pass(200)
      }
      if (settleMs > 0) t.ok(mesh.pass(settleMs).worstMs < 500)
      isSettled(t, mesh.pass(steadyMs))
    },
  )
}

void t.test('senders that share a link follow a longer route', async t => {
  const mesh = await connected(3)
  for (const pair of mesh.pairs) mesh.write(pair, { bytes: 1e6 })
  mesh.pass(2_000)
  mesh.geography.setPath('a', 'b', { ...link, rttMs: 200 })
  mesh.pass(10_000)
  const measured = mesh.pass(4_000)
  t.ok(measured.utilization > 0.8 && measured.medianMs < 120, JSON.stringify(measured))
})

if (isLong)
  void t.test('64 pairs use a link of 100 Mbit/s', async t => {
    const mesh = await connected(8, { ...link, mbitPerSecond: 100 })
    for (const pair of mesh.pairs) mesh.write(pair)
    mesh.pass(2_000)
    isSettled(t, mesh.pass(10_000))
  })

void t.test('a link that may be shared stays fast, even if the event loops at its ends stall', async t => {
  const data = incompressible(6e6)
  for (const [path, stallMs, withinMs] of [
    [{ rttMs: 2, mbitPerSecond: 1_000 }, 0, 100],
    [{ rttMs: 60, mbitPerSecond: 1_000 }, 0, 250],
    [{ rttMs: 60, mbitPerSecond: 20 }, 20, 2_900],
    [{ rttMs: 2, mbitPerSecond: 1_000 }, 150, 3_000],
  ] as const) {
    const pair = await Pair.start(path)
    pair.paths.to(storeId(2)).shareAmong(64)
    if (stallMs > 0) for (const side of ['a', 'b'] as const) pair.overload(side, stallMs)
    // The first transfer measures the link.
    pair.delayOf(append(1, 1, data))
    const tookMs = pair.delayOf(append(1, 2, data))
    t.ok(tookMs < withinMs, `${Math.round(tookMs)} ms over ${JSON.stringify(path)}`)
  }
})
