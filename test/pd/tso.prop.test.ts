import t from 'tap'
import { logicalMax, TsoOracle, type TsoBatch, type TsoNow } from '../../src/pd/core/tso.js'
import { fc } from '../fast-check.js'
import { rounds } from '../long.js'
import { Group, World, ask, mustOk, type Member } from './kit.js'
import { seededRandom } from '../../src/verify/random.js'

const config = { saveIntervalMs: 3_000, forwardJumpMsMax: 1_000 }
/** As a plain number: what the tests use of physical is far below 2^35 once the epoch is taken off. */
const value = (physicalMs: number, logical: number): number => (physicalMs % 1e9) * 2 ** 18 + logical

/** Runs one oracle after another over one durable bound; returns the first pair that does not grow. */
function fallback(seed: number, steps: number, Oracle = TsoOracle): string | undefined {
  const random = seededRandom(seed)
  const below = (bound: number): number => Math.floor(random() * bound)
  let durable = 0
  let last = 0
  let wallMs = 1_700_000
  let monotonicMs = 0
  let oracle = new Oracle(config)
  oracle.begin(durable, { wallMs, monotonicMs })
  for (let step = 0; step < steps; step++) {
    const dt = below(5) * below(100)
    monotonicMs += dt
    wallMs += dt
    const now = { wallMs, monotonicMs }
    switch (below(12)) {
      case 0:
        wallMs = Math.max(1, wallMs + (below(2) === 0 ? -1 : 1) * below(10_000))
        break
      case 1: {
        // Killed; the bound that was being saved may or may not have made it.
        const saving = oracle.windowToSave(now)
        if (saving !== undefined && below(2) === 0) durable = Math.max(durable, saving)
        oracle = new Oracle(config)
        oracle.begin(durable, now)
        break
      }
      case 2:
      case 3: {
        const bound = oracle.windowToSave(now)
        if (bound === undefined) break
        if (below(4) === 0) oracle.saveFailed()
        else {
          durable = Math.max(durable, bound)
          oracle.saved(bound)
        }
        break
      }
      default: {
        const count = below(8) === 0 ? 1 + below(logicalMax) : 1 + below(1_000)
        const batch = oracle.issue(count, now)
        if (batch === undefined) break
        const first = value(batch.physicalMs, batch.logical - count + 1)
        if (first <= last) return `step ${step}: ${first} after ${last}`
        if (batch.physicalMs >= durable) return `step ${step}: not below the durable bound ${durable}`
        if (batch.logical > logicalMax) return `step ${step}: logical ${batch.logical}`
        last = value(batch.physicalMs, batch.logical)
      }
    }
  }
  return undefined
}

t.test('timestamps grow over clock jumps, kills and lost saves, and stay below the durable bound', async t => {
  await fc.assert(
    fc.property(fc.integer(), seed => {
      const found = fallback(seed, 400)
      if (found !== undefined) throw new Error(found)
    }),
    { numRuns: rounds(100, 400) },
  )
  t.pass('all histories')
})

class FollowsClockBack extends TsoOracle {
  override issue(count: number, now: TsoNow): TsoBatch | undefined {
    const batch = super.issue(count, now)
    return batch !== undefined && now.wallMs < batch.physicalMs
      ? { physicalMs: Math.floor(now.wallMs), logical: count }
      : batch
  }
}

t.test('physical that follows the clock back is found', async t => {
  let seeds = 0
  while (seeds < 100 && fallback(seeds, 400, FollowsClockBack) === undefined) seeds++
  t.ok(seeds < 100, `found by seed ${seeds}`)
})

t.test('logical overflow moves physical on, as far as the clock and the durable bound allow', async t => {
  const oracle = new TsoOracle(config)
  const now = { wallMs: 1_000_000, monotonicMs: 0 }
  oracle.begin(0, now)
  t.equal(oracle.issue(1, now), undefined, 'nothing is durable yet')
  const bound = oracle.windowToSave(now)!
  t.equal(bound, 1_003_000)
  t.equal(oracle.windowToSave(now), undefined, 'one save at a time')
  oracle.saved(bound)
  t.same(oracle.issue(logicalMax, now), { physicalMs: 1_000_000, logical: logicalMax })
  t.same(oracle.issue(5, now), { physicalMs: 1_000_001, logical: 5 })
  for (let i = 0; i < 2_998; i++) oracle.issue(logicalMax, now)
  t.equal(oracle.physicalMs, 1_000_015, 'large batches wait for the clock')
  t.same(oracle.issue(1, now), { physicalMs: 1_000_016, logical: 1 }, 'small ones go on')
  Object.assign(now, { wallMs: bound - 2, monotonicMs: 2_998 })
  for (let i = 0; i < 10; i++) oracle.issue(logicalMax, now)
  t.equal(oracle.physicalMs, bound - 1)
  t.equal(oracle.issue(logicalMax, now), undefined, 'the bound must rise first')
  const next = oracle.windowToSave(now)!
  oracle.saved(next)
  t.same(oracle.issue(1, now), { physicalMs: bound, logical: 1 })
})

t.test('an hour forward is followed slowly, and is nearly forgotten when the clock is put back', async t => {
  const oracle = new TsoOracle(config)
  let monotonicMs = 0
  oracle.begin(0, { wallMs: 1_000_000, monotonicMs })
  const run = (offsetMs: number, ms: number): void => {
    for (const end = monotonicMs + ms; monotonicMs < end; monotonicMs += 50) {
      const now = { wallMs: 1_000_000 + monotonicMs + offsetMs, monotonicMs }
      const bound = oracle.windowToSave(now)
      if (bound !== undefined) oracle.saved(bound)
      if (oracle.issue(1, now) === undefined) throw new Error('refused')
    }
  }
  run(0, 5_000)
  run(3_600_000, 10_000)
  t.ok(oracle.forwardJumpMs > 3_500_000, 'reported')
  const aheadMs = oracle.physicalMs - (1_000_000 + monotonicMs)
  t.ok(aheadMs > 5_000 && aheadMs <= 11_000, `${aheadMs} ms ahead after ten seconds`)
  run(0, 30_000)
  t.ok(Math.abs(oracle.physicalMs - (1_000_000 + monotonicMs)) < 100, 'back on the clock')
  t.equal(oracle.forwardJumpMs, 0)
  run(-3_600_000, 1_000)
  run(0, 1_000)
  t.ok(Math.abs(oracle.physicalMs - (1_000_000 + monotonicMs)) < 100, 'back and forth again is followed at once')
})

/** Asks once every 50 ms; the durable bound is always saved at once. */
function runOracle(
  oracle: TsoOracle,
  from: { wallMs: number; monotonicMs: number },
  ms: number,
): { wallMs: number; monotonicMs: number } {
  let { wallMs, monotonicMs } = from
  for (const end = monotonicMs + ms; monotonicMs < end; monotonicMs += 50, wallMs += 50) {
    const bound = oracle.windowToSave({ wallMs, monotonicMs })
    if (bound !== undefined) oracle.saved(bound)
    oracle.issue(1, { wallMs, monotonicMs })
  }
  return { wallMs, monotonicMs }
}

t.test(
  'an hour back: physical runs on by the monotonic clock, and follows the wall again when that is put right',
  async t => {
    const oracle = new TsoOracle(config)
    oracle.begin(0, { wallMs: 10_000_000, monotonicMs: 0 })
    let now = runOracle(oracle, { wallMs: 10_000_000, monotonicMs: 0 }, 5_000)
    const before = oracle.physicalMs
    now = runOracle(oracle, { ...now, wallMs: now.wallMs - 3_600_000 }, 600_000)
    t.ok(Math.abs(oracle.physicalMs - before - 600_000) <= 100, `${oracle.physicalMs - before} ms in ten minutes`)
    now = runOracle(oracle, { ...now, wallMs: now.wallMs + 3_600_000 }, 1_000)
    t.ok(Math.abs(oracle.physicalMs - now.wallMs) <= 100, 'on the clock')
  },
)

t.test('leaderships that follow one another do not add up their leads over the wall clock', async t => {
  let now = { wallMs: 10_000_000, monotonicMs: 0 }
  let bound = 0
  for (let round = 0; round < 50; round++) {
    const oracle = new TsoOracle(config)
    oracle.begin(bound, now, 100)
    now = runOracle(oracle, now, 10_000)
    bound = oracle.boundMs
  }
  t.ok(bound - now.wallMs <= 2 * config.saveIntervalMs, `${bound - now.wallMs} ms ahead`)
})

t.test('a leader with a short save interval works off the lead that a longer one left', async t => {
  let now = { wallMs: 10_000_000, monotonicMs: 0 }
  let bound = 0
  for (const saveIntervalMs of [60_000, 3_000, 60_000, 3_000]) {
    const oracle = new TsoOracle({ ...config, saveIntervalMs })
    oracle.begin(bound, now, 100)
    now = runOracle(oracle, now, 150_000)
    t.ok(oracle.physicalMs - now.wallMs <= 100, `${oracle.physicalMs - now.wallMs} ms ahead`)
    bound = oracle.boundMs
  }
})

t.test(
  "a new leader trusts the bound, plus the time since the old leader's last message, plus a second; then its own clock",
  async t => {
    const bound = 10_000_000
    for (const aheadMs of [500, 5_900, 6_100, 3_600_000]) {
      const oracle = new TsoOracle(config)
      oracle.begin(bound, { wallMs: bound + aheadMs, monotonicMs: 77 }, 5_000)
      t.ok(oracle.physicalMs <= bound + 6_000, `${aheadMs}: ${oracle.physicalMs}`)
      t.equal(oracle.isWallRefused, aheadMs > 6_000)
      t.equal(oracle.forwardJumpMs > 0, aheadMs > 6_000, 'reported')
      const started = oracle.physicalMs
      const now = runOracle(oracle, { wallMs: bound + aheadMs, monotonicMs: 77 }, 60_000)
      t.ok(
        Math.abs(oracle.physicalMs - started - 60_000) <= 1_100,
        `${aheadMs}: ${oracle.physicalMs - started} in a minute`,
      )
      if (aheadMs < 3_600_000) continue
      // Its clock is put right.
      runOracle(oracle, { wallMs: bound + now.monotonicMs, monotonicMs: now.monotonicMs }, 60_000)
      t.equal(oracle.isWallRefused, false)
      t.equal(oracle.forwardJumpMs, 0)
    }
    const first = new TsoOracle(config)
    first.begin(0, { wallMs: bound, monotonicMs: 0 }, 200)
    t.equal(first.physicalMs, bound, 'where no timestamp was ever given the wall clock is all there is')
    const restarted = new TsoOracle(config)
    restarted.begin(bound, { wallMs: bound + 86_400_000, monotonicMs: 0 })
    t.equal(restarted.physicalMs, bound + 86_400_000, 'who was down for a day believes what the clock says now')
  },
)

t.test('physical never runs faster than twice the time from what was believable, and never stands still', async t => {
  await fc.assert(
    fc.property(fc.integer(), seed => {
      const random = seededRandom(seed)
      const oracle = new TsoOracle(config)
      let now = { wallMs: 1e10, monotonicMs: 0 }
      oracle.begin(1e10 - 1_000, now, 100)
      for (let step = 0; step < 40; step++) {
        const jump = random() < 0.3 ? Math.floor((random() * 2 - 1) * 7_200_000) : 0
        const before = oracle.physicalMs
        const ms = 50 * (20 + Math.floor(random() * 60))
        now = runOracle(oracle, { ...now, wallMs: now.wallMs + jump }, ms)
        const moved = oracle.physicalMs - before
        if (moved < ms / 2 - 101) throw new Error(`step ${step}: ${moved} ms in ${ms} ms`)
        if (moved > 2 * ms + 2 * config.forwardJumpMsMax) throw new Error(`step ${step}: ${moved} ms in ${ms} ms`)
      }
    }),
    { numRuns: rounds(50, 200) },
  )
  t.pass(`${rounds(50, 200)} histories`)
})

t.test('an hour of difference between two members clocks does not move timestamps by an hour', async t => {
  for (const aheadMs of [3_600_000, -3_600_000]) {
    const world = new World(11)
    const group = new Group(world, 3)
    group.startAll()
    const first = group.awaitLeader()
    world.runFor(5_000)
    const physical = (): number => mustOk(group, 'Tso', { count: 1 }).physicalMs
    const atMs = world.nowMs
    const before = physical()
    for (const member of group.members) if (member !== first) group.setWall(member, member.wallOffsetMs + aheadMs)
    group.kill(first)
    const next = group.awaitLeader()
    t.not(next.memberId, first.memberId)
    world.runFor(60_000)
    const difference = physical() - before - (world.nowMs - atMs)
    t.ok(Math.abs(difference) < 10_000, `${difference} ms beside the time that passed`)
  }
})

/** Out, in, or both ways; the others may notice a broken link. */
function cutOff(group: Group, member: Member, how: number): void {
  for (const other of group.members) {
    if (how !== 1) group.cut.add(`${member.memberId}>${other.memberId}`)
    if (how !== 0) group.cut.add(`${other.memberId}>${member.memberId}`)
    if (other !== member && group.world.below(2) === 0) other.node?.onLinkDown(member.memberId)
  }
}

interface Report {
  readonly answered: number
  readonly leaders: number
  readonly broken: string | undefined
}

/**
 * Clients ask any member for timestamps while members die, are cut off (also one way), and their clocks jump. A request
 * that began after another was answered must get more: checked over all members.
 */
function history(seed: number, rounds: number): Report {
  const world = new World(seed)
  const group = new Group(world, 3, { compactEntries: 40, compactKeepEntries: 5 })
  group.loss = world.below(3) === 0 ? 0.1 : 0
  for (const member of group.members) group.setWall(member, 1.7e12 + 5e8)
  group.startAll()
  let answered = 0
  let greatest = 0
  let broken: string | undefined
  const leaders = new Set<string>()
  const request = (member: Member): void => {
    if (member.node === undefined) return
    const count = world.below(10) === 0 ? 1 + world.below(200_000) : 1 + world.below(100)
    const above = greatest
    const asked = ask(member.node.server.handlers, 'Tso', { count })
    const take = (): void => {
      if (asked.result === undefined) {
        world.at(world.nowMs + 1, take)
        return
      }
      if (!asked.result.ok) return
      answered++
      leaders.add(`${member.memberId}/${member.node?.describe().term}`)
      const { physicalMs, logical } = asked.result.value
      const isBelow = value(physicalMs, logical - count + 1) <= above
      if (isBelow) broken ??= `seed ${seed}: ${physicalMs}/${logical} not above ${above}`
      greatest = Math.max(greatest, value(physicalMs, logical))
    }
    take()
  }
  for (let round = 0; round < rounds; round++) {
    const member = group.members[world.below(3)]!
    const roll = world.below(20)
    if (roll === 0 && member.node !== undefined && group.members.filter(one => one.node).length > 1) group.kill(member)
    else if (roll <= 2 && member.node === undefined) group.start(member)
    else if (roll === 3)
      group.setWall(member, 1.7e12 + 5e8 + (world.below(4) === 0 ? 0 : world.below(7_200_000) - 3_600_000))
    else if (roll <= 5) cutOff(group, member, world.below(3))
    else if (roll === 6) group.cut.clear()
    for (let i = 0; i < 10; i++) {
      for (const one of group.members) request(one)
      world.runFor(world.below(30))
    }
  }
  group.cut.clear()
  group.loss = 0
  for (const member of group.members) if (member.node === undefined) group.start(member)
  const isHealed = world.until(() => {
    const states = group.members.map(member => Buffer.from(member.node!.state.encode()).toString('hex'))
    return group.leader?.node?.leadership !== undefined && new Set(states).size === 1
  }, 8_000)
  if (!isHealed) broken ??= `seed ${seed}: no leader, or no agreement, after everything was healed`
  if (world.errors.length > 0) broken ??= `seed ${seed}: ${world.errors[0]}`
  return { answered, leaders: leaders.size, broken }
}

t.test('over kills, partitions and clock jumps of three members no timestamp falls back, and all converge', async t => {
  let answered = 0
  let leaders = 0
  const seeds = rounds(9, 60)
  for (let seed = 1; seed <= seeds; seed++) {
    const report = history(seed, 400)
    t.equal(report.broken, undefined, `seed ${seed}`)
    answered += report.answered
    leaders += report.leaders
  }
  t.ok(answered > (40_000 * seeds) / 60, `${answered} answers`)
  t.ok(leaders > 5 * seeds, `${leaders} leaderships`)
  t.comment(`${answered} answers from ${leaders} leaderships`)
})
