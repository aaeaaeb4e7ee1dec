// The bounds of one lane of a BatchCommands stream, in an overloaded share.
import t from 'tap'
import { LaneBounds } from '../../../src/common/flow/admission/lane-bounds.js'
import { TestEnv } from '../../world.js'

const rows = {
  RawGet: { api: 'raw', writes: false },
  RawPut: { api: 'raw', writes: true },
  KvPrewrite: { api: 'txn', writes: true },
}

function overloadedLane(command: keyof typeof rows, env = new TestEnv()): LaneBounds {
  const lane = new LaneBounds(env.clock, { length: 0, oldestAtMs: 0 }, rows[command])
  lane.isOverloaded = true
  return lane
}

/** Commands arrive until the lane refuses one. @returns how many it has taken */
function fill(lane: LaneBounds): number {
  const before = lane.queued
  while (lane.queued < 1_000 && !lane.refuses()) lane.queued++
  return lane.queued - before
}

/** Starts commands that do not finish, until the lane allows no more. @returns their number, 1,000 at most */
function startAll(lane: LaneBounds): number {
  let count = 0
  for (; count < 1_000 && lane.mayQueue; count++) lane.onStarted()
  return count
}

/** The lane finishes that many commands in a second, one at a time and each at once, while another waits. */
function serveForSecond(env: TestEnv, lane: LaneBounds, count: number): void {
  lane.queued++
  for (let at = 0; at < count; at++) {
    lane.onStarted()
    lane.onFinished()
  }
  env.world.nowMs += 1_000
  lane.measure(env.nowMs)
  lane.queued--
}

t.test('a full lane stays closed until more than a quarter of it is free, and then fills up again', async t => {
  const env = new TestEnv()
  const lane = overloadedLane('RawGet', env)
  lane.measure(env.nowMs)
  serveForSecond(env, lane, 800)
  t.equal(fill(lane), 120, 'it starts that many in 150 ms')
  for (const round of ['first', 'second']) {
    const taken = Array.from({ length: 31 }, () => {
      lane.queued--
      return fill(lane)
    })
    t.strictSame(taken, [...Array<number>(30).fill(0), 31], `the ${round} time`)
  }
})

t.test('a closed lane opens when the overload ends, and the next overload finds it open', async t => {
  const lane = overloadedLane('RawGet')
  t.equal(fill(lane), 16)
  lane.isOverloaded = false
  t.equal(lane.refuses(), false)
  lane.queued--
  lane.isOverloaded = true
  t.equal(fill(lane), 1)
})

t.test('a lane may have 256 raw writes in progress, however few it has finished', async t => {
  t.equal(startAll(overloadedLane('RawPut')), 256, 'before any measurement')
  for (const isOverloaded of [true, false]) {
    const env = new TestEnv()
    const lane = Object.assign(overloadedLane('RawPut', env), { isOverloaded })
    lane.measure(env.nowMs)
    serveForSecond(env, lane, 10)
    lane.isOverloaded = true
    t.equal(startAll(lane), 256, `measured ${isOverloaded ? 'during' : 'before'} the overload`)
  }
})

t.test('the bound on raw writes rises with their rate, and falls only after the overload', async t => {
  const boundAfter = (isStillOverloaded: boolean): number => {
    const env = new TestEnv()
    const lane = overloadedLane('RawPut', env)
    lane.measure(env.nowMs)
    serveForSecond(env, lane, 6_000)
    lane.isOverloaded = isStillOverloaded
    for (let second = 0; second < 5; second++) serveForSecond(env, lane, 10)
    lane.isOverloaded = true
    return startAll(lane)
  }
  t.strictSame([boundAfter(true), boundAfter(false)], [600, 256])
})

t.test('that bound applies only to raw writes, and only in an overload', async t => {
  const calm = Object.assign(overloadedLane('RawPut'), { isOverloaded: false })
  const lanes = [overloadedLane('RawGet'), overloadedLane('KvPrewrite'), calm]
  t.strictSame(lanes.map(startAll), [1_000, 1_000, 1_000])
})
