import t from 'tap'
import { WindowSize } from '../../src/client/flow/window-size.js'

t.test('a delay that the smallest window does not shorten stops limiting a few callers', async t => {
  const [callers, tookMs, targetMs] = [12, 1_500, 250]
  const size = new WindowSize(1_024, undefined)
  const limits: number[] = []
  for (let nowMs = 0; nowMs < 6 * tookMs; nowMs += tookMs) {
    size.observe(nowMs, Math.min(callers, size.limit), tookMs, targetMs, false)
    limits.push(size.limit)
  }
  t.ok(limits.includes(size.least), 'it tries the smallest window')
  t.ok(size.limit >= callers, `and then admits all callers: ${limits.join()}`)
})

t.test('a window that has had no room to shrink does not accept the delay', async t => {
  const size = new WindowSize(1_024, undefined)
  for (let nowMs = 0; nowMs < 15_000; nowMs += 1_500) size.observe(nowMs, size.least, 1_500, 250, false)
  t.equal(size.limit, size.least)
})

t.test('a stall that hides the effect of a smaller window is not taken for distance', async t => {
  const [costMs, targetMs] = [5, 300]
  const size = new WindowSize(1_024, undefined)
  size.observe(0, 160, 160 * costMs, targetMs, false)
  // The store stalls for 400 ms just when the requests in flight have halved.
  for (const nowMs of [400, 500, 600]) size.observe(nowMs, 80, 80 * costMs + 400, targetMs, false)
  for (let nowMs = 700; nowMs < 6_000; nowMs += 100)
    size.observe(nowMs, size.limit, size.limit * costMs, targetMs, false)
  t.ok(size.responseMs < 1.5 * targetMs, `responses take ${size.responseMs} ms`)
})
