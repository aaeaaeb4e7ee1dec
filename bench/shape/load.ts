/**
 * Loads rows into the engine of a stopped store. An ingested file lands directly above the highest level that it
 * overlaps, so loading the levels from the bottom up builds the whole tree without a compaction.
 */
import { emptyBytes } from '../../src/common/bytes.js'
import type { Ts } from '../../src/common/ids.js'
import { PackedRows } from '../../src/common/rows.js'
import { Cf, type FileDone, type IngestFiles, type StagedFile } from '../../src/engine/api.js'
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
  const engine = openRocksEngine({ path, scale })
  try {
    engine.ingestFiles.list()
    for (const rows of [data.raw, data.txn]) {
      const [first, end] = levels === 'lowest' ? [0, 1] : [1, rows.levels]
      for (let height = first; height < end; height++) {
        for (const indexes of chunksOf(rows.rowsOfLevel(height), ingestRows)) {
          signal.throwIfAborted()
          await ingest(engine.ingestFiles, rows, indexes, commitTs)
        }
      }
    }
  } finally {
    await engine.close()
  }
}

async function ingest(files: IngestFiles, rows: Rows, indexes: readonly number[], commitTs: Ts): Promise<void> {
  const writer = files.create()
  await Promise.all(
    [...chunksOf(indexes, batchRows)].map(batch =>
      finished<undefined>(done => writer.add(recordsFor(rows, batch, commitTs), done)),
    ),
  )
  const file = await finished<StagedFile>(done => writer.seal(emptyBytes, done))
  await finished<undefined>(done => files.ingest([file], done))
  files.remove(file)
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

const finished = <T>(start: (done: FileDone<T>) => void): Promise<T> =>
  new Promise((resolve, reject) => {
    start(result => (result.ok ? resolve(result.value) : reject(result.error)))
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
