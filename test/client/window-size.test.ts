import t from 'tap'
import { WindowSize, type Sample } from '../../src/client/flow/window-size.js'

const targetMs = 300
const running = (ahead: number, ms: number): Sample => ({ ahead, tookMs: ms, serverMs: ms, hasBase: true, targetMs })
const queued = (ahead: number, ms: number): Sample => ({ ...running(ahead, ms), hasBase: false })

t.test('a delay that the smallest window does not shorten stops limiting a few callers', async t => {
  const callers = 12
  const size = new WindowSize(1_024, undefined)
  const limits: number[] = []
  for (let nowMs = 0; nowMs < 9_000; nowMs += 1_500) {
    size.observe(nowMs, running(Math.min(callers, size.limit), 1_500))
    limits.push(size.limit)
  }
  t.ok(limits.includes(size.least), 'it tries the smallest window')
  t.ok(size.limit >= callers, `and then admits all callers: ${limits.join()}`)
})

t.test('a base from one slow request falls when later responses are faster', async t => {
  const size = new WindowSize(1_024, undefined)
  size.cut(0, 100)
  size.observe(600, running(1, 1_500))
  t.equal(size.baseMs, 1_500)
  for (const nowMs of [700, 800]) size.observe(nowMs, running(70, 500))
  t.equal(size.baseMs, 500)
})

t.test('a wait for admission is never taken for a base', async t => {
  const size = new WindowSize(1_024, undefined)
  for (let nowMs = 0; nowMs < 15_000; nowMs += 1_500) size.observe(nowMs, queued(size.least, 1_500))
  t.equal(size.limit, size.least)
})

t.test('time outside the server does not narrow the window', async t => {
  const size = new WindowSize(1_024, undefined)
  for (let nowMs = 0; nowMs < 5_000; nowMs += 100) size.observe(nowMs, { ...queued(500, 4), tookMs: 2_000 })
  t.equal(size.status, 'open')
})

t.test('the late end of a finished burst does not narrow the window for the next one', async t => {
  const size = new WindowSize(1_024, undefined)
  for (const nowMs of [0, 500]) for (let at = 1; at <= 12; at++) size.observe(nowMs + at, queued(at, 26 * at))
  t.equal(size.status, 'open')
})

t.test('a refusal cuts the window, which opens when it is no longer needed', async t => {
  const size = new WindowSize(1_024, undefined)
  size.cut(0, 100)
  for (const nowMs of [100, 200, 300]) size.observe(nowMs, queued(70, 1))
  size.onSend(900, false)
  t.strictSame([size.status, size.limit], ['cut', 70])
  size.onSend(1_100, false)
  t.strictSame([size.status, size.limit], ['open', 1_024])
})
