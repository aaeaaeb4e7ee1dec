/** Ends the writes of restores that the stores have admitted and not yet applied (docs/design/ingest.md#late-requests). */
import { outcomeError } from '../client/raw-scan.js'
import { compareBytes, emptyBytes } from '../common/encoding/bytes.js'
import { isBeforeEnd, type KeyRange } from '../common/keys/key-range.js'
import { attemptMs, type ClusterLink } from './cluster-link.js'
import { inLanes } from './log/log-folder.js'

const lanes = 32

/**
 * Call it once PD refuses those writes' command. It needs a majority of each region's replicas, and no particular store.
 * @param ranges  default: all keys
 * @throws KarstError, PdUnavailableError
 */
export async function drainRestores(
  link: ClusterLink,
  ranges: readonly KeyRange[] = [{ start: emptyBytes, end: emptyBytes }],
): Promise<void> {
  for (const range of ranges) {
    // PD's regions only divide the work. The parts cover the range even if they are out of date.
    let from = range.start
    for await (const page of link.regionPages(range)) {
      const parts: KeyRange[] = []
      for (const { startKey } of page) {
        if (compareBytes(startKey, from) <= 0) continue
        parts.push({ start: from, end: startKey })
        from = startKey
      }
      await inLanes(parts.values(), lanes, part => drainPart(link, part))
    }
    await drainPart(link, { start: from, end: range.end })
  }
}

async function drainPart({ router, timeoutMs }: ClusterLink, { start, end }: KeyRange): Promise<void> {
  const settings = { kind: 'idempotentWrite', timeoutMs, attemptMs, signal: undefined } as const
  let key = start
  do {
    const outcome = await router.call('DrainRestores', { key, isBefore: false }, context => ({ context }), settings)
    if (outcome.kind !== 'done') throw outcomeError(outcome)
    key = outcome.route.region.endKey
  } while (key.length > 0 && isBeforeEnd(key, end))
}
