/** The coprocessor's native scan, for tests that compare it with other readers. */
import type { KeyRange } from '../../src/common/keys/key-range.js'
import type { Row } from '../../src/engine/api.js'
import { KeyCodec } from '../../src/common/keys/key-codec.js'
import type { KeyError } from '../../src/common/keys/key-error.js'
import { firstRows, valueAt } from '../../src/coprocessor/expr/vector.js'
import { BatchMemoryPool } from '../../src/coprocessor/scan/batch-memory.js'
import { packRanges } from '../../src/coprocessor/scan/ranges.js'
import { BlockedError, ScanSource } from '../../src/coprocessor/scan/row-source.js'
import { SnapshotReader } from '../../src/coprocessor/scan/snapshot-reader.js'
import { Context, selectSession } from '../../src/coprocessor/types/context.js'
import type { RocksEngine } from '../../src/engine/rocks-engine.js'
import type { ReadAt } from '../../src/mvcc/read.js'

export type RocksSnapshot = ReturnType<RocksEngine['snapshot']>

export interface ColumnScan {
  readonly at: ReadAt
  readonly ranges: readonly KeyRange[]
  readonly isReverse: boolean
  /** The rows of one batch. */
  readonly rowsMax: number
  /** No further batch is read after this many rows. */
  readonly limit?: number
  /** From `ColumnCache.open`. */
  readonly cache?: number | undefined
}

export interface ColumnRows {
  readonly rows: readonly Row[]
  /** The lock or the newer version that ended the scan. */
  readonly error: KeyError | undefined
  /** The number of native calls. */
  readonly batches: number
}

const memory = new BatchMemoryPool()
const host = {
  checkpoint: () => undefined,
  allocate: () => undefined,
  wallMs: () => 0,
  randomBytes: (count: number) => new Uint8Array(count),
}

/** Returns whole keys and values, so the rows need not be in TiDB's format. */
export function scanColumns(engine: RocksEngine, snapshot: RocksSnapshot, scan: ColumnScan): ColumnRows {
  const reader = new SnapshotReader({
    engine: engine.handle,
    snapshot: snapshot.id,
    at: scan.at,
    ranges: packRanges(scan.ranges),
    descending: scan.isReverse,
    cancelled: new Uint8Array(1),
    cache: scan.cache,
  })
  const context = new Context(selectSession, host)
  const source = new ScanSource({ kind: 'pairs' }, context, KeyCodec.unprefixed.layout, reader, memory)
  const rows: Row[] = []
  let error: KeyError | undefined
  let batches = 0
  try {
    while (rows.length < (scan.limit ?? Infinity)) {
      batches++
      const batch = source.next(scan.rowsMax)
      if (batch === undefined) break
      const bytesAt = (column: number, row: number): Uint8Array =>
        Buffer.from(valueAt(batch.column(column, firstRows(batch.count)), row) as string, 'latin1')
      for (let row = 0; row < batch.count; row++) rows.push({ key: bytesAt(0, row), value: bytesAt(1, row) })
    }
  } catch (thrown) {
    if (!(thrown instanceof BlockedError)) throw thrown
    error = thrown.keyError
  } finally {
    source.close()
  }
  return { rows, error, batches }
}
