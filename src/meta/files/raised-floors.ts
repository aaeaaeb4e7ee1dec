/**
 * The part of a region's ingest history that raises the floors of guarded locks (docs/design/tenants.md#commit-timestamps). One entry
 * stands for all locks of a transaction in the region, so raising them costs one small write. All functions are pure.
 */
import type { ByteReader, ByteWriter } from '../../common/encoding/byte-codec.js'
import { ts, type Ts } from '../../common/ids.js'
import { laterTs, tsZero } from '../../common/keys/ts-codec.js'

/** Floors by start timestamp. No guarded lock of that transaction commits at or below its floor. */
export type RaisedFloors = ReadonlyMap<Ts, Ts>

/** A leader adds no transaction beyond this. A merge may exceed it, until the leader drops those that have ended. */
export const raisedFloorsMax = 1_024

/** @param changes  a floor of 0 drops the transaction. No other lowers one. @returns undefined if none is left */
export function changedFloors(floors: RaisedFloors | undefined, changes: RaisedFloors): RaisedFloors | undefined {
  const changed = new Map(floors)
  for (const [startTs, floorTs] of changes) {
    if (floorTs === tsZero) changed.delete(startTs)
    else changed.set(startTs, laterTs(floorTs, changed.get(startTs) ?? tsZero))
  }
  return changed.size === 0 ? undefined : changed
}

export function writeFloors(writer: ByteWriter, floors: RaisedFloors): ByteWriter {
  writer.uint(floors.size)
  for (const [startTs, floorTs] of floors) writer.u64(startTs).u64(floorTs)
  return writer
}

export function readFloors(reader: ByteReader): RaisedFloors {
  const floors = new Map<Ts, Ts>()
  for (let left = reader.uint(); left > 0; left--) floors.set(ts(reader.u64()), ts(reader.u64()))
  return floors
}
