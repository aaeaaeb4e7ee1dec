import type { Ts } from '../../common/ids.js'

/** The outcome of a commit as the client reports it. The checkers compare it with the stored data. */
export type Fate =
  | { readonly kind: 'committed'; readonly commitTs: Ts }
  /** The transaction did not commit and never will. */
  | { readonly kind: 'failed'; readonly reason: string }
  | { readonly kind: 'unknown'; readonly reason: string }

/** A transaction as workloads use it, with either client. A failed read aborts it, and nothing is written. */
export interface CheckedTxn {
  readonly startTs: Ts
  /** The snapshot's timestamp, if the client can take it later than `startTs`. */
  readonly readTs?: Ts | undefined
  get(keys: readonly string[]): Promise<ReadonlyMap<string, string>>
  /** Rows of [start, end). */
  scan(start: string, end: string, isReverse: boolean): Promise<ReadonlyMap<string, string>>
  /** Locks the key. @returns its latest value */
  getForUpdate(key: string): Promise<string | undefined>
  put(key: string, value: string): void
  delete(key: string): void
  /** Commits the transaction, and reports a failure in the result. Rejects only because of a bug. */
  commit(): Promise<Fate>
  /** Releases the transaction's locks. */
  rollback(): Promise<void>
}

export const commitModes = ['2pc', 'async', '1pc'] as const
export interface TxnOptions {
  readonly isPessimistic: boolean
  readonly mode: (typeof commitModes)[number]
}

export interface TxnSource {
  /** Begins a transaction. Rejects with the same errors as a read. */
  begin(options: TxnOptions): Promise<CheckedTxn>
}

/** The transaction was aborted, and nothing was written. */
export class TxnFailed extends Error {
  override readonly name = 'TxnFailed'
}

/** A store's response violated the transaction protocol. This always fails the run. */
export class TxnRuleBroken extends Error {
  override readonly name = 'TxnRuleBroken'
}
