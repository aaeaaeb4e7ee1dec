import { execFile } from 'node:child_process'
import { existsSync, readFileSync } from 'node:fs'
import { release } from 'node:os'
import { promisify } from 'node:util'
import t from 'tap'

const module = new URL('../../../src/server/process/address-space.js', import.meta.url).href

/** Prints by how many KiB its page tables grow with 50 MB of objects, and its virtual size in TiB. */
const growingProcess = `
  import { readFileSync } from 'node:fs'
  import { Worker } from 'node:worker_threads'
  import { keepHeapContiguous } from ${JSON.stringify(module)}
  const kib = name => Number(readFileSync('/proc/self/status', 'latin1').match(name + ':\\\\s*(\\\\d+)')[1])
  keepHeapContiguous()
  const before = kib('VmPTE')
  globalThis.kept = Array.from({ length: 1_000 }, () => Array.from({ length: 6_000 }, () => 0))
  console.log(JSON.stringify({ tablesKib: kib('VmPTE') - before, virtualTib: Math.round(kib('VmSize') / 2 ** 30) }))
  new Worker('new WebAssembly.Memory({ initial: 1 })', { eval: true, execArgv: [] })`

async function grow(limit: string): Promise<{ tablesKib: number; virtualTib: number }> {
  const args = ['-c', `${limit} && exec "$@"`, 'sh', process.execPath, '--input-type=module', '-e', growingProcess]
  return JSON.parse((await promisify(execFile)('sh', args)).stdout) as { tablesKib: number; virtualTib: number }
}

t.test('new heap pages share their page tables, and workers still start', { skip: process.arch !== 'x64' }, async t => {
  const { tablesKib, virtualTib } = await grow('true')
  t.ok(tablesKib < 500, `${tablesKib} KiB of page tables; 200 scattered pages take 1,600`)
  t.equal(virtualTib, 63)
})

t.test('nothing is reserved under a limit on the address space, even one that would allow it', async t => {
  t.equal((await grow(`ulimit -v ${100 * 2 ** 30}`)).virtualTib, 0)
})

/** Writes to one page in `step` of 64 MiB, and prints its memory after some time of work or rest. */
const touchingProcess = (step: number, isBusy: boolean): string => `
  import { readFileSync } from 'node:fs'
  import { setImmediate, setTimeout } from 'node:timers/promises'
  import { useHugePagesWhileBusy } from ${JSON.stringify(module)}
  const mib = name => readFileSync('/proc/self/smaps_rollup', 'latin1').match(name + ':\\\\s*(\\\\d+)')[1] / 1024
  const words = new Uint32Array(16 << 20)
  for (let at = 0; at < words.length; at += ${step} << 10) words[at] = at
  const before = mib('Anonymous')
  await setTimeout(100)
  if (${isBusy}) {
    useHugePagesWhileBusy(100)
    const untilMs = performance.now() + ${step === 1 ? 60_000 : 1_000}
    while (performance.now() < untilMs && mib('AnonHugePages') < 60) await setImmediate()
  } else {
    useHugePagesWhileBusy()
    await setTimeout(3_000)
  }
  const [hugeMib, grownMib] = [mib('AnonHugePages'), mib('Anonymous') - before]
  console.log(JSON.stringify({ hugeMib, grownMib, isIntact: words.every((word, at) => word === (at % (${step} << 10) === 0 ? at : 0)) }))`

async function touch(step: number, isBusy: boolean): Promise<{ hugeMib: number; grownMib: number; isIntact: boolean }> {
  const { stdout } = await promisify(execFile)(process.execPath, [
    '--input-type=module',
    '-e',
    touchingProcess(step, isBusy),
  ])
  return JSON.parse(stdout) as { hugeMib: number; grownMib: number; isIntact: boolean }
}

const setting = '/sys/kernel/mm/transparent_hugepage/enabled'
const collapses =
  process.arch === 'x64' &&
  existsSync(setting) &&
  readFileSync(setting, 'latin1').includes('[madvise]') &&
  release().localeCompare('6.1', 'en', { numeric: true }) >= 0

t.test('huge pages', { skip: !collapses && 'needs Linux 6.1 with transparent huge pages in madvise mode' }, async t => {
  const [dense, sparse, idle] = [await touch(1, true), await touch(2, true), await touch(1, false)]
  t.ok(dense.hugeMib >= 60 && dense.isIntact, `a busy process moves its dense memory: ${dense.hugeMib} MiB`)
  t.ok(sparse.hugeMib < 24 && sparse.grownMib < 24, `sparse memory is not inflated: ${sparse.grownMib} MiB more`)
  t.equal(idle.hugeMib, 0, 'an idle process does nothing')
})
