/**
 * npm run bench:tables -- [--tables 20000]
 *
 * The memory and the time that a store's engine needs to open many tables. Indexes and filters are in the block cache, so a small table
 * costs what a large one does.
 */
import { execFileSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { emptyBytes, utf8 } from '../../src/common/encoding/bytes.js'
import { Cf, type Engine, type FileDone, type StagedFile } from '../../src/engine/api.js'
import { BatchWriter } from '../../src/engine/batch-writer.js'
import { openRocksEngine } from '../../src/engine/rocks-engine.js'
import { inParallel } from '../harness/processes.js'

const { values } = parseArgs({
  options: { tables: { type: 'string', default: '20000' }, open: { type: 'string' } },
})
const tables = Number(values.tables)
if (!Number.isInteger(tables) || tables < 0 || tables % 500 !== 0) throw new Error('--tables takes a multiple of 500')

const mib = 1 << 20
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

/** A row of 1 KiB that does not compress. */
const rowOf = (row: number): Uint8Array => new BatchWriter().put(Cf.Default, keyOf(row), randomBytes(1 << 10)).finish()

/** Ingests `count` tables of one row each, which do not overlap and so go to the last level. */
async function ingestTables(engine: Engine, first: number, count: number): Promise<void> {
  const files: StagedFile[] = []
  await inParallel(count, 16, async at => {
    const writer = engine.ingestFiles.create()
    await awaited<undefined>(done => writer.add(rowOf(first + at), done))
    files.push(await awaited<StagedFile>(done => writer.seal(emptyBytes, done)))
  })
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
  engine.write(rowOf(0))
  const flushing = await timed(() => flush(engine))
  console.log(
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
    for (let first = 0; first < count; first += 500) await ingestTables(engine, first, 500)
    await engine.close()
    open(folder)
  }
  const folder = join(path, String(tables))
  const options = readFileSync(join(folder, readdirSync(folder).find(name => name.startsWith('OPTIONS-'))!), 'utf8')
  console.log(options.match(/(rocksdb_version|max_open_files)=.*/g)!.join(', '))
}

if (values.open === undefined) {
  const folder = mkdtempSync(join(tmpdir(), 'karst-tables-'))
  try {
    await measureTables(folder)
  } finally {
    rmSync(folder, { recursive: true, force: true })
  }
} else await measureOpen(values.open)
