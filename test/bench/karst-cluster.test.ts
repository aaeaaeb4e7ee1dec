import type { ChildProcess } from 'node:child_process'
import { subscribe } from 'node:diagnostics_channel'
import { readdirSync } from 'node:fs'
import t from 'tap'
import { newFolder, runBench, scoped, type Invocation } from '../../bench/harness/bench.js'
import type { BenchOptions } from '../../bench/harness/options.js'
import { KarstCluster } from '../../bench/systems/karst-cluster.js'

const invocationIn = (dir: string): Invocation => ({
  options: { dir } as BenchOptions,
  isGiven: () => false,
  command: 'karst bench',
  signal: new AbortController().signal,
  print: () => {},
})

t.test('a cluster whose client cannot be opened leaves no process and no data', async t => {
  const dir = t.testdir()
  const children: ChildProcess[] = []
  subscribe('child_process', message => children.push((message as { process: ChildProcess }).process))
  t.teardown(() => {
    for (const child of children) child.kill('SIGKILL')
  })
  await t.rejects(
    runBench(invocationIn(dir), bench => KarstCluster.start(bench, { keyspace: -1, stores: 1 })),
    { name: 'InvalidArgumentError' },
  )
  t.strictSame(children, [])
  t.strictSame(readdirSync(dir), [])
})

t.test('the runner ends everything in reverse order, also if the scenario or a teardown fails', async t => {
  const dir = t.testdir()
  const ended = [] as string[]
  const run = runBench(invocationIn(dir), async bench => {
    newFolder(bench)
    bench.teardown(() => ended.push('first'))
    await scoped(bench, async inner => inner.teardown(() => ended.push('scoped')))
    bench.teardown(() => Promise.reject(new Error('a teardown')))
    bench.teardown(() => ended.push('last'))
    throw new Error('the scenario')
  })
  await t.rejects(run, /the scenario/)
  t.strictSame(ended, ['scoped', 'last', 'first'])
  t.strictSame(readdirSync(dir), [])
})
