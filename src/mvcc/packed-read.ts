import { assert } from '../common/assert.js'
import { emptyBytes } from '../common/encoding/bytes.js'
import type { Ts } from '../common/ids.js'
import type { KeyError } from '../common/keys/key-error.js'
import { PackedRows, rowHeaderBytes } from '../common/encoding/rows.js'
import { readTs, tsBytes, tsMax, tsZero, writeTs } from '../common/keys/ts-codec.js'
import { readU32, writeSized, writeU32 } from '../common/encoding/u32.js'
import { decodeLock } from './lock.js'
import { prefetch, type KeyMemory, type KeyRead } from './prefetch.js'
import { decodeMemories, readEntryBytes, writeReadEntry } from './packed-prefetch.js'
import type { GetResult, GetRead, ReadAt, ReadStatistics, ScanResult, ScanRead } from './read.js'
import { readKeys, scanKeys } from './reader.js'
import { recordBytes } from './record-bytes.js'
import type { RecordSource } from './source.js'
import { newerThanRead, Reader } from './visibility.js'

/**
 * A read with two implementations: the reference, which works on any RecordSource, and the addon, which takes one request
 * buffer and returns one response buffer (LAYOUT.md).
 */
export interface PackedRead<Output> {
  readonly request: () => Uint8Array
  /** Decodes the addon's response. @param output  owned bytes */
  readonly decode: (output: Uint8Array) => Output
  readonly reference: (source: RecordSource) => Output
  /** The read timestamp. Absent for a read of the newest records. */
  readonly readTs?: Ts
  /** It would exceed the work that the addon does on the event loop, so it goes straight to a read thread. */
  readonly isLarge?: boolean
}

/** The result of a get or scan, ready to send: the packed rows, and separately the errors of keys that could not be read. */
export interface RowsResult {
  readonly rows: PackedRows
  /** The commit timestamp of each row, if requested. */
  readonly commitTs: readonly Ts[]
  readonly errors: readonly KeyError[]
  /** For a get: how many of the requested keys were read. */
  readonly keysRead: number
  /** For a scan: the position of the next page, or undefined at the end of the range. */
  readonly resume: Uint8Array | undefined
  readonly statistics: ReadStatistics
}

export const packedRows = (read: GetRead | ScanRead): PackedRead<RowsResult> => ({
  readTs: read.ts,
  request: () => encodeRead(read),
  decode: output => decodeRows(output, read),
  reference: source =>
    read.kind === 'get' ? packRows(readKeys(source, read), read) : packRows(scanKeys(source, read), read),
})

/** The seeks that use up `hotSteps` (engine-knobs.ts). The addon would then give up, and a read thread would repeat them. */
const hotSeeksMax = 512

export const packedPrefetch = (reads: readonly KeyRead[]): PackedRead<readonly KeyMemory[]> => ({
  isLarge: reads.length > hotSeeksMax && reads.filter(read => read.withVersions).length > hotSeeksMax,
  request: () => encodePrefetch(reads),
  decode: output => decodeMemories(output, reads),
  reference: source => prefetch(source, reads),
})

function packRows(output: GetResult | ScanResult, at: ReadAt): RowsResult {
  const { statistics } = output
  const [keysRead, resume, error] =
    'keysRead' in output ? [output.keysRead, undefined, undefined] : [0, output.resume, output.error]
  if (error !== undefined)
    return { rows: PackedRows.of([]), commitTs: [], errors: [error], keysRead, resume, statistics }
  const found = output.rows.filter(row => row.error === undefined)
  return {
    rows: PackedRows.of(found),
    commitTs: at.needCommitTs ? found.map(row => row.commitTs ?? tsZero) : [],
    errors: output.rows.flatMap(row => row.error ?? []),
    keysRead,
    resume,
    statistics,
  }
}

export const kind = { get: 1, scan: 2, prefetch: 3, newer: 4, values: 5 } as const
const isolations = { SI: 0, RC: 1, RcCheckTs: 2 } as const
export const flag = { replicaRead: 1, commitTs: 2, keysOnly: 4, reverse: 8, once: 16 } as const
const headerBytes = 36
const u32Max = 0xffff_ffff
const noTs: readonly Ts[] = []

/** The header fields that depend on the kind of request. */
interface Header {
  readonly kind: number
  readonly flags: number
  readonly bytesMax: number
  readonly count: number
  readonly keysMax: number
  readonly sampleStep: number
}

/** The transactions whose locks are read as committed. None if the read needs commit timestamps, which locks do not have. */
const committedLocks = (at: ReadAt): readonly Ts[] => (at.needCommitTs ? noTs : at.committedLocks)

export const newRequest = (at: ReadAt, bodyBytes: number): Uint8Array =>
  recordBytes(headerBytes + tsBytes * (at.resolvedLocks.length + committedLocks(at).length) + bodyBytes)

/** @returns the offset of the request's body */
export function writeHeader(request: Uint8Array, at: ReadAt, header: Header): number {
  const committed = committedLocks(at)
  request[0] = header.kind
  request[1] = isolations[at.isolation]
  request[2] = header.flags | (at.isReplicaRead ? flag.replicaRead : 0) | (at.needCommitTs ? flag.commitTs : 0)
  writeU32(request, 4, Math.min(header.bytesMax, u32Max))
  writeTs(request, 8, at.ts)
  writeU32(request, 16, Math.min(header.count, u32Max))
  writeU32(request, 20, Math.min(header.keysMax, u32Max))
  writeU32(request, 24, header.sampleStep)
  writeU32(request, 28, at.resolvedLocks.length)
  writeU32(request, 32, committed.length)
  let body = headerBytes
  for (const ts of at.resolvedLocks) body = writeTs(request, body, ts)
  for (const ts of committed) body = writeTs(request, body, ts)
  return body
}

// Hot path: measure changes with bench micro records.
function encodeRead(read: GetRead | ScanRead): Uint8Array {
  if (read.kind === 'scan') {
    const { start, end, rowsMax, keysMax, bytesMax, sampleStep } = read
    assert(rowsMax >= 1, 'a scan asks for at least one row')
    const flags =
      (read.keysOnly ? flag.keysOnly : 0) | (read.isReverse ? flag.reverse : 0) | (read.isOnce === true ? flag.once : 0)
    const request = newRequest(read, 8 + start.length + end.length)
    const body = writeHeader(request, read, { kind: kind.scan, flags, bytesMax, count: rowsMax, keysMax, sampleStep })
    writeSized(request, writeSized(request, body, start), end)
    return request
  }
  let bodyBytes = 0
  for (const key of read.keys) bodyBytes += 4 + key.length
  const request = newRequest(read, bodyBytes)
  const header = {
    kind: kind.get,
    flags: 0,
    bytesMax: read.bytesMax,
    count: read.keys.length,
    keysMax: 0,
    sampleStep: 0,
  }
  let at = writeHeader(request, read, header)
  for (const key of read.keys) at = writeSized(request, at, key)
  return request
}

export const latestRead: ReadAt = {
  ts: tsMax,
  isolation: 'SI',
  resolvedLocks: [],
  committedLocks: [],
  isReplicaRead: false,
  needCommitTs: false,
}

// Hot path: measure changes with bench micro records.
function encodePrefetch(reads: readonly KeyRead[]): Uint8Array {
  let bodyBytes = 0
  for (const { engineKey } of reads) bodyBytes += readEntryBytes + engineKey.length
  const request = newRequest(latestRead, bodyBytes)
  let at = writeHeader(request, latestRead, {
    kind: kind.prefetch,
    flags: 0,
    bytesMax: 0,
    count: reads.length,
    keysMax: 0,
    sampleStep: 0,
  })
  for (const read of reads) at = writeReadEntry(request, at, read)
  return request
}

export const outputHeaderBytes = 24
export const outputFlag = { resume: 1, conflict: 2 } as const

// Hot path: measure changes with bench micro records.
function decodeRows(output: Uint8Array, at: ReadAt): RowsResult {
  const rows = readU32(output, 0)
  const rowsEnd = outputHeaderBytes + readU32(output, 4)
  const flags = readU32(output, 20)
  const isConflict = (flags & outputFlag.conflict) !== 0
  const commitTs = at.needCommitTs
    ? Array.from({ length: rows }, (_, row) => readTs(output, rowsEnd + row * tsBytes))
    : noTs
  const errors: KeyError[] = []
  let position = rowsEnd + commitTs.length * tsBytes
  for (let left = readU32(output, 8); left > 0; left--) {
    const keyEnd = position + 8 + readU32(output, position)
    const end = keyEnd + readU32(output, position + 4)
    errors.push(blockedRead(at, output.subarray(position + 8, keyEnd), output.subarray(keyEnd, end)))
    position = end
  }
  return {
    // A conflict discards the rows read before it. They count only in the statistics.
    rows: isConflict ? PackedRows.of([]) : new PackedRows(output.subarray(outputHeaderBytes, rowsEnd), rows),
    commitTs: isConflict ? noTs : commitTs,
    errors,
    keysRead: readU32(output, 12),
    resume: flags & outputFlag.resume ? output.subarray(position) : undefined,
    statistics: {
      processedVersions: rows,
      processedVersionsSize: rowsEnd - outputHeaderBytes - rows * rowHeaderBytes,
      totalVersions: readU32(output, 16),
    },
  }
}

/** The error for a key that could not be read. @param why  the blocking lock, or the commit timestamp of a newer version */
export function blockedRead(at: ReadAt, key: Uint8Array, why: Uint8Array): KeyError {
  if (why.length === tsBytes)
    return newerThanRead({ ts: at.ts, key, primary: emptyBytes, startTs: tsZero, commitTs: readTs(why, 0) })
  const met = new Reader(at).meets(key, decodeLock(why))
  assert(typeof met === 'object', 'native code and visibility.ts agree on a lock')
  return met
}
