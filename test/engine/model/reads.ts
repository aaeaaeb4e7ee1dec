/** Compares the addon's point reads and scans with the model. */
import { crc32 } from 'node:zlib'
import type { Random } from '../../../src/common/env.js'
import { isBadRecord } from '../../../src/common/errors.js'
import { physicalOf } from '../../../src/common/ids.js'
import { tsMax } from '../../../src/common/keys/ts-codec.js'
import type { RecordReader } from '../../../src/engine/api.js'
import { packedRows, type RowsResult } from '../../../src/mvcc/packed-read.js'
import { getRead, type GetRead, type ReadAt, type ScanRead } from '../../../src/mvcc/read.js'
import type { RocksEngine } from '../../../src/engine/rocks-engine.js'
import { scanColumns, type RocksSnapshot } from '../../mvcc/column-scan.js'
import { awaited } from '../helpers.js'
import { find, type Found, type Rows } from './model.js'
import { checkRawForms } from './raw-forms.js'
import { keyOf, keysPerRegion, rangeOf, tsOf } from './steps.js'

/** A region's state at an index of its log. */
export interface Expected {
  readonly rows: Rows
  /** The start timestamp of the transaction that has locks at this index. Any other lock is an error. */
  readonly lockTs?: number
}

export interface ReplicaReader {
  readonly name: string
  readonly region: number
  readonly engine: RocksEngine
  readonly snapshot: RocksSnapshot
  readonly expected: Expected
}

/** The outcome of a read that meets a commit record without its long value: a bad record, and not damage. */
export const missingValue = 'a missing value'

const text = (bytes: Uint8Array): string => Buffer.from(bytes).toString('latin1')

export const describeRow = (key: Uint8Array, commitTs: number, value: Uint8Array | 'deleted'): string =>
  `${text(key)}@${commitTs}=${value === 'deleted' ? value : `${value.length}B:${crc32(value).toString(16)}`}`

export function describeFound(region: number, found: readonly Found[]): string {
  const rows = found.map(({ key, commitTs, value }) =>
    value === 'missing' ? missingValue : describeRow(keyOf(region, key), commitTs, value),
  )
  return rows.includes(missingValue) ? missingValue : `[${rows.join(' ')}]`
}

/** Runs a read, and compares its rows, as texts of `describeRow`, with those of the model. */
export async function compare(what: string, expected: string, read: () => string[] | Promise<string[]>): Promise<void> {
  const actual = await Promise.resolve()
    .then(read)
    .then(
      rows => `[${rows.join(' ')}]`,
      (error: unknown) => {
        if (isBadRecord(error) && error.message.includes('no value in CF default')) return missingValue
        throw error
      },
    )
  if (actual !== expected) throw new Error(`${what} found ${actual}, and the model has ${expected}`)
}

/** The timestamps at or above the safe point at which reads can differ from each other. Infinity reads the latest version. */
export function readTimes({ versions }: Rows, safePoint: number): number[] {
  return [...new Set([safePoint, ...versions.map(({ commitTs }) => commitTs).filter(ts => ts > safePoint), Infinity])]
}

/** Reads all keys at `ts`, and scans a range in both directions, as a transaction and as the coprocessor do. */
export async function checkReads(replica: ReplicaReader, ts: number, random: Random): Promise<void> {
  const { name, region, engine, snapshot, expected } = replica
  const { records } = snapshot
  const at: ReadAt = {
    ts: ts === Infinity ? tsMax : tsOf(ts),
    isolation: 'SI',
    resolvedLocks: expected.lockTs === undefined ? [] : [tsOf(expected.lockTs)],
    committedLocks: [],
    isReplicaRead: true,
    needCommitTs: true,
  }
  const keys = Array.from({ length: keysPerRegion }, (_, key) => key)
  const visible = keys.flatMap(key => find(expected.rows, key, ts) ?? []).filter(({ value }) => value !== 'deleted')
  const check = (what: string, wanted: readonly number[], read: () => Promise<string[]>): Promise<void> => {
    const found = wanted.flatMap(key => visible.filter(one => one.key === key))
    return compare(`${what} at ${ts} on ${name}`, describeFound(region, found), read)
  }

  // One missing value fails a whole request, so such a key gets a request of its own.
  const failing = visible.filter(({ value }) => value === 'missing').map(({ key }) => key)
  for (const wanted of [keys.filter(key => !failing.includes(key)), ...failing.map(key => [key])]) {
    const request = getRead(
      at,
      wanted.map(key => keyOf(region, key)),
      Infinity,
    )
    if (wanted.length > 0) await check('a get', wanted, async () => rowsIn(await send(records, request, random)))
  }
  await checkRawForms(snapshot, rangeOf(region), random)
  for (const isReverse of [false, true]) {
    const from = random.below(2) * random.below(keysPerRegion)
    const to = keysPerRegion - random.below(2) * random.below(keysPerRegion - from)
    const limits = { rowsMax: 1 + random.below(2 * keysPerRegion), keysMax: 1 + random.below(2 * keysPerRegion) }
    const scan = {
      ...at,
      ...rangeOf(region, from, to),
      ...limits,
      isReverse,
      bytesMax: Infinity,
      keysOnly: false,
      sampleStep: 0,
    }
    const wanted = isReverse ? keys.slice(from, to).reverse() : keys.slice(from, to)
    await check(isReverse ? 'a reverse scan' : 'a scan', wanted, () =>
      scanAll(records, { ...scan, kind: 'scan' }, random),
    )
    // The coprocessor does not return commit timestamps.
    const found = wanted.flatMap(key => visible.filter(one => one.key === key)).map(one => ({ ...one, commitTs: 0 }))
    const columns = { at, ranges: [rangeOf(region, from, to)], isReverse, rowsMax: limits.rowsMax }
    const what = `a ${isReverse ? 'reverse ' : ''}coprocessor scan at ${ts} on ${name}`
    await compare(what, describeFound(region, found), () => {
      const { rows, error } = scanColumns(engine, snapshot, columns)
      return [...rows.map(({ key, value }) => describeRow(key, 0, value)), ...(error === undefined ? [] : [error.kind])]
    })
  }
}

async function scanAll(records: RecordReader, scan: ScanRead, random: Random): Promise<string[]> {
  const page = await send(records, scan, random)
  if (page.resume === undefined) return rowsIn(page)
  const rest = scan.isReverse ? { ...scan, end: page.resume } : { ...scan, start: page.resume }
  return [...rowsIn(page), ...(await scanAll(records, rest, random))]
}

const rowsIn = ({ rows, commitTs, errors }: RowsResult): string[] => [
  ...rows.unpack().map(({ key, value }, at) => describeRow(key, physicalOf(commitTs[at]!), value)),
  ...errors.map(({ kind }) => kind),
]

/** Sends a read as a store does, to the caches first, or in one of the two forms that may use the disk. */
async function send(records: RecordReader, read: GetRead | ScanRead, random: Random): Promise<RowsResult> {
  const { request, decode } = packedRows(read)
  const hot = random.below(4) === 0 ? 'cold' : records.tryRead(request())
  if (hot !== 'cold') return decode(hot)
  if (random.below(2) > 0) return decode(records.read(request()))
  return decode(await awaited<Uint8Array>(done => records.readLater(request(), done)))
}
