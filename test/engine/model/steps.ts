/**
 * The steps of the engine's model test, as plain data. Every subsequence of a plan is a valid plan, which is what makes shrinking simple: a
 * step has its own timestamp, and does nothing if what it needs is missing.
 */
import { type Ts, composeTs } from '../../../src/common/ids.js'
import { encodeBytes } from '../../../src/common/encoding/memcomparable.js'
import { seededRandom } from '../../raft/random.js'

export const regionCount = 3
export const keysPerRegion = 8

export type StoreId = 0 | 1

/** A change of one key: a value of this many bytes, a Delete record, or a Lock record. */
export type Change = number | 'delete' | 'lock'
/** Changes by the key's number in its region. */
export type Changes<Kind = Change> = Readonly<Record<number, Kind>>

/** Which files of a backup one ingest takes. `br restore txn` ingests the long values and the commit records separately. */
export type BackupPart = 'both' | 'values' | 'records'

interface OnReplica {
  readonly store: StoreId
  readonly region: number
}

/** Steps that add entries to a region's log. `store` leads, and first applies the whole log. If it has no replica, the other store leads. */
export type Proposal = OnReplica &
  (
    | { readonly op: 'commit' | 'rollback'; readonly ts: number; readonly keys: Changes }
    | { readonly op: 'deleteRange'; readonly from: number; readonly to: number }
    | {
        readonly op: 'import'
        readonly ts: number
        readonly keys: Changes<number | 'delete'>
        readonly mayUndelete: boolean
      }
    | { readonly op: 'restore'; readonly backup: number; readonly part: BackupPart; readonly mayUndelete: boolean }
  )

export type Step =
  | Proposal
  /** Exports the region at `ts`, and keeps the files under the number `id`. If `since` is not 0, only later changes are exported. */
  | (OnReplica & { readonly op: 'backup'; readonly id: number; readonly ts: number; readonly since: number })
  /** With `crash`, the store stops after the next ingest has added its rows, before it writes the applied index. */
  | (OnReplica & { readonly op: 'apply'; readonly entries: number; readonly crash: boolean })
  | (OnReplica & { readonly op: 'leave' })
  /** Drops the files of a range that has no replica. With `crash`, the store stops before it deletes the range again. */
  | (OnReplica & { readonly op: 'dropFiles'; readonly crash: boolean })
  /** Installs a snapshot of the other store's replica. */
  | (OnReplica & { readonly op: 'install' })
  | { readonly op: 'safePoint'; readonly store: StoreId; readonly ts: number }
  /** Starts the version collector, and fires up to `timers` of its timers. It keeps its state for the next such step. */
  | { readonly op: 'collect'; readonly store: StoreId; readonly timers: number }
  /** Compacts the keys [from, to), numbered across regions. Unless `waits` is set, the next steps run during the compaction. */
  | {
      readonly op: 'compact'
      readonly store: StoreId
      readonly cf: 'write' | 'default'
      readonly from: number
      readonly to: number
      readonly waits: boolean
    }
  /** Flushes, and starts the engine's background pass that purges the files under range tombstones. */
  | { readonly op: 'flush'; readonly store: StoreId }
  | { readonly op: 'crash'; readonly store: StoreId }
  /** Compares reads with the model. `seed` chooses their timestamps, ranges and page sizes. */
  | (OnReplica & { readonly op: 'read'; readonly seed: number })

export interface EngineShape {
  readonly scale: number
  readonly memtableBytes: number
  /** Its files are encrypted. After each flush step it changes its key, and rewrites them. */
  readonly isEncrypted?: boolean
  /** Its block cache holds next to nothing, so that almost every read reaches the table files. */
  readonly isUncached?: boolean
}

export interface Plan {
  readonly engines: readonly [EngineShape, EngineShape]
  readonly steps: readonly Step[]
  /** The seed of the engines' and the scans' knobs. Absent: the usual values. */
  readonly knobs?: number
}

const withShape = ({ engines: [first, second], ...rest }: Plan, shape: Partial<EngineShape>): Plan => ({
  engines: [
    { ...first, ...shape },
    { ...second, ...shape },
  ],
  ...rest,
})

export const encryptedPlan = (plan: Plan): Plan => withShape(plan, { isEncrypted: true })
export const uncachedPlan = (plan: Plan): Plan => withShape(plan, { isUncached: true })

/** Steps count time in milliseconds, so that the engine's estimates of garbage, which ignore the logical part, tell them apart. */
export const tsOf = (ms: number): Ts => composeTs(ms, 0)

/** The user key with this number in the region. Number `keysPerRegion` is the next region's first key. */
export const keyOf = (region: number, key: number): Uint8Array =>
  Buffer.from(`t${String(region * keysPerRegion + key).padStart(2, '0')}`)

export const rangeOf = (region: number, from = 0, to = keysPerRegion): { start: Uint8Array; end: Uint8Array } => ({
  start: encodeBytes(keyOf(region, from)),
  end: encodeBytes(keyOf(region, to)),
})

export const valueBytesMax = 70_000
/** Values do not compress, so that their sizes decide the sizes of files. */
const noise = seededRandom(1).bytes(2 * valueBytesMax)

/** A value that starts with the timestamp of its step, for failure messages. */
export function valueOf(ms: number, key: number, bytes: number): Uint8Array {
  const at = (ms * 131 + key * 8_191) % valueBytesMax
  const value = Buffer.from(noise.subarray(at, at + bytes))
  value.write(`${ms}:`)
  return value
}

export const entriesOf = <Kind>(changes: Changes<Kind>): [key: number, change: Kind][] =>
  Object.entries(changes).map(([key, change]) => [Number(key), change])
