/** Runs a scan on the test's own thread, through both readers. */
import { ts } from '../../../src/common/ids.js'
import { KeyCodec } from '../../../src/common/keys/key-codec.js'
import type { KeyRange } from '../../../src/common/keys/key-range.js'
import { firstRows, valueAt } from '../../../src/coprocessor/expr/vector.js'
import type { Scan, ScanBatch } from '../../../src/coprocessor/plan/scan.js'
import { BatchMemoryPool } from '../../../src/coprocessor/scan/batch-memory.js'
import { columnsOf, isDescending } from '../../../src/coprocessor/scan/column-list.js'
import { PageReader } from '../../../src/coprocessor/scan/page-reader.js'
import { normalizeRanges, packRanges } from '../../../src/coprocessor/scan/ranges.js'
import { readPage } from '../../../src/coprocessor/scan/row-pages.js'
import { ScanSource } from '../../../src/coprocessor/scan/row-source.js'
import { SnapshotReader } from '../../../src/coprocessor/scan/snapshot-reader.js'
import type { BatchSummary } from '../../../src/coprocessor/scan/summary.js'
import { Context, selectSession, type Session } from '../../../src/coprocessor/types/context.js'
import { Cf } from '../../../src/engine/api.js'
import { BatchWriter } from '../../../src/engine/batch-writer.js'
import { openRocksEngine, type RocksEngine, type RocksEngineOptions } from '../../../src/engine/rocks-engine.js'
import { versionKey } from '../../../src/mvcc/keys.js'
import { unknownChange } from '../../../src/mvcc/last-change.js'
import type { ReadAt } from '../../../src/mvcc/read.js'
import { encodeWrite, newWrite, WriteType } from '../../../src/mvcc/write.js'
import { temporaryFolder } from '../../engine/helpers.js'

export const latest: ReadAt = {
  ts: ts(100n),
  isolation: 'SI',
  resolvedLocks: [],
  committedLocks: [],
  isReplicaRead: false,
  needCommitTs: false,
}

export type Snapshot = ReturnType<RocksEngine['snapshot']>

export interface ScanOptions {
  readonly ranges: readonly KeyRange[]
  readonly reader?: 'snapshot' | 'pages'
  readonly codec?: KeyCodec
  readonly at?: ReadAt
  readonly session?: Session
  readonly rowsMax?: number
  /** Stops after this many batches with rows. */
  readonly batchesMax?: number
  /** Runs after the snapshot is taken. */
  readonly meanwhile?: () => void
  /** From `ColumnCache.open`. */
  readonly cache?: number
  /** Default: a new one. */
  readonly snapshot?: Snapshot | undefined
  /** `ScanLimits.batchSteps`. */
  readonly stepsMax?: number
}

export interface Scanned {
  readonly rows: unknown[][]
  readonly thrown: unknown
  readonly source: ScanSource
  /** The sum of `BatchSummary.directMoves`. */
  readonly directMoves: number
}

const host = {
  checkpoint: () => undefined,
  allocate: () => undefined,
  wallMs: () => 0,
  randomBytes: (count: number) => new Uint8Array(count),
}

class CountingReader extends SnapshotReader {
  directMoves = 0

  override read(...args: Parameters<SnapshotReader['read']>): BatchSummary {
    const summary = super.read(...args)
    this.directMoves += summary.directMoves
    return summary
  }
}

export class ScanBed {
  readonly #folder = temporaryFolder()
  readonly engine: RocksEngine
  readonly #memory = new BatchMemoryPool()

  constructor(options: Omit<RocksEngineOptions, 'path'> = {}) {
    this.engine = openRocksEngine({ ...options, path: this.#folder.path })
  }

  /** Commits logical keys at timestamp 2, replacing what an earlier call has put there. */
  put(pairs: readonly (readonly [Uint8Array, Uint8Array])[], codec = KeyCodec.unprefixed): void {
    const batch = new BatchWriter()
    for (const [key, value] of pairs) {
      const engineKey = codec.toEngine(clientKey(codec, key))
      const short = value.length <= 255 ? value : undefined
      batch.put(
        Cf.Write,
        versionKey(engineKey, ts(2n)),
        encodeWrite(newWrite(WriteType.Put, ts(1n), short, unknownChange, 0n)),
      )
      if (short === undefined) batch.put(Cf.Default, versionKey(engineKey, ts(1n)), value)
    }
    this.engine.write(batch.finish())
  }

  async scan(scan: Scan, options: ScanOptions): Promise<Scanned> {
    const { at = latest, codec = KeyCodec.unprefixed, rowsMax = 1_024, session = selectSession } = options
    const snapshot = options.snapshot ?? this.engine.snapshot()
    const ranges = packRanges(options.ranges)
    const descending = isDescending(scan)
    options.meanwhile?.()
    const reader =
      options.reader === 'pages'
        ? new PageReader(ranges, descending, request =>
            Promise.resolve(readPage(snapshot, at, options.ranges, request)),
          )
        : new CountingReader({
            engine: this.engine.handle,
            snapshot: snapshot.id,
            at,
            ranges,
            descending,
            cancelled: new Uint8Array(1),
            cache: options.cache,
            stepsMax: options.stepsMax,
          })
    const directMoves = (): number => (reader instanceof CountingReader ? reader.directMoves : 0)
    const source = new ScanSource(scan, new Context(session, host), codec.layout, reader, this.#memory)
    const rows: unknown[][] = []
    try {
      for (let left = options.batchesMax ?? Infinity; left > 0;) {
        const batch: ScanBatch | undefined = source.next(rowsMax)
        if (batch === undefined) break
        const { count } = batch
        const vectors = columnsOf(scan).map((_, offset) => batch.column(offset, firstRows(count)))
        for (let row = 0; row < count; row++) rows.push(vectors.map(vector => valueAt(vector, row)))
        if (count > 0) left--
        await source.reader.pending
      }
      return { rows, thrown: undefined, source, directMoves: directMoves() }
    } catch (thrown) {
      return { rows, thrown, source, directMoves: directMoves() }
    } finally {
      source.close()
      if (options.snapshot === undefined) snapshot.release()
    }
  }

  async close(): Promise<void> {
    await this.engine.close()
    this.#folder.remove()
  }
}

export const clientKey = ({ layout }: KeyCodec, key: Uint8Array): Uint8Array =>
  layout.isEncoded ? key : Buffer.concat([layout.prefix, key])

/** What a client requests after a page. */
export function after(
  ranges: readonly KeyRange[],
  resume: Uint8Array | undefined,
  descending: boolean,
): readonly KeyRange[] {
  const cut = ({ start, end }: KeyRange, at: Uint8Array): KeyRange =>
    descending
      ? { start, end: Buffer.compare(at, end) < 0 ? at : end }
      : { start: Buffer.compare(at, start) > 0 ? at : start, end }
  return resume === undefined ? [] : normalizeRanges(ranges.map(range => cut(range, resume))).ranges
}
