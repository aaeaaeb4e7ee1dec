import type { Env, Timer } from '../../common/env.js'
import { keptRateUntil } from '../../common/flow/minimum-rate.js'
import { shareOf, type Client, type Share } from '../../common/flow/quota.js'
import { ResponseMemory } from '../../transport/memory/response-memory.js'
import { defaultGrpcMemory } from './memory-limits.js'

/** The least that a response is counted as. */
const smallResponseBytes = 1 << 10
/** When memory runs out, a client whose reading is this far behind the minimum rate is disconnected. */
const stalledMsMax = 10_000
/** How often the bytes that a socket has taken are counted, while responses are unread. */
const checkIntervalMs = 1_000
/** A client may pause while it decodes, so the oversized response gets more time: that of a link of this speed. */
const slowBytesPerMs = 8 << 10

/**
 * Memory for responses that are being assembled (claimed), and for those that were sent but not read. As in the binary protocol
 * (transport/memory/response-memory.ts), a connection gets more only while it holds less than half of what is free. A stalled client is
 * disconnected when others need memory, because nothing less frees it.
 *
 * TiKV's clients cannot ask for a smaller response, so one oversized response at a time is held outside the shared memory. Other large
 * responses use the shared memory, and get ServerIsBusy if they do not fit.
 */
export class ResponseBudget {
  readonly memory: ResponseMemory
  readonly accounts = new Set<ResponseAccount>()
  /** A response above this size is oversized. */
  readonly usualBytesMax: number
  /** Holds the oversized response: a claim while it is assembled, and then the account that has to read it. */
  oversized: ResponseClaim | ResponseAccount | undefined

  constructor(
    readonly env: Env,
    bytesMax = defaultGrpcMemory.responseBytesMax,
    usualBytesMax = 32 << 20,
  ) {
    this.memory = new ResponseMemory({ bytesMax, shareBytesMax: bytesMax / 2 })
    this.usualBytesMax = usualBytesMax
  }

  get heldBytes(): number {
    return this.memory.heldBytes
  }

  /** @param bytesWritten  all that the socket has taken. Without it, only whole messages count as read. */
  open(client: Client, disconnect: () => void, bytesWritten?: () => number): ResponseAccount {
    const account = new ResponseAccount(this, client, disconnect, bytesWritten)
    this.accounts.add(account)
    return account
  }

  evictStalled(): void {
    const nowMs = this.env.clock.monotonicMs()
    for (const account of this.accounts) if (account.unreadBytes > 0 && account.stallsAtMs < nowMs) account.evict()
  }

  /** @returns whether `holder` now holds the oversized response */
  holdOversized(holder: ResponseClaim | ResponseAccount, bytes: number): boolean {
    if (bytes <= this.usualBytesMax || this.oversized !== undefined) return false
    this.oversized = holder
    return true
  }

  /** A certificate below admin cannot keep the place of the oversized response from an admin. @returns whether it was freed */
  freeOversizedFor(account: ResponseAccount): boolean {
    const holder = this.oversized
    if (account.share !== undefined || !(holder instanceof ResponseAccount) || holder.share === undefined) return false
    holder.evict()
    return true
  }

  /** Evicts the client with the most unread bytes, when unreserved responses fill the memory. @param share  only of this certificate */
  evictLargest(share?: Share): void {
    let largest: ResponseAccount | undefined
    for (const account of this.accounts) {
      if ((share === undefined || account.share === share) && account.unreadBytes > (largest?.unreadBytes ?? 0))
        largest = account
    }
    largest?.evict()
  }
}

/** One connection's part of the budget. */
export class ResponseAccount {
  /** The quota share of the connection's certificate, if that is below admin. */
  readonly share: Share | undefined
  unreadBytes = 0
  /** When the client last finished a message, had nothing to read, or was reading at the minimum rate. */
  movedAtMs = 0
  readonly #bytesWritten: (() => number) | undefined
  #checkTimer: Timer | undefined
  /** The part of the unread bytes that belongs to the oversized response. */
  #oversizedBytes = 0
  readonly #budget: ResponseBudget
  readonly #remote: string
  readonly #disconnect: () => void
  /** The bytes that are claimed for responses or still unread. */
  #heldBytes = 0
  #isClosed = false

  constructor(budget: ResponseBudget, client: Client, disconnect: () => void, bytesWritten?: () => number) {
    this.#bytesWritten = bytesWritten
    this.share = budget.memory.open(client)
    this.#budget = budget
    this.#remote = client.remote
    this.#disconnect = disconnect
  }

  get stallsAtMs(): number {
    return this.movedAtMs + stalledMsMax + this.#oversizedBytes / slowBytesPerMs
  }

  /** End the claim when the response is encoded: from then on it counts as sent. */
  claim(): ResponseClaim {
    return new ResponseClaim(this.#budget, this)
  }

  take(bytes: number): boolean {
    // Responses for a closed connection are dropped, not kept.
    if (this.#isClosed) return true
    const { memory } = this.#budget
    if (!memory.tryTake(this.#heldBytes, bytes, this.share)) {
      this.#budget.evictStalled()
      if (this.#isClosed || !memory.tryTake(this.#heldBytes, bytes, this.share)) return false
    }
    this.#heldBytes += bytes
    return true
  }

  change(bytes: number): void {
    if (this.#isClosed) return
    this.#heldBytes += bytes
    this.#budget.memory.change(bytes, this.share)
  }

  onSent(bytes: number): void {
    const budget = this.#budget
    if (this.unreadBytes === 0) this.movedAtMs = budget.env.clock.monotonicMs()
    this.unreadBytes += bytes
    if (this.#checkTimer === undefined) this.#scheduleCheck()
    if (!this.#isClosed && budget.holdOversized(this, bytes)) this.#oversizedBytes = bytes
    else this.change(bytes)
    // Enforce the certificate's quota. Only responses without a claim can exceed it.
    if (this.share !== undefined && this.share.held > shareOf(this.share.quota.max)) budget.evictLargest(this.share)
    if (budget.memory.isFull) budget.evictStalled()
    if (budget.memory.isFull) budget.evictLargest()
  }

  #scheduleCheck(): void {
    const [{ env }, bytesWritten] = [this.#budget, this.#bytesWritten]
    if (bytesWritten === undefined || this.#isClosed) return
    const before = bytesWritten()
    this.#checkTimer = env.setTimer(checkIntervalMs, () => {
      this.#checkTimer = undefined
      if (this.unreadBytes === 0) return
      this.movedAtMs = keptRateUntil(this.movedAtMs, bytesWritten() - before, env.clock.monotonicMs())
      this.#scheduleCheck()
    })
  }

  onRead(bytes: number): void {
    this.unreadBytes -= bytes
    if (this.unreadBytes > 0) this.movedAtMs = this.#budget.env.clock.monotonicMs()
    if (bytes === this.#oversizedBytes) this.#dropOversized()
    else this.change(-bytes)
  }

  #dropOversized(): void {
    this.#oversizedBytes = 0
    if (this.#budget.oversized === this) this.#budget.oversized = undefined
  }

  evict(): void {
    this.#budget.env.log('warn', 'gateway.answers-not-read', { remote: this.#remote, unread: this.unreadBytes })
    this.close()
    this.#disconnect()
  }

  close(): void {
    if (!this.#isClosed) this.share?.close()
    this.change(-this.#heldBytes)
    this.#dropOversized()
    this.#isClosed = true
    this.#checkTimer?.cancel()
    this.#budget.accounts.delete(this)
  }
}

/** The memory of one response while it is assembled. */
export class ResponseClaim {
  readonly #budget: ResponseBudget
  readonly #account: ResponseAccount
  #bytes = 0
  /** The client already holds its whole share, so the request must be refused before it runs. */
  readonly isRefused: boolean

  constructor(budget: ResponseBudget, account: ResponseAccount) {
    this.#budget = budget
    this.#account = account
    this.isRefused = !this.reach(smallResponseBytes)
  }

  get bytes(): number {
    return this.#bytes
  }

  /** Grows the claim to `bytes`. @returns false: there is no memory for that now */
  reach(bytes: number): boolean {
    const more = bytes - this.#bytes
    if (more <= 0) return true
    const budget = this.#budget
    if (budget.oversized !== this) {
      if (bytes > budget.usualBytesMax) budget.evictStalled()
      if (budget.holdOversized(this, bytes)) this.#account.change(-this.#bytes)
      else if (!this.#account.take(more)) {
        return bytes > budget.usualBytesMax && budget.freeOversizedFor(this.#account) && this.reach(bytes)
      }
    }
    this.#bytes = bytes
    return true
  }

  end(): void {
    if (this.#budget.oversized === this) this.#budget.oversized = undefined
    else this.#account.change(-this.#bytes)
    this.#bytes = 0
  }
}
