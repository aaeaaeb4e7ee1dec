/** NODE.json: what a node has decided once and must find again. Every data directory has a copy. */
import * as v from 'valibot'
import { count, parseJsonAs, recordOf, type JsonOf } from '../common/encoding/json-shape.js'
import { refuseNewerIdentity } from '../runtime/files/data-version.js'
import { StartupError } from '../runtime/process/startup-error.js'

export const recordFile = 'NODE.json'

/** A store's listen addresses. '': off, or for `standardGrpc` the store's default. */
const listeners = v.object({ address: v.string(), status: v.string(), grpc: v.string(), standardGrpc: v.string() })
export type Listeners = JsonOf<typeof listeners>

export const slotPattern = /^slot-\d+$/

/**
 *   active ─► draining ─► released ─► (deleted, and dropped from the record)
 *      ▲         ▲▼
 *      └──── returning
 *
 * `returning`: the count was raised again, and PD may still have the store offline. `released`: PD needs nothing from its folder.
 */
const storeStates = ['active', 'draining', 'returning', 'released'] as const

const storeRecord = v.object({
  /** The store's number, which is unique within the node and never reused. It is not the store's id. */
  number: count,
  /** The id of the data directory. */
  disk: v.string(),
  /**
   * The store's folder, relative to the data directory. It is `.` for a store that was adopted in place. It is checked strictly, because
   * the node deletes it after a drain.
   */
  folder: v.union([v.literal('.'), v.pipe(v.string(), v.regex(slotPattern))]),
  /** The store's id; 0 until it has registered. */
  storeId: count,
  state: v.picklist(storeStates),
  listeners,
  /** The labels that an adopted store had. */
  labels: recordOf(v.string()),
})
export type StoreRecord = JsonOf<typeof storeRecord>

const nodeRecord = v.object({
  nodeId: v.string(),
  /** The cluster id; '' until a store has registered. */
  clusterId: v.string(),
  /** The number of the next new store. 1: the node has never had a store. */
  nextNumber: count,
  /** The last path of each data directory by its id, for messages. A directory is recognised by its id, so it may move. */
  disks: recordOf(v.string()),
  /** The labels of all stores, unless the configuration has others. */
  labels: recordOf(v.string()),
  /** The address settings from which the ports were assigned, by configuration key. */
  bases: recordOf(v.string()),
  statusAddress: v.string(),
  stores: v.array(storeRecord),
  /** The default block caches grow with a large host. Absent in a record of 0.5.0 or earlier, whose host may rely on the smaller ones. */
  isDedicated: v.exactOptional(v.boolean()),
})
export type NodeRecord = JsonOf<typeof nodeRecord>

export interface RecordCopy {
  /** The id of the directory that holds this copy. */
  readonly disk: string
  /** The record's revision. After a crash between the writes of two copies, the copy with the higher revision wins. */
  readonly revision: number
  /**
   * Counts the changes since `revision` that were made while a disk was away. They do not raise the revision, so that they cannot
   * overrule a newer copy on that disk.
   */
  readonly amendment: number
  readonly record: NodeRecord
}

/** Positive if `left` is newer. Store numbers are never reused, so a copy that knows more stores is never the older one. */
export const compareCopies = (left: RecordCopy, right: RecordCopy): number =>
  left.record.nextNumber - right.record.nextNumber || left.revision - right.revision || left.amendment - right.amendment

export const noListeners: Listeners = { address: '', status: '', grpc: '', standardGrpc: '' }
/** The name of a store's folder. It avoids `store-N`, which would suggest a store id. */
export const slotName = (number: number): string => `slot-${number}`

export const recordText = ({ disk, revision, amendment, record }: RecordCopy): string =>
  `${JSON.stringify({ format: 1, disk, revision, ...(amendment > 0 && { amendment }), ...record }, undefined, 2)}\n`

const storedCopy = v.object({
  format: v.literal(1),
  disk: v.string(),
  revision: count,
  amendment: v.optional(count),
  ...nodeRecord.entries,
})

/** @throws StartupError('dataDirDamaged' | 'dataDirTooNew') */
export function parseRecord(text: string, path: string): RecordCopy {
  refuseNewerIdentity(text, path)
  const parsed = parseJsonAs(storedCopy, text)
  if (!parsed.ok) {
    throw new StartupError(
      'dataDirDamaged',
      `${path} is damaged: ${parsed.error}. Check its disk, and delete the file. The node then restores it from another data ` +
        'directory, or else adopts the stores that it finds',
    )
  }
  const { format: _format, disk, revision, amendment = 0, ...record } = parsed.value
  return { disk, revision, amendment, record }
}

export const withStore = (record: NodeRecord, number: number, change: Partial<StoreRecord>): NodeRecord => ({
  ...record,
  stores: record.stores.map(store => (store.number === number ? { ...store, ...change } : store)),
})

export const withoutStore = (record: NodeRecord, number: number): NodeRecord => ({
  ...record,
  stores: record.stores.filter(store => store.number !== number),
})
