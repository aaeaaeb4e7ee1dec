/** Decides whether a row's cost follows the change, and not the data. */
import type { RowName } from './rows.js'
import { regionBytes } from './scale.js'

export interface Shape {
  /** The size of all tables. */
  readonly bytes: number
  readonly files: number
  /** The levels below level 0 that have files, in the column family `write`. */
  readonly levels: number
  readonly regions: number
  /** The number of files in each level, from level 0. */
  readonly levelFiles: Readonly<Record<'write' | 'default', readonly number[]>>
}

/** What a row cost the store's process. */
export interface Cost {
  /** By all read calls: from tables, the Raft log, the program's own files and some sockets. */
  readonly readBytes: number
  /** The part of `readBytes` that is from tables. */
  readonly tableReadBytes: number
  /** To the store's folder: tables, the Raft log and the engine's metadata. */
  readonly writtenBytes: number
  /** The part of `writtenBytes` that is the output of compactions. */
  readonly compactedBytes: number
  /** The peak size of the store's folder, above its size at the start. */
  readonly extraDiskBytes: number
  readonly tablesWritten: number
  readonly cpuSeconds: number
  /** The longest stall of the event loop. */
  readonly stallMs: number
  readonly seconds: number
}

/** One row at one size. `shape` is the store's before the row, and `invalid` says what the store failed to do. */
export type Run = { readonly shape: Shape } & (
  | { readonly cost: Cost; readonly invalid?: undefined }
  | { readonly cost?: undefined; readonly invalid: string }
)

export interface RowResult {
  readonly name: RowName
  readonly tenth: Run
  readonly full: Run
}

const growthMax = 2
/** Bytes below this may grow by any factor. */
const smallBytes = 10 * regionBytes

export const mib = (bytes: number): string => (bytes / 2 ** 20).toFixed(bytes < 100 * 2 ** 20 ? 2 : 0)

/** @returns a sentence for each bound that the row misses */
export function missesOf({ name, tenth, full }: RowResult): string[] {
  const sizes = [
    ['a tenth', tenth],
    ['full size', full],
  ] as const
  if (tenth.cost === undefined || full.cost === undefined)
    return sizes.flatMap(([size, { invalid }]) => (invalid === undefined ? [] : `invalid at ${size}: ${invalid}`))
  const misses: string[] = []
  for (const [field, what] of [
    ['writtenBytes', 'the bytes written'],
    ['extraDiskBytes', 'the peak extra disk'],
  ] as const) {
    const before = tenth.cost[field]
    const after = full.cost[field]
    if (after <= growthMax * before || after < smallBytes) continue
    misses.push(
      `${what} grew from ${mib(before)} to ${mib(after)} MiB; the limit is twice as much, or ${mib(smallBytes)} MiB`,
    )
  }
  const growth = Math.max(full.shape.regions / tenth.shape.regions, full.shape.files / tenth.shape.files)
  const before = tenth.cost.cpuSeconds
  const after = full.cost.cpuSeconds
  if (after > growth * before) {
    misses.push(
      `CPU time grew from ${before.toFixed(2)} to ${after.toFixed(2)} s, ` +
        `but regions and files at most ${growth.toFixed(1)} times`,
    )
  }
  for (const [size, { cost }] of name === 'idle' ? sizes : []) {
    if (cost!.tablesWritten > 0) misses.push(`the idle store wrote tables at ${size}: ${cost!.tablesWritten}`)
  }
  return misses
}
