// PD walks over all regions when that may show something new.
import t from 'tap'
import { PatrolPace } from '../../../src/pd/core/patrol-pace.js'

function secondsOfWalks(regions: number, circumstances: (nowMs: number) => string): number[] {
  const pace = new PatrolPace(2_000)
  const ticks = Array.from({ length: 1_100 }, (_, at) => 100 * at)
  return ticks
    .filter(nowMs => pace.step(nowMs, regions, false, () => circumstances(nowMs)) > 0)
    .map(nowMs => nowMs / 1_000)
}

t.same(
  secondsOfWalks(10_000, () => 'same'),
  [0, 50, 100],
  'many regions at rest',
)
t.same(
  secondsOfWalks(10_000, nowMs => String(nowMs > 4_500)),
  [0, 5, 55, 105],
  'a change is seen within a second',
)
t.equal(secondsOfWalks(10_000, String).length, 110, 'once a second at most')
t.equal(secondsOfWalks(100, () => 'same').length, 110, 'few regions cost nothing')

const pace = new PatrolPace(2_000)
const steps = [
  [0, false, 'a'],
  [60, false, 'a'],
  [60.1, true, 'a'],
  [61, true, 'a'],
  [62, true, 'b'],
  [63, false, 'b'],
  [64, false, 'b'],
] as const
t.same(
  steps.map(([second, isUnderWay, seen]) => pace.step(1_000 * second, 1e6, isUnderWay, () => seen)),
  [2_000, 1_000, 0, 1_000, 2_000, 2_000, 0],
  'a walk at rest is slow; news hurries it, and another follows for what it had passed',
)
