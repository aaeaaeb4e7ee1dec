/**
 * Loads rows into the engine of a stopped store. An ingested file lands directly above the highest level that it
 * overlaps, so loading the levels from the bottom up builds the whole tree without a compaction.
 */
import { emptyBytes } from '../../src/common/encoding/bytes.js'
import type { Ts } from '../../src/common/ids.js'
import { PackedRows } from '../../src/common/encoding/rows.js'
import { Cf, type Engine, type StageDone } from '../../src/engine/api.js'
import { BatchWriter } from '../../src/engine/batch-writer.js'
import { openRocksEngine } from '../../src/engine/rocks-engine.js'
import { shortValueBytesMax } from '../../src/mvcc/write.js'
import { storedValue } from '../../src/rawkv/codec.js'
import { recordsOf } from '../../src/txn/direct-ingest.js'
import { keyOf, type Data, type Rows } from './data.js'
import { scale } from './scale.js'

const batchRows = 1_024
const ingestRows = 32 * batchRows

export interface Load {
  /** The engine's folder. */
  readonly path: string
  readonly data: Data
  readonly levels: 'lowest' | 'upper'
  readonly commitTs: Ts
  readonly signal: AbortSignal
}

export async function loadLevels({ path, data, levels, commitTs, signal }: Load): Promise<void> {
  // Staged rows get the files of a Raft snapshot. Half the scale gives the lowest level the larger ones of an import.
  const engine = openRocksEngine({ path, scale: levels === 'lowest' ? scale / 2 : scale })
  try {
    for (const rows of [data.raw, data.txn]) {
      const [first, end] = levels === 'lowest' ? [0, 1] : [1, rows.levels]
      for (let height = first; height < end; height++) {
        for (const indexes of chunksOf(rows.rowsOfLevel(height), ingestRows)) {
          signal.throwIfAborted()
          await ingest(engine, rows, indexes, commitTs)
        }
      }
    }
  } finally {
    await engine.close()
  }
}

async function ingest(engine: Engine, rows: Rows, indexes: readonly number[], commitTs: Ts): Promise<void> {
  const staged = engine.stage(emptyBytes, emptyBytes)
  const batches = [...chunksOf(indexes, batchRows)]
  await Promise.all(batches.map(batch => finished(done => staged.add(recordsFor(rows, batch, commitTs), done))))
  await finished(done => staged.seal(done))
  await finished(done => staged.ingest(done))
}

function recordsFor(rows: Rows, indexes: readonly number[], commitTs: Ts): Uint8Array {
  if (rows.mode === 'txn') {
    const packed = PackedRows.of(indexes.map(index => ({ key: rows.wireKey(keyOf(index)), value: rows.value(index) })))
    return recordsOf(packed, commitTs, shortValueBytesMax, emptyBytes)
  }
  const writer = new BatchWriter()
  for (const index of indexes) writer.put(Cf.Default, rows.engineKey(keyOf(index)), storedValue(rows.value(index), 0))
  return writer.finish()
}

const finished = (start: (done: StageDone) => void): Promise<void> =>
  new Promise((resolve, reject) => {
    start(error => (error === undefined ? resolve() : reject(error)))
  })

function* chunksOf(indexes: Iterable<number>, size: number): Generator<number[]> {
  let chunk: number[] = []
  for (const index of indexes) {
    if (chunk.push(index) < size) continue
    yield chunk
    chunk = []
  }
  if (chunk.length > 0) yield chunk
}
