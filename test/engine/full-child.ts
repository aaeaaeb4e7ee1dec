// An engine whose disk is full for a while; full-disk.test.ts preloads the shim and looks at what this prints.
import { readdirSync, writeFileSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { emptyBytes } from '../../src/common/encoding/bytes.js'
import { Cf } from '../../src/engine/api.js'
import { BatchWriter } from '../../src/engine/batch-writer.js'
import { openRocksEngine, type RocksEngine } from '../../src/engine/rocks-engine.js'
import { flushed, key, submitted, text } from './helpers.js'

const [path, control] = process.argv.slice(2) as [string, string]
const fail = (isFull: boolean): void => {
  writeFileSync(control, `writeFail ${isFull ? 1 : 0}\n`)
}
const patienceMs = 60_000

async function until(condition: () => boolean): Promise<boolean> {
  for (const startedMs = performance.now(); performance.now() - startedMs < patienceMs;) {
    if (condition()) return true
    await new Promise(resolve => setTimeout(resolve, 20))
  }
  return false
}

const put = (name: string): Uint8Array => new BatchWriter().put(Cf.Default, key(name), key(`${name}!`)).finish()
const read = (engine: RocksEngine, name: string): string => text(engine.get(Cf.Default, key(name))) ?? '-'

const said: Record<string, unknown> = {}
const engine = openRocksEngine({
  path,
  backgroundJobs: 9,
  onError: error => {
    said['error'] = error.message
  },
})
engine.write(put('a'))
await flushed(engine)
if (process.argv[4] === 'stopped') {
  fail(true)
  // So many range tombstones start a flush. Each flush that fails keeps its memtable, until RocksDB stops writes.
  const tombstones = new BatchWriter().put(Cf.Default, key('r'), emptyBytes)
  for (let i = 0; i < 512; i++) tombstones.deleteRange(Cf.Default, key('r'), key('s'))
  const batch = tombstones.finish()
  for (let i = 0; i < 6; i++) engine.submit(batch, () => {})
  let isWritten = false
  engine.submit(put('b'), () => {
    isWritten = true
  })
  said['stopped'] = await until(() => engine.stats().isOutOfSpace && engine.stats().stalled)
  // RocksDB rests for a second after each failed flush. Afterwards none is left in its queue that could succeed by itself.
  await new Promise(resolve => setTimeout(resolve, 5_500))
  fail(false)
  said['written with room'] = await until(() => isWritten)
  if (isWritten) await flushed(engine)
  said['kept'] = text(engine.getPersisted(Cf.Default, key('b')))
  process.stdout.write(JSON.stringify(said))
  await engine.close()
  process.exit()
}
if (process.argv[4] === 'overlapping') {
  // The first flush is slow with its first table, and fails with its second. A concurrent flush would finish meanwhile, and wait for it.
  const tombstones = new BatchWriter().put(Cf.Default, key('r'), emptyBytes).put(Cf.Raft, key('r'), emptyBytes)
  for (let i = 0; i < 512; i++) tombstones.deleteRange(Cf.Default, key('r'), key('s'))
  const startsFlush = tombstones.finish()
  const tables = (): number => readdirSync(path).filter(name => name.endsWith('.sst')).length
  const tablesBefore = tables()
  writeFileSync(control, 'syncDelayMs 4000\n')
  await submitted(engine, startsFlush)
  await until(() => tables() > tablesBefore)
  await sleep(1_000)
  fail(false)
  // With a family that the first flush lacks, the retry of the first flush would in turn wait for the second.
  const lock = new BatchWriter().put(Cf.Lock, key('r'), emptyBytes).finish()
  await submitted(engine, lock)
  await submitted(engine, startsFlush)
  await sleep(1_500)
  await submitted(engine, lock)
  fail(true)
  await submitted(engine, startsFlush)
  said['full'] = await until(() => engine.stats().isOutOfSpace)
  fail(false)
  let isFlushed = false
  engine.submit(put('b'), () => {})
  engine.flush(() => {
    isFlushed = true
  })
  said['flushed with room'] = await until(() => isFlushed)
  process.stdout.write(JSON.stringify(said))
  // A hung engine would not close.
  if (said['flushed with room'] !== true) process.kill(process.pid, 'SIGKILL')
  await engine.close()
  process.exit()
}
if (process.argv[4] === 'manifest') {
  fail(true)
  engine.write(put('b'))
  engine.flush(() => {
    said['flushed'] = true
  })
  await until(() => said['error'] !== undefined)
  await engine.close()
  fail(false)
  const again = openRocksEngine({ path })
  said['after a restart'] = read(again, 'a')
  await again.close()
  process.stdout.write(JSON.stringify(said))
  process.exit()
}
fail(true)
engine.write(put('b'))
let isFlushed = false
engine.flush(() => {
  isFlushed = true
})
said['full'] = await until(() => engine.stats().isOutOfSpace)
said['flushed while full'] = isFlushed
said['read while full'] = `${read(engine, 'a')} ${read(engine, 'b')}`
await submitted(engine, new BatchWriter().del(Cf.Default, key('a')).finish())
said['removed while full'] = read(engine, 'a')
fail(false)
said['flushed with room'] = await until(() => isFlushed)
await submitted(engine, put('c'))
said['room again'] = await until(() => !engine.stats().isOutOfSpace)
await flushed(engine)
said['kept'] = ['a', 'b', 'c'].map(name => text(engine.getPersisted(Cf.Default, key(name))) ?? '-').join(' ')
fail(true)
engine.write(put('d'))
engine.flush(() => {})
await until(() => engine.stats().isOutOfSpace)
await engine.close()
fail(false)
const next = openRocksEngine({ path })
said['after a close on a full disk'] = next
  .scan({ cf: Cf.Default, start: emptyBytes, end: emptyBytes, rowsMax: 9, bytesMax: 999 })
  .rows.map(row => text(row.key))
  .join(' ')
await next.close()
process.stdout.write(JSON.stringify(said))
