/** Manual compactions and file deletions of the real engine: crash consistency, damaged files, and space. */
import { randomBytes } from 'node:crypto'
import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t, { type Test } from 'tap'
import { emptyBytes } from '../../src/common/encoding/bytes.js'
import { composeTs } from '../../src/common/ids.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { Cf, type EngineDamage } from '../../src/engine/api.js'
import { BatchWriter } from '../../src/engine/batch-writer.js'
import { openRocksEngine, type RocksEngine } from '../../src/engine/rocks-engine.js'
import { versionKey } from '../../src/mvcc/keys.js'
import { unknownChange } from '../../src/mvcc/last-change.js'
import { encodeWrite, newWrite, WriteType } from '../../src/mvcc/write.js'
import { waitFor } from '../../src/verify/waiting.js'
import { rounds } from '../long.js'
import { garbageDeletes } from './garbage.js'
import { flushed, ingested, key, submitted, temporaryFolder, text } from './helpers.js'

class Disk {
  readonly path: string
  engine: RocksEngine

  constructor(
    t: Test,
    readonly backgroundJobs = 2,
  ) {
    const folder = temporaryFolder()
    this.path = folder.path
    this.engine = openRocksEngine({ path: this.path, backgroundJobs })
    t.teardown(async () => {
      await this.engine.close()
      folder.remove()
    })
  }

  tables(): string[] {
    return readdirSync(this.path)
      .filter(name => name.endsWith('.sst'))
      .sort()
  }

  async restart(meanwhile?: () => void): Promise<void> {
    await this.engine.close()
    meanwhile?.()
    this.engine = openRocksEngine({ path: this.path, backgroundJobs: this.backgroundJobs })
  }

  async store(batch: BatchWriter): Promise<void> {
    await submitted(this.engine, batch.finish())
    await flushed(this.engine)
  }

  /** Until all files that exist now have been replaced. */
  async compact(cf: Cf): Promise<void> {
    const before = this.tables()
    this.engine.compact(cf, emptyBytes, emptyBytes)
    await until('the compaction', () => !this.tables().some(name => before.includes(name)))
  }

  damage(table: string, change: (file: Buffer) => void): Promise<void> {
    return this.restart(() => {
      const bytes = readFileSync(join(this.path, table))
      change(bytes)
      writeFileSync(join(this.path, table), bytes)
    })
  }

  found(): Promise<EngineDamage> {
    this.engine.compact(Cf.Default, emptyBytes, emptyBytes)
    return waitFor('the damage report', 60_000, () => this.engine.damages()[0])
  }

  rows(): string[] {
    return this.engine
      .scan({ cf: Cf.Default, start: emptyBytes, end: emptyBytes, rowsMax: 1e6, bytesMax: 1e9 })
      .rows.map(row => `${text(row.key)}=${text(row.value)}`)
  }
}

const until = (what: string, condition: () => boolean): Promise<true> =>
  waitFor(what, 60_000, () => condition() || undefined)
const puts = (...rows: string[]): BatchWriter =>
  rows
    .map(row => row.split('=') as [string, string])
    .reduce((batch, [name, value]) => batch.put(Cf.Default, key(name), key(value)), new BatchWriter())

t.test('the flush before a compaction never persists half of a batch', async t => {
  const { engine } = new Disk(t)
  const row = key('row')
  const applied = key('applied')
  // So many range tombstones start a flush.
  const tombstones = (batch: BatchWriter): Uint8Array => {
    for (let i = 0; i < 512; i++) batch.deleteRange(Cf.Write, key('t'), key('u'))
    return batch.finish()
  }
  const filler = randomBytes(8 << 20)
  const torn: number[] = []
  for (let round = 0; round < rounds(5, 500); round++) {
    const value = key(String(round))
    const isPersisted = (cf: Cf, name: Uint8Array): boolean => text(engine.getPersisted(cf, name)) === String(round)
    // Behind two pending flushes, the compaction's flush waits. That widens the window between its choice of families and its start.
    for (const bytes of [filler, value])
      engine.write(
        tombstones(new BatchWriter().put(Cf.Write, key('t'), value).put(Cf.Write, bytes.subarray(0, 8), bytes)),
      )
    engine.write(new BatchWriter().put(Cf.Write, key('version'), value).put(Cf.Raft, key('before'), value).finish())
    engine.compact(Cf.Write, emptyBytes, emptyBytes)
    await new Promise(resolve => setTimeout(resolve, 2))
    // `default` was empty until now, and `raft` was not.
    engine.write(new BatchWriter().put(Cf.Default, row, value).put(Cf.Raft, applied, value).finish())
    await until('the flush', () => isPersisted(Cf.Raft, key('before')))
    if (isPersisted(Cf.Raft, applied) && !isPersisted(Cf.Default, row)) torn.push(round)
    await flushed(engine)
  }
  t.same(torn, [])
})

const damages: Record<string, (file: Buffer) => void> = {
  'a damaged block': file => {
    file.fill(0x5a, 0, 8)
  },
  'a damaged footer': file => {
    file.fill(0, file.length - 60)
  },
}
for (const [kind, change] of Object.entries(damages)) {
  void t.test(`the only file of level 0, with ${kind}, is deleted at once`, async t => {
    const disk = new Disk(t)
    await disk.store(puts('b=1', 'c=1'))
    await disk.damage(disk.tables()[0]!, change)
    const { cf, smallest, largest, file } = await disk.found()
    await until('the deletion', () => {
      try {
        disk.engine.dropFiles(cf, smallest, largest)
        return true
      } catch {
        return false
      }
    })
    await until('the file to disappear', () => !existsSync(join(disk.path, file)))
    t.same(disk.rows(), [])
  })

  void t.test(
    `a file of level 0 above others, with ${kind}, is reported as present until a restart removes it`,
    async t => {
      const disk = new Disk(t)
      await disk.store(puts('a=old', 'c=old', 'z=old'))
      await disk.compact(Cf.Default)
      await disk.store(puts('b=lost', 'd=lost').del(Cf.Default, key('c')))
      await disk.damage(disk.tables().at(-1)!, change)
      const { cf, smallest, largest, file } = await disk.found()
      const drop = (): void => {
        disk.engine.dropFiles(cf, smallest, largest)
      }
      t.throws(drop, { name: 'StorageError', message: /level 0.*Restart the store/ })
      t.throws(drop, { name: 'StorageError' }, 'and again')
      await disk.store(puts('d=new'))
      await disk.restart()
      await until('the file to disappear', () => !existsSync(join(disk.path, file)))
      t.same(
        [disk.engine.damages(), disk.rows()],
        [[], ['a=old', 'd=new', 'z=old']],
        'no deleted row is back, and no new row is lost',
      )
      disk.engine.compact(Cf.Default, emptyBytes, emptyBytes)
      await until('one file each for rows and marks', () => disk.tables().length === 2)
      await disk.restart()
      t.same(disk.rows(), ['a=old', 'd=new', 'z=old'], 'compactions work again')
    },
  )
}

t.test('a compaction that cannot read the first block of a later file in a level keeps that level', async t => {
  const disk = new Disk(t)
  for (const name of ['b', 'd', 'f']) await ingested(disk.engine, [puts(`${name}=${name.repeat(200_000)}`).finish()])
  const before = disk.tables()
  await disk.store(puts('a=1', 'z=1'))
  await disk.damage(before[1]!, file => {
    file.fill(0x5a, 0, 8)
  })
  t.equal((await disk.found()).file, `/${before[1]}`)
  t.equal(disk.engine.get(Cf.Default, key('f'))?.length, 200_000)
})

t.test('rows ingested into an empty engine survive a compaction under a snapshot', async t => {
  const disk = new Disk(t, 8)
  await ingested(disk.engine, [puts(`b=${'b'.repeat(200_000)}`).finish()])
  const snapshot = disk.engine.snapshot()
  await disk.store(puts('a=1', 'z=1'))
  await disk.compact(Cf.Default)
  t.same([snapshot.get(Cf.Default, key('b'))?.length, disk.rows().length], [200_000, 3])
  snapshot.release()
})

t.test('a few large old versions among many small rows give their space back', async t => {
  const disk = new Disk(t)
  const { engine } = disk
  const at = (ms: number) => composeTs(1_800_000_000_000 + ms, 0)
  const commit = (batch: BatchWriter, row: number, ms: number, value: Uint8Array | undefined): void => {
    const engineKey = encodeBytes(key(`x${String(row).padStart(5, '0')}`))
    const short = value !== undefined && value.length < 100 ? value : undefined
    if (value !== undefined && short === undefined) batch.put(Cf.Default, versionKey(engineKey, at(ms)), value)
    const write = newWrite(value === undefined ? WriteType.Delete : WriteType.Put, at(ms), short, unknownChange, 0n)
    batch.put(Cf.Write, versionKey(engineKey, at(ms + 1)), encodeWrite(write))
  }
  const first = new BatchWriter()
  const second = new BatchWriter()
  for (let row = 0; row < 2_000; row++) commit(first, row, 0, randomBytes(row % 100 === 0 ? 500_000 : 200))
  for (let row = 0; row < 2_000; row += 100) commit(second, row, 10, row % 200 === 0 ? undefined : randomBytes(10))
  await disk.store(first)
  await disk.store(second)
  // Both commits reach the last level before the safe point passes them.
  const writeFiles = disk.tables().length - 1
  engine.compact(Cf.Write, emptyBytes, emptyBytes)
  await until('one file of commit records', () => disk.tables().length === writeFiles)
  const before = engine.stats().diskBytes
  engine.setHorizon(at(5_000))
  await until('the space', () => {
    engine.tidy(0)
    const deletes = garbageDeletes(engine, at(5_000))
    if (deletes !== undefined && deletes.length > 0) {
      // The tombstones share their file with many new rows.
      const fresh = new BatchWriter()
      for (let row = 2_000; row < 3_000; row++) commit(fresh, row, 9_000, randomBytes(200))
      engine.submit(deletes, () => {})
      engine.submit(fresh.finish(), () => {})
      engine.flush(() => {})
    }
    return engine.stats().diskBytes < before / 5
  })
  t.equal(disk.rows().length, 2_980)
})
