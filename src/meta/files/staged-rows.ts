/** Input that a native thread converts to the rows of a staged file. native/ingest mirrors these types. */
import type { Ts } from '../../common/ids.js'
import type { KeyLayout } from '../../common/keys/key-codec.js'
import { limits } from '../../common/flow/limits.js'

export const stagedRowLimits = {
  /** The key limit includes the key's mode and keyspace. */
  keyBytesMax: limits.keyBytesMax + 4,
  /** The value limit leaves space in a Raft entry for the key, which is stored twice for a long value. */
  valueBytesMax: limits.entryBytesMax - (32 << 10),
} as const

/**
 * The value limit for the files of a backup. It covers every value that one Raft entry can write, in karst or in a
 * default TiKV.
 */
export const restoredValueBytesMax = limits.entryBytesMax

export interface StagedRowRules {
  /** Limits on a stored key and on a value. */
  readonly keyBytesMax: number
  readonly valueBytesMax: number
}

/** Messages of an ImportSST Write stream. */
export interface WriteBatches {
  /** Encoded `import_sstpb.WriteBatch` messages. */
  readonly batches: readonly Uint8Array[]
  readonly layout: KeyLayout
}

export interface WrittenRows {
  readonly rows: number
  /** The total size of the rows' stored keys and values. */
  readonly bytes: number
}

/** The part of a file of `karst backup` that one region takes. */
export interface BackupFile {
  /** Whether a second SST file has the long values. */
  readonly hasValues: boolean
  /** The commit timestamp of the rows. 0: they are raw. */
  readonly commitTs: Ts
  /** The engine keys to keep. An empty end is open. */
  readonly start: Uint8Array
  readonly end: Uint8Array
  /** The keyspace that the rows move to. The bounds are keys of the file. */
  readonly toKeyspace?: number | undefined
}
