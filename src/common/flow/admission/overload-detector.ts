import { assert } from '../../assert.js'
import type { BacklogCounts } from '../waiting-request.js'
import { admissionLimits } from './limits.js'
import type { Ticket } from './ticket.js'

const { badPeriodsMin, calmPeriodsMin, relapse, growthFactor, longQueue } = admissionLimits

/** What has happened to a share's requests in one period. */
class Period {
  arrived = 0
  /** The arrivals whose connection reports the requests behind them. */
  reporting = 0
  ran = 0
  /** Those that have waited too long, and those refused for another reason. */
  lost = 0
  refused = 0
  /** Further demand that is not in the queue. See `BacklogCounts`. */
  outside = 0
  hasHeld = false
  wasImpatient = false
}

/**
 * Decides whether a share sends more than it can be served. As in CoDel, a long wait alone is no overload: a burst, a pause or a closed
 * loop causes one too. A period is *bad* if some request waits too long while the queue grows, or loses requests to their time limits.
 */
export class OverloadDetector {
  isOverloaded = false
  period = new Period()
  #badPeriods = 0
  #calmPeriods = 0
  #relapsePeriodsLeft = 0

  report({ heldChange, refused, repeated }: BacklogCounts): void {
    const { period } = this
    period.outside += heldChange - repeated
    period.hasHeld ||= heldChange !== 0
    period.arrived += refused
    period.refused += refused
  }

  onWait({ patienceMs }: Ticket, waitMs: number): void {
    const limitMs = this.#relapsePeriodsLeft > 0 ? Math.min(patienceMs, relapse.patienceMs) : patienceMs
    this.period.wasImpatient ||= waitMs > limitMs
  }

  /** Whether to refuse an arriving request. That does not prolong the overload, so retries run soon after they are the only excess. */
  refusesRetry({ isLateRetry }: Ticket): boolean {
    if (isLateRetry !== true || !this.isOverloaded) return false
    this.period.arrived++
    return true
  }

  /** Whether to refuse a request whose turn has come, because of the backlog behind its handler. */
  refusesInTurn(ticket: Ticket): boolean {
    if (!this.isOverloaded || ticket.isBehind?.() !== true) return false
    this.period.refused++
    return true
  }

  /** @returns false if the share is idle, and can be forgotten */
  endPeriod(waiting: number): boolean {
    const { arrived, reporting, ran, lost, refused, outside, hasHeld, wasImpatient } = this.period
    this.period = new Period()
    const isLong = waiting >= longQueue
    const queue = isLong && 2 * reporting <= arrived ? 'hidden' : isLong || hasHeld ? 'long' : 'short'
    const demand = arrived + outside
    const isBad = wasImpatient && (demand > growthFactor[queue] * ran || (lost > 0 && demand > ran))
    this.#badPeriods = isBad ? this.#badPeriods + 1 : 0
    this.#calmPeriods = isBad || lost + refused > 0 ? 0 : this.#calmPeriods + 1
    if (this.#badPeriods >= (this.#relapsePeriodsLeft > 0 ? 1 : badPeriodsMin)) this.isOverloaded = true
    if (this.#calmPeriods >= calmPeriodsMin) this.isOverloaded = false
    this.#relapsePeriodsLeft = this.isOverloaded ? relapse.periods : Math.max(0, this.#relapsePeriodsLeft - 1)
    const isActive = this.#relapsePeriodsLeft + waiting + arrived > 0
    assert(isActive || !this.isOverloaded, 'an overloaded share is never forgotten')
    return isActive
  }
}
