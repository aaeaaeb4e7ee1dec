/** The checks of a commit that holds pessimistic locks, which may be newer than its snapshot. */
import type { Ts } from '../../common/ids.js'
import { laterTs } from '../../common/keys/ts-codec.js'
import { keyText } from '../errors.js'
import { commitBoundOf } from './commit-bound.js'
import type { Committing } from './commit-plan.js'
import { StaleReadError, TxnLostError, WriteConflictError } from './errors.js'
import type { PlainReads } from './plain-reads.js'
import { readCheck } from './read-check.js'
import type { ReadSet } from './read-set.js'
import type { TxnContext } from './snapshot.js'

type Holding = Pick<Committing, 'buffer' | 'timestamps' | 'attempt' | 'deadline'>

/**
 * Checks that no write hides a change (plain-reads.ts). The keys are locked, so the result holds until the commit.
 * @throws WriteConflictError
 */
export async function checkDerivedWrites(
  context: TxnContext,
  reads: PlainReads | undefined,
  { buffer, timestamps, deadline }: Omit<Holding, 'attempt'>,
): Promise<void> {
  const { startTs, readTs } = timestamps
  if (reads === undefined || startTs === undefined || readTs === undefined) return
  const keys = reads.unprotected(buffer, readTs)
  if (keys.length === 0) return
  const now = await timestamps.latest(deadline, buffer.latestLockTs())
  try {
    await readCheck(context, { keys, ranges: [], startTs, readTs })(now, deadline)
  } catch (error) {
    // A StaleReadError advises a snapshot read, which would not help here.
    throw error instanceof StaleReadError
      ? new WriteConflictError(error.key, startTs, error.conflictCommitTs, error.isBulkWrite)
      : error
  }
}

/**
 * Gives the reads of a serializable transaction without writes one place in the serial order: a new timestamp, at which they are checked.
 * Committing its locks would do too, but their records would make other writers conflict. The caller must confirm the locks afterwards.
 * @returns the commit timestamp
 * @throws StaleReadError, TxnLostError
 */
export async function checkHeldReads(
  context: TxnContext,
  readSet: ReadSet,
  { buffer, timestamps, attempt, deadline }: Holding,
): Promise<Ts> {
  const startTs = timestamps.startTs!
  const readTs = timestamps.readTs ?? startTs
  const reads = readSet.unprotected(buffer, readTs)
  attempt.checked = reads.keys.filter(key => !readSet.isShared(key))
  const held = buffer.all()
  const lockedTs = laterTs(buffer.latestLockTs(), readTs)
  const now = await timestamps.latest(deadline, lockedTs)
  commitBoundOf(readSet, timestamps)?.check(now.ts)
  await Promise.all([
    readCheck(context, { ...reads, startTs, readTs })(now, deadline),
    // This raises the leaders' `max_ts`, so that the next writer of a locked key commits above the timestamp.
    readCheck(context, { keys: held.map(({ key }) => key), ranges: [], startTs, readTs: lockedTs })(
      now,
      deadline,
    ).catch((error: unknown) => {
      // Another transaction can change a locked key only after the lock is lost.
      if (!(error instanceof StaleReadError) || error.isBulkWrite) throw error
      throw new TxnLostError(startTs, `the lock on ${keyText(error.key)} was lost`)
    }),
  ])
  return now.ts
}
