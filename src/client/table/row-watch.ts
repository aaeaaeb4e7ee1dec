/** A table's changes as typed rows: an ordinary watch of the rows' keys, with a decoder. */
import { checkOptions, timeoutMsMax } from '../arguments.js'
import type { KarstClient } from '../client.js'
import { InvalidArgumentError } from '../errors.js'
import { Snapshot } from '../txn/snapshot.js'
import { Watch, type WatchOptions } from '../txn/watch.js'
import type { Change } from '../txn/watch-feed.js'
import { TableDroppedError } from './errors.js'
import { catalogKey } from './keys.js'
import { namedValues, StoredRow } from './stored-row.js'
import { decodeTable } from './stored-table.js'
import { bytesOf, describe, latin1Of } from './values.js'
import type { TableVersions } from './versions.js'

export interface TableWatchOptions extends Pick<WatchOptions, 'withState' | 'withOldValues' | 'onProgress' | 'signal'> {
  /** Start after the `position` of an earlier watch of this table, or after a timestamp. Default: now. */
  readonly from?: string | bigint
}

/** An insert, an update or a delete of one row. */
export interface TableChange<Row, Key extends keyof Row = keyof Row> {
  readonly key: Pick<Row, Key>
  /** Undefined if the row was deleted. */
  readonly row: Row | undefined
  /** Only with the option `withOldValues`: the row before this change, or undefined if there was none. */
  readonly oldRow?: Row | undefined
  /** The commit timestamp, which all changes of one transaction share. */
  readonly commitTs: bigint
}

export function watchRows<Row, Key extends keyof Row>(
  client: KarstClient,
  versions: TableVersions,
  options: TableWatchOptions,
): Watch<TableChange<Row, Key>> {
  checkOptions(options)
  if (!['undefined', 'string', 'bigint'].includes(typeof options.from))
    throw new InvalidArgumentError(`from must be a watch's position or a timestamp, not ${describe(options.from)}`)
  const { name, id, columns, primaryKey, rows } = versions.opened
  const rowOf = (value: Uint8Array | undefined): Row | undefined =>
    value && (namedValues(columns, StoredRow.decode(value).get) as Row)
  const decode = (change: Change): TableChange<Row, Key> => {
    const key = latin1Of(change.key)
    // `dropTable` deletes this key before the rows.
    if (key === rows.prefix) throw new TableDroppedError(name)
    return {
      key: namedValues(primaryKey, rows.cellsOf(key)) as Pick<Row, Key>,
      row: rowOf(change.value),
      ...(options.withOldValues === true && { oldRow: rowOf(change.oldValue) }),
      commitTs: change.commitTs,
    }
  }
  const checkStart = async (ts: bigint, signal: AbortSignal): Promise<void> => {
    const snapshot = client.snapshot(ts)
    // Like the watch itself, these reads wait through an outage.
    const patient = { signal, timeoutMs: timeoutMsMax }
    await versions.forReads(Snapshot.accessOf(snapshot), patient)
    // A consumer that resumes from an earlier table of this name has rows for which no delete would ever arrive.
    const record = options.from === undefined ? undefined : await snapshot.get(bytesOf(catalogKey(name)), patient)
    if (record !== undefined && decodeTable(name, record).id !== id)
      throw new TableDroppedError(name, 'was dropped and created again after this position: start again with withState')
  }
  const watch = client.watch({ ...options, prefix: bytesOf(rows.prefix) })
  return Watch.decoding(watch, decode, checkStart)
}
