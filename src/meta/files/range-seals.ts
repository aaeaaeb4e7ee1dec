/**
 * The part of a region's ingest history that keeps transactions out of a range while a client destroys it
 * (docs/design/ingest.md, "Range destructions"). All functions are pure.
 */
import type { ByteReader, ByteWriter } from '../../common/encoding/byte-codec.js'
import { compareBytes } from '../../common/encoding/bytes.js'
import { ts, type Ts } from '../../common/ids.js'
import { containsKey, intersection, isBeforeEnd, type KeyRange } from '../../common/keys/key-range.js'

/** It lies within its region, so that a merge cannot hide that another part of the range was unsealed. */
export interface Seal extends KeyRange {
  /** A timestamp from before the call's first request. It identifies the call. */
  readonly sealTs: Ts
  /** How long after `sealTs` the leader lifts it at the latest. It holds until that entry is applied. */
  readonly holdMs: number
}

export const sealHoldMsMax = 3_600_000
/** A leader lifts the seals of a caller that has sent nothing for this long. */
export const sealSilenceMsMax = 30_000
/** A leader adds no seal to a region that has this many, or this many bytes in their bounds. A merge may exceed both. */
const sealsMax = 256
const sealKeyBytesMax = 64 << 10

export const hasRoomForSeal = (seals: readonly Seal[] = []): boolean =>
  seals.length < sealsMax && seals.reduce((sum, { start, end }) => sum + start.length + end.length, 0) < sealKeyBytesMax

/** Whether the seals of one call cover all of the range. */
export function isSealed(seals: readonly Seal[] | undefined, sealTs: Ts, { start, end }: KeyRange): boolean {
  let from = start
  for (const seal of (seals ?? []).toSorted((one, other) => compareBytes(one.start, other.start))) {
    if (seal.sealTs !== sealTs || !containsKey(seal, from)) continue
    if (seal.end.length === 0 || !isBeforeEnd(seal.end, end)) return true
    from = seal.end
  }
  return false
}

/** @param seal  with a `holdMs` of 0, it lifts all seals of its call */
export function changedSeals(seals: readonly Seal[], seal: Seal): readonly Seal[] {
  if (seal.holdMs === 0) return seals.filter(({ sealTs }) => sealTs !== seal.sealTs)
  return isSealed(seals, seal.sealTs, seal) ? seals : [...seals, seal]
}

export const sealsWithin = (seals: readonly Seal[], span: KeyRange): Seal[] =>
  seals.flatMap(seal => {
    const part = intersection(seal, span)
    return part === undefined ? [] : { ...seal, ...part }
  })

export const writeSeal = (writer: ByteWriter, { start, end, sealTs, holdMs }: Seal): ByteWriter =>
  writer.bytes(start).bytes(end).u64(sealTs).uint(holdMs)

export const readSeal = (reader: ByteReader): Seal => ({
  start: reader.bytes(),
  end: reader.bytes(),
  sealTs: ts(reader.u64()),
  holdMs: reader.uint(),
})
