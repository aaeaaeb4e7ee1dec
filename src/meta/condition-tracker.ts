import type { LogFields } from '../common/env.js'
import { byRank, conditionDetailLengthMax, conditionTable, type Condition, type ConditionKind } from './conditions.js'

/** What a detector sees at one poll. */
export interface Sign extends Condition {
  /** The latency or distance that was measured, for a condition with `comparedBy`. */
  readonly ms?: number
  /** Added to the row's `holdMs` and `evictAfterMs`: how much later other stores may notice the same. */
  readonly spreadMs?: number
  /** For the log. */
  readonly fields?: LogFields
}

interface Tracked {
  sign: Sign
  hasBegun: boolean
  /** The polls that have seen the sign without a gap, as a time. */
  forMs: number
  /** The time since it was last seen. */
  goneMs: number
}

/**
 * Turns the signs of detectors into conditions. It holds all their delays and hysteresis, so that a detector needs no memory.
 * Time is counted in polls, not by the clock, so that a pause of the process neither begins nor ends a condition.
 */
export class ConditionTracker {
  readonly #tracked = new Map<ConditionKind, Tracked>()

  /**
   * @param signs  at most one of each kind
   * @returns the conditions that have begun or ended with this poll, each with its last sign
   */
  poll(signs: readonly Sign[], pollMs: number): { readonly begun: readonly Sign[]; readonly ended: readonly Sign[] } {
    const before = this.active
    for (const one of this.#tracked.values()) one.goneMs += pollMs
    for (const sign of signs) {
      const known = this.#tracked.get(sign.kind)
      const forMs = (known?.goneMs === pollMs ? known.forMs : 0) + pollMs
      const hasBegun = known?.hasBegun === true || forMs > (conditionTable[sign.kind].afterMs ?? 0)
      this.#tracked.set(sign.kind, { sign, hasBegun, forMs, goneMs: 0 })
    }
    for (const [kind, { sign, hasBegun, goneMs }] of this.#tracked) {
      const holdMs = hasBegun ? (conditionTable[kind].holdMs ?? 0) + (sign.spreadMs ?? 0) : 0
      if (goneMs > 0 && goneMs >= holdMs) this.#tracked.delete(kind)
    }
    const without = (all: readonly Sign[], others: readonly Sign[]): Sign[] =>
      all.filter(({ kind }) => others.every(other => other.kind !== kind))
    const after = this.active
    return { begun: without(after, before), ended: without(before, after) }
  }

  /** The last sign of each present condition, worst first. */
  get active(): readonly Sign[] {
    return [...this.#tracked.values()]
      .filter(({ hasBegun }) => hasBegun)
      .map(({ sign }) => sign)
      .sort(byRank)
  }

  /** The conditions for PD. */
  get reported(): readonly Condition[] {
    return this.active
      .filter(({ kind }) => conditionTable[kind].isLocal !== true)
      .map(({ kind, detail }) => ({ kind, detail: detail.slice(0, conditionDetailLengthMax) }))
  }

  /** The signs that were seen at the last poll, and have lasted long enough to move leaders. */
  get evicting(): readonly Sign[] {
    return [...this.#tracked.values()]
      .filter(({ sign, forMs, goneMs }) => {
        const { signal, afterMs = 0, evictAfterMs = 0 } = conditionTable[sign.kind]
        return signal !== undefined && goneMs === 0 && forMs > afterMs + evictAfterMs + (sign.spreadMs ?? 0)
      })
      .map(({ sign }) => sign)
  }
}
