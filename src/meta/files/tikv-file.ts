/** The kinds of SST files in TiKV's backups, in the order of TikvFile::Format in native/ingest/tikv_file.h. */
export const tikvFormats = ['write', 'longValues', 'rawV1', 'rawV1Ttl', 'rawV2'] as const

/** How to convert an SST file of a TiKV backup to karst's rows. */
export interface TikvFile {
  readonly format: (typeof tikvFormats)[number]
  /** The rewrite rule. */
  readonly oldPrefix: Uint8Array
  readonly newPrefix: Uint8Array
  /** Replaces the start and commit timestamps, unless it is 0. */
  readonly newTs: bigint
  /** The keys to keep, after the rewrite. An empty bound is open. */
  readonly start: Uint8Array
  readonly end: Uint8Array
  readonly isEndExclusive: boolean
  /** The prefixes and bounds are client keys. Otherwise they have the file's form: for transactions, memcomparable with a timestamp. */
  readonly hasPlainKeys: boolean
  /** The prefix of the V1 view. Empty: the keys must be those of API V2. */
  readonly storedPrefix: Uint8Array
  /** Under API V2, a keyspace whose keys are refused. May be empty. */
  readonly reservedPrefix: Uint8Array
  /** The engine key at which the target region ends. Empty if it is unknown or open. */
  readonly regionEnd: Uint8Array
  /** Limits on a stored key and on a value. */
  readonly keyBytesMax: number
  readonly valueBytesMax: number
}

/** The first and the last key that were kept, in the file's form. */
export interface TikvRange {
  readonly start: Uint8Array
  readonly end: Uint8Array
}
