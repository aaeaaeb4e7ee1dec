/** `npm run bench -- cold-reads [--micros N] [--seconds N]`: the engine's uncached reads, without a server around it. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { Command } from 'commander'
import { addon } from '../../src/engine/native.js'
import { openRocksEngine, tableReads, type RocksEngine } from '../../src/engine/rocks-engine.js'
import { ModelledDisk, runOnModelledDisk } from '../harness/modelled-disk.js'
import { parse } from '../harness/options.js'
import { asTable } from '../harness/section.js'
import { batchReads, loadRows, onThread, shortReads, type Read } from './cold-engine.js'

const rowCount = 300_000
const blockCacheBytes = 4 << 20
const clients = 64
const batchKeys = 5_000

const {
  micros,
  seconds,
  engine: loaded,
} = new Command('npm run bench -- cold-reads')
  .description('measure uncached reads, from the page cache and from a modelled disk')
  .option('--micros <n>', 'latency of the modelled disk', parse.micros, 1_000)
  .option('--seconds <n>', 'duration of each case', parse.seconds, 1)
  .option('--engine <folder>', 'internal: the loaded engine, for the process on the modelled disk')
  .parse()
  .opts<{ micros: number; seconds: number; engine?: string }>()

const randomRow = (): number => Math.floor(Math.random() * rowCount)
const print = (heads: string[], rows: string[][]): void => void process.stdout.write(`${asTable({ heads, rows })}\n`)

/** @returns the reads that the clients have completed */
async function runClients(count: number, read: () => Promise<unknown>): Promise<number> {
  const endMs = performance.now() + seconds * 1_000
  let reads = 0
  const client = async (): Promise<void> => {
    for (; performance.now() < endMs; reads++) await read()
  }
  await Promise.all(Array.from({ length: count }, client))
  return reads
}

/** A client sends its next read in a later iteration of the event loop, as through a socket. */
async function fromPageCache(engine: RocksEngine): Promise<void> {
  const rows: string[][] = []
  const tryFirst = (read: Read): Promise<unknown> => (read.tryNow() === 'cold' ? onThread(read) : Promise.resolve())
  for (const [name, readOf] of Object.entries(shortReads)) {
    for (const send of [onThread, tryFirst]) {
      const cpu = process.cpuUsage()
      const loopMs = addon.threadCpuMs()
      const blocks = tableReads().count
      const left = engine.reads.left
      const reads = await runClients(clients, () => send(readOf(engine, randomRow())).then(() => nextTurn()))
      const { user, system } = process.cpuUsage(cpu)
      const totals = [
        user + system,
        (addon.threadCpuMs() - loopMs) * 1_000,
        tableReads().count - blocks,
        engine.reads.left - left,
      ]
      rows.push([name, send === onThread ? 'read thread' : 'loop', ...totals.map(total => (total / reads).toFixed(2))])
    }
  }
  print(['from the page cache', 'first on', 'CPU µs', "the loop's", 'blocks', 'hand-overs'], rows)
}

async function fromDisk(engine: RocksEngine, disk: ModelledDisk): Promise<void> {
  disk.set('micros', micros)
  const rows: string[][] = []
  for (const [name, readOf] of Object.entries(shortReads)) {
    const startMs = performance.now()
    const before = disk.get('reads')
    const reads = await runClients(clients, () => onThread(readOf(engine, randomRow())))
    const tookMs = performance.now() - startMs
    const diskReads = disk.get('reads') - before
    const inFlight = (diskReads * micros) / 1_000 / tookMs
    rows.push([name, ((reads / tookMs) * 1_000).toFixed(0), (diskReads / reads).toFixed(2), inFlight.toFixed(1)])
  }
  print([`${clients} clients, disk of ${micros} µs`, 'per second', 'disk reads each', 'at the disk'], rows)

  const getMs = async (): Promise<number> =>
    (seconds * 1_000) / (await runClients(1, () => onThread(shortReads['raw get'](engine, randomRow()))))
  const aloneMs = await getMs()
  const beside: string[][] = []
  for (const [name, readOf] of Object.entries(batchReads)) {
    for (const count of [1, 8]) {
      const requests = Array.from({ length: count }, () => readOf(engine, Array.from({ length: batchKeys }, randomRow)))
      const [ms] = await Promise.all([getMs(), runClients(1, () => Promise.all(requests.map(onThread)))])
      beside.push([`${count} × ${name}`, ms.toFixed(2), (ms / aloneMs).toFixed(2)])
    }
  }
  print([`a get beside ${batchKeys} keys of`, 'mean ms', '÷ alone'], beside)
}

const disk = ModelledDisk.ofProcess()
if (disk !== undefined && loaded !== undefined) {
  const engine = openRocksEngine({ path: loaded, blockCacheBytes })
  await fromDisk(engine, disk)
  await engine.close()
} else {
  const path = mkdtempSync(join(tmpdir(), 'karst-cold-reads-'))
  try {
    await loadRows(
      path,
      Array.from({ length: rowCount }, (_, row) => row),
    )
    const engine = openRocksEngine({ path, blockCacheBytes })
    await fromPageCache(engine)
    await engine.close()
    // The model's page cache keeps a page just long enough for the read that has missed it.
    process.env['KARST_DISK_KEEP_MICROS'] = String(3 * micros + 1_000)
    process.exitCode = runOnModelledDisk([...process.argv.slice(1), '--engine', path], { stdio: 'inherit' }).status ?? 1
  } finally {
    rmSync(path, { recursive: true, force: true })
  }
}
