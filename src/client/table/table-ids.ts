/**
 * Assigns table ids. The catalog's counter alone would repeat them, because `destroyKeys` or a rewind can reset it. So an id is the number
 * of a block of timestamps that PD has issued to one client only.
 *
 * The counter still holds the highest id. That keeps a new id above those of restored tables, whose cluster's timestamps may have been
 * ahead of this one's.
 */
import { fromUtf8 } from '../../common/encoding/bytes.js'
import { Transaction } from '../txn/transaction.js'
import { catalogId, lastTableIdKey } from './keys.js'
import { bytesOf } from './values.js'

/** That gives 64 ids for each millisecond, which keep the tables' documented key prefix until the year 2109. */
const blockTimestamps = 4_096

async function lockLastId(txn: Transaction): Promise<number> {
  const last = await txn.getForUpdate(bytesOf(lastTableIdKey))
  return last === undefined ? catalogId : Number(fromUtf8(last))
}

export async function takeNewId(txn: Transaction): Promise<number> {
  const lastId = await lockLastId(txn)
  const access = Transaction.accessOf(txn)
  const { calls } = await access.reads({})
  // Exactly one of these timestamps is a multiple of their number.
  const block = (await calls.timestamp(access.deadline({}), blockTimestamps)) / BigInt(blockTimestamps)
  const id = Math.max(lastId + 1, catalogId + Number(block))
  txn.put(bytesOf(lastTableIdKey), String(id))
  return id
}

/** Reserves the id of a table whose record is written again. It conflicts with every concurrent creation of a table. */
export async function keepId(txn: Transaction, id: number): Promise<void> {
  txn.put(bytesOf(lastTableIdKey), String(Math.max(await lockLastId(txn), id)))
}
