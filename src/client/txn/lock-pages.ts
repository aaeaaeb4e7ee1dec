/** Lists the locks of a range, for the callers that resolve them before commit records are removed. */
import type { Ts } from '../../common/ids.js'
import type { KeyError, LockInfo } from '../../common/keys/key-error.js'
import { isBeforeEnd } from '../../common/keys/key-range.js'
import { tsZero } from '../../common/keys/ts-codec.js'
import { outcomeError } from '../raw-scan.js'
import type { Deadline, TxnCalls } from './calls.js'
import { lockOf, txnErrorOf } from './errors.js'

const locksPerPage = 256

/** Keys that one worker scans: usually one region. The start moves as the scan advances. */
export interface Piece {
  start: Uint8Array
  readonly end: Uint8Array
}

/** Yields the locks of the transactions that started by `maxTs`, page by page. A page may be empty, or repeat locks. */
export async function* lockPages(
  calls: TxnCalls,
  piece: Piece,
  maxTs: Ts,
  deadline: Deadline,
): AsyncGenerator<readonly LockInfo[], void> {
  for (const backoff = calls.backoff(); ;) {
    const { start, end } = piece
    const outcome = await calls.router.call(
      'KvScanLock',
      { key: start, isBefore: false },
      context => ({ context, start, end, maxTs, locksMax: locksPerPage }),
      calls.settings('read', deadline),
    )
    if (outcome.kind !== 'done') throw outcomeError(outcome)
    const [inFlight] = outcome.value.errors.map(inMemory)
    const next = outcome.value.resume ?? outcome.route.region.endKey
    yield outcome.value.locks
    // The page is incomplete while a commit at or below maxTs is in flight. No new one can start, so a retry soon succeeds.
    if (inFlight !== undefined) {
      const obstacle = `transaction ${inFlight.lockVersion} is still being written`
      await calls.pause(backoff.nextMs('lock'), deadline, obstacle)
    } else if (next.length > 0 && isBeforeEnd(next, end)) piece.start = next
    else return
  }
}

/** The in-memory lock of a commit in flight. @throws any other error */
function inMemory(error: KeyError): LockInfo {
  const lock = lockOf(error)
  if (lock === undefined) throw txnErrorOf(error, tsZero)
  return lock
}
