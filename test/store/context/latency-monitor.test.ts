import t from 'tap'
import { LatencyMonitor } from '../../../src/store/context/latency-monitor.js'

t.test(
  'the fastest work of each second counts, over most of the last seconds; work that hangs counts with its age',
  async t => {
    let nowMs = 0
    const monitor = new LatencyMonitor({ monotonicMs: () => nowMs, wallMs: () => 0 })
    const second = (...tookMs: readonly number[]): number => {
      const endMs = nowMs + 1_000
      for (const ms of tookMs) {
        monitor.begin()
        nowMs += ms
        monitor.end()
      }
      nowMs = endMs
      monitor.endSecond()
      return monitor.ms
    }
    t.same([second(1, 300), second(400, 1), second(1), second(900), second(1)], [0, 0, 1, 1, 1])
    t.same([second(52, 51), second(51), second(51)], [1, 51, 51])
    t.same([second(), second(), second()], [51, 51, 0], 'without work nothing is known')
    monitor.begin()
    t.equal([second(), second(), second()].at(-1), 2_000)
  },
)
