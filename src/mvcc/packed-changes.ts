/**
 * The two reads of the change stream. The addon implements them in native/mvcc/mvcc_changes.cc, and LAYOUT.md has their
 * format.
 */
import { emptyBytes } from '../common/encoding/bytes.js'
import { PackedRows, type Row } from '../common/encoding/rows.js'
import { readU32, writeSized, writeU32 } from '../common/encoding/u32.js'
import type { Ts } from '../common/ids.js'
import { afterKey } from '../common/keys/key-range.js'
import { tsBytes, tsPrevious, writeTs } from '../common/keys/ts-codec.js'
import { Cf } from '../engine/api.js'
import { changeOf, type Change } from './changes.js'
import { userKey, versionKey } from './keys.js'
import {
  flag,
  kind,
  latestRead,
  newRequest,
  outputFlag,
  outputHeaderBytes,
  writeHeader,
  type PackedRead,
} from './packed-read.js'
import { missingValue, readKeys } from './reader.js'
import type { RecordSource } from './source.js'
import { checkWrite, decodeWrite, WriteType } from './write.js'

const pageBytes = 1 << 20
/** The rows that the addon examines for one page, if it has to iterate. */
const examinedMax = 16_384

export interface NewerScan {
  /** A range of CF write. An empty end is unbounded. */
  readonly start: Uint8Array
  readonly end: Uint8Array
  readonly afterTs: Ts
  readonly rowsMax: number
}

export interface NewerPage {
  /** In key order, without their long values. A page may be empty before the end of the range. */
  readonly changes: readonly Change[]
  /** The start of the next page; undefined at the end of the range. */
  readonly resume: Uint8Array | undefined
  /** The rows and index entries that the read examined. */
  readonly examined: number
  /** The part of `examined` that was read from the range, and not only compared in an index. */
  readonly rowsRead: number
}

/**
 * A page of the changes above a timestamp. The reference reads every version. The addon has indexes that skip most of
 * the older ones.
 */
export function packedNewer(scan: NewerScan): PackedRead<NewerPage> {
  const { request, decode, reference } = packedNewerRows(scan)
  const pageOf = ({ rows, resume, examined, rowsRead }: NewerRows): NewerPage => ({
    changes: changesAbove(rows, scan.afterTs),
    resume,
    examined,
    rowsRead,
  })
  return { request, decode: output => pageOf(decode(output)), reference: source => pageOf(reference(source)) }
}

export type NewerRows = Omit<NewerPage, 'changes'> & { readonly rows: readonly Row[] }

/** The same page as rows of CF write. It may also have older ones. */
export const packedNewerRows = (scan: NewerScan): PackedRead<NewerRows> => ({
  request: () => {
    const { start, end, afterTs, rowsMax } = scan
    const at = { ...latestRead, ts: afterTs }
    const request = newRequest(at, 8 + start.length + end.length)
    const header = {
      kind: kind.newer,
      flags: 0,
      bytesMax: pageBytes,
      count: rowsMax,
      keysMax: examinedMax,
      sampleStep: 0,
    }
    writeSized(request, writeSized(request, writeHeader(request, at, header), start), end)
    return request
  },
  decode: output => ({
    rows: rowsOf(output),
    resume: readU32(output, 20) & outputFlag.resume ? output.slice(outputHeaderBytes + readU32(output, 4)) : undefined,
    examined: readU32(output, 16),
    rowsRead: readU32(output, 12),
  }),
  reference: source => {
    const { start, end, rowsMax } = scan
    const { rows, more } = source.scan({ cf: Cf.Write, start, end, rowsMax, bytesMax: pageBytes })
    const resume = more ? afterKey(rows.at(-1)!.key) : undefined
    return { rows, resume, examined: rows.length, rowsRead: rows.length }
  },
})

const rowsOf = (output: Uint8Array): Row[] =>
  new PackedRows(
    output.subarray(outputHeaderBytes, outputHeaderBytes + readU32(output, 4)),
    readU32(output, 0),
  ).unpack()

/** @throws BadRecordError  because a malformed record or key may be a change */
function changesAbove(rows: readonly Row[], afterTs: Ts): Change[] {
  const changes: Change[] = []
  for (const { key, value } of rows) {
    const change = changeOf(key, value)
    if (change === undefined) checkWrite(value)
    else if (change.commitTs > afterTs) {
      userKey(change.engineKey)
      changes.push(change)
    }
  }
  return changes
}

/** The values before and after a change. */
export interface ChangeValues {
  readonly value: Uint8Array
  readonly oldValue: Uint8Array | undefined
}

type Version = Pick<Change, 'engineKey' | 'commitTs'>

/**
 * The values of a prefix of the changes: until they reach `bytesMax`, and at least one. An element is undefined if the
 * change's commit record no longer exists.
 */
export const packedValues = (
  changes: readonly Version[],
  wantsOldValues: boolean,
  bytesMax: number,
): PackedRead<(ChangeValues | undefined)[]> => ({
  readTs: tsPrevious(changes.reduce((low, { commitTs }) => (commitTs < low ? commitTs : low), latestRead.ts)),
  // Hot path: measure changes with bench feed.
  request: () => {
    let bodyBytes = 0
    for (const { engineKey } of changes) bodyBytes += 4 + engineKey.length + tsBytes
    const request = newRequest(latestRead, bodyBytes)
    const flags = wantsOldValues ? 0 : flag.keysOnly
    const header = { kind: kind.values, flags, bytesMax, count: changes.length, keysMax: 0, sampleStep: 0 }
    let at = writeHeader(request, latestRead, header)
    for (const { engineKey, commitTs } of changes) {
      writeU32(request, at, engineKey.length + tsBytes)
      request.set(engineKey, at + 4)
      at = writeTs(request, at + 4 + engineKey.length, commitTs)
    }
    return request
  },
  decode: decodeValues,
  reference: source => {
    const found: (ChangeValues | undefined)[] = []
    for (let bytes = 0; found.length < changes.length && (found.length === 0 || bytes < bytesMax);) {
      const change = changes[found.length]!
      const values = valuesOf(source, change, wantsOldValues)
      found.push(values)
      bytes += change.engineKey.length + (values?.value.length ?? 0) + (values?.oldValue?.length ?? 0)
    }
    return found
  },
})

function decodeValues(output: Uint8Array): (ChangeValues | undefined)[] {
  const found: (ChangeValues | undefined)[] = []
  let at = outputHeaderBytes
  const next = (): Uint8Array | undefined => {
    const exists = readU32(output, at) > 0
    const valueAt = at + 8 + readU32(output, at)
    at = valueAt + readU32(output, at + 4)
    return exists ? output.subarray(valueAt, at) : undefined
  }
  for (let left = readU32(output, 12); left > 0; left--) {
    const value = next()
    const oldValue = next()
    found.push(value && { value, oldValue })
  }
  return found
}

function valuesOf(source: RecordSource, version: Version, wantsOldValue: boolean): ChangeValues | undefined {
  const { engineKey, commitTs } = version
  const record = source.get(Cf.Write, versionKey(engineKey, commitTs))
  if (record === undefined) return undefined
  const { type, startTs, shortValue } = decodeWrite(record)
  if (type !== WriteType.Put && type !== WriteType.Delete) return undefined
  const value =
    type === WriteType.Delete ? emptyBytes : (shortValue ?? source.get(Cf.Default, versionKey(engineKey, startTs)))
  if (value === undefined) throw missingValue(engineKey, startTs)
  if (!wantsOldValue) return { value, oldValue: undefined }
  const before = { ...latestRead, ts: tsPrevious(commitTs), isolation: 'RC' } as const
  const { rows } = readKeys(source, { ...before, kind: 'get', keys: [userKey(engineKey)], bytesMax: 0 })
  return { value, oldValue: rows[0]?.value }
}
