// A store's start-up options take effect however it is started, and lower no limit at which V8 aborts.
import { execFile, fork } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { createInterface } from 'node:readline'
import { promisify } from 'node:util'
import t from 'tap'
import { usableMemoryBytes } from '../../src/runtime/process/memory-limit.js'
import { missingNodeFlags } from '../../src/server/process/nodejs-flags.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { program } from '../cli/kit.js'
import { NodeCluster } from './node-kit.js'

// The runner sets the flag that these stores must add by themselves.
process.env.NODE_OPTIONS = process.env.NODE_OPTIONS?.replace(/--max-semi-space-size=\d+/, '') ?? ''

const mib = 1 << 20
const commandOf = (pid: number | null | undefined): string[] => readFileSync(`/proc/${pid}/cmdline`, 'utf8').split('\0')

void t.test('real processes', async t => {
  const cluster = await NodeCluster.start(t)
  const storeArgs = (name: string): string[] => [
    ...['store', '--pd', cluster.pdAddress, '--addr', '127.0.0.1:0', '--status-addr', '127.0.0.1:0'],
    ...['--data-dir', name, '--set', 'server.semi-space-size=4MiB'],
  ]

  await t.test("karst store keeps its process id, its output and the playground's channel", async t => {
    const child = fork(program, [...storeArgs('alone'), '--in-playground', '--json'], {
      cwd: cluster.home,
      env: { ...process.env, HOME: cluster.home },
      execArgv: ['--no-deprecation'],
      stdio: ['ignore', 'pipe', 'ignore', 'ipc'],
    })
    t.teardown(async () => {
      if (child.kill('SIGKILL')) await once(child, 'exit')
    })
    const [line] = (await once(createInterface({ input: child.stdout! }), 'line')) as [string]
    t.has(JSON.parse(line), { ready: true, pid: child.pid })
    t.same(commandOf(child.pid).slice(1, 3), ['--max-semi-space-size=4', '--no-deprecation'])
    t.ok(child.connected)
  })

  await t.test('karst pd limits its young generation too', async t => {
    const urls = ['--client-urls', 'http://127.0.0.1:0', '--peer-urls', 'http://127.0.0.1:0']
    const pd = cluster.serve(['pd', ...urls, '--data-dir', 'other-pd'])
    const { pid } = await pd.line
    t.equal(commandOf(Number(pid)).includes('--max-semi-space-size=16'), usableMemoryBytes() >= 4 * 2 ** 30)
    pd.signal('SIGKILL')
  })

  await t.test("another parent's channel keeps its serialization and its first message", async t => {
    const echo = 'data:text/javascript,process.on("message", message => process.send(message))'
    const child = fork(program, storeArgs('forked'), {
      cwd: cluster.home,
      env: { ...process.env, HOME: cluster.home },
      execArgv: ['--import', echo],
      serialization: 'advanced',
      stdio: ['ignore', 'ignore', 'pipe', 'ipc'],
    })
    t.teardown(async () => {
      if (child.kill('SIGKILL')) await once(child, 'exit')
    })
    const [received, log]: [unknown[], unknown[]] = [[], []]
    child.on('message', message => received.push(message)).stderr!.on('data', chunk => log.push(chunk))
    child.send([1n])
    await waitFor('the warning', patienceMs, () => log.join('').includes('has an IPC channel') || undefined)
    child.send([2n])
    await waitFor('the echo', patienceMs, () => received[1])
    t.same(received, [[1n], [2n]])
  })

  await t.test('a configuration that can be read only once is not lost', async t => {
    const pipe = cluster.path('pipe.toml')
    await promisify(execFile)('mkfifo', [pipe])
    const store = cluster.serve([...storeArgs('piped'), '--config', pipe])
    await promisify(execFile)('sh', ['-c', 'echo "server.background-nice = 7" > "$0"', pipe])
    const { statusAddress } = await store.line
    t.has(await (await fetch(`http://${String(statusAddress)}/config`)).json(), { 'server.background-nice': 7 })
    await waitFor('the warning', patienceMs, () => store.text.err.includes('NODE_OPTIONS=--max-semi') || undefined)
    store.signal('SIGKILL')
  })

  await t.test("a node's stores get the flag from their share of memory-usage-limit", async t => {
    writeFileSync(cluster.path('node.toml'), 'memory-usage-limit = "640MiB"\ncoprocessor.workers = 8\n')
    const node = await cluster.node(['--config', 'node.toml', '--addr', '127.0.0.1:0', '--data-dir', 'node'])
    t.equal(node.stores.length, 1)
    t.equal(commandOf(node.stores[0]!.pid)[1], '--max-semi-space-size=4')
    t.has(JSON.parse(readFileSync(cluster.path('node', 'NODE.json'), 'utf8')), { isDedicated: true })
    node.signal('SIGKILL')
  })
})

void t.test("the flag limits each heap's young generation, and leaves the old generation's limit alone", async t => {
  const script = `
    const report = 'require("node:v8").getHeapStatistics().heap_size_limit'
    const { Worker } = require('node:worker_threads')
    const body = 'const w = require("node:worker_threads"); w.parentPort.postMessage([' + report + ', w.resourceLimits])'
    new Worker(body, { eval: true, execArgv: [] }).on('message', ([worker, limits]) => {
      console.log(JSON.stringify([eval(report), worker, limits.maxYoungGenerationSizeMb]))
    })`
  const limitsWith = async (flags: readonly string[]): Promise<[number, number, number]> =>
    JSON.parse((await promisify(execFile)(process.execPath, [...flags, '-e', script])).stdout) as [
      number,
      number,
      number,
    ]
  const [main, worker, youngMib] = await limitsWith([])
  const lowered = await limitsWith(missingNodeFlags(2 * mib, { execArgv: [], env: {} }))
  t.same(
    lowered.slice(0, 2).map(bytes => bytes - 3 * 2 * mib),
    [main, worker].map(bytes => bytes - youngMib * mib),
  )
})

void t.test("a store's workers get a small young generation, unless the operator has sized it", async t => {
  const module = JSON.stringify(new URL('../../src/server/process/store-memory.js', import.meta.url).href)
  const script = `
    const report = 'require("node:v8").getHeapStatistics().heap_size_limit'
    import(${module}).then(({ limitStoreMemory }) => {
      limitStoreMemory({ limitBytes: 0, semiSpaceBytes: ${8 * mib}, mallocTrimBytes: 0, releaseMs: 0 })
      const body = 'require("node:worker_threads").parentPort.postMessage(' + report + ')'
      new (require('node:worker_threads').Worker)(body, { eval: true, execArgv: [] }).on('message', worker => {
        console.log(JSON.stringify([eval(report), worker]))
      })
    })`
  const semiSpacesMib = async (flagMib: number): Promise<number[]> => {
    const flags = ['--max-old-space-size=512', `--max-semi-space-size=${flagMib}`]
    const { stdout } = await promisify(execFile)(process.execPath, [...flags, '-e', script])
    return (JSON.parse(stdout) as number[]).map(bytes => (bytes / mib - 512) / 3)
  }
  t.same(await semiSpacesMib(8), [8, 2])
  t.same(await semiSpacesMib(32), [32, 32])
})
