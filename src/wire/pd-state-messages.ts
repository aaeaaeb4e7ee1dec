/** Parts of PD's replicated state that other nodes see: GC, and the position in its history. */
import type { Ts } from '../common/ids.js'

/** A GC barrier: it keeps the versions that reads at `ts` or later need. */
export interface GcBarrier {
  readonly owner: string
  readonly ts: Ts
  readonly reason: string
  /** The time until it expires, unless it is set again. */
  readonly leftMs: number
  /** Set only for a barrier without a time limit: how long its timestamp has stayed the same. */
  readonly unmovedMs?: number | undefined
}

/** A point in PD's history (pd/core/regions/epoch-history.ts). */
export interface PdPosition {
  readonly generation: number
  /** The number of a PD leadership, and the random token that it drew. */
  readonly epoch: number
  readonly token: number
  /** The ids and timestamps that PD had reserved. */
  readonly idBound: number
  readonly tsoBoundMs: number
}

export interface GcStatus {
  /** GC may delete versions that no read at this timestamp or later needs. It never goes back. */
  readonly safePoint: Ts
  /** The minimum time for which old versions stay readable. 0: automatic GC is off. */
  readonly lifeTimeMs: number
  /** PD's current timestamp. */
  readonly now: Ts
  /** The barriers, lowest timestamp first. */
  readonly barriers: readonly GcBarrier[]
  /** A description of what holds the safe point back, or '' if nothing does. */
  readonly heldBy: string
  /** How old the safe point was that an external collector requested last. Automatic GC keeps versions for at least that long. */
  readonly requestedAgeMs?: number | undefined
  /** No collector can move the safe point past this now, because the operator has set `gc.life-time` or turned GC off. */
  readonly retainedTs?: Ts | undefined
}
