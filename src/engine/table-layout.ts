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

/** The size up to which the first level below level 0 is filled. The larger it is, the fewer levels a row passes through. */
export function baseLevelBytesFor(memtableBytes: number, freeBytes: number): number {
  // A power of two, so that it seldom changes.
  const affordable = 2 ** Math.floor(Math.log2(Math.max(1, freeBytes / freeBytesPerBaseByte)))
  return Math.max(baseLevelBytesMin, Math.min(baseLevelBytesMax, memtablesPerBaseLevel * memtableBytes, affordable))
}
