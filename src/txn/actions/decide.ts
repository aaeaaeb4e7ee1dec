import { assert } from '../../common/assert.js'
import { ByteSlab } from '../../common/encoding/byte-slab.js'
import { emptyBytes } from '../../common/encoding/bytes.js'
import type { Ts } from '../../common/ids.js'
import type { KeyError } from '../../common/keys/key-error.js'
import { encodedLength, encodeInto } from '../../common/encoding/memcomparable.js'
import { err, type Result } from '../../common/result.js'
import { laterTs, tsZero } from '../../common/keys/ts-codec.js'
import type { Mutation } from '../../mvcc/commands.js'
import type { ConcurrencyManager, MemoryLock } from '../../mvcc/concurrency-manager.js'
import { KeyView, Unread } from '../../mvcc/key-view.js'
import type { KeyMemory, KeyRead } from '../../mvcc/prefetch.js'
import { Changes, type AcquiredLock, type Batch, type ReleasedLock } from './changes.js'
import { abort, isAhead } from './key-errors.js'

/**
 * A transactional command in two steps: `reads` names the records to prefetch, and `run` decides synchronously. `run` gets one
 * view per read, in order. It is repeated if it needs more records, so it must keep no state.
 */
export interface Action<Request, Value> {
  readonly name: string
  readonly reads: (request: Request) => readonly KeyRead[]
  /** The highest timestamp that the request would write into a record. */
  readonly latestTs: (request: Request) => Ts
  /** The timestamp to raise max_ts to, because the command reads there or must rule out commits there. */
  readonly readTs?: (request: Request) => Ts
  /** The response decides a read of the latest version, which no timestamp of the request covers. */
  readonly readsLatest?: (request: Request) => boolean
  /** For commands that create locks: the start timestamp. Below the GC safe point, rollbacks and conflicts may have been deleted. */
  readonly beganAt?: (request: Request) => Ts
  /** For prewrites and flushes: the mutations, in the order of `reads`. */
  readonly mutations?: (request: Request) => readonly Mutation[]
  /** For commands whose locks can be committed: a timestamp below their commit's. */
  readonly commitsAbove?: (request: Request) => Ts
  /** For commands that create locks: the client may rely on the response without a prewrite. */
  readonly isCheck?: (request: Request) => boolean
  /** A condition on more than the command's own keys. */
  readonly precondition?: {
    /** Runs between the decision and its write, while the latches and memory locks are held. It calls `done` once. */
    readonly check: (request: Request, value: Value, done: (holds: boolean) => void) => void
    /** Decides again, under the same latches, if the condition does not hold. It has the same `reads`. */
    readonly otherwise: Action<Request, Value>
  }
  readonly run: (
    request: Request,
    keys: readonly KeyView[],
    changes: Changes,
    concurrency: ConcurrencyManager,
  ) => Outcome<Value>
}

/** The highest timestamp of a request. */
export const latestTsOf = <Request>(
  { latestTs, readTs }: Pick<Action<Request, unknown>, 'latestTs' | 'readTs'>,
  request: Request,
): Ts => laterTs(latestTs(request), readTs?.(request) ?? tsZero)

/** A command's result. If there are several errors, all are of kind Locked. */
export type Outcome<Value> = Result<Value, readonly KeyError[]>

export interface Decision<Value> {
  readonly kind: 'decided'
  readonly outcome: Outcome<Value>
  readonly batch: Batch
  readonly released: readonly ReleasedLock[]
  readonly acquired: readonly AcquiredLock[]
  /** Memory locks that readers already see. The caller must unlock them when the batch is in the engine or can no longer be applied. */
  readonly memoryLocks: readonly MemoryLock[]
}

/** The command needs more records: prefetch these reads instead of the previous ones, and run it again. */
export interface Undecided {
  readonly kind: 'unread'
  readonly reads: readonly KeyRead[]
}

export interface Fetched {
  readonly reads: readonly KeyRead[]
  /** The prefetched records, one item per read. */
  readonly memory: readonly KeyMemory[]
  /** The region's raised floors. */
  readonly floors?: ReadonlyMap<Ts, Ts> | undefined
}

/** Runs a command on prefetched records. The caller must hold latches on the keys from before the prefetch until the batch is visible. */
export function decide<Request, Value>(
  action: Action<Request, Value>,
  request: Request,
  { reads, memory, floors }: Fetched,
  concurrency: ConcurrencyManager,
): Decision<Value> | Undecided {
  assert(reads.length === memory.length, 'an answer for each read')
  // In records, timestamp 0 means "none".
  const unstarted = reads.find(({ startTs }) => startTs === tsZero)
  if (unstarted !== undefined)
    return refused(abort('InvalidRequest', tsZero, unstarted.key, 'the start timestamp is 0: get one from PD'))
  const latestTs = action.latestTs(request)
  const readTs = action.readTs?.(request) ?? tsZero
  if (concurrency.isAhead(latestTs) || !concurrency.raiseMaxTs(readTs)) {
    return refused(isAhead(laterTs(latestTs, readTs), reads[0]?.key ?? emptyBytes))
  }
  const views = reads.map((read, at) => new KeyView(read, memory[at]!, floors))
  const changes = new Changes()
  let outcome: Outcome<Value>
  try {
    outcome = action.run(request, views, changes, concurrency)
  } catch (error) {
    if (!(error instanceof Unread)) throw error
    return { kind: 'unread', reads: widen(reads, views, error) }
  }
  if (!outcome.ok) changes.clear()
  const { released, acquired, memoryLocks } = changes
  const batch = changes.finish()
  concurrency.lockAll(memoryLocks)
  return { kind: 'decided', outcome, batch, released, acquired, memoryLocks }
}

const refused = (error: KeyError): Decision<never> => ({
  kind: 'decided',
  outcome: err([error]),
  batch: new Changes().finish(),
  released: [],
  acquired: [],
  memoryLocks: [],
})

// ---- prefetch requests ----

const slab = new ByteSlab()

/** The key shares a slab, which makes it one object to collect instead of three. Whatever keeps it beyond its command must copy it. */
const shortLivedEngineKey = (key: Uint8Array): Uint8Array => encodeInto(slab.take(encodedLength(key.length)), 0, key)

/** Reads only the key's lock. Its versions are fetched later if the command needs them. */
export const readLock = (key: Uint8Array, startTs: Ts): KeyRead => ({
  key,
  engineKey: shortLivedEngineKey(key),
  startTs,
  withVersions: false,
  value: 'none',
})

/** Reads the key's lock and versions. */
export const readVersions = (key: Uint8Array, startTs: Ts): KeyRead => ({
  key,
  engineKey: shortLivedEngineKey(key),
  startTs,
  withVersions: true,
  value: 'none',
})

/**
 * Extends the reads by what was missing. If one key needs its versions, the others probably do too. The exception is a
 * key that was locked despite a conflict: that is usually the one hot row of a transaction.
 */
function widen(reads: readonly KeyRead[], views: readonly KeyView[], { view, what }: Unread): readonly KeyRead[] {
  if (what !== 'versions') return reads.map((read, at) => (views[at] === view ? { ...read, value: what } : read))
  const hadConflict = ({ lock }: KeyView): boolean => lock?.isLockedWithConflict === true
  return reads.map((read, at) =>
    !hadConflict(view) || hadConflict(views[at]!) ? { ...read, withVersions: true } : read,
  )
}
