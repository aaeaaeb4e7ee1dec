/** The files that a flush writes: in TiKV's layout for `br log`, and in the one of format/continuous.ts for `karst backup`. */
import { assert } from '../../common/assert.js'
import { fromUtf8, toHex, utf8 } from '../../common/encoding/bytes.js'
import type { Random } from '../../common/env.js'
import { physicalOf, type Ts } from '../../common/ids.js'
import { laterTs, tsMax, tsZero } from '../../common/keys/ts-codec.js'
import type { EncryptPart } from '../../kvproto/backup/log-keys.js'
import type { RegistryStep } from '../../meta/registry-journal.js'
import type { CheckpointSpan, LogPublication, LogTask } from '../../wire/log-backup-messages.js'
import { LogFormatError, type LogCodec } from '../format/codec.js'
import {
  dataPathOf,
  decodeCheckpoint,
  encodeCheckpoint,
  encodeNotice,
  encodeStep,
  isCheckpointDue,
  logFolders,
  metaPathsOf,
  nextMetaFile,
  noticeName,
  numberedPath,
  parseMetaName,
  startedPath,
  stepNameOf,
  type LogCheckpoint,
  type MetaFile,
} from '../format/continuous.js'
import { LogFileWriter } from '../format/log-file.js'
import { encodeMetadata, truncatedTsOf } from '../format/metadata.js'
import type { InexactSpan } from './inexact-spans.js'

/** The contents of one flush. */
export class Batch {
  readonly rows: LogFileWriter
  /** For `br log`: TiDB's schema keys, which go into a file of their own. */
  readonly schema: LogFileWriter
  readonly destructions: CheckpointSpan[] = []
  readonly inexact: InexactSpan[] = []
  #spanBytes = 0

  constructor(partBytes: number) {
    this.rows = new LogFileWriter(partBytes)
    this.schema = new LogFileWriter(partBytes)
  }

  addDestruction(destruction: CheckpointSpan): void {
    this.destructions.push(destruction)
    this.#spanBytes += destruction.start.length + destruction.end.length + 64
  }

  addInexact(span: InexactSpan): void {
    this.inexact.push(span)
    this.#spanBytes += span.start.length + span.end.length + 64
  }

  get bytes(): number {
    return this.rows.bytes + this.schema.bytes + this.#spanBytes
  }
}

export interface LogFile {
  readonly path: string
  readonly bytes: Uint8Array
}

export type StoredCheckpoint = Pick<LogCheckpoint, 'checkpointTs' | 'heads' | 'bases' | 'registryTs' | 'id'>

/**
 * A file that S3 has archived or denies access to counts as missing, because S3 also denies access to a missing file if the client may not
 * list the bucket. This gets S3's error in that case.
 */
export type OnUnreadable = (error: Error) => void

export interface LogReader {
  /** @returns undefined if the file is missing or cannot be decrypted */
  readonly read: (path: string, onUnreadable?: OnUnreadable) => Promise<Uint8Array | undefined>
  /** The first bytes of a file as it is stored. @returns undefined if it is missing */
  readonly peek: (path: string, onUnreadable?: OnUnreadable) => Promise<Uint8Array | undefined>
}

export interface LogLayout {
  /** The file by which a store recognizes the location. */
  readonly marker: {
    readonly path: string
    /** Its contents, if the stores write it themselves. */
    readonly bytes?: Uint8Array
    /** @param start  its first bytes */
    readonly isOwn: (start: Uint8Array) => boolean
  }
  /** Names the store's last `.meta` file, up to those of `filesOf`; empty before the first. PD keeps it, and does not parse it. */
  readonly head: string
  /**
   * Looks for the file of any store's head. A directory need not hold it once it covers the file: then it may have been pruned.
   * @param checkpoints  of that directory
   * @returns the file's path, if it is needed and missing
   */
  missingHead(head: string, checkpoints: readonly StoredCheckpoint[], reader: LogReader): Promise<string | undefined>
  /**
   * The files of a batch that is not empty. Write them in order, and all of them before the next call.
   * @param checkpointTs  the global checkpoint
   */
  filesOf(batch: Batch, checkpointTs: Ts): Promise<LogFile[]>
  checkpointPath(storeId: number): string
  checkpointFile(task: LogTask): LogFile
  /** The files with changes of keyspaces and grants, which must be written before the checkpoint file. */
  registryFiles?(task: LogTask): LogFile[]
  /** @returns undefined if the file is damaged */
  readCheckpoint(bytes: Uint8Array): StoredCheckpoint | undefined
  /** Whether the checkpoint file is worth writing again. */
  isCheckpointDue(task: LogTask, storedTs: Ts): boolean
}

interface LayoutPorts {
  readonly storeId: number
  readonly clusterId: bigint
  readonly codec: LogCodec
  readonly random: Random
  /** For an encrypted log of `karst backup`. */
  readonly logKey?: Uint8Array | undefined
}

const dayMs = 86_400_000
const padded = (value: number): string => String(value).padStart(2, '0')

/** `YYYYMMDD/HH` in UTC. It counts in eras of 400 years that start in March. */
export function hourFolderOf(ms: number): string {
  const days = Math.floor(ms / dayMs) + 719_468
  const era = Math.floor(days / 146_097)
  const ofEra = days % 146_097
  const leapDays = Math.floor(ofEra / 1_460) - Math.floor(ofEra / 36_524) + Math.floor(ofEra / 146_096)
  const years = Math.floor((ofEra - leapDays) / 365)
  const ofYear = ofEra - (365 * years + Math.floor(years / 4) - Math.floor(years / 100))
  const months = Math.floor((5 * ofYear + 2) / 153)
  const day = ofYear - Math.floor((153 * months + 2) / 5) + 1
  const year = 400 * era + years + (months >= 10 ? 1 : 0)
  return `${year}${padded(((months + 2) % 12) + 1)}${padded(day)}/${padded(Math.floor((ms % dayMs) / 3_600_000))}`
}

const boundsOf = (parts: readonly { readonly minTs: Ts; readonly maxTs: Ts }[]): { minTs: Ts; maxTs: Ts } => ({
  minTs: parts.reduce((least, { minTs }) => (minTs < least ? minTs : least), tsMax),
  maxTs: parts.reduce((most, { maxTs }) => laterTs(most, maxTs), tsZero),
})

/** The cluster id in the `backupmeta` file that `br log start` writes: field 1 of the message. Undefined if it has none. */
function clusterIdOf(start: Uint8Array): bigint | undefined {
  const last = start.findIndex((byte, at) => at > 0 && byte < 0x80)
  if (start[0] !== 0x08 || last < 0) return undefined
  return start.subarray(1, last + 1).reduceRight((id, byte) => (id << 7n) | BigInt(byte & 0x7f), 0n)
}

/** `br log truncate` writes its `--until` here, in decimal, before it deletes anything. The spelling is BR's. */
const truncatedPath = 'v1_stream_trancate_safepoint.txt'
/** With `--clean-up-compactions` it writes this file instead, also before it deletes anything. */
const migrationPath = 'v1/migrations/BASE'

/** A head of `br log` is `REACH:PATH`. The reach is the largest timestamp in that `.meta` file and in the store's earlier ones. */
function parseBrHead(head: string): { readonly reachTs: Ts; readonly path: string } | undefined {
  const [, reach, path] = /^(\d{1,20}):(.+)$/.exec(head) ?? []
  return reach === undefined || path === undefined ? undefined : { reachTs: BigInt(reach) as Ts, path }
}

/** A file is covered by a checkpoint that has passed its reach, or by a truncation that has. */
const missingBrHead: LogLayout['missingHead'] = async (head, checkpoints, { peek, read }) => {
  const file = parseBrHead(head)
  if (file === undefined || checkpoints.some(({ checkpointTs }) => checkpointTs >= file.reachTs)) return undefined
  if ((await peek(file.path)) !== undefined) return undefined
  const until = fromUtf8((await read(truncatedPath)) ?? new Uint8Array())
  if (/^\d{1,20}$/.test(until) && BigInt(until) >= file.reachTs) return undefined
  const migration = await read(migrationPath)
  return ((migration && truncatedTsOf(migration)) ?? tsZero) >= file.reachTs ? undefined : file.path
}

/**
 * @param firstHead  the last file of this store that PD knows of, or empty
 * @param encrypter  for an encrypted log; its result begins a file
 */
export function brLayout(
  { storeId, clusterId, codec, random }: LayoutPorts,
  firstHead: string,
  encrypter?: () => Promise<() => EncryptPart>,
): LogLayout {
  const uuid = (): string => toHex(random.bytes(16)).replace(/^(.{8})(.{4})(.{4})(.{4})/, '$1-$2-$3-$4-')
  const checkpointPath = (id: number): string => `v1/global_checkpoint/${id}.ts`
  let head = firstHead
  return {
    marker: { path: 'backupmeta', isOwn: start => (clusterIdOf(start) ?? clusterId) === clusterId },
    get head() {
      return head
    },
    missingHead: missingBrHead,
    async filesOf({ rows, schema, destructions }, resolvedTs) {
      assert(destructions.length === 0, "TiKV's layout has no place for a range destruction")
      const earlierTs = parseBrHead(head)?.reachTs ?? tsZero
      const sealed = []
      for (const [writer, folder] of [[rows, String(storeId)] as const, [schema, 'schema-meta'] as const]) {
        if (writer.bytes === 0) continue
        const { bytes, group } = await writer.seal(codec, resolvedTs, encrypter && (await encrypter())())
        const path = `v1/${hourFolderOf(physicalOf(group.maxTs))}/${folder}/${group.minTs}-${uuid()}.log`
        // BR truncates by this bound. So it does not delete a head while an earlier file of the store is still needed.
        sealed.push({ path, bytes, group: { ...group, path, maxTs: laterTs(group.maxTs, earlierTs) } })
      }
      const fileGroups = sealed.map(({ group }) => group)
      const bounds = boundsOf(fileGroups)
      const bytes = encodeMetadata({ storeId: BigInt(storeId), resolvedTs, fileGroups, ...bounds })
      const path = `v1/backupmeta/${resolvedTs}-${uuid()}.meta`
      head = `${bounds.maxTs}:${path}`
      return [...sealed, { path, bytes }]
    },
    checkpointPath,
    checkpointFile({ checkpointTs }) {
      const bytes = new Uint8Array(8)
      new DataView(bytes.buffer).setBigUint64(0, checkpointTs, true)
      return { path: checkpointPath(storeId), bytes }
    },
    readCheckpoint: ({ buffer, byteOffset, length }) =>
      length === 8 ? { checkpointTs: new DataView(buffer).getBigUint64(byteOffset, true) as Ts, heads: [] } : undefined,
    isCheckpointDue: () => true,
  }
}

export class ContinuousLayout implements LogLayout {
  readonly #ports: LayoutPorts
  readonly folder: string
  readonly marker: LogLayout['marker']
  #last: MetaFile | undefined

  /** @param head  the last file of this store that PD knows of, or empty */
  constructor(ports: LayoutPorts, folder: string, head: string) {
    this.#ports = ports
    this.folder = folder
    this.marker = { path: `${folder}/${startedPath}`, bytes: utf8(folder), isOwn: () => true }
    this.#last = parseMetaName(head)
  }

  get head(): string {
    return this.#last?.name ?? ''
  }

  /** A file is covered by a checkpoint that names it or a later one of its chain. No release's `prune` deletes any other. */
  async missingHead(
    head: string,
    checkpoints: readonly StoredCheckpoint[],
    { peek }: LogReader,
  ): Promise<string | undefined> {
    const file = parseMetaName(head)
    if (file === undefined || checkpoints.some(({ heads }) => heads.includes(head))) return undefined
    const paths = metaPathsOf(file).map(path => `${this.folder}/${path}`)
    for (const path of paths) if ((await peek(path)) !== undefined) return undefined
    const named = checkpoints.flatMap(({ heads }) => heads.flatMap(name => parseMetaName(name) ?? []))
    return named.some(({ storeId, sequence }) => storeId === file.storeId && sequence > file.sequence)
      ? undefined
      : paths[0]
  }

  async filesOf({ rows, schema, destructions, inexact }: Batch, checkpointTs: Ts): Promise<LogFile[]> {
    assert(schema.bytes === 0, 'the layout of `karst backup` has no file for schema keys')
    const { storeId, codec, random, logKey } = this.#ports
    const path = dataPathOf(storeId, (this.#last?.sequence ?? 0) + 1, toHex(random.bytes(8)))
    const sealed = rows.bytes === 0 ? [] : [await rows.seal(codec, checkpointTs)]
    const fileGroups = sealed.map(({ group }) => ({ ...group, path }))
    const bounds = boundsOf([
      ...fileGroups,
      ...destructions.map(({ ts }) => ({ minTs: ts, maxTs: ts })),
      ...inexact.map(({ fromTs, untilTs }) => ({ minTs: fromTs, maxTs: untilTs })),
    ])
    const bytes = encodeMetadata({
      storeId: BigInt(storeId),
      resolvedTs: checkpointTs,
      fileGroups,
      destructions: destructions.map(({ start, end, ts }) => ({ startKey: start, endKey: end, ts })),
      inexactSpans: inexact.map(({ start, end, ...times }) => ({ startKey: start, endKey: end, ...times })),
      ...bounds,
      ...(logKey && { salt: codec.sha256(logKey) }),
    })
    this.#last = nextMetaFile(this.#last, { storeId, checkpointTs, ...bounds }, bytes, codec)
    return [
      ...sealed.map(file => ({ path: `${this.folder}/${path}`, bytes: file.bytes })),
      { path: `${this.folder}/${metaPathsOf(this.#last)[0]}`, bytes },
    ]
  }

  checkpointPath(storeId: number): string {
    return `${this.folder}/${logFolders.checkpoints}/${storeId}.json`
  }

  registryFiles({ registrySteps = [] }: LogTask): LogFile[] {
    return registrySteps.map(text => {
      const step = JSON.parse(text) as RegistryStep
      return {
        path: `${this.folder}/${logFolders.registry}/${stepNameOf(step)}`,
        bytes: encodeStep(step, this.#ports.codec),
      }
    })
  }

  checkpointFile({ fromTs, checkpointTs, heads, bases, registryTs }: LogTask): LogFile {
    const { storeId, clusterId, codec } = this.#ports
    return {
      path: this.checkpointPath(storeId),
      bytes: encodeCheckpoint({ clusterId: String(clusterId), fromTs, checkpointTs, heads, bases, registryTs }, codec),
    }
  }

  readCheckpoint(bytes: Uint8Array): StoredCheckpoint | undefined {
    try {
      return decodeCheckpoint(bytes, this.#ports.codec)
    } catch (error) {
      if (error instanceof LogFormatError) return undefined
      throw error
    }
  }

  readonly isCheckpointDue = isCheckpointDue

  numberedPath(number: number): string {
    return `${this.folder}/${numberedPath(number)}`
  }

  numberedFile(fromTs: Ts, publication: LogPublication): LogFile {
    const { clusterId, codec } = this.#ports
    const bytes = encodeCheckpoint({ ...publication, clusterId: String(clusterId), fromTs }, codec)
    return { path: this.numberedPath(publication.number), bytes }
  }

  get noticeFile(): LogFile {
    return { path: `${this.folder}/${logFolders.checkpoints}/${noticeName}`, bytes: encodeNotice(this.#ports.codec) }
  }
}
