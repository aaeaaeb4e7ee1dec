import { assert } from '../assert.js'
import { admissionLimits } from './admission/limits.js'
import { OverloadDetector } from './admission/overload-detector.js'
import { goesFirst, type Ticket } from './admission/ticket.js'

interface Line {
  first: Ticket
  last: Ticket
}

/** Requests of one priority. Connections take turns, and the requests of each keep their order. */
class Lines {
  readonly #byClient = new Map<string, Line>()
  /** The lines from `#at` on have their turn next. A line that has had its turn joins the end. */
  #turns: Line[] = []
  #at = 0

  get next(): Ticket | undefined {
    return this.#turns[this.#at]?.first
  }

  firstOf(client: string): Ticket | undefined {
    return this.#byClient.get(client)?.first
  }

  push(ticket: Ticket): void {
    const line = this.#byClient.get(ticket.client)
    if (line !== undefined) line.last = line.last.next = ticket
    else {
      const fresh = { first: ticket, last: ticket }
      this.#byClient.set(ticket.client, fresh)
      this.#turns.push(fresh)
    }
  }

  /** Removes `next`, which must exist. */
  shift(): Ticket {
    const line = this.#turns[this.#at++]!
    const ticket = line.first
    if (this.#advance(line)) this.#turns.push(line)
    if (this.#at >= 256 && 2 * this.#at >= this.#turns.length) this.#turns = this.#turns.slice(this.#takeAt())
    return ticket
  }

  /** Moves requests from the front of each line to `removed`, for as long as they pass the test. */
  remove(test: (ticket: Ticket) => boolean, removed: Ticket[]): void {
    this.#turns = this.#turns.slice(this.#takeAt()).filter(line => {
      while (test(line.first)) {
        removed.push(line.first)
        if (!this.#advance(line)) return false
      }
      return true
    })
  }

  #takeAt(): number {
    const at = this.#at
    this.#at = 0
    return at
  }

  /** @returns false if the line is now empty */
  #advance(line: Line): boolean {
    const { first } = line
    const { next } = first
    // A request that has reached the old generation would otherwise keep all later ones alive.
    first.next = undefined
    if (next === undefined) this.#byClient.delete(first.client)
    else line.first = next
    return next !== undefined
  }
}

/** The waiting requests of one keyspace or resource group. */
export class WaitingShare {
  readonly #started = new Lines()
  readonly #fresh = new Lines()
  length = 0
  weight = 1
  yieldsTo: Ticket['yieldsTo']
  /** The working time of its requests, or in a blocked queue their number, divided by its weight. The share with the least runs next. */
  usedMs = 0
  readonly detector = new OverloadDetector()
  /** Which of the two kinds last went before the other, and how often in a row. */
  #wasStarted = false
  #turnsInRow = 0

  /** The oldest request of the same connection and priority. */
  aheadOf(ticket: Ticket): Ticket | undefined {
    return this.#linesOf(ticket).firstOf(ticket.client)
  }

  push(ticket: Ticket): void {
    assert(ticket.next === undefined, 'a request waits in one line at a time')
    this.length++
    this.detector.period.arrived++
    if (ticket.reportsBacklog === true) this.detector.period.reporting++
    this.weight = ticket.weight
    this.yieldsTo = ticket.yieldsTo
    this.#linesOf(ticket).push(ticket)
  }

  /** Removes the request whose turn it is. */
  shift(): Ticket {
    const started = this.#started.next
    const fresh = this.#fresh.next
    assert((started ?? fresh) !== undefined, 'an empty share has no turn')
    let isStarted = started !== undefined
    if (started !== undefined && fresh !== undefined) {
      // Extra turns for the transactions of clients without a window would only add prewrites that end undetermined.
      const isOthersTurn = this.#turnsInRow >= admissionLimits.turnsInRowMax && fresh.addsToBacklog === undefined
      isStarted = isOthersTurn ? !this.#wasStarted : goesFirst(started, fresh)
      this.#turnsInRow = isStarted === this.#wasStarted ? this.#turnsInRow + 1 : 1
      this.#wasStarted = isStarted
    }
    this.length--
    this.detector.period.ran++
    return (isStarted ? this.#started : this.#fresh).shift()
  }

  /** Removes the requests that have waited too long. The test also sees the oldest request that stays in each line. */
  remove(nowMs: number, isOver: (ticket: Ticket) => boolean): Ticket[] {
    const removed: Ticket[] = []
    const test = (ticket: Ticket): boolean => {
      this.detector.onWait(ticket, nowMs - ticket.arrivedAtMs)
      return isOver(ticket)
    }
    this.#started.remove(test, removed)
    this.#fresh.remove(test, removed)
    this.length -= removed.length
    this.detector.period.lost += removed.length
    return removed
  }

  #linesOf({ priority }: Ticket): Lines {
    return priority === 'new' || priority === 'background' ? this.#fresh : this.#started
  }
}
