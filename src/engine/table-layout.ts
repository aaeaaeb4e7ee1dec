/** How RocksDB's levels are compressed and sized. docs/design/storage.md gives the reasons. */

/** The addon takes a position in this list (native/engine/engine_binding.cc). */
export const compressions = ['no', 'lz4', 'zstd'] as const
export type Compression = (typeof compressions)[number]

/** By column family. */
export interface LastLevelCompression {
  readonly default: Compression
  readonly write: Compression
}

export const baseLevelBytesMin = 128 << 20
const baseLevelBytesMax = 1 << 30
/** Level 0 is compacted when it has the size of the base level. That takes about 10 flushes, and writes are slowed from 16. */
const memtablesPerBaseLevel = 8
/** That compaction needs free space for both levels, in each of two column families, and must still fit when the disk is almost full. */
const freeBytesPerBaseByte = 8
/** That compaction shows as up to 34 times its size in pending bytes, and writes are slowed from half of their limit. */
const debtBytesPerBaseByte = 96

/** The size up to which the first level below level 0 is filled. The larger it is, the fewer levels a row passes through. */
export function baseLevelBytesFor(memtableBytes: number, freeBytes: number): number {
  // A power of two, so that it seldom changes.
  const affordable = 2 ** Math.floor(Math.log2(Math.max(1, freeBytes / freeBytesPerBaseByte)))
  return Math.max(baseLevelBytesMin, Math.min(baseLevelBytesMax, memtablesPerBaseLevel * memtableBytes, affordable))
}

/** A compaction takes free space while it runs. So the base level grows back only once there is twice the space that it needs. */
export function nextBaseLevelBytes(bytes: number, memtableBytes: number, freeBytes: number): number {
  const grown = Math.max(bytes, baseLevelBytesFor(memtableBytes, freeBytes / 2))
  return Math.min(grown, baseLevelBytesFor(memtableBytes, freeBytes))
}

/** The largest base level for a limit on pending compaction bytes. */
export const baseLevelBytesWithin = (debtBytesMax: number): number =>
  Math.max(baseLevelBytesMin, Math.floor(debtBytesMax / debtBytesPerBaseByte))
