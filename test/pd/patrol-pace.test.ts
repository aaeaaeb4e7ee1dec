// PD walks over all regions when that may show something new.
import t from 'tap'
import { PatrolPace } from '../../src/pd/core/patrol-pace.js'

function secondsOfWalks(regions: number, circumstances: (nowMs: number) => string): number[] {
  const pace = new PatrolPace()
  const ticks = Array.from({ length: 450 }, (_, at) => 100 * at)
  return ticks.filter(nowMs => pace.begins(nowMs, regions, () => circumstances(nowMs))).map(nowMs => nowMs / 1_000)
}

t.same(secondsOfWalks(10_000, () => 'same'), [0, 20, 40], 'many regions at rest')
t.same(secondsOfWalks(10_000, nowMs => String(nowMs > 4_500)), [0, 5, 25], 'a change is seen within a second')
t.equal(secondsOfWalks(10_000, String).length, 45, 'once a second at most')
t.equal(secondsOfWalks(100, () => 'same').length, 45, 'few regions cost nothing')
