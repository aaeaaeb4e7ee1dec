/** NODE.json: what a node has decided once and must find again. Every data directory has a copy. */
import { isObject, parseJson } from '../common/encoding/json.js'
import type { Labels } from '../meta/labels.js'
import { refuseNewerIdentity } from '../runtime/files/data-version.js'
import { StartupError } from '../runtime/process/startup-error.js'

export const recordFile = 'NODE.json'

/** A store's listen addresses. '': off, or for `standardGrpc` the store's default. */
export interface Listeners {
  readonly address: string
  readonly status: string
  readonly grpc: string
  readonly standardGrpc: string
}

/**
 *   active ─► draining ─► released ─► (deleted, and dropped from the record)
 *      ▲         ▲▼
 *      └──── returning
 *
 * `returning`: the count was raised again, and PD may still have the store offline. `released`: PD needs nothing from its folder.
 */
const storeStates = ['active', 'draining', 'returning', 'released'] as const

export interface StoreRecord {
  /** The store's number, which is unique within the node and never reused. It is not the store's id. */
  readonly number: number
  /** The id of the data directory. */
  readonly disk: string
  /** The store's folder, relative to the data directory. It is `.` for a store that was adopted in place. */
  readonly folder: string
  /** The store's id; 0 until it has registered. */
  readonly storeId: number
  readonly state: (typeof storeStates)[number]
  readonly listeners: Listeners
  /** The labels that an adopted store had. */
  readonly labels: Labels
}

export interface NodeRecord {
  readonly nodeId: string
  /** The cluster id; '' until a store has registered. */
  readonly clusterId: string
  /** The number of the next new store. 1: the node has never had a store. */
  readonly nextNumber: number
  /** The last path of each data directory by its id, for messages. A directory is recognised by its id, so it may move. */
  readonly disks: Readonly<Record<string, string>>
  /** The labels of all stores, unless the configuration has others. */
  readonly labels: Labels
  /** The address settings from which the ports were assigned, by configuration key. */
  readonly bases: Readonly<Record<string, string>>
  readonly statusAddress: string
  readonly stores: readonly StoreRecord[]
  /** The default block caches grow with a large host. Absent in a record of 0.5.0 or earlier, whose host may rely on the smaller ones. */
  readonly isDedicated?: boolean
}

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
export const slotPattern = /^slot-\d+$/

export const recordText = ({ disk, revision, amendment, record }: RecordCopy): string =>
  `${JSON.stringify({ format: 1, disk, revision, ...(amendment > 0 && { amendment }), ...record }, undefined, 2)}\n`

const isTexts = (value: unknown): boolean =>
  isObject(value) && Object.values(value).every(one => typeof one === 'string')
const isCount = (value: unknown): boolean => Number.isSafeInteger(value) && (value as number) >= 0

/** The folder is checked strictly, because the node deletes it after a drain. */
function isStore(value: unknown): boolean {
  if (!isObject(value)) return false
  const { number, disk, folder, storeId, state, listeners, labels } = value
  return (
    isCount(number) &&
    isCount(storeId) &&
    typeof disk === 'string' &&
    storeStates.some(one => one === state) &&
    isTexts(labels) &&
    typeof folder === 'string' &&
    (folder === '.' || slotPattern.test(folder)) &&
    isObject(listeners) &&
    Object.keys(noListeners).every(name => typeof listeners[name] === 'string')
  )
}

/** @throws StartupError('dataDirDamaged' | 'dataDirTooNew') */
export function parseRecord(text: string, path: string): RecordCopy {
  refuseNewerIdentity(text, path)
  const parsed = parseJson(text)
  const {
    format,
    disk,
    revision,
    amendment = 0,
    ...record
  } = parsed.ok && isObject(parsed.value) ? parsed.value : ({} as Record<string, unknown>)
  const { nodeId, clusterId, nextNumber, disks, labels, bases, statusAddress, stores } = record
  const isValid =
    format === 1 &&
    [disk, nodeId, clusterId, statusAddress].every(one => typeof one === 'string') &&
    [revision, amendment, nextNumber].every(isCount) &&
    [disks, labels, bases].every(isTexts) &&
    Array.isArray(stores) &&
    stores.every(isStore)
  if (isValid)
    return {
      disk: disk as string,
      revision: revision as number,
      amendment: amendment as number,
      record: record as unknown as NodeRecord,
    }
  throw new StartupError(
    'dataDirDamaged',
    `${path} is damaged. Check its disk, and delete the file. The node then restores it from another data ` +
      'directory, or else adopts the stores that it finds',
  )
}

export const withStore = (record: NodeRecord, number: number, change: Partial<StoreRecord>): NodeRecord => ({
  ...record,
  stores: record.stores.map(store => (store.number === number ? { ...store, ...change } : store)),
})

export const withoutStore = (record: NodeRecord, number: number): NodeRecord => ({
  ...record,
  stores: record.stores.filter(store => store.number !== number),
})
