import { readFileSync } from 'node:fs'
import t from 'tap'
import { loadAddon } from '#first-use'
import type { Addon } from '../../../src/engine/native.js'
import { Competition, CoreContention } from '../../../src/server/process/shared-cores.js'

/** Milliseconds of one second: the event loop on a core and waiting for one, and the other threads of the process. */
type Second = readonly [run: number, wait: number, others: number]

function verdicts(...seconds: readonly Second[]): boolean[] {
  let times = { wallMs: 0, runMs: 0, waitMs: 0, processMs: 0 }
  const contention = new CoreContention(times)
  return seconds.map(([run, wait, others]) => {
    times = {
      wallMs: times.wallMs + 1_000,
      runMs: times.runMs + run,
      waitMs: times.waitMs + wait,
      processMs: times.processMs + run + others,
    }
    contention.sample(times)
    return contention.isShared
  })
}

const shared: Second = [400, 300, 100]
const idle: Second = [5, 0, 10]

t.test('only a busy event loop that waits for other processes shares its cores', async t => {
  t.same(
    [shared, idle, [900, 10, 100], [20, 500, 0], [400, 300, 1_200]].map(second => verdicts(second as Second)[0]),
    [true, false, false, false, false],
  )
})

t.test('it outlasts a short pause, but ends at once when the store scans or compacts', async t => {
  t.same(verdicts(shared, idle, idle, idle, idle, idle), [true, true, true, true, true, false])
  t.same(verdicts(shared, [5, 0, 900]), [true, false])
})

t.test(
  'competition is noticed within 200 ms, outlasts a pause, and ends after a second of load without it',
  async t => {
    let times = { wallMs: 0, runMs: 0, waitMs: 0, processMs: 0 }
    const competition = new Competition(times, () => times)
    const after = (ms: number, [run, wait]: Second): boolean => {
      times = {
        ...times,
        wallMs: times.wallMs + ms,
        runMs: times.runMs + (run * ms) / 1_000,
        waitMs: times.waitMs + (wait * ms) / 1_000,
      }
      return competition.isOn(times.wallMs)
    }
    t.same([after(100, shared), after(100, shared), after(60_000, idle), after(200, shared)], [false, true, true, true])
    t.same(
      [1, 2, 3, 4, 5].map(() => after(200, [900, 10, 0])),
      [true, true, true, true, false],
    )
  },
)

t.test('the addon switches the policy of this thread', async t => {
  const policy = (): string | undefined =>
    readFileSync('/proc/thread-self/stat', 'latin1').split(') ').at(-1)!.split(' ')[38]
  const [other, batch] = ['0', '3']
  const before = policy()
  const seen = ([1, 0] as const).map(isOn => {
    ;(loadAddon() as Addon).setBatchScheduling(isOn)
    return policy()
  })
  t.same(seen, before === other ? [batch, other] : [before, before])
})
