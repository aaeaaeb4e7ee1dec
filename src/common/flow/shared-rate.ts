/**
 * One rate limit for the stores of a node, which are separate processes. Each store owns an equal part, and may borrow what the others
 * leave. A store that has work reports its demand once a second, and the node grants rates that add up to the limit. A store whose node
 * does not respond falls back to its own part, so a stuck node stops no transfer.
 */

export interface RateDemand {
  readonly bytesPerSecond: number
  /** Urgent demands are satisfied first. */
  readonly isUrgent: boolean
}

export type Need = 'none' | 'normal' | 'urgent'

/** Demands and grants expire if they are not renewed for this long. */
const validMs = 3_000
/** A store measures its rate over at least this long. */
const measuredMsMin = 500
/** A store requests this much more than it has used, so that its rate can grow. */
const headroom = 1.5
/** A demand for as much as possible. It is finite, because it is sent as JSON. */
const everything = Number.MAX_SAFE_INTEGER
/** A store that has work gets at least this rate, or its part if that is less, so that its transfers do not time out. */
const bytesPerSecondMin = 1 << 20

interface Loan extends RateDemand {
  readonly atMs: number
  granted: number
}

/** In bytes per second. A store's part has a minimum, so the parts may add up to more than the total. */
export interface RateLimit {
  readonly total: number
  readonly part: number
}

/** The node's side. */
export class RateLender<Store> {
  readonly #loans = new Map<Store, Loan>()
  readonly #limit: () => RateLimit
  readonly #grant: (store: Store, bytesPerSecond: number) => void

  constructor(limit: () => RateLimit, grant: (store: Store, bytesPerSecond: number) => void) {
    this.#limit = limit
    this.#grant = grant
  }

  /** Grants a rate to this store, and to every other store whose rate changes. @param demand  undefined: the store has no more work */
  request(store: Store, demand: RateDemand | undefined, nowMs: number): void {
    if (demand === undefined) this.#loans.delete(store)
    else this.#loans.set(store, { ...demand, atMs: nowMs, granted: 0 })
    for (const [other, { atMs }] of this.#loans) if (nowMs - atMs > validMs) this.#loans.delete(other)
    const rates = this.#divide([...this.#loans.values()])
    for (const [borrower, loan] of this.#loans) {
      const rate = Math.floor(rates.get(loan)!)
      if (rate !== loan.granted) this.#grant(borrower, (loan.granted = rate))
    }
  }

  /** Max-min fair shares: first among the urgent demands, then among the others. What nobody wants is divided equally. */
  #divide(loans: readonly Loan[]): ReadonlyMap<Loan, number> {
    const { total, part } = this.#limit()
    const least = Math.min(part, bytesPerSecondMin)
    const rates = new Map<Loan, number>()
    let left = Math.max(0, total - least * loans.length)
    for (const isUrgent of [true, false]) {
      const rivals = loans.filter(loan => loan.isUrgent === isUrgent)
      rivals.sort((one, other) => one.bytesPerSecond - other.bytesPerSecond)
      for (const [at, loan] of rivals.entries()) {
        const more = Math.max(0, Math.min(loan.bytesPerSecond - least, left / (rivals.length - at)))
        rates.set(loan, least + more)
        left -= more
      }
    }
    for (const [loan, rate] of rates) rates.set(loan, rate + left / loans.length)
    return rates
  }
}

/** A store's side. */
export class RateBorrower {
  readonly #nowMs: () => number
  readonly #request: (demand: RateDemand | undefined) => void
  readonly #isExempt: () => boolean
  #grant = { bytesPerSecond: 0, atMs: -Infinity }
  /** What the node was last sent. */
  #need: Need = 'none'
  /** The argument of the last `renew`. */
  #renewed: Need = 'none'
  #measured = { bytes: 0, sinceMs: 0 }

  /** @param isExempt  the store has a limit of its own, which no grant changes */
  constructor(
    nowMs: () => number,
    request: (demand: RateDemand | undefined) => void,
    isExempt: () => boolean = () => false,
  ) {
    this.#nowMs = nowMs
    this.#request = request
    this.#isExempt = isExempt
  }

  /** The granted rate; undefined if the store's own limit applies. */
  get bytesPerSecond(): number | undefined {
    const { bytesPerSecond, atMs } = this.#grant
    return this.#need === 'none' || this.#nowMs() - atMs > validMs || this.#isExempt() ? undefined : bytesPerSecond
  }

  onGrant(bytesPerSecond: number): void {
    this.#grant = { bytesPerSecond, atMs: this.#nowMs() }
  }

  onUsed(bytes: number): void {
    this.raise('normal')
    this.#measured.bytes += bytes
  }

  /** Call it when work begins. If the need has risen, the store has no measurement for it yet, and requests all that it can get. */
  raise(need: 'normal' | 'urgent'): void {
    if (this.#need === 'none') this.#grant = { bytesPerSecond: 0, atMs: -Infinity }
    if (this.#need !== need && this.#need !== 'urgent') this.#send(need, everything)
  }

  /** Call it once a second. A store keeps its grant while it uses any, and its urgency during a short gap between two transfers. */
  renew(need: Need): void {
    const { bytes, sinceMs } = this.#measured
    const ms = this.#nowMs() - sinceMs
    if ((need === 'none' && this.#need === 'none') || ms < measuredMsMin) return
    const kept = this.#renewed === 'none' ? 'normal' : this.#need
    this.#renewed = need
    this.#send(need === 'none' && bytes > 0 ? kept : need, (headroom * 1_000 * bytes) / ms)
  }

  #send(need: Need, bytesPerSecond: number): void {
    this.#need = need
    this.#measured = { bytes: 0, sinceMs: this.#nowMs() }
    this.#request(need === 'none' ? undefined : { bytesPerSecond, isUrgent: need === 'urgent' })
  }
}
