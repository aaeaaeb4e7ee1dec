import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import type { Profiler } from 'node:inspector'
import t from 'tap'
import { profileDuring, profilePathOf, profilingEnvironment } from '../../bench/tikv/loop-profile.js'

t.test('a running process can be profiled repeatedly', async t => {
  const folder = t.testdir()
  const code = `process.on('message', () => {
    for (const before = process.cpuUsage(); process.cpuUsage(before).user < 50_000; );
    process.send('done')
  }).send('ready')`
  const child = spawn(process.execPath, ['-e', code], {
    env: { ...process.env, ...profilingEnvironment(folder) },
    stdio: ['ignore', 'inherit', 'inherit', 'ipc'],
  })
  t.teardown(() => {
    child.kill()
  })
  await once(child, 'message')
  for (let round = 0; round < 2; round++) {
    await profileDuring([child.pid!], folder, () => {
      child.send('work')
      return once(child, 'message')
    })
    const { nodes } = JSON.parse(readFileSync(profilePathOf(folder, child.pid!), 'utf8')) as Profiler.Profile
    t.ok(nodes.some(({ callFrame }) => callFrame.functionName === 'cpuUsage'))
  }
})
