import t from 'tap'
import { TokenBucket } from '../../../src/common/token-bucket.js'
import { ForegroundLoad } from '../../../src/store/health/foreground-load.js'

await t.test('a token bucket saves one burst, and repays a debt at the current rate', async t => {
  let perSecond = 1_000
  const bucket = new TokenBucket(() => perSecond)
  t.equal(bucket.tokens(0), 100, 'it starts full')
  bucket.take(600, 0)
  t.same([bucket.waitMs(0), bucket.waitMs(200), bucket.waitMs(500), bucket.tokens(9_000)], [500, 300, 0, 100])
  perSecond = 2_000
  t.equal(bucket.waitMs(0), 250)
  bucket.take(1e6, 0, 2_000)
  t.equal(bucket.waitMs(0), 1_000, 'the debt is capped')
  perSecond = 0
  bucket.take(1e6, 0)
  t.equal(bucket.waitMs(0), 0, 'a rate of 0 is no limit')
  perSecond = 1_000
  t.equal(bucket.tokens(0), 100, 'and leaves no debt')
})

await t.test('a store is serving from 200 requests a second', async t => {
  let work = 0
  const clock = { monotonicMs: () => 0, wallMs: () => 0 }
  const load = new ForegroundLoad({ clock, activeLeaders: () => 0, work: () => work, isOverloaded: () => false })
  const isServing = [5_000, 199, 200, 0].map((requests, second) => {
    work += requests
    load.sample(1_000 * second)
    return load.isServing
  })
  t.same(isServing, [false, false, true, false])
})
