/**
 * npm run bench:tables -- [--tables 20000] [--levels]
 *
 * The memory and the time that a store's engine needs to open many tables. Indexes and filters are in the block cache, so a small table
 * costs what a large one does. `--levels` also ingests 1.5 GiB, and shows the sizes of the files that compactions write to the last level.
 */
import { execFileSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { mkdtempSync, readdirSync, readFileSync, rmSync, statSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { emptyBytes, utf8 } from '../../src/common/encoding/bytes.js'
import { Cf, type Engine, type FileDone, type StagedFile } from '../../src/engine/api.js'
import { BatchWriter } from '../../src/engine/batch-writer.js'
import { openRocksEngine } from '../../src/engine/rocks-engine.js'
import { patienceMs, sleep, waitFor } from '../../src/verify/waiting.js'

const { values } = parseArgs({
  options: { tables: { type: 'string', default: '20000' }, levels: { type: 'boolean' }, open: { type: 'string' } },
})
const tables = Number(values.tables)
if (!Number.isInteger(tables) || tables < 0 || tables % 500 !== 0) throw new Error('--tables takes a multiple of 500')

const mib = 1 << 20
const say = (line: string): void => {
  process.stdout.write(`${line}\n`)
}
const keyOf = (row: number): Uint8Array => utf8(String(1e9 + row).padEnd(36, 'k'))
const tablesIn = (path: string): string[] => readdirSync(path).filter(name => name.endsWith('.sst'))
const flush = (engine: Engine): Promise<void> =>
  new Promise(resolve => {
    engine.flush(resolve)
  })
const awaited = <T>(start: (done: FileDone<T>) => void): Promise<T> =>
  new Promise((resolve, reject) => {
    start(result => {
      if (result.ok) resolve(result.value)
      else reject(result.error)
    })
  })

/** Rows of 1 KiB that do not compress. */
function rowsOf(first: number, count: number, step = 1): Uint8Array {
  const writer = new BatchWriter()
  const bytes = randomBytes(count << 10)
  for (let at = 0; at < count; at++)
    writer.put(Cf.Default, keyOf(first + at * step), bytes.subarray(at << 10, (at + 1) << 10))
  return writer.finish()
}

/** Ingests `count` tables, which do not overlap and so go to the last level. */
async function ingestTables(engine: Engine, firstTable: number, count: number, rows: number): Promise<void> {
  const files: StagedFile[] = []
  let next = firstTable
  await Promise.all(
    Array.from({ length: 16 }, async () => {
      while (next < firstTable + count) {
        const writer = engine.ingestFiles.create()
        const first = next++ * rows
        for (let at = 0; at < rows; at += 1_024) {
          await awaited<undefined>(done => {
            writer.add(rowsOf(first + at, Math.min(1_024, rows - at)), done)
          })
        }
        files.push(
          await awaited<StagedFile>(done => {
            writer.seal(emptyBytes, done)
          }),
        )
      }
    }),
  )
  await awaited<undefined>(done => {
    engine.ingestFiles.ingest(files, done)
  })
  for (const file of files) engine.ingestFiles.remove(file)
}

async function timed(run: () => unknown): Promise<string> {
  const startMs = performance.now()
  const cpu = process.cpuUsage()
  await run()
  const { user, system } = process.cpuUsage(cpu)
  return `${(performance.now() - startMs).toFixed(0)} ms (CPU ${((user + system) / 1_000).toFixed(0)} ms)`
}

/** Runs in a process of its own. */
async function measureOpen(path: string): Promise<void> {
  const count = tablesIn(path).length
  const before = process.memoryUsage.rss()
  let engine!: Engine
  const opening = await timed(() => (engine = openRocksEngine({ path })))
  const grown = (process.memoryUsage.rss() - before) / mib
  if (count > 0 && engine.get(Cf.Default, keyOf(count - 1)) === undefined) throw new Error('the last table has no row')
  engine.write(rowsOf(0, 1))
  const flushing = await timed(() => flush(engine))
  say(
    `${count} tables: open ${opening}, ${grown.toFixed(0)} MiB more memory; a flush ${flushing}; close ${await timed(() => engine.close())}`,
  )
}

async function measureTables(path: string): Promise<void> {
  const open = (folder: string): void => {
    execFileSync(process.execPath, [process.argv[1]!, '--open', folder], { stdio: 'inherit' })
  }
  for (const count of [0, tables]) {
    const folder = join(path, String(count))
    const engine = openRocksEngine({ path: folder })
    engine.ingestFiles.list()
    for (let first = 0; first < count; first += 500) await ingestTables(engine, first, 500, 1)
    await engine.close()
    open(folder)
  }
  const folder = join(path, String(tables))
  const options = readFileSync(join(folder, readdirSync(folder).find(name => name.startsWith('OPTIONS-'))!), 'utf8')
  say(options.match(/(rocksdb_version|max_open_files)=.*/g)!.join(', '))
}

async function measureLevels(path: string): Promise<void> {
  const engine = openRocksEngine({ path })
  engine.ingestFiles.list()
  const tableRows = 60 << 10
  await ingestTables(engine, 0, 26, tableRows)
  const before = new Set(tablesIn(path))
  engine.write(rowsOf(20 * tableRows, 120, 1_024))
  await flush(engine)
  engine.compact(Cf.Default, keyOf(20 * tableRows), keyOf(22 * tableRows))
  await waitFor('compactions', 10 * patienceMs, async () => {
    const names = tablesIn(path).join()
    await sleep(3_000)
    return (engine.stats().rangeCompactions?.pending === 0 && names === tablesIn(path).join()) || undefined
  })
  const sizes = tablesIn(path)
    .filter(name => !before.has(name))
    .map(name => Math.round(statSync(join(path, name)).size / mib))
  say(
    `files that compactions wrote to a last level of 1.5 GiB, in MiB: ${sizes.sort((left, right) => right - left).join(' ')}`,
  )
  await engine.close()
}

if (values.open === undefined) {
  const folder = mkdtempSync(join(tmpdir(), 'karst-tables-'))
  try {
    if (tables > 0) await measureTables(folder)
    if (values.levels === true) await measureLevels(join(folder, 'levels'))
  } finally {
    rmSync(folder, { recursive: true, force: true })
  }
} else await measureOpen(values.open)
