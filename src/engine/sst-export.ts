/** Builds and reads backup files in the addon (native/export). docs/design/export.md describes them. */
import type { Ts } from '../common/ids.js'
import type { KeyRange } from '../common/keys/key-range.js'
import { tsBytes, tsZero, writeTs } from '../common/keys/ts-codec.js'
import type { SharedSnapshot } from './api.js'
import { addon, storageError } from './native.js'

/** The file layouts, in the order of the addon's enumeration. */
const layouts = ['txn', 'txnV1', 'raw', 'rawV1', 'rawV1Ttl', 'rawV1AsV2'] as const
const compressions = ['zstd', 'lz4', 'snappy'] as const

/** The key format of a backup file. `txn` and `raw` keep the stored keys, as in TiKV's API V2. The others translate API V1 keys. */
export type FileLayout = (typeof layouts)[number]
export type FileCompression = (typeof compressions)[number]

export interface FileFormat {
  readonly layout: FileLayout
  readonly compression: FileCompression
  /** The compression level; 0 selects the algorithm's default. */
  readonly level: number
  /** For `karst backup`: a set has one keyspace, deletes in a file of their own, and key digests instead of CRC-64. */
  readonly isNative: boolean
}

export interface FileSetSpec extends FileFormat {
  readonly ts: Ts
  /** Only changes after this timestamp are exported, deletes included. 0: all rows are. */
  readonly sinceTs: Ts
  /** If set, no file is built, and the digest of the rows covers only the puts that were committed at this timestamp. */
  readonly digestTs?: Ts | undefined
  /** With `digestTs`: the digests are those that the keys would have in this keyspace. */
  readonly digestKeyspace?: number | undefined
  /** The wall time for TTL checks. Expired raw rows are not exported. */
  readonly nowMs: number
  /** The set is full when its keys and values have this size. */
  readonly bytesMax: number
}

export interface BuiltFile {
  /** The kind of rows in the file. A `deletes` file belongs to CF write. */
  readonly part: 'default' | 'write' | 'deletes'
  readonly bytes: Uint8Array
  /** `rows`, `rowBytes` and `crc64Xor` count each row in the file that holds its value, as TiKV does. */
  readonly rows: number
  readonly rowBytes: number
  readonly crc64Xor: bigint
  /** The stored key of the set's first delete in `deletes`, and otherwise of its first put. */
  readonly firstKey: Uint8Array
}

export interface BuiltSet {
  /** The files that were built. None is empty. */
  readonly files: readonly BuiltFile[]
  /** Digests (backup/key-digest.ts) of the keys at `ts` and at `sinceTs`, of the puts or raw rows, and of the versions at both. */
  readonly digests: readonly { readonly keys: number; readonly sum: number }[]
}

export interface Step {
  readonly bytesRead: number
  /** Where the step stopped. undefined: at the end of the range. */
  readonly resume: Uint8Array | undefined
  /** The finished set of files; undefined until the last step. */
  readonly built: BuiltSet | undefined
}

const numberAt = (bytes: Buffer, index: number): number => Number(bytes.readBigUInt64LE(8 * index))

async function called(call: () => Promise<Buffer[]>): Promise<Buffer[]> {
  try {
    return await call()
  } catch (error) {
    throw storageError(error)
  }
}

/** One set of files. It reads committed versions only, so the caller has to check for locks. */
export class FileSetBuilder {
  readonly #handle: object

  constructor(spec: FileSetSpec) {
    const { layout, compression, level, isNative, ts, sinceTs, digestTs, digestKeyspace = -1, nowMs, bytesMax } = spec
    const timestamps = new Uint8Array(3 * tsBytes)
    for (const [at, one] of [ts, sinceTs, digestTs ?? tsZero].entries()) writeTs(timestamps, at * tsBytes, one)
    const flags = (isNative ? 1 : 0) + (digestTs === undefined ? 0 : 2) + 256 * (digestKeyspace + 1)
    this.#handle = addon.exportOpen(
      layouts.indexOf(layout),
      compressions.indexOf(compression),
      level,
      flags,
      timestamps,
      Math.floor(nowMs / 1_000),
      bytesMax,
    )
  }

  /** Reads about `stepBytes` on another thread. One step may run at a time. @throws StorageError */
  async step(
    { path, id }: SharedSnapshot,
    { start, end }: KeyRange,
    stepBytes: number,
    isLast: boolean,
  ): Promise<Step> {
    const [read, resume, digests, firstPut, firstDelete, ...rest] = await called(() =>
      addon.exportStep(this.#handle, path, id, start, end, stepBytes, Number(isLast)),
    )
    const built = digests && {
      digests: [0, 2, 4, 6, 8].map(at => ({ keys: numberAt(digests, at), sum: numberAt(digests, at + 1) })),
      files: (['default', 'write', 'deletes'] as const)
        .map((part, at) => {
          const counts = rest[2 * at]!
          const bytes = rest[2 * at + 1]!
          const firstKey = part === 'deletes' ? firstDelete! : firstPut!
          return {
            part,
            bytes,
            rows: numberAt(counts, 0),
            rowBytes: numberAt(counts, 1),
            crc64Xor: counts.readBigUInt64LE(16),
            firstKey,
          }
        })
        .filter(({ bytes }) => bytes.length > 0),
    }
    return { bytesRead: numberAt(read!, 0), resume: resume!.length > 0 ? resume : undefined, built }
  }

  close(): void {
    addon.exportClose(this.#handle)
  }
}

/** The keys and values of an SST file, in the form of PackedRows. @throws StorageError if it is malformed or exceeds `bytesMax` */
export const sstRows = async (file: Uint8Array, bytesMax: number): Promise<Buffer> =>
  (await called(() => addon.sstRows(file, bytesMax)))[0]!
