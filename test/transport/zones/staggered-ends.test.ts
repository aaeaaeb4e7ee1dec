import t from 'tap'
import { StaggeredEnds } from '../../../src/transport/segments/staggered-ends.js'

void t.test('only large frames on slow links wait for each other, and for a bounded time', async t => {
  const waits = (frameBytes: number, tookMs: number): number[] => {
    const ends = new StaggeredEnds()
    return [0, 10, 10, 10, 1_000].map(nowMs => ends.waitMs(frameBytes, tookMs, nowMs))
  }
  t.same(waits(6e6, 2_400), [0, 140, 290, 0, 0])
  t.same(waits(6e6, 50), [0, 0, 0, 0, 0])
  t.same(waits(500e3, 2_400), [0, 0, 0, 0, 0])
})
