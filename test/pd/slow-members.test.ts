// All PD members slow down together. The leader must stay and serve, and an election must still end.
import type { Slowdown } from '../../src/sim/cluster/plan.js'
import { slowAll } from '../../src/sim/cluster/faults/slowdown.js'
import { isLong } from '../long.js'
import { DegradedPd } from './degraded-kit.js'

type Shape = Omit<Slowdown, 'election'>

function slowDown({ zones: { cluster } }: DegradedPd, shape: Shape): void {
  const vary = slowAll(cluster.world, shape, cluster.world.random.fork('test'))
  const repeat = (): void => {
    vary()
    cluster.after(250, repeat)
  }
  repeat()
}

/** The slowdown, the longest wait for a timestamp, and whether `npm test` tries it. */
const slowdowns: readonly (readonly [Shape, limitMs: number, isShort?: boolean])[] = [
  [{ part: 'disks', leastMs: 900, mostMs: 1_200, rampMs: 0 }, 50, true],
  [{ part: 'disks', leastMs: 300, mostMs: 700, rampMs: 15_000 }, 50],
  [{ part: 'disks', leastMs: 1_300, mostMs: 3_900, rampMs: 0 }, 2_000],
  [{ part: 'disks', leastMs: 5_000, mostMs: 5_000, rampMs: 0 }, 3_000],
  [{ part: 'loops', leastMs: 20, mostMs: 200, rampMs: 0 }, 2_000, true],
  [{ part: 'loops', leastMs: 100, mostMs: 400, rampMs: 15_000 }, 4_000],
  [{ part: 'links', leastMs: 640, mostMs: 760, rampMs: 0 }, 3_000],
  [{ part: 'links', leastMs: 300, mostMs: 560, rampMs: 15_000 }, 3_000],
]

for (const [shape, limitMs, isShort = false] of slowdowns) {
  const { part, leastMs, mostMs, rampMs } = shape
  if (isShort || isLong)
    DegradedPd.test(`the leader stays when all ${part} take ${leastMs} to ${mostMs} ms`, async (t, kit) => {
      const { term, zones } = kit
      // A priority would hide a move by distance.
      await zones.pd.setLeaderPriority(zones.memberId('a'), 0)
      slowDown(kit, shape)
      const waitMs = await kit.timestamps(rampMs + (isLong ? 60_000 : 20_000))
      t.ok(waitMs < limitMs, `a timestamp takes at most ${waitMs} ms`)
      t.equal(kit.term, term)
    })
}

DegradedPd.test(
  'the leader stays when all links slow down, though only its own lease is too short for them',
  async (t, kit) => {
    const { term } = kit
    for (const zone of 'bc') Object.assign(kit.host(zone).pd!.config, { leaseTicks: 13, leaseMs: 1_080 })
    slowDown(kit, { part: 'links', leastMs: 640, mostMs: 760, rampMs: 0 })
    await kit.timestamps(15_000)
    t.equal(kit.term, term)
  },
)

DegradedPd.test('a leader whose disk hangs hands over to a slow member', async (t, kit) => {
  slowDown(kit, { part: 'disks', leastMs: 1_500, mostMs: 1_500, rampMs: 0 })
  await kit.timestamps(5_000)
  kit.host('a').disk.stuckUntil = Number.MAX_SAFE_INTEGER
  const ms = await kit.zones.until('another member leads', () => /[bc]/.test(kit.zones.pdLeader()))
  t.ok(ms < 25_000, `after ${ms} ms`)
})

DegradedPd.test('with syncs of 4 s, PD elects a leader, and a restarted store registers', async (t, kit) => {
  const { cluster } = kit.zones
  slowDown(kit, { part: 'disks', leastMs: 4_000, mostMs: 4_000, rampMs: 0 })
  kit.host('a').node.kill('by the test')
  const ms = await kit.zones.until('another member leads', () => /[bc]/.test(kit.zones.pdLeader()))
  t.ok(ms < 25_000, `after ${ms} ms`)
  cluster.killStore(0)
  cluster.world.storeHosts[0]!.disk.crash(false)
  await cluster.startStore(0)
})
