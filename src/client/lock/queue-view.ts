/**
 * What one client knows of a lock, and since when.
 *
 * Machines share no clock, and PD's timestamps follow a wall clock. So an entry carries no expiry time. It has expired when this client
 * has seen the same version of it for its TTL, on the client's monotonic clock.
 *
 * Processes that each stay for less than the TTL would never see that. So a client records in a suspect holder's entry for how long it
 * has seen no renewal, and a client that reads the record counts on from there.
 */
import { physicalOf, ts as toTs, tsLogicalBits } from '../../common/ids.js'
import type { Entry, Holder } from '../fencing/records.js'

/** A lock's records in one snapshot. */
export interface QueueState {
  readonly ts: bigint
  readonly holder: Holder | undefined
  readonly entries: ReadonlyMap<bigint, Entry>
}

interface Sighting extends Entry {
  readonly seenAtMs: number
  readonly expiresAtMs: number
  /** From when the entry counts as suspect: it is older than its TTL in PD's time, and no silence was recorded lately. */
  readonly suspectAtMs: number
  /** The entry has expired, but this client may not delete it. `expiresAtMs` is then the time of its next attempt. */
  readonly isDead?: boolean
}

/** A contender normally writes its entry within this time after it got its ticket. */
const joinTs = 5_000n << tsLogicalBits

/** The least silence that is worth a transaction. */
const silenceMsMin = 250

const ageMsOf = ({ beat }: Entry, ts: bigint): number => physicalOf(toTs(ts)) - physicalOf(toTs(beat))

export class QueueView {
  /** The view includes the commits up to this timestamp. 0: nothing was read yet. */
  ts = 0n
  holder: Holder | undefined
  #entries = new Map<bigint, Sighting>()
  #mayWrite = true

  /** The holder, unless it is known to be dead. */
  get leader(): Holder | undefined {
    return this.holder && this.#entries.get(this.holder.ticket)?.isDead === true ? undefined : this.holder
  }

  get tickets(): Iterable<bigint> {
    return this.#entries.keys()
  }

  /**
   * The ticket at which a scan can begin. Below it lie the deleted entries of earlier contenders, which stay until GC. An entry that
   * appears there later is overtaken until a watch reports it, which affects only the order.
   */
  get floor(): bigint {
    let floor = this.ts > joinTs ? this.ts - joinTs : 1n
    for (const ticket of this.tickets) if (ticket < floor) floor = ticket
    return floor
  }

  /** When the next entry expires or becomes suspect, in monotonic time. A holder without an entry has expired. */
  get dueAtMs(): number {
    if (this.holder !== undefined && !this.#entries.has(this.holder.ticket)) return -Infinity
    let atMs = Infinity
    for (const [ticket, known] of this.#entries) {
      // A suspect waiter delays nobody while the lock is held.
      const isInTheWay = this.holder === undefined || this.holder.ticket === ticket
      atMs = Math.min(atMs, known.expiresAtMs, isInTheWay ? this.#suspectAtMs(known) : Infinity)
    }
    return atMs
  }

  load({ ts, holder, entries }: QueueState, nowMs: number): void {
    this.ts = ts
    this.holder = holder
    this.#entries = new Map([...entries].map(([ticket, entry]) => [ticket, this.#sighting(ticket, entry, nowMs)]))
  }

  set(ticket: bigint, entry: Entry | undefined, nowMs: number): void {
    if (entry === undefined) this.#entries.delete(ticket)
    else this.#entries.set(ticket, this.#sighting(ticket, entry, nowMs))
  }

  #sighting(ticket: bigint, entry: Entry, nowMs: number): Sighting {
    const known = this.#entries.get(ticket)
    const { ttlMs, silentMs = 0 } = entry
    const expiresAtMs = nowMs + ttlMs - silentMs
    if (known?.beat !== entry.beat) {
      const suspectAtMs = nowMs + Math.max(silenceMsMin, ttlMs - ageMsOf(entry, this.ts))
      return { ...entry, seenAtMs: nowMs, expiresAtMs, suspectAtMs }
    }
    if (silentMs <= (known.silentMs ?? 0) || known.isDead === true) return known
    // The records become rarer, so a long TTL needs few of them, and a process that leaves has recorded two thirds of its stay.
    const suspectAtMs = nowMs + Math.max(silenceMsMin, (nowMs - known.seenAtMs) / 2)
    return { ...known, silentMs, expiresAtMs: Math.min(known.expiresAtMs, expiresAtMs), suspectAtMs }
  }

  #suspectAtMs({ suspectAtMs, expiresAtMs }: Sighting): number {
    return this.#mayWrite && suspectAtMs + silenceMsMin < expiresAtMs ? suspectAtMs : Infinity
  }

  isSuspect(ticket: bigint, { beat }: Entry, nowMs: number): boolean {
    const known = this.#entries.get(ticket)
    return known?.beat === beat && nowMs >= this.#suspectAtMs(known)
  }

  /** The time until an entry expires, unless it is renewed. */
  leftMs(ticket: bigint, nowMs: number): number {
    return Math.max(0, Math.ceil((this.#entries.get(ticket)?.expiresAtMs ?? nowMs) - nowMs))
  }

  /** For a client that may not write: records that the entries which had expired at `atMs` are dead, although they remain. */
  markDead(atMs: number): void {
    this.#mayWrite = false
    for (const [ticket, known] of this.#entries) {
      if (known.expiresAtMs > atMs) continue
      this.#entries.set(ticket, { ...known, expiresAtMs: atMs + known.ttlMs, isDead: true })
    }
  }

  /** Whether this version of an entry may be deleted. */
  hasExpired(ticket: bigint, { beat }: Entry, nowMs: number): boolean {
    const known = this.#entries.get(ticket)
    return known?.beat === beat && nowMs >= known.expiresAtMs
  }

  /**
   * Whether an entry is probably dead. It makes a caller stay to find out, and never expires anything.
   * @param aboutTs  an estimate of PD's time
   */
  isOverdue(ticket: bigint, nowMs: number, aboutTs: bigint): boolean {
    const known = this.#entries.get(ticket)
    if (known === undefined || nowMs >= known.expiresAtMs) return true
    return ageMsOf(known, aboutTs) > known.ttlMs
  }
}
