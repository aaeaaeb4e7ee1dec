/** A program and its outcome, as plain data, so that every release can run the same one and its outcome can be cached. */
import type { PathQuality } from '../../../src/sim/geography.js'
import type { CallName } from './calls.js'

export type Pace =
  /** `Promise.all` of all calls. */
  | { readonly kind: 'burst'; readonly count: number }
  /** A closed loop: each worker starts a call when its last one has ended. */
  | { readonly kind: 'loop'; readonly count: number; readonly workers: number }
  /** One call at each interval, for as long as a burst or a loop runs. */
  | { readonly kind: 'ticker'; readonly everyMs: number }

export interface Activity {
  readonly pace: Pace
  /** The activity makes these calls in turn. */
  readonly calls: readonly CallName[]
  readonly valueBytes: number
  /** The keys of one batch or scan. Default 10. */
  readonly batchKeys?: number
  /** The time limit of each call. Default: the client's. */
  readonly limitMs?: number | undefined
  /** How long a transaction waits for something else between its read and its write. */
  readonly thinkMs?: number | undefined
}

/** The simulated machines. Real processes ignore it. */
export interface Site {
  /** A store's CPU time for one request. */
  readonly requestMs: number
  /** Whether the keys are spread over six regions, instead of one. */
  readonly isSplit?: boolean
  /** Whether a cache miss takes about 0.1 ms. Default: a random time with a mean of 4 ms. */
  readonly hasFastDisks?: boolean
  /** The path from the client to the cluster. Default: they are in one zone. */
  readonly clientPath?: PathQuality
  /** The path between any two stores. PD and the leaders are in the first store's zone. Default: one zone. */
  readonly zonePath?: PathQuality
  /** The application's CPU time for each result. */
  readonly resultMs?: number
  /** How long other work blocks each iteration of the application's event loop. */
  readonly iterationMs?: number
}

export interface Program {
  readonly seed: number
  readonly site: Site
  /** If set, the client first makes a few calls, and is then idle for this long. Default: the client is new. */
  readonly idleMs?: number | undefined
  /** Whether the program holds a `client.lock` throughout. */
  readonly holdsLock?: boolean
  /** They run at the same time, on one client. */
  readonly activities: readonly Activity[]
}

export interface Outcome {
  /** From the start of the activities to the end of the last burst or loop. */
  readonly tookMs: number
  /** The largest share of its time limit that any call used. */
  readonly limitShare: number
  /** The number of failed calls, by call and class of error. */
  readonly failures: Readonly<Record<string, number>>
  /** The first few wrong results, and writes that were lost or should not have been applied. */
  readonly wrongData: readonly string[]
}
