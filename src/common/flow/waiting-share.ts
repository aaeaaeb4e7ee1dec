import type { Priority } from './priority.js'
import type { BacklogCounts, Refusal } from './waiting-request.js'

/** A request that waits to be admitted. Exactly one of `run` and `refuse` is called. */
export interface Ticket {
  readonly priority: Priority
  /** The keyspace or resource group that it counts for, and that one's weight. */
  readonly share: string | number
  readonly weight: number
  /** The share of the same owner's more urgent work. While that has waiting requests, this one has an eighth of its weight. */
  readonly yieldsTo?: string | number | undefined
  /** Its connection. */
  readonly client: string
  readonly arrivedAtMs: number
  /** Its time limit, from its arrival. */
  readonly timeoutMs: number
  /** The time that it needs once it runs, if that is known. */
  readonly reserveMs?: number | undefined
  /** A longer wait is a sign of overload, if the queue does not shrink. */
  readonly patienceMs: number
  /** After this wait it is refused, whether or not the server is overloaded. */
  readonly waitMsMax: number
  /** Whether the work that follows its handler has a backlog. If so, an overloaded share refuses it when its turn comes. */
  readonly isBehind?: (() => boolean) | undefined
  /** Whether it leads to further requests, of which there is a backlog. If so, a saturated server counts their work in advance. */
  readonly addsToBacklog?: (() => boolean) | undefined
  /** It is repeated after a long back-off, so its caller may give up before the further requests have finished. */
  readonly isLateRetry?: boolean
  /** The requests behind it on its connection are reported as `BacklogCounts`, so none waits unseen. */
  readonly reportsBacklog?: boolean
  readonly run: () => void
  readonly refuse: (refusal: Refusal) => void
  /** The next request of the same connection. Only the queue uses it. */
  next: Ticket | undefined
}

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

/** A later step of a transaction has this head start over new work, and at most this share of the new request's time limit. */
const headStart = { ms: 1_000, share: 0.1 } as const
/** While later steps and new work both wait, each gets a turn after this many of the other. */
const turnsInRowMax = 15

/** Whether the later step goes first: with its head start, it has arrived earlier or has the earlier deadline. */
function goesFirst(started: Ticket, fresh: Ticket): boolean {
  const laterMs = started.arrivedAtMs - fresh.arrivedAtMs - Math.min(headStart.ms, headStart.share * fresh.timeoutMs)
  return laterMs <= 0 || laterMs + started.timeoutMs <= fresh.timeoutMs
}

/** A share is overloaded after this many bad periods in a row, and until this many in a row have had no refusal. */
const badPeriodsMin = 3
const calmPeriodsMin = 4
/**
 * Refused clients back off for seconds, and then return together. So for this many periods after an overload, one bad period is enough,
 * and a shorter wait makes it bad.
 */
const relapse = { periods: 20, patienceMs: 500 } as const
/** After a period with refusals, an overloaded share has no room for late retries for this many periods: one back-off of client-go. */
const fullPeriods = 8
/** A queue grows if arrivals exceed the requests that ran by one of these factors. That of a closed loop does not. */
const growthFactor = {
  short: 1.2,
  /** Large counts vary less. */
  long: 1.02,
  /** A long queue may have filled its clients' windows, so that it grows where the server cannot see it. */
  hidden: 1 / 1.2,
} as const
/** A queue is long from this length on, or if some of its requests are held. */
const longQueue = 2_048

/** The waiting requests of one keyspace or resource group, and the verdict on whether it sends more than its share can serve. */
export class WaitingShare {
  readonly #started = new Lines()
  readonly #fresh = new Lines()
  length = 0
  weight = 1
  yieldsTo: Ticket['yieldsTo']
  /** The working time of its requests, or in a blocked queue their number, divided by its weight. The share with the least runs next. */
  usedMs = 0
  isOverloaded = false
  /** Which of the two kinds last went before the other, and how often in a row. */
  #wasStarted = false
  #turnsInRow = 0
  /** What has happened in the current period. */
  #arrived = 0
  #repeated = 0
  #ran = 0
  #refused = 0
  #refusedEarly = 0
  #heldChange = 0
  #hasHeld = false
  #reporting = 0
  #wasImpatient = false
  #badPeriods = 0
  #calmPeriods = 0
  #relapsePeriodsLeft = 0
  #fullPeriodsLeft = 0

  /** The oldest request of the same connection and priority. */
  aheadOf(ticket: Ticket): Ticket | undefined {
    return this.#linesOf(ticket).firstOf(ticket.client)
  }

  report({ heldChange, refused, repeated }: BacklogCounts): void {
    this.#heldChange += heldChange
    this.#hasHeld ||= heldChange !== 0
    this.#arrived += refused
    this.#repeated += repeated
    this.#refusedEarly += refused
  }

  /**
   * Whether it is a late retry, and the share cannot even serve all other requests. Such a refusal does not prolong the overload, so
   * retries run again soon after they are the only excess.
   */
  refusesRetry({ isLateRetry }: Ticket): boolean {
    if (isLateRetry !== true || !this.isOverloaded || this.#fullPeriodsLeft === 0) return false
    this.#arrived++
    return true
  }

  /** Whether a request whose turn has come must be refused, because of the backlog behind its handler. If so, it counts as refused. */
  refusesInTurn(ticket: Ticket): boolean {
    if (!this.isOverloaded || ticket.isBehind?.() !== true) return false
    this.#refusedEarly++
    return true
  }

  push(ticket: Ticket): void {
    this.length++
    this.#arrived++
    if (ticket.reportsBacklog === true) this.#reporting++
    this.weight = ticket.weight
    this.yieldsTo = ticket.yieldsTo
    this.#linesOf(ticket).push(ticket)
  }

  /** Removes the request whose turn it is. The share must not be empty. */
  shift(): Ticket {
    const started = this.#started.next
    const fresh = this.#fresh.next
    let isStarted = started !== undefined
    if (started !== undefined && fresh !== undefined) {
      // Extra turns for the transactions of clients without a window would only add prewrites that end undetermined.
      const isOthersTurn = this.#turnsInRow >= turnsInRowMax && fresh.addsToBacklog === undefined
      isStarted = isOthersTurn ? !this.#wasStarted : goesFirst(started, fresh)
      this.#turnsInRow = isStarted === this.#wasStarted ? this.#turnsInRow + 1 : 1
      this.#wasStarted = isStarted
    }
    this.length--
    this.#ran++
    return (isStarted ? this.#started : this.#fresh).shift()
  }

  /** Removes the requests that have waited too long. The test also sees the oldest request that stays in each line. */
  remove(nowMs: number, isOver: (ticket: Ticket) => boolean): Ticket[] {
    const removed: Ticket[] = []
    const patienceMsMax = this.#relapsePeriodsLeft > 0 ? relapse.patienceMs : Infinity
    const test = (ticket: Ticket): boolean => {
      this.#wasImpatient ||= nowMs - ticket.arrivedAtMs > Math.min(ticket.patienceMs, patienceMsMax)
      return isOver(ticket)
    }
    this.#started.remove(test, removed)
    this.#fresh.remove(test, removed)
    this.length -= removed.length
    this.#refused += removed.length
    return removed
  }

  /** @returns false if the share is idle, and can be forgotten */
  endPeriod(): boolean {
    const arrived = this.#arrived + this.#heldChange - this.#repeated
    const isGrowing = arrived > growthFactor[this.#queueKind] * this.#ran
    const isBad = this.#wasImpatient && (isGrowing || (this.#refused > 0 && arrived > this.#ran))
    this.#badPeriods = isBad ? this.#badPeriods + 1 : 0
    const hasRefused = this.#refused + this.#refusedEarly > 0
    this.#calmPeriods = hasRefused || isBad ? 0 : this.#calmPeriods + 1
    this.#fullPeriodsLeft = hasRefused ? fullPeriods : Math.max(0, this.#fullPeriodsLeft - 1)
    if (this.#badPeriods >= (this.#relapsePeriodsLeft > 0 ? 1 : badPeriodsMin)) this.isOverloaded = true
    if (this.#calmPeriods >= calmPeriodsMin) this.isOverloaded = false
    this.#relapsePeriodsLeft = this.isOverloaded ? relapse.periods : Math.max(0, this.#relapsePeriodsLeft - 1)
    const isActive = this.#relapsePeriodsLeft + this.length + this.#arrived > 0
    this.#arrived = this.#ran = this.#refused = this.#refusedEarly = 0
    this.#heldChange = this.#repeated = this.#reporting = 0
    this.#wasImpatient = this.#hasHeld = false
    return isActive
  }

  get #queueKind(): keyof typeof growthFactor {
    if (this.length < longQueue) return this.#hasHeld ? 'long' : 'short'
    return 2 * this.#reporting > this.#arrived ? 'long' : 'hidden'
  }

  #linesOf({ priority }: Ticket): Lines {
    return priority === 'new' || priority === 'background' ? this.#fresh : this.#started
  }
}
