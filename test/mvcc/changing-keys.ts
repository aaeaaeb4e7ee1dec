/** Scans of old and new snapshots between random changes of mostly deleted keys, compared with the reference reader. */
import { utf8 } from '../../src/common/encoding/bytes.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import type { Random } from '../../src/common/env.js'
import { ts } from '../../src/common/ids.js'
import type { KeyRange } from '../../src/common/keys/key-range.js'
import { tsMax, tsZero } from '../../src/common/keys/ts-codec.js'
import { normalizeRanges } from '../../src/coprocessor/scan/ranges.js'
import { Cf, type Row } from '../../src/engine/api.js'
import { BatchWriter } from '../../src/engine/batch-writer.js'
import type { RocksEngine } from '../../src/engine/rocks-engine.js'
import { afterVersions, versionKey } from '../../src/mvcc/keys.js'
import { unknownChange } from '../../src/mvcc/last-change.js'
import { encodeLock, LockType, newLock } from '../../src/mvcc/lock.js'
import { packedRows, type RowsResult } from '../../src/mvcc/packed-read.js'
import type { ReadAt, ScanRead } from '../../src/mvcc/read.js'
import { describeRead } from '../../src/mvcc/read-text.js'
import { scanKeys } from '../../src/mvcc/reader.js'
import { bytesText, describeKeyError } from '../../src/mvcc/text.js'
import { encodeWrite, newRollback, newWrite, WriteType } from '../../src/mvcc/write.js'
import { awaited, flushed, ingest, sealed } from '../engine/helpers.js'
import { seededRandom } from '../raft/random.js'
import { scanColumns, type RocksSnapshot } from './column-scan.js'

const keyCount = 80
const stepCount = 150
const snapshotsMax = 3
const noLimits = { rowsMax: 1 << 30, bytesMax: 1 << 30, keysMax: 1 << 30, keysOnly: false, sampleStep: 0 }

const rowText = ({ key, value }: Row): string => `row ${bytesText(key)}=${bytesText(value)}`

/** More locks than the engine's set of live locks holds, so that scans must walk through CF lock. */
export function holdManyLocks(engine: RocksEngine): void {
  const batch = new BatchWriter()
  for (let at = 0; at < 1_200; at++) batch.put(Cf.Lock, encodeBytes(utf8(`~${at}`.padEnd(7_000))), Uint8Array.of(0))
  engine.write(batch.finish())
}

/** The keys of one seed. Other seeds may use the same engine. */
export class ChangingKeys {
  readonly #engine: RocksEngine
  readonly #seed: number
  readonly #random: Random
  readonly #snapshots: RocksSnapshot[] = []
  #now = 10

  constructor(engine: RocksEngine, seed: number) {
    this.#engine = engine
    this.#seed = seed
    this.#random = seededRandom(seed)
  }

  /** @returns the first difference */
  async run(): Promise<string | undefined> {
    try {
      for (let step = 0; step < stepCount; step++) {
        if (this.#oneIn(4)) this.#snapshots.push(this.#engine.snapshot())
        if (this.#snapshots.length > snapshotsMax) this.#snapshots.shift()!.release()
        const newest = this.#engine.snapshot()
        const snapshot = (this.#oneIn(2) ? this.#snapshots[this.#random.below(snapshotsMax)] : undefined) ?? newest
        // A scan on a read thread runs at the same time as the change.
        const [difference] = await Promise.all([this.#compare(snapshot), this.#change()])
        newest.release()
        if (difference !== undefined) return `step ${step}: ${difference}`
      }
      return undefined
    } finally {
      for (const snapshot of this.#snapshots) snapshot.release()
    }
  }

  #key(at: number): Uint8Array {
    return encodeBytes(utf8(`${String(this.#seed).padStart(8, '0')}/${String(at).padStart(2, '0')}`))
  }

  /** A position before, after or among the versions of a key. */
  #position(at: number, mayDivide: boolean): Uint8Array {
    if (mayDivide && this.#oneIn(4)) return versionKey(this.#key(at), ts(BigInt(this.#past())))
    return this.#oneIn(3) ? afterVersions(this.#key(at)) : this.#key(at)
  }

  #range(mayDivide = false): KeyRange {
    const from = this.#random.below(2) * this.#random.below(keyCount)
    const to = keyCount - this.#random.below(2) * this.#random.below(keyCount - from)
    return { start: this.#position(from, mayDivide), end: this.#position(to, mayDivide) }
  }

  async #change(): Promise<void> {
    const batch = new BatchWriter()
    const first = this.#random.below(keyCount)
    const last = Math.min(keyCount, first + 1 + this.#random.below(keyCount))
    const some = Array.from({ length: last - first }, (_, at) => this.#key(first + at))
    const key = this.#key(first)
    this.#now += 2
    const at = this.#oneIn(3) ? this.#past() : this.#now
    const put = newWrite(WriteType.Put, ts(BigInt(at - 1)), utf8(`v${at}`), unknownChange, 0n)
    const deletion = newWrite(WriteType.Delete, put.startTs, undefined, unknownChange, 0n)
    const record = (one: Uint8Array, write: typeof put): unknown =>
      batch.put(Cf.Write, versionKey(one, ts(BigInt(at))), encodeWrite(write))
    const lock = newLock({ type: LockType.Put, primary: key, startTs: ts(1n), ttl: 1n, shortValue: utf8('locked') })
    const { start, end } = this.#range(true)
    const changes = [
      () => record(key, put),
      () => record(key, put),
      () => record(key, { ...put, hasOverlappedRollback: true, gcFence: this.#oneIn(4) ? tsZero : ts(BigInt(at + 9)) }),
      () => record(key, this.#oneIn(2) ? newRollback(ts(BigInt(at)), true) : { ...deletion, type: WriteType.Lock }),
      () => some.map(one => record(one, deletion)),
      () => some.map(one => record(one, deletion)),
      () => some.map(one => batch.del(Cf.Write, versionKey(one, ts(BigInt(at))))),
      () => this.#recordsOf(key).map((row, index) => index < 2 && batch.del(Cf.Write, row.key)),
      () => batch.put(Cf.Lock, key, encodeLock(lock)),
      () => some.map(one => batch.del(Cf.Lock, one)),
      () => some.map(one => batch.del(Cf.Lock, one)),
      () => batch.deleteRange(this.#oneIn(3) ? Cf.Lock : Cf.Write, start, end),
    ]
    if (this.#oneIn(100)) return await flushed(this.#engine)
    if (this.#oneIn(40)) {
      // It is large enough to become a file in a scaled-down engine.
      record(key, { ...put, shortValue: new Uint8Array(200) })
      const version = versionKey(key, ts(BigInt(at)))
      return await ingest(await sealed(this.#engine.stage(version, Uint8Array.of(...version, 0)), [batch.finish()]))
    }
    changes[this.#random.below(changes.length)]!()
    this.#engine.write(batch.finish())
  }

  #recordsOf(key: Uint8Array): readonly Row[] {
    return this.#engine.scan({ cf: Cf.Write, start: key, end: afterVersions(key), rowsMax: 9, bytesMax: 1 << 20 }).rows
  }

  async #compare(snapshot: RocksSnapshot): Promise<string | undefined> {
    const at: ReadAt = {
      ts: this.#oneIn(3) ? ts(BigInt(this.#past())) : this.#oneIn(4) ? tsMax : ts(BigInt(this.#now)),
      isolation: (['SI', 'SI', 'SI', 'RC', 'RcCheckTs'] as const)[this.#random.below(5)]!,
      resolvedLocks: this.#oneIn(3) ? [ts(1n)] : [],
      committedLocks: this.#oneIn(3) ? [ts(1n)] : [],
      isReplicaRead: true,
      needCommitTs: false,
    }
    const isReverse = this.#oneIn(2)
    const scanOf = (range: KeyRange): ScanRead => ({ ...at, ...range, ...noLimits, kind: 'scan', isReverse })
    const rowsMax = 1 + this.#random.below(4)
    let found: string[]
    let expected: string[]
    let { ranges } = normalizeRanges(Array.from({ length: 1 + this.#random.below(3) }, () => this.#range()))
    if (this.#oneIn(8)) {
      // Nothing defines the result of such bounds, but the scan must not mislead later ones.
      snapshot.records.read(packedRows(scanOf(this.#range(true))).request())
      return undefined
    } else if (ranges.length > 0 && this.#oneIn(2)) {
      const { rows, error } = scanColumns(this.#engine, snapshot, { at, ranges, isReverse, rowsMax })
      found = [...rows.map(rowText), ...(error === undefined ? [] : [describeKeyError(error)])]
      expected = untilError((isReverse ? ranges.toReversed() : ranges).flatMap(one => reference(snapshot, scanOf(one))))
    } else {
      ranges = [this.#range()]
      const scan = { ...scanOf(ranges[0]!), rowsMax: 1, keysMax: this.#oneIn(2) ? noLimits.keysMax : 5 * rowsMax }
      found = await pages(snapshot, scan, this.#oneIn(3))
      expected = reference(snapshot, scanOf(ranges[0]!))
    }
    if (String(found) === String(expected)) return undefined
    const reads = ranges.map(range => describeRead(scanOf(range))).join('\n')
    return `${reads}\nnative:\n${found.join('\n')}\nreference:\n${expected.join('\n')}`
  }

  #past(): number {
    return Math.max(2, this.#now - this.#random.below(this.#oneIn(2) ? 12 : this.#now))
  }

  #oneIn(count: number): boolean {
    return this.#random.below(count) === 0
  }
}

function untilError(lines: readonly string[]): string[] {
  const at = lines.findIndex(line => !line.startsWith('row '))
  return at < 0 ? [...lines] : lines.slice(0, at + 1)
}

const restOf = (scan: ScanRead, resume: Uint8Array): ScanRead =>
  scan.isReverse ? { ...scan, end: resume } : { ...scan, start: resume }

/** A conflict drops the rows of its page, so each page has one row. */
function reference(snapshot: RocksSnapshot, scan: ScanRead): string[] {
  const { rows, resume, error = rows[0]?.error } = scanKeys(snapshot, { ...scan, rowsMax: 1 })
  const lines = error === undefined ? rows.map(rowText) : [describeKeyError(error)]
  return resume === undefined ? lines : [...lines, ...reference(snapshot, restOf(scan, resume))]
}

async function pages({ records }: RocksSnapshot, first: ScanRead, isLater: boolean): Promise<string[]> {
  const lines: string[] = []
  for (let scan: ScanRead | undefined = first; scan !== undefined;) {
    const { request, decode } = packedRows(scan)
    const hot = isLater
      ? await awaited<Uint8Array>(done => records.readLater(request(), done))
      : records.tryRead(request())
    const page: RowsResult = decode(hot === 'cold' ? records.read(request()) : hot)
    lines.push(...page.rows.unpack().map(rowText), ...page.errors.map(describeKeyError))
    scan = page.resume && restOf(scan, page.resume)
  }
  return lines
}
