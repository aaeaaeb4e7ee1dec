/**
 * The layout of the log of `karst backup`. The `.meta` files of each store form a hash chain in their names, and the checkpoint
 * document names the last file of every chain. So a listing shows whether any file is missing.
 */
import { assert } from '../../common/assert.js'
import { fromUtf8, toHex, utf8 } from '../../common/encoding/bytes.js'
import { isObject, parseJson } from '../../common/encoding/json.js'
import type { Ts } from '../../common/ids.js'
import { laterTs, tsZero } from '../../common/keys/ts-codec.js'
import { damaged, LogFormatError } from './codec.js'
import type { LogCodec } from './codec.js'

type Hasher = Pick<LogCodec, 'sha256'>

/** The folders inside a log's folder. */
export const logFolders = { checkpoints: 'checkpoints', meta: 'meta', data: 'data' } as const

/** Whether a top-level folder of a location is a log. The names sort by age. */
export const isLogFolder = (name: string): boolean => /^log-\d{8}-\d{6}-\d{3}$/.test(name)

/** What the name of a `.meta` file says. */
export interface MetaFile {
  /** Without its folder. */
  readonly name: string
  readonly storeId: number
  /** Counts from 1 for each store. A store that crashed may leave a second file with the same number, which no chain includes. */
  readonly sequence: number
  /** The bounds of the timestamps of its commits and range destructions. */
  readonly minTs: Ts
  readonly maxTs: Ts
  /** The largest `maxTs` of the earlier files of the chain; 0 for the first file. */
  readonly earlierMaxTs: Ts
  /** The checkpoint when it was written. The earlier files of the chain hold all that this store has contributed up to it. */
  readonly checkpointTs: Ts
  /** The first 8 bytes of the SHA-256 of its contents, in hex. */
  readonly hash: string
  readonly previousHash: string
}

const hex = (ts: Ts): string => ts.toString(16).padStart(16, '0')
const stemOf = (storeId: number, sequence: number): string => `${storeId}-${String(sequence).padStart(10, '0')}`
const hashOf = (bytes: Uint8Array, codec: Hasher): string => toHex(codec.sha256(bytes).subarray(0, 8))
/** The largest timestamp in a file and all files before it. */
export const reachOf = ({ maxTs, earlierMaxTs }: MetaFile): Ts => laterTs(maxTs, earlierMaxTs)

/** @returns undefined if it is not the name of a `.meta` file */
export function parseMetaName(name: string): MetaFile | undefined {
  if (!/^\d{1,15}-\d{10,15}(-[\da-f]{16}){6}\.meta$/.test(name)) return undefined
  const fields = name.slice(0, -'.meta'.length).split('-')
  const tsAt = (index: number): Ts => BigInt(`0x${fields[index]!}`) as Ts
  return {
    name,
    storeId: Number(fields[0]),
    sequence: Number(fields[1]),
    minTs: tsAt(2),
    maxTs: tsAt(3),
    earlierMaxTs: tsAt(4),
    checkpointTs: tsAt(5),
    hash: fields[6]!,
    previousHash: fields[7]!,
  }
}

/** Names the file that continues a store's chain. */
export function nextMetaFile(
  previous: MetaFile | undefined,
  { storeId, minTs, maxTs, checkpointTs }: Pick<MetaFile, 'storeId' | 'minTs' | 'maxTs' | 'checkpointTs'>,
  contents: Uint8Array,
  codec: Hasher,
): MetaFile {
  const stem = stemOf(storeId, (previous?.sequence ?? 0) + 1)
  const timestamps = [minTs, maxTs, previous === undefined ? tsZero : reachOf(previous), checkpointTs].map(hex)
  return parseMetaName(
    `${[stem, ...timestamps, hashOf(contents, codec), previous?.hash ?? hex(tsZero)].join('-')}.meta`,
  )!
}

/** The path of a `.log` file inside the log's folder. @param nonce  keeps a late upload of a crashed store from replacing it */
export const dataPathOf = (storeId: number, sequence: number, nonce: string): string =>
  `${logFolders.data}/${stemOf(storeId, sequence)}-${nonce}.log`

/** @throws LogFormatError */
export function checkMetaFile({ hash }: MetaFile, contents: Uint8Array, codec: Hasher): void {
  if (hashOf(contents, codec) !== hash) throw damaged('its checksum does not match')
}

/** The document that publishes the restorable point. */
export interface LogCheckpoint {
  /** Decimal. */
  readonly clusterId: string
  /** Only a backup at or after this timestamp can be a base. */
  readonly fromTs: Ts
  /** The chains hold every change up to this timestamp. */
  readonly checkpointTs: Ts
  /** The name of the last `.meta` file of every store that has written one. */
  readonly heads: readonly string[]
}

const documentVersion = 1

export function encodeCheckpoint({ clusterId, fromTs, checkpointTs, heads }: LogCheckpoint, codec: Hasher): Uint8Array {
  const content = { clusterId, fromTs: String(fromTs), checkpointTs: String(checkpointTs), heads }
  const checked = { version: documentVersion, content }
  return utf8(JSON.stringify({ ...checked, sha256: toHex(codec.sha256(utf8(JSON.stringify(checked)))) }))
}

/** @throws LogFormatError */
export function decodeCheckpoint(bytes: Uint8Array, codec: Hasher): LogCheckpoint {
  const parsed = parseJson(fromUtf8(bytes))
  const { version, content, sha256 }: Record<string, unknown> = parsed.ok && isObject(parsed.value) ? parsed.value : {}
  if (sha256 !== toHex(codec.sha256(utf8(JSON.stringify({ version, content })))))
    throw damaged('its checksum does not match')
  if (version !== documentVersion)
    throw new LogFormatError('unsupported', `it has format version ${String(version)}: use a newer karst`)
  const { clusterId, fromTs, checkpointTs, heads } = content as Record<
    'clusterId' | 'fromTs' | 'checkpointTs',
    string
  > &
    Pick<LogCheckpoint, 'heads'>
  return { clusterId, fromTs: BigInt(fromTs) as Ts, checkpointTs: BigInt(checkpointTs) as Ts, heads }
}

export interface Replay {
  /** The files with a timestamp in the interval, by store and then by sequence number. */
  readonly files: readonly MetaFile[]
  /** For each broken chain, the name of its last missing file, with `*` for what is not known. A restore needs this to be empty. */
  readonly missing: readonly string[]
}

/**
 * Selects the `.meta` files for the changes in (`baseTs`, `toTs`].
 * @param names  the listing of the `meta` folder, taken after the checkpoint was read
 * @param toTs  at most the checkpoint
 */
export function filesToReplay({ heads }: LogCheckpoint, names: Iterable<string>, baseTs: Ts, toTs: Ts): Replay {
  const listed = new Map<string, MetaFile>()
  /** For each store, its first file that was written after the checkpoint had reached `toTs`. Later files do not matter. */
  const firstAfter = new Map<number, MetaFile>()
  for (const name of names) {
    const file = parseMetaName(name)
    if (file === undefined) continue
    listed.set(`${stemOf(file.storeId, file.sequence)}-${file.hash}`, file)
    if (file.checkpointTs >= toTs && file.sequence < (firstAfter.get(file.storeId)?.sequence ?? Infinity))
      firstAfter.set(file.storeId, file)
  }
  const files: MetaFile[] = []
  const missing: string[] = []
  const isNeeded = ({ minTs, maxTs }: MetaFile): boolean => maxTs > baseTs && minTs <= toTs
  for (const name of heads) {
    const head = parseMetaName(name)
    if (head === undefined) throw damaged(`it names the file ${JSON.stringify(name)}`)
    const bound = firstAfter.get(head.storeId)
    let file = bound !== undefined && bound.sequence <= head.sequence ? bound : head
    if (file !== bound && isNeeded(head)) {
      if (listed.has(`${stemOf(head.storeId, head.sequence)}-${head.hash}`)) files.push(head)
      else missing.push(name)
    }
    while (file.earlierMaxTs > baseTs) {
      const stem = stemOf(file.storeId, file.sequence - 1)
      const previous = listed.get(`${stem}-${file.previousHash}`)
      if (previous === undefined) {
        missing.push(`${stem}-*-${file.previousHash}-*.meta`)
        break
      }
      file = previous
      if (isNeeded(file)) files.push(file)
    }
  }
  return { files: files.sort((left, right) => left.storeId - right.storeId || left.sequence - right.sequence), missing }
}

/**
 * The paths, inside the log's folder, that no restore from a base at or after `baseTs` reads. They may be deleted in any order.
 * @param metaNames  listed after the checkpoint was read, like `dataNames`
 */
export function prunableFiles(
  { heads }: LogCheckpoint,
  metaNames: Iterable<string>,
  dataNames: Iterable<string>,
  baseTs: Ts,
): string[] {
  /** For each store, the first sequence number to keep. A store may still be writing those after its head. */
  const kept = new Map(heads.flatMap(name => parseMetaName(name) ?? []).map(one => [one.storeId, one.sequence + 1]))
  const files = [...metaNames].flatMap(name => parseMetaName(name) ?? [])
  for (const file of files) {
    if (reachOf(file) > baseTs && file.sequence < (kept.get(file.storeId) ?? 0)) kept.set(file.storeId, file.sequence)
  }
  const isPrunable = (name: string): boolean => {
    const [, storeId, sequence] = /^(\d+)-(\d+)-[\w-]+\.(?:log|meta)$/.exec(name) ?? []
    return Number(sequence) < (kept.get(Number(storeId)) ?? 0)
  }
  const prunable = files.filter(({ name }) => isPrunable(name))
  assert(
    prunable.every(file => reachOf(file) <= baseTs),
    'no file with a change after the base is pruned',
  )
  return [
    ...[...dataNames].filter(isPrunable).map(name => `${logFolders.data}/${name}`),
    ...prunable.map(({ name }) => `${logFolders.meta}/${name}`),
  ]
}
