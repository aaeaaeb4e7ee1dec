import { InFlightMap } from '../../common/flow/in-flight.js'
import { equalBytes, hashBytes } from '../../common/encoding/bytes.js'
import type { Ts } from '../../common/ids.js'
import { laterTs, tsPrevious, tsZero } from '../../common/keys/ts-codec.js'
import { knob, knobValue, type Knobs } from '../../common/knobs.js'
import type { CommitRequest, PrewriteRequest } from '../../mvcc/commands.js'

/** The most transactions tracked. Beyond it all are forgotten, which is safe: their commits just run without a delay. */
const trackedTxns = knob('txn.prewritten.txns', { usual: 16_384, least: 1 })

interface Txn {
  readonly primaryHash: number
  /** Prewrites that no commit has followed yet. */
  open: number
  /** A commit timestamp up to this one shows that the prewrites have decided the transaction. */
  decidedUpTo: Ts
}

/**
 * Remembers the transactions that were prewritten on this store, to recognize a commit that decides nothing without reading its locks.
 * That is the commit of secondary keys, and any commit that completes an async commit.
 *
 * An async commit's lock does not show whether another region has fallen back to two phases. In that case the commit of the primary key
 * decides, and the client waits for it. That client gets its commit timestamp from PD after all prewrites, so it is above every
 * timestamp that the store had seen when it responded to the primary's prewrite.
 */
// Hot path: measure changes with bench txn.
export class Prewritten {
  readonly #txns = new InFlightMap<Ts, Txn>()
  readonly #txnsMax: number
  #issuedTs = tsZero

  constructor(knobs?: Knobs) {
    this.#txnsMax = knobValue(trackedTxns, knobs)
  }

  /** Call it when an async-commit or 1PC prewrite begins. Clients set its `minCommitTs` just above a timestamp that PD has issued. */
  observe({ minCommitTs }: PrewriteRequest): void {
    this.#issuedTs = laterTs(this.#issuedTs, tsPrevious(minCommitTs))
  }

  /** @param maxTs  the store's max_ts, if the prewrite has written async-commit locks */
  add({ startTs, primary, mutations }: PrewriteRequest, maxTs: Ts | undefined): void {
    let txn = this.#txns.get(startTs)
    if (txn === undefined) {
      if (this.#txns.size === this.#txnsMax) this.#txns.clear()
      this.#txns.set(startTs, (txn = { primaryHash: hashBytes(primary), open: 0, decidedUpTo: tsZero }))
    }
    txn.open++
    if (maxTs !== undefined && mutations.some(({ key }) => equalBytes(key, primary)))
      txn.decidedUpTo = laterTs(maxTs, this.#issuedTs)
  }

  /** Records a commit. @returns true if its transaction is known to be decided without it */
  take({ startTs, commitTs, keys }: CommitRequest): boolean {
    const txn = this.#txns.get(startTs)
    if (txn === undefined) return false
    if (--txn.open === 0) this.#txns.delete(startTs)
    return commitTs <= txn.decidedUpTo || !keys.some(key => hashBytes(key) === txn.primaryHash)
  }
}
