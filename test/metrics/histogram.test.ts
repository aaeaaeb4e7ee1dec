import t from 'tap'
import {
  bucketBoundsMs,
  bucketsSince,
  Histogram,
  mergeBuckets,
  quantileMs,
} from '../../src/common/metrics/histogram.js'
import { fc } from '../fast-check.js'

function bucketsOf(...durationsMs: number[]): readonly number[] {
  const histogram = new Histogram()
  for (const ms of durationsMs) histogram.observe(ms)
  return histogram.read().buckets
}

t.test('a duration is counted under the first bound that it does not exceed', async t => {
  const isRight = (ms: number): boolean =>
    bucketsOf(ms).indexOf(1) === [...bucketBoundsMs, Infinity].findIndex(bound => ms <= bound)
  t.same(
    [-1, 0, 1e12, ...bucketBoundsMs, ...bucketBoundsMs.map(ms => ms + 0.0001)].filter(ms => !isRight(ms)),
    [],
  )
  await fc.assert(fc.property(fc.integer({ min: -900, max: 2_000 }), power => isRight(2 ** (power / 100))))
})

t.test('quantiles of what came between two readings', async t => {
  const before = bucketsOf(900, 900)
  const now = bucketsOf(900, 900, 1.5, 1.5)
  t.equal(quantileMs(bucketsSince(now, before), 0.5), (1.024 + 2.048) / 2)
  t.equal(quantileMs(now, 1), 1_048.576)
  t.equal(quantileMs(bucketsSince(now, now), 0.5), undefined)
  t.same(bucketsSince(before, now), before, 'after a restart')
  t.same(mergeBuckets([before, bucketsOf(1.5, 1.5)]), now)
  t.equal(quantileMs(bucketsOf(1e9), 0.5), bucketBoundsMs.at(-1))
})
