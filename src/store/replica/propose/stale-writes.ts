import type { ServerError } from '../../../common/errors.js'
import type { Region } from '../../../common/cluster/region.js'
import { err } from '../../../common/result.js'
import type { QueuedWrite, WriteLedger } from './write-ledger.js'
import { isOvertaken } from './proposal-tracker.js'

type Leader = Parameters<typeof isOvertaken>[0] & { readonly region: Region | undefined }

/** Fails writes that were not proposed. @param callbacks  the callbacks that run at the end of the turn */
export function failWrites(
  writes: readonly QueuedWrite[],
  error: ServerError,
  ledger: WriteLedger,
  callbacks: (() => void)[],
): void {
  for (const write of writes)
    callbacks.push(() => {
      ledger.end(write, err(error))
    })
}

/** Fails the writes that were decided on an outdated view of the region. @returns the others, in the same array */
// Hot path: measure changes with bench put.
export function withoutStale(
  leader: Leader,
  writes: QueuedWrite[],
  ledger: WriteLedger,
  callbacks: (() => void)[],
): QueuedWrite[] {
  const region = leader.region!
  let kept = 0
  for (let at = 0; at < writes.length; at++) {
    const write = writes[at]!
    const isStale = isOvertaken(leader, write.options)
    if (write.version === region.epoch.version && !isStale) writes[kept++] = write
    else
      failWrites(
        [write],
        isStale ? { kind: 'StaleCommand' } : { kind: 'EpochNotMatch', currentRegions: [region] },
        ledger,
        callbacks,
      )
  }
  if (kept < writes.length) writes.length = kept
  return writes
}
