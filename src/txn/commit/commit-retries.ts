/**
 * Lets a commit that was refused with `CommitTsExpired` succeed at its next attempt.
 *
 * Every reader, watch and subscribed region that meets a transaction's lock pushes the `min_commit_ts` of its primary key. A client
 * retries with a new timestamp, without a pause or a limit (client-go does the same), and fails again if any push arrives while that
 * timestamp travels. The pushers do not know of each other, so no interval of theirs leaves a distant client enough time. Only the primary
 * key's leader sees them all, and it also sees the refusal, which shows that the transaction is about to end. So it suspends the pushes
 * then, and the pushers wait for the commit as they do for any lock that cannot be pushed.
 *
 * The state is only in memory: a leader change costs the client one more attempt.
 */
import type { Env } from '../../common/env.js'
import type { Ts } from '../../common/ids.js'
import { tsMax } from '../../common/keys/ts-codec.js'
import { keyspaceIn } from '../../common/tenant.js'

/** How long pushes are suspended after the first refusal, and after a later one. A client that dies then delays others by this much. */
const firstMs = 2_000
const laterMs = 10_000
/** Beyond this, the transaction that was refused longest ago is forgotten. */
const transactionsMax = 4_096

/** A tenant can use any start timestamp, and must not suspend the pushes of another keyspace's transaction. */
const nameOf = (startTs: Ts, key: Uint8Array): string => `${startTs} ${keyspaceIn('txn', key) ?? ''}`

export class CommitRetries {
  readonly #clock: Env['clock']
  /** By `nameOf`, in the order of the refusals. */
  readonly #refused = new Map<string, { readonly minCommitTs: Ts; readonly untilMs: number }>()

  constructor(clock: Env['clock']) {
    this.#clock = clock
  }

  /** Call it while the commit holds its latches, so that it affects the pushes that wait for them. */
  onRefused(startTs: Ts, minCommitTs: Ts, key: Uint8Array): void {
    const name = nameOf(startTs, key)
    const last = this.#refused.get(name)
    // Only a push earns more time. Otherwise a client that repeats a stale timestamp would hold the resolved timestamp back for ever.
    if (last?.minCommitTs === minCommitTs) return
    const untilMs = this.#clock.monotonicMs() + (last === undefined ? firstMs : laterMs)
    this.#refused.delete(name)
    this.#refused.set(name, { minCommitTs, untilMs })
    if (this.#refused.size > transactionsMax) this.#refused.delete(this.#refused.keys().next().value!)
  }

  /** Whether a status check at `callerStartTs` would push the transaction, and must not. */
  suspendsPush(startTs: Ts, callerStartTs: Ts, key: Uint8Array): boolean {
    const refused = this.#refused.get(nameOf(startTs, key))
    if (refused === undefined || callerStartTs === tsMax) return false
    return callerStartTs >= refused.minCommitTs && this.#clock.monotonicMs() < refused.untilMs
  }
}
