import { execFile } from 'node:child_process'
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
