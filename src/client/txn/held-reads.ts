/**
 * The commit of a serializable transaction that holds locks and writes nothing.
 *
 * The values that came with its locks may be newer than its snapshot, so its reads need a common place in the serial order. That is a new
 * timestamp, at which they are checked. Committing the locks would do too, but their records would make other writers conflict.
 */
import type { Ts } from '../../common/ids.js'
import { laterTs } from '../../common/keys/ts-codec.js'
import type { Committing } from './commit-plan.js'
import { readCheck } from './read-check.js'
import type { ReadSet } from './read-set.js'
import type { TxnContext } from './snapshot.js'

/**
 * The caller must confirm the locks afterwards.
 * @returns the commit timestamp
 * @throws StaleReadError
 */
export async function checkHeldReads(
  context: TxnContext,
  readSet: ReadSet,
  { buffer, timestamps, attempt, deadline }: Pick<Committing, 'buffer' | 'timestamps' | 'attempt' | 'deadline'>,
): Promise<Ts> {
  const startTs = timestamps.startTs!
  const readTs = timestamps.readTs ?? startTs
  const reads = readSet.unprotected(buffer, readTs)
  attempt.checked = reads.keys.filter(key => !readSet.isShared(key))
  const held = buffer.all()
  const lockedTs = laterTs(buffer.latestLockTs(), readTs)
  const now = await timestamps.latest(deadline, lockedTs)
  await Promise.all([
    readCheck(context, { ...reads, startTs, readTs })(now, deadline),
    // This raises the leaders' `max_ts`, so that the next writer of a locked key commits above the timestamp.
    readCheck(context, { keys: held.map(({ key }) => key), ranges: [], startTs, readTs: lockedTs })(now, deadline),
  ])
  return now.ts
}
