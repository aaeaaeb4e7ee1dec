/**
 * The pause of GC during a point-in-time restore (docs/design/replay.md). In PD it is a GC barrier without a time limit,
 * under one of two reserved owners. Stores replay a log only while such a barrier exists.
 */
import type { Ts } from '../../common/ids.js'
import { laterTs, tsZero } from '../../common/keys/ts-codec.js'

/** Each tool has its own pause, so that one cannot end the other's. */
export const gcPauseOwners = { br: 'br-restore-point', karst: 'karst-restore-point' } as const
export type GcPauseOwner = (typeof gcPauseOwners)[keyof typeof gcPauseOwners]

/** The barrier of a rebuilt PD. It is no pause, and a restore to a point drops it, because it has to raise the safe point. */
export const rebuildHoldOwner = 'recover-pd'

interface Barrier {
  readonly owner: string
  readonly ts: Ts
}

const owners: readonly string[] = Object.values(gcPauseOwners)
const unlimitedMs = 100 * 365 * 24 * 3_600_000

export const isGcPause = ({ owner }: Barrier): boolean => owners.includes(owner)

/** The timestamp of the latest pause; 0 if GC is not paused. */
export const gcPauseTsOf = (barriers: readonly Barrier[]): Ts =>
  barriers.filter(isGcPause).reduce((latest, { ts }) => laterTs(latest, ts), tsZero)

/** The barrier that starts a pause. @param ts  a new timestamp, so that each pause has a later one than those before it */
export const gcPauseBarrier = (
  owner: GcPauseOwner,
  ts: Ts,
): Barrier & { readonly ttlMs: number; readonly reason: string } => ({
  owner,
  ts,
  ttlMs: unlimitedMs,
  reason: 'GC is paused for a point-in-time restore',
})

export const notPausedReason =
  'GC is not paused, so deleted rows could come back during a point-in-time restore. Check that nobody has ended the ' +
  "pause, and that BR can set gc.ratio-threshold on the stores' status ports"

export const pauseEndedReason =
  'this restore cannot be resumed: its GC pause was ended meanwhile, so deleted rows could come back. Restore into a ' +
  "new cluster, or drop the restored databases and BR's checkpoint databases and start again"

export function gcPauseText(owner: string): string {
  const [cause, afterwards] =
    owner === gcPauseOwners.br
      ? ['`br restore point` (gc.ratio-threshold is negative)', 'that restore has to start again, in an empty cluster']
      : ['`karst backup restore --to`', 'that restore starts again from its beginning']
  return (
    `GC is paused by ${cause}, until the restore has finished. To give the restore up, run: ` +
    `karst ctl gc drop ${owner}. After that, ${afterwards}`
  )
}
