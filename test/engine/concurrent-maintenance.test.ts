// Manual and automatic compactions, flushes, ingests, dropFiles and close all finish, however they overlap.
// A deadlock inside RocksDB can block the event loop, so the work runs in a child process that is killed when it stops making progress.
import { fork } from 'node:child_process'
import { once } from 'node:events'
import t from 'tap'
import { rounds } from '../long.js'
import { temporaryFolder } from './helpers.js'

const silenceMaxMs = 60_000

for (const scenario of ['manual', 'automatic', 'mixed']) {
  t.test(`${scenario} maintenance finishes`, { timeout: 900_000 }, async t => {
    const folder = temporaryFolder()
    const count = rounds(scenario === 'automatic' ? 8 : 4, 1_000)
    const child = fork(
      new URL('./concurrent-maintenance-child.js', import.meta.url),
      [folder.path, scenario, String(count)],
      { execArgv: [] },
    )
    const watchdog = setTimeout(() => child.kill('SIGKILL'), silenceMaxMs)
    let finished = 0
    child.on('message', () => {
      finished++
      watchdog.refresh()
    })
    const [code] = (await once(child, 'close')) as [number | null]
    clearTimeout(watchdog)
    folder.remove()
    t.same({ code, finished }, { code: 0, finished: count })
  })
}
