/** Keeps a serializable transaction from committing after a row that it has read has expired (docs/design/expiry.md). */
import { composeTs, physicalOf, type Ts } from '../../common/ids.js'
import { ExpiredReadError } from './errors.js'
import type { ReadSet } from './read-set.js'
import type { Timestamps } from './timestamps.js'

/** Clients may round PD's lead differently, so a commit must be this much earlier than the expiry. */
const marginMs = 5

export interface CommitBound {
  /** Every timestamp up to this one passes `check`, because none is earlier than its time of day. Stores may commit up to it. */
  readonly safeTs: Ts
  /** @throws ExpiredReadError */
  check(commitTs: Ts): void
}

export function commitBoundOf(readSet: ReadSet | undefined, timestamps: Timestamps): CommitBound | undefined {
  if (readSet?.expiry === undefined) return undefined
  const { atMs, table } = readSet.expiry
  // A Date can be later than any timestamp.
  const lastMs = Math.min(atMs - marginMs, 2 ** 44)
  return {
    safeTs: composeTs(lastMs, 0),
    check: commitTs => {
      const { wallTimeMs = 0, calls } = timestamps.readsAt(commitTs)
      // Delayed heartbeats can set the cluster's time back, after a reader has found the row expired. So this machine's clock counts too.
      const timeMs = Math.max(wallTimeMs, Math.min(physicalOf(commitTs), calls.env.clock.wallMs()))
      if (timeMs > lastMs) throw new ExpiredReadError(table, timestamps.startTs!, atMs)
    },
  }
}
