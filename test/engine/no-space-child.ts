// Opens, writes, flushes and closes an engine with less and less space, and prints the outcomes. See no-space.test.ts.
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { StorageError } from '../../src/common/errors.js'
import { Cf } from '../../src/engine/api.js'
import { BatchWriter } from '../../src/engine/batch-writer.js'
import { openRocksEngine, type RocksEngine } from '../../src/engine/rocks-engine.js'
import { fillDisk, freeDisk } from '../small-disk.js'
import { key } from './helpers.js'

const [disk, what, when, ...spares] = process.argv.slice(2) as [
  string,
  'bytes' | 'inodes',
  'start' | 'run',
  ...string[],
]
const outcomes = new Set<string>()
const flushedKeys: string[] = []
let failure: StorageError | undefined

const open = (): RocksEngine =>
  openRocksEngine({
    path: join(disk, 'db'),
    onError: error => {
      failure = error
    },
  })

async function write(engine: RocksEngine, name: string): Promise<string> {
  const batch = new BatchWriter()
  for (const cf of [Cf.Default, Cf.Raft]) batch.put(cf, key(name), new Uint8Array(6_000))
  engine.write(batch.finish())
  engine.flush(() => {
    flushedKeys.push(name)
  })
  for (; ; await sleep(2)) {
    if (flushedKeys.includes(name)) return 'flushed'
    if (failure !== undefined) return 'failed'
    if (engine.stats().isOutOfSpace === true) return 'waits'
  }
}

async function attempt(name: string, spare: number): Promise<string> {
  failure = undefined
  let engine: RocksEngine | undefined
  try {
    if (when === 'start') fillDisk(disk, what, spare)
    engine = open()
    if (when === 'run') fillDisk(disk, what, spare)
    return await write(engine, name)
  } catch (error) {
    if (!(error instanceof StorageError)) throw error
    return error.code
  } finally {
    await engine?.close()
    freeDisk(disk)
  }
}

await open().close()
for (const spare of spares) outcomes.add(await attempt(`key ${spare}`, Number(spare)))
const engine = open()
const lost = flushedKeys.filter(name => engine.get(Cf.Default, key(name)) === undefined)
await engine.close()
console.log(JSON.stringify({ outcomes: [...outcomes], lost }))
