/** Parts of PD's replicated state that other nodes see: GC, and the position in its history. */
import type { Ts } from '../common/ids.js'

/** Whoever needs old versions keeps them: what can be read at `ts` and above stays. */
export interface GcBarrier {
  readonly owner: string
  readonly ts: Ts
  readonly reason: string
  /** It ends by itself after so long, unless it is set again. */
  readonly leftMs: number
  /** Set only for a barrier without a time limit: how long its timestamp has stayed the same. */
  readonly unmovedMs?: number | undefined
}

/** A point in PD's history (pd/core/epoch-history.ts). */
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
  /** Versions that nobody needs who reads at this timestamp or above may go. Never goes back. */
  readonly safePoint: Ts
  /** How long versions can be read at least; 0: PD collects nothing by itself. */
  readonly lifeTimeMs: number
  /** Of PD. */
  readonly now: Ts
  /** The lowest first. */
  readonly barriers: readonly GcBarrier[]
  /** What keeps the safe point from where the life time would have it, in words; '': nothing. */
  readonly heldBy: string
}
