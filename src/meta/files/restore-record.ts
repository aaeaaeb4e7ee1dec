/** The record of an unfinished restore. `karst backup` writes it (backup/restore-state.ts), and PD reports it as a health problem. */
import { fromHex, fromUtf8 } from '../../common/encoding/bytes.js'
import { isObject, parseJson } from '../../common/encoding/json.js'
import type { ServerError } from '../../common/errors.js'
import { shellWord } from '../../common/shell.js'

/** The key of the restore record in PD's etcd store. An empty value means that there is none. */
export const restoreRecordKey = '/karst/unfinished-restore'

export interface RestoreRecord {
  /** The backup's cluster, timestamp and name. Numbers are decimal. */
  readonly clusterId: string
  readonly ts: string
  readonly name: string
  /** The backup's location, as arguments of `karst backup`, quoted for a shell. */
  readonly location: string
  /** The commit timestamp of the full backup's rows. Each incremental backup takes the next one. */
  readonly firstTs: string
  /** Identifies the command that worked on the restore last. */
  readonly run: string
  /** Set for a restore to a point in time. `ts` is then the point, and `name` is its base backup. */
  readonly point?: PointRecord | undefined
  /** Set if only the keyspace of this name is restored. */
  readonly keyspace?: string | undefined
  /** The target had transactional rows in other keyspaces, whose history goes on. */
  readonly hasNeighbours?: boolean | undefined
  /** Set with `hasNeighbours`: the keyspaces that the restore fills. */
  readonly keyspaceIds?: readonly number[] | undefined
  /** The prefixes of the keys that the restore writes, in hexadecimal. Absent: it may write any key. */
  readonly prefixes?: readonly string[] | undefined
  /** The keys that clients cannot use until the mark is removed. Absent: it closes nothing (../closure.ts). */
  readonly closes?: ClosedRanges | undefined
}

/** Ranges of wire keys, in hexadecimal. */
export type ClosedRanges = readonly (readonly [start: string, end: string])[]

export interface PointRecord {
  /** The timestamp of the GC pause, once the target is ready for the base. */
  readonly pauseTs?: string
  /** Set once the base is restored. The log files whose oldest timestamp is lower have been replayed. */
  readonly nextTs?: string
}

const fields: readonly (keyof RestoreRecord)[] = ['clusterId', 'ts', 'name', 'location', 'firstTs', 'run']

/** @returns undefined if the bytes are not a restore record */
export function parseRestoreRecord(bytes: Uint8Array | undefined): RestoreRecord | undefined {
  if (bytes === undefined) return undefined
  const parsed = parseJson(fromUtf8(bytes))
  const value = parsed.ok && isObject(parsed.value) ? parsed.value : {}
  const isRecord = fields.every(field => typeof value[field] === 'string') && /^\d+$/.test(String(value['firstTs']))
  if (!isRecord) return undefined
  // Without its prefixes, a record only costs a drain of all regions.
  const { prefixes, closes, ...rest } = value
  const isRange = (range: unknown): boolean => arePrefixes(range) && range.length === 2
  return {
    ...rest,
    ...(arePrefixes(prefixes) && { prefixes }),
    ...(Array.isArray(closes) && closes.every(isRange) && { closes }),
  } as unknown as RestoreRecord
}

/** The record in PD's state. */
export const markOf = (state: { readonly etcd: { readonly history: EtcdKeys } }): RestoreRecord | undefined =>
  parseRestoreRecord(state.etcd.history.get(restoreRecordKey)?.value)
type EtcdKeys = Pick<ReadonlyMap<string, { readonly value: Uint8Array }>, 'get'>

const arePrefixes = (list: unknown): list is string[] =>
  Array.isArray(list) && list.every(text => typeof text === 'string' && text !== '' && fromHex(text) !== undefined)

/** The `restoreRun` of the command that has written a record. */
export const runNumberOf = ({ run }: Pick<RestoreRecord, 'run'>): number =>
  1 + Number.parseInt(run.substring(0, 12), 16)

/** Why PD or a store refuses a request with a `restoreRun`. */
export const restoreLost: Extract<ServerError, { kind: 'InvalidArgument' }> = {
  kind: 'InvalidArgument',
  reason: 'another command has the restore, or it has ended',
  code: 'RestoreLost',
}

export const unfinishedRestoreText = ({ name, location, ts, point, keyspace, closes }: RestoreRecord): string =>
  `the restore of backup ${name}${point ? ' and its log' : ''} is unfinished, so the cluster's data may be incomplete. ` +
  'If it is not running, finish it with ' +
  `\`karst backup restore ${location} ${shellWord(name)}${point ? ` --to ${shellWord(ts)}` : ''}` +
  `${keyspace === undefined ? '' : ` --keyspace ${shellWord(keyspace)}`}\`, ` +
  `or delete its rows with \`karst backup abandon ${location}\`` +
  (closes === undefined
    ? ''
    : '. Its keyspaces are closed until then. With --keep-data, `abandon` opens them as they are')
