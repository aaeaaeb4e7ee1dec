import t from 'tap'
import { Competition } from '../../src/runtime/process/shared-cores.js'

/** Milliseconds of one second in which the event loop runs on a core, and waits for one. */
type Second = readonly [run: number, wait: number]

const shared: Second = [400, 300]
const idle: Second = [5, 0]

t.test('only a busy event loop that waits for a core competes', async t => {
  const competes = ([runMs, waitMs]: Second): boolean =>
    new Competition({ wallMs: 0, runMs: 0, waitMs: 0 }, () => ({ wallMs: 1_000, runMs, waitMs })).isOn(1_000)
  t.same([competes(shared), competes(idle), competes([900, 10]), competes([20, 500])], [true, false, false, false])
})

t.test(
  'competition is noticed within 200 ms, outlasts a pause, and ends after a second of load without it',
  async t => {
    let times = { wallMs: 0, runMs: 0, waitMs: 0 }
    const competition = new Competition(times, () => times)
    const after = (ms: number, [run, wait]: Second): boolean => {
      times = {
        wallMs: times.wallMs + ms,
        runMs: times.runMs + (run * ms) / 1_000,
        waitMs: times.waitMs + (wait * ms) / 1_000,
      }
      return competition.isOn(times.wallMs)
    }
    t.same([after(100, shared), after(100, shared), after(60_000, idle), after(200, shared)], [false, true, true, true])
    t.same(
      [1, 2, 3, 4, 5].map(() => after(200, [900, 10])),
      [true, true, true, true, false],
    )
  },
)
