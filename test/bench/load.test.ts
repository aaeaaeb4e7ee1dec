import t from 'tap'
import { runLoad } from '../../bench/workloads/load.js'
import { figuresOf } from '../../bench/harness/figures.js'
import { useSteadyClock } from '../steady-clock.js'

useSteadyClock()

const pause = (ms: number): Promise<void> => new Promise(resolve => setTimeout(resolve, ms))

t.test('the requested number is in flight, and all are counted', async t => {
  let underWay = 0
  let most = 0
  let calls = 0
  const operate = async (): Promise<void> => {
    most = Math.max(most, ++underWay)
    calls++
    await pause(2)
    underWay--
  }
  const figures = await runLoad(operate, { seconds: 0.3, inFlight: 16 })
  t.equal(most, 16)
  t.equal(figures.operations, calls)
  t.equal(figures.failed, 0)
  t.ok(figures.p50 >= 1.9, `p50 ${figures.p50}`)
  t.ok(Math.abs(figures.perSecond - calls / figures.seconds) < 1e-6)
})

t.test('errors are counted, the first is kept; an abort ends the run', async t => {
  const stop = new AbortController()
  let calls = 0
  const operate = async (): Promise<void> => {
    await pause(1)
    if (++calls % 2 === 0) throw new Error(`number ${calls}`)
  }
  const run = runLoad(operate, { seconds: 30, inFlight: 2, signal: stop.signal })
  setTimeout(() => stop.abort(), 100)
  const figures = await run
  t.ok(figures.seconds < 5)
  t.ok(figures.failed > 0 && Math.abs(figures.failed - figures.operations) <= 2)
  t.equal(figures.firstError, 'Error: number 2')
})

t.test('percentiles of a list of latencies', async t => {
  const list = Float64Array.from({ length: 1_000 }, (_, at) => (at + 1) * 1_000)
  const figures = figuresOf(list, { operations: 1_000, failed: 0, seconds: 2, cpuSeconds: 0.5, firstError: '' })
  t.same([figures.p50, figures.p99, figures.p999], [500, 990, 999])
  t.equal(figures.perSecond, 500)
  t.equal(figures.clientCpuUs, 500)
  t.equal(figures.firstError, undefined)
  t.ok(Number.isNaN(figuresOf(new Float64Array(0), { operations: 0, failed: 1, seconds: 1, cpuSeconds: 0 }).p50))
})
