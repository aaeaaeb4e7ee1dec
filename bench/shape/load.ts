/**
 * Loads rows into the engine of a stopped store. An ingested file lands directly above the highest level that it
 * overlaps, so loading the levels from the bottom up builds the whole tree without a compaction.
 */
import { emptyBytes } from '../../src/common/encoding/bytes.js'
import type { Ts } from '../../src/common/ids.js'
import { PackedRows } from '../../src/common/encoding/rows.js'
import { batchRecordHeaderBytes, Cf, type Engine, type StagedRows, type StageDone } from '../../src/engine/api.js'
import { BatchWriter } from '../../src/engine/batch-writer.js'
import { openRocksEngine } from '../../src/engine/rocks-engine.js'
import type { Compression } from '../../src/engine/table-layout.js'
import { storedValue, wirePrefixBytes } from '../../src/rawkv/codec.js'
import { recordsOf } from '../../src/txn/direct-ingest.js'
import { keyOf, poolRows, type Data, type Rows } from './data.js'

const batchBytes = 1 << 20
/** An ingest ends at the first region border after this many rows. */
const ingestRowsMin = 32_768
/** The offsets of a key's digits in its record, from the last one. An engine key has a marker after every eight bytes. */
const digitOffsets = Array.from({ length: 10 }, (_, digit) => {
  const at = wirePrefixBytes + keyOf(0).length - 1 - digit
  return batchRecordHeaderBytes + at + (at >> 3)
})

export interface Load {
  /** The engine's folder. */
  readonly path: string
  readonly data: Data
  readonly levels: 'lowest' | 'upper'
  readonly commitTs: Ts
  readonly signal: AbortSignal
  readonly onIngested?: ((rows: number) => void) | undefined
}

/** Some of the rows in [first, end). Row `index` gets the value of row `index + valueShift`. */
export interface Selection {
  readonly rows: Rows
  readonly first: number
  readonly end: number
  readonly has: (index: number) => boolean
  readonly valueShift: number
}

export async function loadLevels(load: Load): Promise<void> {
  const selections = [load.data.raw, load.data.txn].flatMap(rows => {
    const heights = Array.from({ length: rows.levels }, (_, height) => height)
    return (load.levels === 'lowest' ? [0] : heights.slice(1)).map(height => {
      const has = (index: number): boolean => rows.heightOf(index) === height
      return { rows, first: 0, end: rows.count, has, valueShift: 0 }
    })
  })
  await loadRows(load, selections, load.levels === 'lowest' ? undefined : 'lz4')
}

/** @param codec  that of the files' level. Staged files otherwise get that of the lowest one. */
export async function loadRows(load: Load, selections: readonly Selection[], codec?: Compression): Promise<void> {
  const scale = load.data.txn.layout.loadScales[load.levels]
  const engine = openRocksEngine({ path: load.path, scale, compression: codec && { default: codec, write: codec } })
  try {
    for (const selection of selections) await ingest(engine, selection, load)
  } finally {
    await engine.close()
  }
}

async function ingest(engine: Engine, selection: Selection, { commitTs, signal, onIngested }: Load): Promise<void> {
  const { rows, first, end, has, valueShift } = selection
  const pool = poolRecords(rows, commitTs)
  const recordBytes = pool.length / poolRows
  // The batch follows the pool in one buffer, so that a row costs one copy and its digits, and no object.
  const buffer = Buffer.concat([pool], pool.length + batchBytes)
  let staged: StagedRows | undefined
  let adding = Promise.resolve()
  let at = pool.length
  let count = 0
  /** The engine writes one batch while the next is built. */
  const add = async (): Promise<void> => {
    const target = (staged ??= engine.stage(emptyBytes, emptyBytes))
    const before = adding
    adding = finished(done => target.add(buffer.subarray(pool.length, at), done))
    adding.catch(() => {})
    at = pool.length
    await before
    signal.throwIfAborted()
  }
  for (let index = first; index < end;) {
    for (const border = Math.min(end, index + rows.layout.regionRows); index < border; index++) {
      if (!has(index)) continue
      if (at + recordBytes > buffer.length) await add()
      const from = ((index + valueShift) % poolRows) * recordBytes
      buffer.copyWithin(at, from, from + recordBytes)
      for (let digit = 0, left = index; left > 0; digit++, left = Math.floor(left / 10))
        buffer[at + digitOffsets[digit]!] = 48 + (left % 10)
      at += recordBytes
      count++
    }
    if (count < (index < end ? ingestRowsMin : 1)) continue
    await add()
    await finished(done => staged!.seal(done))
    await finished(done => staged!.ingest(done))
    onIngested?.(count)
    staged = undefined
    count = 0
  }
}

/** A record of the same size for each value, all with the key of row 0. */
function poolRecords(rows: Rows, commitTs: Ts): Uint8Array {
  const values = Array.from({ length: poolRows }, (_, at) => rows.value(at))
  const key = rows.wireKey(keyOf(0))
  const engineKey = rows.engineKey(keyOf(0))
  if (rows.mode === 'txn') return recordsOf(PackedRows.of(values.map(value => ({ key, value }))), commitTs)
  const writer = new BatchWriter()
  for (const value of values) writer.put(Cf.Default, engineKey, storedValue(value, 0))
  return writer.finish()
}

const finished = (start: (done: StageDone) => void): Promise<void> =>
  new Promise((resolve, reject) => {
    start(error => (error === undefined ? resolve() : reject(error)))
  })
