/** When a row has expired, and when it may be deleted. docs/design/expiry.md has the reasons. */
import { clockToleranceMs } from '../../meta/expiry-queue.js'
import type { ReadOptions } from '../raw-client.js'
import { isSnapshotRead } from '../txn/get-options.js'
import type { ReadAccess } from '../txn/snapshot-reads.js'
import type { TxnReadOptions } from '../txn/txn-options.js'
import { InvalidArgumentError } from '../errors.js'
import type { Schema } from './schema.js'
import type { StoredRow } from './stored-row.js'
import { describe } from './values.js'

export interface ExpiredOption {
  /** Also return rows that have expired and are not deleted yet, as after a restore. Default false. */
  readonly withExpired?: boolean
}

/** @throws InvalidArgumentError */
export function wantsExpired({ withExpired = false }: ExpiredOption = {}): boolean {
  if (typeof withExpired === 'boolean') return withExpired
  throw new InvalidArgumentError(`withExpired must be true or false, not ${describe(withExpired)}`)
}

/** @returns Infinity if the row never expires */
export const expiryOf = ({ expiresAt }: Schema, row: Pick<StoredRow, 'get'>): number =>
  (expiresAt && (row.get(expiresAt) as number | null)) ?? Infinity

/** The one rule of expiry. Queries send its negation to the stores. */
export const isDue = (expiryMs: number, timeMs: number): boolean => expiryMs <= timeMs

/** The time by which a reader finds the table's rows due. */
export const timeOfDay = async (schema: Schema, access: ReadAccess, options: ReadOptions = {}): Promise<number> =>
  schema.expiresAt === undefined ? -Infinity : await (await access.reads(options)).timeOfDay(access.deadline(options))

/** Whether a reader sees the row. A serializable transaction that does must then commit before the row is due. */
export async function isLive(
  schema: Schema,
  row: StoredRow,
  access: ReadAccess,
  options: TxnReadOptions = {},
): Promise<boolean> {
  const expiryMs = expiryOf(schema, row)
  if (expiryMs === Infinity) return true
  if (isDue(expiryMs, await timeOfDay(schema, access, options))) return false
  if (!isSnapshotRead(options)) access.readSet?.expiresAt(expiryMs, schema.name)
  return true
}

/**
 * Whether a writer may delete the row to take its place: it is due at the snapshot, and by this machine's clock too. A clock that is
 * only a little behind is waited for, so that a row which reads do not find does not count as a duplicate.
 */
export async function isReplaceable(
  schema: Schema,
  row: StoredRow,
  access: ReadAccess,
  options: ReadOptions = {},
): Promise<boolean> {
  if (await isLive(schema, row, access, options)) return false
  const { calls } = await access.reads(options)
  const expiryMs = expiryOf(schema, row)
  for (;;) {
    const ownMs = calls.env.clock.wallMs()
    if (isDue(expiryMs, ownMs)) return true
    if (!isDue(expiryMs, ownMs + clockToleranceMs)) return false
    await calls.pause(expiryMs - ownMs, access.deadline(options), "this machine's clock is behind the cluster's")
  }
}
