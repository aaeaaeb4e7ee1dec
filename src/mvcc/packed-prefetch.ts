import { rowHeaderBytes } from '../common/encoding/rows.js'
import { tsBytes, writeTs } from '../common/keys/ts-codec.js'
import { readU32, writeSized, writeU32 } from '../common/encoding/u32.js'
import type { Row } from '../engine/api.js'
import type { KeyMemory, KeyRead, KeyVersions } from './prefetch.js'

/** Flags for what to prefetch of a key. LAYOUT.md defines the packed request and response. */
const part = { versions: 1, newestValue: 2, valueAt: 4 } as const
/** Size of the header before each requested key. */
export const readEntryBytes = 4 + 2 * tsBytes + 4

const partsOf = ({ withVersions, value }: KeyRead): number =>
  (withVersions ? part.versions : 0) | (value === 'newest' ? part.newestValue : value === 'none' ? 0 : part.valueAt)

/** @returns the offset after the entry */
export function writeReadEntry(request: Uint8Array, at: number, read: KeyRead): number {
  const { engineKey, startTs, value } = read
  writeU32(request, at, partsOf(read))
  writeTs(request, at + 4, startTs)
  if (value !== 'newest' && value !== 'none') writeTs(request, at + 4 + tsBytes, value)
  return writeSized(request, at + 4 + 2 * tsBytes, engineKey)
}

const headerBytes = 16
const noRow = 0xff

/** What a key without any record has. New keys share it. */
const unused: KeyMemory = {
  lock: undefined,
  versions: {
    newest: undefined,
    newestCommit: undefined,
    data: undefined,
    versionsToData: 0,
    own: undefined,
    atStart: undefined,
    dataAfterStart: undefined,
  },
  value: undefined,
}

/** Decodes the addon's prefetch response. @param packed  owned bytes */
// Hot path: measure changes with bench micro records.
export function decodeMemories(packed: Uint8Array, reads: readonly KeyRead[]): KeyMemory[] {
  let at = 0
  const takeRow = (): Row => {
    const keyEnd = at + rowHeaderBytes + readU32(packed, at)
    const end = keyEnd + readU32(packed, at + 4)
    const row = { key: packed.subarray(at + rowHeaderBytes, keyEnd), value: packed.subarray(keyEnd, end) }
    at = end
    return row
  }
  return reads.map(read => {
    const head = at
    const lockBytes = readU32(packed, head) | 0
    at += headerBytes
    if (read.withVersions && lockBytes < 0 && packed[head + 14] === 0 && packed[head + 15] === 0) return unused
    const lock = lockBytes < 0 ? undefined : packed.subarray(at, at + lockBytes)
    at += Math.max(0, lockBytes)
    const rows: Row[] = []
    for (let left = packed[head + 14]!; left > 0; left--) rows.push(takeRow())
    const rowOf = (role: number): Row | undefined =>
      packed[head + 8 + role] === noRow ? undefined : rows[packed[head + 8 + role]!]
    const versions: KeyVersions | undefined = read.withVersions
      ? {
          newest: rowOf(0),
          newestCommit: rowOf(1),
          data: rowOf(2),
          versionsToData: readU32(packed, head + 4),
          own: rowOf(3),
          atStart: rowOf(4),
          dataAfterStart: rowOf(5),
        }
      : undefined
    return { lock, versions, value: packed[head + 15] === 0 ? undefined : takeRow() }
  })
}
