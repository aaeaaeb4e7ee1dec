/** A scaled-down engine with many files, for tests that count the bytes of background work. */
import { randomBytes } from 'node:crypto'
import { copyFileSync, linkSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Test } from 'tap'
import { emptyBytes } from '../../src/common/encoding/bytes.js'
import { composeTs, type Ts } from '../../src/common/ids.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { Cf, type TableBytes } from '../../src/engine/api.js'
import { BatchWriter } from '../../src/engine/batch-writer.js'
import { openRocksEngine, type RocksEngine } from '../../src/engine/rocks-engine.js'
import { versionKey } from '../../src/mvcc/keys.js'
import { unknownChange } from '../../src/mvcc/last-change.js'
import { encodeWrite, newWrite, WriteType } from '../../src/mvcc/write.js'
import { garbageOf, versionsAt } from '../../src/mvcc/gc.js'
import { flushed, ingested, key, submitted, temporaryFolder } from './helpers.js'

const scale = 1_024
/** The size of an ingested file, and the input that a compaction should not exceed. */
export const fileBytes = (32 << 20) / scale
export const compactionBytesMax = (400 << 20) / scale
/** Rows of about 240 bytes: 150 files. */
export const rowCount = 20_000

export const at = (ms: number): Ts => composeTs(1_800_000_000_000 + ms, 0)
export const rowKey = (row: number): Uint8Array => encodeBytes(key(`x${String(row).padStart(7, '0')}`))
export const rawKey = (row: number): Uint8Array => encodeBytes(key(`r${String(row).padStart(7, '0')}`))
export const rowsIn = (from: number, to: number, stride = 1): number[] =>
  Array.from({ length: Math.ceil((to - from) / stride) }, (_, i) => from + i * stride)

/** Commits short values. */
export function commits(rows: readonly number[], ms: number, type: WriteType = WriteType.Put): BatchWriter {
  const batch = new BatchWriter()
  for (const row of rows) {
    const write = newWrite(type, at(ms), type === WriteType.Put ? randomBytes(200) : undefined, unknownChange, 0n)
    batch.put(Cf.Write, versionKey(rowKey(row), at(ms + 1)), encodeWrite(write))
  }
  return batch
}

export const rawPuts = (rows: readonly number[]): BatchWriter =>
  rows.reduce((batch, row) => batch.put(Cf.Default, rawKey(row), randomBytes(220).fill(0, 219)), new BatchWriter())

export class ShapedEngine {
  readonly #path: string
  engine: RocksEngine

  /** @param template  a closed engine's folder, whose tables are shared */
  constructor(t: Test, template?: string) {
    const folder = temporaryFolder()
    for (const name of template === undefined ? [] : readdirSync(template)) {
      const copy = name.endsWith('.sst') ? linkSync : copyFileSync
      if (name !== 'ingest') copy(join(template!, name), join(folder.path, name))
    }
    this.#path = folder.path
    this.engine = openRocksEngine({ path: folder.path, scale })
    t.teardown(async () => {
      await this.engine.close()
      folder.remove()
    })
  }

  /** Imports the batches into the last level of an engine, and closes it. @returns its folder */
  static async template(t: Test, batches: readonly BatchWriter[]): Promise<string> {
    const shaped = new ShapedEngine(t)
    // RocksDB would rewrite files that are ingested before the first write.
    await shaped.store(new BatchWriter().put(Cf.Raft, key('first'), emptyBytes))
    await shaped.compact(Cf.Raft, emptyBytes, emptyBytes)
    for (const batch of batches) await ingested(shaped.engine, [batch.finish()])
    await shaped.engine.close()
    return shaped.#path
  }

  get bytes(): TableBytes {
    return this.engine.stats().tableBytes!
  }

  get diskBytes(): number {
    return this.engine.stats().diskBytes
  }

  async restart(): Promise<void> {
    await this.engine.close()
    this.engine = openRocksEngine({ path: this.#path, scale })
  }

  async store(batch: BatchWriter): Promise<void> {
    await submitted(this.engine, batch.finish())
    await flushed(this.engine)
    await this.idle()
  }

  count(cf: Cf, start = emptyBytes, end = emptyBytes): number {
    return this.engine.scan({ cf, start, end, rowsMax: 1e6, bytesMax: 1e9 }).rows.length
  }

  async idle(): Promise<void> {
    while (this.engine.stats().isCompacting === true) await sleep(2)
  }

  async compact(cf: Cf, start: Uint8Array, end: Uint8Array): Promise<void> {
    this.engine.compact(cf, start, end)
    await this.idle()
  }

  /** Repeats until a pass reads and frees nothing: a pass skips the files that an automatic compaction has. */
  async reclaim(restMs: number): Promise<void> {
    for (let before; before !== this.bytes.compactionRead + this.diskBytes;) {
      before = this.bytes.compactionRead + this.diskBytes
      this.engine.reclaim(restMs)
      await this.idle()
    }
  }

  /** Does what the store's version collector does, until two rounds find nothing and write nothing. */
  async collect(horizon: Ts): Promise<void> {
    const { engine } = this
    engine.setHorizon(horizon)
    for (let round = 0, quietRounds = 0; round < 30; round++) {
      const { compactionWritten } = this.bytes
      engine.tidy(0)
      await this.idle()
      const keys = engine.takeGarbage()
      quietRounds = keys.length === 0 && this.bytes.compactionWritten === compactionWritten ? quietRounds + 1 : 0
      if (quietRounds === 2) return
      const deletes = new BatchWriter()
      for (const one of keys) {
        const { rows } = engine.scan({ cf: Cf.Write, ...versionsAt(one, horizon), rowsMax: 1e6, bytesMax: 1e9 })
        for (const row of garbageOf(rows, horizon, true)) deletes.del(row.cf, row.key)
      }
      if (deletes.count > 0) await this.store(deletes)
    }
    throw new Error('garbage collection does not come to rest')
  }
}
