import type { ServerError, StorageError } from '../../src/common/errors.js'
import { compareBytes, toHex } from '../../src/common/encoding/bytes.js'
import type { PackedKeys } from '../../src/common/encoding/packed-keys.js'
import { regionContains, regionCovers, sameEpoch, type Region } from '../../src/common/cluster/region.js'
import { logIndex, term, type LogIndex, type RegionId } from '../../src/common/ids.js'
import type { RequestRange } from '../../src/common/keys/request-range.js'
import { tsZero } from '../../src/common/keys/ts-codec.js'
import { err, ok, type Result } from '../../src/common/result.js'
import {
  BatchOp,
  wholeValue,
  type Cf,
  type EngineReader,
  type Hot,
  type PendingRead,
  type ReadDone,
  type Row,
  type ScanOptions,
  type ScanPage,
  type ValuesPage,
} from '../../src/engine/api.js'
import { Lent } from '../../src/engine/mem-reader.js'
import { Page } from '../../src/engine/pages.js'
import { noIngests, type IngestHistory } from '../../src/meta/files/ingest-history.js'
import { rawEvaluator } from '../../src/rawkv/evaluator.js'
import type { PointRead, RegionStore, RegionView } from '../../src/store/api.js'
import type { RequestContext } from '../../src/wire/messages.js'

/** A sorted map that scans as engine/api promises; enough to stand under the raw service. */
export class MapReader implements EngineReader {
  readonly rows = new Map<string, Row>()
  /** Everything is on disk. */
  isCold = false
  /** What reads fail with. */
  failure: StorageError | undefined
  /** No thread takes a read. */
  isOverloaded = false
  later: (run: () => void) => void = run => {
    queueMicrotask(run)
  }
  readonly scans: ScanOptions[] = []
  readonly #lent = new Lent()

  get(_cf: Cf, key: Uint8Array, tailBytes = wholeValue): Uint8Array | undefined {
    return tailOf(this.rows.get(toHex(key))?.value, tailBytes)
  }
  multiGet(cf: Cf, keys: readonly Uint8Array[], bytesMax: number): ValuesPage {
    const values: (Uint8Array | undefined)[] = []
    let bytes = 0
    for (const key of keys) {
      const value = this.get(cf, key)
      bytes += value?.length ?? 0
      if (values.length > 0 && bytes > bytesMax) return { values, more: true }
      values.push(value)
    }
    return { values, more: false }
  }
  scan(options: ScanOptions): ScanPage {
    this.scans.push(options)
    const all = [...this.rows.values()]
      .sort((left, right) => compareBytes(left.key, right.key))
      .filter(
        row =>
          compareBytes(row.key, options.start) >= 0 &&
          (options.end.length === 0 || compareBytes(row.key, options.end) < 0),
      )
    if (options.reverse) all.reverse()
    const rows: Row[] = []
    let bytes = 0
    for (const row of all) {
      if (rows.length === options.rowsMax || (rows.length > 0 && bytes >= options.bytesMax)) return new Page(rows, true)
      const value = tailOf(row.value, options.valueTailBytes ?? wholeValue)!
      rows.push({ key: row.key, value })
      bytes += row.key.length + value.length
    }
    return new Page(rows, false)
  }

  tryGet(cf: Cf, key: Uint8Array, tailBytes?: number): Hot<Uint8Array | undefined> {
    return this.#try(() => this.get(cf, key, tailBytes))
  }
  tryMultiGet(cf: Cf, keys: PackedKeys, bytesMax: number): Hot<ValuesPage> {
    return this.#try(() => this.multiGet(cf, keys.unpack(), bytesMax))
  }
  tryScan(options: ScanOptions): Hot<ScanPage> {
    this.#lent.end()
    return this.#try(() => (options.isBorrowed ? this.#lent.begin(this.scan(options)) : this.scan(options)))
  }
  getLater(
    cf: Cf,
    key: Uint8Array,
    tailBytes: number,
    done: ReadDone<Uint8Array | undefined>,
  ): PendingRead | undefined {
    return this.#later(this.get(cf, key, tailBytes), done)
  }
  multiGetLater(cf: Cf, keys: PackedKeys, bytesMax: number, done: ReadDone<ValuesPage>): PendingRead | undefined {
    return this.#later(this.multiGet(cf, keys.unpack(), bytesMax), done)
  }
  scanLater(options: ScanOptions, done: ReadDone<ScanPage>): PendingRead | undefined {
    return this.#later(this.scan(options), done)
  }

  #try<T>(read: () => T): Hot<T> {
    if (this.isCold) return 'cold'
    if (this.failure) throw this.failure
    return read()
  }

  /** Found at once, told later: what is written meanwhile is not seen. */
  #later<T>(found: T, done: ReadDone<T>): PendingRead | undefined {
    if (this.isOverloaded) return undefined
    const { failure } = this
    this.later(() => {
      done(failure ? err(failure) : ok(found))
    })
    return { cancel: () => {} }
  }
}

const tailOf = (value: Uint8Array | undefined, tailBytes: number): Uint8Array | undefined =>
  value && value.length > tailBytes ? value.subarray(value.length - tailBytes) : value

/** One store, all its regions led here; applies at once and answers in the same turn. */
export class FakeStore implements RegionStore {
  readonly safePoint = tsZero
  isBusy = false
  nowMs = 1_000_000
  reads = 0
  writes = 0
  /** Answers instead of the next operations, first in first out. */
  readonly failures: ServerError[] = []

  /** Asked before the region is looked at. */
  gate: (context: RequestContext) => ServerError | undefined = () => undefined

  redirect(): number {
    return 0
  }
  leads(): boolean {
    return true
  }
  termOf(): undefined {
    return undefined
  }
  ingestHistory(): IngestHistory {
    return noIngests
  }
  regionAt(): undefined {
    return undefined
  }
  observe(): void {}
  deleteRows(): never {
    throw new Error('the fake store has no transactional rows')
  }

  constructor(
    public regions: readonly Region[],
    readonly reader = new MapReader(),
  ) {}

  #region(context: RequestContext, range: RequestRange): Result<Region, ServerError> {
    const failure = this.failures.shift() ?? this.gate(context)
    if (failure) return err(failure)
    const region = this.regions.find(one => one.regionId === context.regionId)
    if (!region) return err({ kind: 'RegionNotFound', regionId: context.regionId })
    if (!sameEpoch(region.epoch, context.epoch)) return err({ kind: 'EpochNotMatch', currentRegions: this.regions })
    const isInside = range.single ? regionContains(region, range.start) : regionCovers(region, range.start, range.end)
    if (isInside) return ok(region)
    return err({
      kind: 'KeyNotInRegion',
      regionId: region.regionId,
      key: range.start,
      startKey: region.startKey,
      endKey: region.endKey,
    })
  }

  /** What reads that left the loop hear instead of their answer. */
  ended: ServerError | undefined
  skipsCaches = false
  coldReads = 0
  readonly readFailures: StorageError[] = []
  readonly #failed = (_region: RegionId, error: StorageError): ServerError => {
    this.readFailures.push(error)
    return { kind: 'ServerIsBusy', reason: error.message, backoffMs: 1 }
  }

  readPoint<T>(context: RequestContext, range: RequestRange, { serve, respond }: PointRead<T>): void {
    this.read(context, range, viewed => (viewed.ok ? serve(viewed.value, respond) : respond(viewed)))
  }

  read(context: RequestContext, range: RequestRange, done: (result: Result<RegionView, ServerError>) => void): void {
    this.reads++
    const region = this.#region(context, range)
    const { reader, nowMs } = this
    const pin = (): never => {
      throw new Error('nobody asks for one')
    }
    if (!region.ok) return done(region)
    done(
      ok({
        reader,
        pin,
        ended: () => this.ended,
        region: region.value,
        term: term(1),
        floorMs: 0,
        visibleIndex: logIndex(1),
        indexForReplica: () => logIndex(1),
        nowMs,
        failed: this.#failed,
        countRead: () => {},
        tryCaches: read => (this.skipsCaches ? 'cold' : read()),
        countColdRead: () => void this.coldReads++,
      }),
    )
  }

  readAt(
    context: RequestContext,
    range: RequestRange,
    _times: unknown,
    done: (result: Result<RegionView, ServerError>) => void,
  ): void {
    this.read(context, range, done)
  }
  useTime(): void {}

  readReplica(
    context: RequestContext,
    range: RequestRange,
    _index: LogIndex,
    done: (result: Result<RegionView, ServerError>) => void,
  ): void {
    this.read(context, range, done)
  }
  leaderOf(context: RequestContext, range: RequestRange): Result<undefined, ServerError> {
    const region = this.#region(context, range)
    return region.ok ? ok(undefined) : region
  }

  write(
    context: RequestContext,
    range: RequestRange,
    records: Uint8Array,
    done: (result: Result<readonly Uint8Array[], ServerError>) => void,
  ): void {
    this.writes++
    const region = this.#region(context, range)
    if (!region.ok) return done(region)
    const results: Uint8Array[] = []
    const view = new DataView(records.buffer, records.byteOffset, records.byteLength)
    for (let at = 0; at < records.length;) {
      const keyBytes = view.getUint32(at + 4, true)
      const valueBytes = view.getUint32(at + 8, true)
      const key = records.subarray(at + 12, at + 12 + keyBytes)
      const value = records.subarray(at + 12 + keyBytes, at + 12 + keyBytes + valueBytes)
      this.#apply(records[at]!, key, value, results)
      at += 12 + keyBytes + valueBytes
    }
    done(ok(results))
  }

  #apply(op: number, key: Uint8Array, value: Uint8Array, results: Uint8Array[]): void {
    const { rows } = this.reader
    const id = toHex(key)
    if (op === BatchOp.Put) rows.set(id, { key, value })
    else if (op === BatchOp.Delete) rows.delete(id)
    else if (op === BatchOp.DeleteRange) {
      for (const [at, row] of rows) {
        if (compareBytes(row.key, key) >= 0 && compareBytes(row.key, value) < 0) rows.delete(at)
      }
    } else {
      const outcome = rawEvaluator.evaluate(op, key, value, rows.get(id)?.value, this.nowMs)
      if (outcome.effect === 'put') rows.set(id, { key, value: outcome.bytes })
      if (outcome.effect === 'delete') rows.delete(id)
      results.push(outcome.result)
    }
  }
}
