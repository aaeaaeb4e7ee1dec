/**
 * Keeps a watch from resuming inside an initial state, whose remaining keys it would skip.
 *
 * A change of the initial state looks like any other, and a program may have saved only its key and timestamp. But that timestamp is the
 * watch's start, at which nothing was committed, so the key's version shows which kind of change it was.
 */
import { compareBytes, concatBytes } from '../../common/encoding/bytes.js'
import { ts as toTs } from '../../common/ids.js'
import type { KeyRange } from '../../common/keys/key-range.js'
import { timeoutMsMax } from '../arguments.js'
import { InvalidArgumentError } from '../errors.js'
import { valueOnly } from './get-options.js'
import { toTxnKey } from './keys.js'
import type { TxnContext } from './snapshot.js'
import { pageRange, SnapshotReads } from './snapshot-reads.js'
import type { Position } from './watch-position.js'

/**
 * An async or one-phase commit takes a timestamp just above one that PD has issued. So an initial state is read at the last of this many
 * consecutive timestamps.
 */
export const stateTimestamps = 16

/** @param range  wire keys @throws InvalidArgumentError if `change` belongs to an initial state, and is not its last */
export async function checkResumable(
  { calls, resolver, keyspace }: TxnContext,
  range: KeyRange,
  change: Position,
  signal: AbortSignal,
): Promise<void> {
  const key = toTxnKey(keyspace, change.key!)
  const rest = { start: concatBytes(key, Uint8Array.of(0)), end: range.end }
  if (compareBytes(key, range.start) < 0 || compareBytes(rest.start, rest.end) >= 0) return
  const reads = new SnapshotReads(calls, resolver, toTs(change.commitTs))
  // Like the watch itself, these reads wait through an outage.
  const deadline = calls.deadline(timeoutMsMax, signal)
  const found = await reads.get(key, deadline, { ...valueOnly, withCommitTs: true })
  if (found.value === undefined || found.commitTs === change.commitTs) return
  for await (const rows of reads.pages(pageRange(rest, false, true, 1), () => deadline)) {
    if (rows.length === 0) continue
    throw new InvalidArgumentError(
      "from is a change of a watch's initial state, and the rest of that state would be skipped: start again with withState",
    )
  }
}
