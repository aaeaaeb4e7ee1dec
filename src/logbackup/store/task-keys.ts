/** Which keys a task logs, and their form in its files. */
import { compareBytes } from '../../common/encoding/bytes.js'
import type { RegionId } from '../../common/ids.js'
import { KeyCodec } from '../../common/keys/key-codec.js'
import { type KeyRange, containsKey } from '../../common/keys/key-range.js'
import { sharedSpace, txnRanges } from '../../common/keys/row-kinds.js'
import { readU64 } from '../../common/keys/ts-codec.js'
import { keyspaceIdOf } from '../../meta/keyspaces.js'
import { userKey } from '../../mvcc/keys.js'
import type { PartScope } from '../format/log-file.js'

export interface TaskKeys {
  /** The engine keys that the task logs, sorted by start key. */
  readonly ranges: readonly KeyRange[]
  /** The smallest range that contains them. */
  readonly hull: KeyRange
  /** @returns undefined if the task does not log the key */
  place(regionId: RegionId, engineKey: Uint8Array): { readonly key: Uint8Array; readonly scope: PartScope } | undefined
}

const wholeLog: PartScope = { id: '', regionId: 0, tableId: 0n, isMeta: false }

/** A keyspace has parts of its own, so that its restore can skip the others by their first and last keys. */
function keyspaceScopeOf(key: Uint8Array): PartScope {
  const id = keyspaceIdOf(key)
  return id === undefined ? wholeLog : { id: String(id), regionId: 0, tableId: 0n, isMeta: false, overflow: wholeLog }
}

/** The keys of `karst backup`. */
export const continuousKeys: TaskKeys = {
  ranges: txnRanges,
  hull: { start: txnRanges[0]!.start, end: txnRanges.at(-1)!.end },
  // The binary protocol accepts transactions on other keys too, and a restore would fail at them.
  place: (_regionId, key) =>
    txnRanges.some(({ start }) => start[0] === key[0]) ? { key, scope: keyspaceScopeOf(key) } : undefined,
}

const metaPrefix = 0x6d
const tablePrefix = 0x74

export const tidbCodecOf = (isV1: boolean): KeyCodec => (isV1 ? KeyCodec.v1 : KeyCodec.unprefixed)

/** The keys of `br log`. @param tidbRanges  at least one */
export function brKeys(isV1: boolean, tidbRanges: readonly KeyRange[]): TaskKeys {
  const codec = tidbCodecOf(isV1)
  const ranges = tidbRanges
    .map(({ start, end }) => codec.engineRange(start, end))
    .sort((left, right) => compareBytes(left.start, right.start))
  const end = ranges.map(range => range.end).reduce((last, one) => (compareBytes(one, last) > 0 ? one : last))
  return {
    ranges,
    hull: { start: ranges[0]!.start, end },
    place(regionId, engineKey) {
      if (!ranges.some(range => containsKey(range, engineKey))) return undefined
      const key = isV1 ? userKey(engineKey).subarray(sharedSpace.length) : engineKey
      const isMeta = key[0] === metaPrefix
      const tableId = tableIdOf(key)
      return { key, scope: { id: `${regionId} ${isMeta ? 'm' : tableId}`, regionId, tableId, isMeta } }
    },
  }
}

const idBytes = new Uint8Array(8)

/** @param key  memcomparable, so the last byte of the id follows the marker of the first group @returns 0 outside a table */
function tableIdOf(key: Uint8Array): bigint {
  if (key[0] !== tablePrefix || key[8] !== 0xff || (key[17] ?? 0) < 0xf8) return 0n
  for (let at = 0; at < 7; at++) idBytes[at] = key[at + 1]!
  idBytes[7] = key[9]!
  return readU64(idBytes, 0) - (1n << 63n)
}
