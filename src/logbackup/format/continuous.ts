/**
 * The layout of the log of `karst backup`. The `.meta` files of each store form a hash chain in their names, and the checkpoint
 * document names the last file of every chain. So a listing shows whether any file is missing.
 *
 * The files of a store are kept in *groups* of consecutive sequence numbers, one folder each, so a restore lists only the groups of its
 * interval. Release 0.5.0 writes *ungrouped* files, which have the same names without those folders. A chain may change between the two
 * at any file.
 */
import { assert } from '../../common/assert.js'
import { fromUtf8, toHex, utf8 } from '../../common/encoding/bytes.js'
import { isObject, parseJson } from '../../common/encoding/json.js'
import { physicalOf, type Ts } from '../../common/ids.js'
import { laterTs, tsZero } from '../../common/keys/ts-codec.js'
import type { RegistryStep } from '../../meta/registry-journal.js'
import { damaged, LogFormatError, type LogCodec } from './codec.js'

type Hasher = Pick<LogCodec, 'sha256'>

/** The document that names a location's cluster. `karst backup` writes it before it starts a task. */
export const identityPath = 'location.json'

/** The folders inside a log's folder. */
export const logFolders = {
  /** The checkpoints of a write-once log. */
  numbered: 'checkpoints_v2',
  /** Those of any other log, which each store replaces. Releases up to 0.7.0 read every file in it. */
  checkpoints: 'checkpoints',
  meta: 'meta',
  data: 'data',
  registry: 'registry',
} as const

/** The first store that takes up a task writes this file to the log's folder. Release 0.5.0 does not, nor does a write-once log. */
export const startedPath = 'started.token'

/** The number of checkpoints in one folder of a write-once log. */
export const numberedGroupSize = 1_000

/** The path of a checkpoint of a write-once log. Paths sort by their number. */
export function numberedPath(number: number): string {
  const group = String(Math.floor(number / numberedGroupSize)).padStart(8, '0')
  return `${logFolders.numbered}/${group}/${String(number).padStart(11, '0')}.json`
}

/**
 * A *landmark* is an old checkpoint that `prune` keeps, so that a copy of the cluster finds a later one than its own without a listing.
 * For each of these steps it keeps the last multiple before the cut, and the copy reads the next multiple after its own number. The
 * largest step with a multiple between the two has only one there, so they meet. The last step is decades of checkpoints.
 */
const landmarkSteps = Array.from({ length: 21 }, (_, power) => numberedGroupSize * 2 ** power)

export const landmarksUpTo = (number: number): number[] => landmarkSteps.map(step => number - (number % step))

export const landmarksAfter = (number: number): number[] => [
  ...new Set(landmarkSteps.map(step => number - (number % step) + step)),
]

/**
 * The only checkpoint file of a write-once log that releases up to 0.7.0 find. Its version makes them ask for a newer karst. Without it,
 * their `prune` would delete the log as one without a checkpoint.
 */
export const noticeName = 'newer-format.json'

/** The number of sequence numbers in a group. */
export const groupSize = 100

export const groupOf = (sequence: number): number => Math.floor(sequence / groupSize)

/** The name of a group's folder, in both `meta` and `data`. */
export const groupFolder = (storeId: number, group: number): string => `${storeId}-${String(group).padStart(8, '0')}`

/** The store and the sequence number at the start of the name of a `.meta` or `.log` file. The path may have folders. */
export function placeOf(path: string): Pick<MetaFile, 'storeId' | 'sequence'> | undefined {
  const match = /(?:^|\/)(\d+)-(\d+)-[\w*-]+\.(?:log|meta)$/.exec(path)
  return match === null ? undefined : { storeId: Number(match[1]), sequence: Number(match[2]) }
}

/** Where a `.meta` file may be inside the log's folder: in its group, or ungrouped. */
export const metaPathsOf = ({
  storeId,
  sequence,
  name,
}: Pick<MetaFile, 'storeId' | 'sequence' | 'name'>): [string, string] => [
  `${logFolders.meta}/${groupFolder(storeId, groupOf(sequence))}/${name}`,
  `${logFolders.meta}/${name}`,
]

/** Whether a top-level folder of a location is a log. The names sort by age. */
export const isLogFolder = (name: string): boolean => /^log-\d{8}-\d{6}-\d{3}$/.test(name)

/** What the name of a `.meta` file says. */
export interface MetaFile {
  /** Without its folder. */
  readonly name: string
  readonly storeId: number
  /** Counts from 1 for each store. A store that crashed may leave a second file with the same number, which no chain includes. */
  readonly sequence: number
  /** The bounds of the timestamps of its commits, range destructions and inexact spans. */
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

/** @param path  the name, with or without its group's folder @returns undefined if it is not that of a `.meta` file */
export function parseMetaName(path: string): MetaFile | undefined {
  const name = path.replace(/^\d+-\d+\//, '')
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

/** The inverse of `parseMetaName`. */
export function metaFileOf(fields: Omit<MetaFile, 'name'>): MetaFile {
  const { storeId, sequence, minTs, maxTs, earlierMaxTs, checkpointTs, hash, previousHash } = fields
  const timestamps = [minTs, maxTs, earlierMaxTs, checkpointTs].map(hex)
  return { name: `${[stemOf(storeId, sequence), ...timestamps, hash, previousHash].join('-')}.meta`, ...fields }
}

/** Names the file that continues a store's chain. */
export function nextMetaFile(
  previous: MetaFile | undefined,
  { storeId, minTs, maxTs, checkpointTs }: Pick<MetaFile, 'storeId' | 'minTs' | 'maxTs' | 'checkpointTs'>,
  contents: Uint8Array,
  codec: Hasher,
): MetaFile {
  return metaFileOf({
    storeId,
    sequence: (previous?.sequence ?? 0) + 1,
    minTs,
    maxTs,
    earlierMaxTs: previous === undefined ? tsZero : reachOf(previous),
    checkpointTs,
    hash: hashOf(contents, codec),
    previousHash: previous?.hash ?? hex(tsZero),
  })
}

/** The path of a `.log` file inside the log's folder. @param nonce  keeps a late upload of a crashed store from replacing it */
export const dataPathOf = (storeId: number, sequence: number, nonce: string): string =>
  `${logFolders.data}/${groupFolder(storeId, groupOf(sequence))}/${stemOf(storeId, sequence)}-${nonce}.log`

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
  /** The timestamps of the writing cluster's backups, oldest first. The list is complete after its first entry. Release 0.5.0 has none. */
  readonly bases?: readonly string[] | undefined
  /** The last change of keyspaces or grants, or 0. Release 0.6.0 does not log those. */
  readonly registryTs?: Ts | undefined
  /** In a write-once log: as in `LogPublication`. */
  readonly number?: number
  readonly id?: string
}

/** An idle cluster writes its checkpoint this often. */
const idleCheckpointMs = 8_000

/** Whether a checkpoint is worth writing after the one at `storedTs`. */
export function isCheckpointDue(
  { checkpointTs, heads, registryTs = tsZero }: Pick<LogCheckpoint, 'checkpointTs' | 'heads' | 'registryTs'>,
  storedTs: Ts,
): boolean {
  if (registryTs > storedTs) return true
  const hasNewChanges = heads.flatMap(name => parseMetaName(name) ?? []).some(file => reachOf(file) > storedTs)
  return hasNewChanges || physicalOf(checkpointTs) - physicalOf(storedTs) >= idleCheckpointMs
}

/** False if the list shows that the backup is not of the cluster that wrote it. */
export const mayBeBase = (bases: LogCheckpoint['bases'], ts: Ts): boolean =>
  bases?.[0] === undefined || ts <= BigInt(bases[0]) || bases.includes(String(ts))

const documentVersion = 1

function encodeDocument(content: object, codec: Hasher, version = documentVersion): Uint8Array {
  const checked = { version, content }
  return utf8(JSON.stringify({ ...checked, sha256: toHex(codec.sha256(utf8(JSON.stringify(checked)))) }))
}

/** @throws LogFormatError */
function decodeDocument(bytes: Uint8Array, codec: Hasher): unknown {
  const parsed = parseJson(fromUtf8(bytes))
  const { version, content, sha256 }: Record<string, unknown> = parsed.ok && isObject(parsed.value) ? parsed.value : {}
  if (sha256 !== toHex(codec.sha256(utf8(JSON.stringify({ version, content })))))
    throw damaged('its checksum does not match')
  if (version !== documentVersion)
    throw new LogFormatError('unsupported', `it has format version ${String(version)}: use a newer karst`)
  return content
}

/** The name of a step's file in the folder `registry`. It has the link to the step before, so a listing shows whether one is missing. */
export const stepNameOf = ({ ts, previousTs }: RegistryStep): string => `${ts}-${previousTs}.json`

export function parseStepName(name: string): { readonly ts: Ts; readonly previousTs: Ts } | undefined {
  const [, ts, previous] = /^(\d{1,19})-(\d{1,19})\.json$/.exec(name) ?? []
  if (ts === undefined || BigInt(previous!) >= BigInt(ts)) return undefined
  return { ts: BigInt(ts) as Ts, previousTs: BigInt(previous!) as Ts }
}

export const encodeStep = (step: RegistryStep, codec: Hasher): Uint8Array => encodeDocument(step, codec)

/** @throws LogFormatError */
export function decodeStep(name: string, bytes: Uint8Array, codec: Hasher): RegistryStep {
  const step = decodeDocument(bytes, codec) as RegistryStep
  if (stepNameOf(step) !== name) throw damaged('it has the contents of another file')
  return step
}

export const encodeNotice = (codec: Hasher): Uint8Array =>
  encodeDocument({ checkpoints: logFolders.numbered }, codec, documentVersion + 1)

export function encodeCheckpoint(checkpoint: LogCheckpoint, codec: Hasher): Uint8Array {
  const { clusterId, fromTs, checkpointTs, heads, bases, registryTs, number, id } = checkpoint
  const content = { clusterId, fromTs: String(fromTs), checkpointTs: String(checkpointTs), heads, bases }
  return encodeDocument({ ...content, registryTs: registryTs?.toString(), number, id }, codec)
}

type CheckpointJson = Pick<LogCheckpoint, 'clusterId' | 'heads' | 'bases' | 'number' | 'id'> & {
  readonly fromTs: string
  readonly checkpointTs: string
  readonly registryTs?: string
}

/** @throws LogFormatError */
export function decodeCheckpoint(bytes: Uint8Array, codec: Hasher): LogCheckpoint {
  const { fromTs, checkpointTs, registryTs, ...plain } = decodeDocument(bytes, codec) as CheckpointJson
  return {
    ...plain,
    fromTs: BigInt(fromTs) as Ts,
    checkpointTs: BigInt(checkpointTs) as Ts,
    ...(registryTs !== undefined && { registryTs: BigInt(registryTs) as Ts }),
  }
}

export interface Replay {
  /** The files with a timestamp in the interval, by store and then by sequence number. */
  readonly files: readonly MetaFile[]
  /** For each broken chain, the name of its last missing file, with `*` for what is not known. A restore needs this to be empty. */
  readonly missing: readonly string[]
}

/** @throws LogFormatError */
export const headsOf = ({ heads }: LogCheckpoint): MetaFile[] =>
  heads.map(name => {
    const head = parseMetaName(name)
    if (head === undefined) throw damaged(`it names the file ${JSON.stringify(name)}`)
    return head
  })

/**
 * The first file of a chain that was written after the checkpoint had reached `toTs`. Neither it nor a later file matters for that point.
 *
 * A copy of the cluster may have left a branch of its own beside the chain. So a file counts only if all files with its sequence number
 * have the same predecessor, because one of them is in the chain.
 * @param files  of the head's store. With each file, all others of its sequence number.
 */
export function firstUnneeded(head: MetaFile, files: readonly MetaFile[], toTs: Ts): MetaFile | undefined {
  let lastEarlier = 0
  const later = new Map<number, MetaFile | 'forked'>()
  for (const file of files) {
    if (file.sequence > head.sequence) continue
    const other = later.get(file.sequence) ?? file
    if (file.checkpointTs < toTs) lastEarlier = Math.max(lastEarlier, file.sequence)
    else later.set(file.sequence, other !== 'forked' && other.previousHash === file.previousHash ? file : 'forked')
  }
  let first: MetaFile | undefined
  for (const [sequence, file] of later)
    if (file !== 'forked' && sequence > lastEarlier && sequence < (first?.sequence ?? Infinity)) first = file
  return first
}

/**
 * Selects the `.meta` files of one store for the changes in (`baseTs`, `toTs`].
 * @param listed  the store's files, listed after the checkpoint was read
 * @param toTs  at most the checkpoint
 */
export function chainToReplay(head: MetaFile, listed: readonly MetaFile[], baseTs: Ts, toTs: Ts): Replay {
  const files: MetaFile[] = []
  if (toTs <= baseTs) return { files, missing: [] }
  const byLink = new Map(listed.map(file => [`${file.sequence}-${file.hash}`, file]))
  const isNeeded = ({ minTs, maxTs, checkpointTs }: MetaFile): boolean =>
    maxTs > baseTs && minTs <= toTs && checkpointTs < toTs
  let file = firstUnneeded(head, listed, toTs) ?? head
  if (isNeeded(file)) {
    if (!byLink.has(`${head.sequence}-${head.hash}`)) return { files, missing: [head.name] }
    files.push(head)
  }
  while (file.earlierMaxTs > baseTs) {
    const previous = byLink.get(`${file.sequence - 1}-${file.previousHash}`)
    if (previous === undefined) {
      const name = `${stemOf(file.storeId, file.sequence - 1)}-*-${file.previousHash}-*.meta`
      return { files: files.reverse(), missing: [name] }
    }
    file = previous
    if (isNeeded(file)) files.push(file)
  }
  return { files: files.reverse(), missing: [] }
}

/** The same for all stores. @param names  the listing of the `meta` folder */
export function filesToReplay(checkpoint: LogCheckpoint, names: Iterable<string>, baseTs: Ts, toTs: Ts): Replay {
  const listed = [...names].flatMap(name => parseMetaName(name) ?? [])
  const chains = headsOf(checkpoint).map(head =>
    chainToReplay(
      head,
      listed.filter(({ storeId }) => storeId === head.storeId),
      baseTs,
      toTs,
    ),
  )
  return { files: chains.flatMap(({ files }) => files), missing: chains.flatMap(({ missing }) => missing) }
}

/**
 * The first sequence number of a chain that `prune` keeps. A store may still be writing those after its head.
 * @param listed  of the store's listed files with a change after the base, the first
 */
export function firstToKeep(head: MetaFile, listed: MetaFile | undefined, baseTs: Ts): number {
  const first =
    listed !== undefined && listed.sequence < head.sequence ? listed : reachOf(head) > baseTs ? head : listed
  if (first === undefined || first.sequence > head.sequence) return head.sequence + 1
  return first.earlierMaxTs <= baseTs ? first.sequence : 0
}

/**
 * The paths, inside the log's folder, that no restore from a base at or after `baseTs` reads. They may be deleted in any order.
 *
 * A file is prunable only if a later file's name, or the head's, proves that it has no change after the base. That the listing has no
 * needed file of a store proves nothing: it may be of a copy that is under way.
 * @param metaNames  listed after the checkpoint was read, like `dataNames`
 */
export function prunableFiles(
  checkpoint: LogCheckpoint,
  metaNames: readonly string[],
  dataNames: readonly string[],
  baseTs: Ts,
): string[] {
  const heads = headsOf(checkpoint)
  const firstNeeded = new Map<number, MetaFile>()
  for (const file of metaNames.flatMap(name => parseMetaName(name) ?? [])) {
    if (reachOf(file) > baseTs && file.sequence < (firstNeeded.get(file.storeId)?.sequence ?? Infinity))
      firstNeeded.set(file.storeId, file)
  }
  const kept = new Map(heads.map(head => [head.storeId, firstToKeep(head, firstNeeded.get(head.storeId), baseTs)]))
  const isPrunable = (name: string): boolean => {
    const place = placeOf(name)
    return place !== undefined && place.sequence < (kept.get(place.storeId) ?? 0)
  }
  const prunable = metaNames.filter(isPrunable)
  assert(
    prunable.flatMap(name => parseMetaName(name) ?? []).every(file => reachOf(file) <= baseTs),
    'no file with a change after the base is pruned',
  )
  return [
    ...dataNames.filter(isPrunable).map(name => `${logFolders.data}/${name}`),
    ...prunable.map(name => `${logFolders.meta}/${name}`),
  ]
}
