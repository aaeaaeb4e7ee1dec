import { assert } from '../../common/assert.js'
import { emptyBytes } from '../../common/bytes.js'
import type { Ts } from '../../common/ids.js'
import type { KeyError } from '../../common/key-error.js'
import { encodeBytes } from '../../common/memcomparable.js'
import { err } from '../../common/result.js'
import type { Result } from '../../common/result.js'
import { laterTs, tsZero } from '../../common/ts-codec.js'
import type { ConcurrencyManager, MemoryLock } from '../../mvcc/concurrency-manager.js'
import { shortValueBytesMax } from '../../mvcc/write.js'
import { KeyView, Unread } from '../../mvcc/key-view.js'
import type { KeyMemory, KeyRead } from '../../mvcc/prefetch.js'
import { Changes } from './changes.js'
import type { AcquiredLock, Modify, ReleasedLock } from './changes.js'
import { abort, isAhead } from './key-errors.js'

/**
 * A command in two steps: it names what it must see, and with that in memory it decides without waiting. `run` gets a
 * view for each read, in their order. It is run anew when something was missing, so it keeps nothing between.
 */
export interface Action<Request, Value> {
  readonly name: string
  readonly reads: (request: Request) => readonly KeyRead[]
  /** The greatest timestamp that a record would get from the request. */
  readonly latestTs: (request: Request) => Ts
  /** It reads here, or nobody may commit here any more: calculated commit timestamps will be above. */
  readonly readTs?: (request: Request) => Ts
  /**
   * Of what makes locks: when its transaction began. Below the safe point nobody remembers that it was rolled back, nor what it
   * conflicts with.
   */
  readonly beganAt?: (request: Request) => Ts
  readonly run: (request: Request, keys: readonly KeyView[], changes: Changes, concurrency: ConcurrencyManager) => Outcome<Value>
}

/** Several errors are all of kind Locked. */
export type Outcome<Value> = Result<Value, readonly KeyError[]>

export interface Decision<Value> {
  readonly kind: 'decided'
  readonly outcome: Outcome<Value>
  readonly modifies: readonly Modify[]
  readonly released: readonly ReleasedLock[]
  readonly acquired: readonly AcquiredLock[]
  /** Readers see them from now on. To be unlocked when `modifies` are visible in the engine, or never will be. */
  readonly memoryLocks: readonly MemoryLock[]
}

/** More must be fetched: these reads instead of the former. */
export interface Undecided {
  readonly kind: 'unread'
  readonly reads: readonly KeyRead[]
}

export interface Fetched {
  readonly reads: readonly KeyRead[]
  /** An answer for each. */
  readonly memory: readonly KeyMemory[]
}

/**
 * Latches on the keys of `reads` are held from before they are fetched until `modifies` are visible.
 *
 * @param shortValueBytes  longer values stand in CF default
 */
export function decide<Request, Value>(
  action: Action<Request, Value>, request: Request, { reads, memory }: Fetched, concurrency: ConcurrencyManager,
  shortValueBytes = shortValueBytesMax,
): Decision<Value> | Undecided {
  assert(reads.length === memory.length, 'an answer for each read')
  // In records, timestamp 0 stands for "none".
  const unstarted = reads.find(({ startTs }) => startTs === tsZero)
  if (unstarted !== undefined) return refused(abort('InvalidRequest', tsZero, unstarted.key, 'the start timestamp is 0: get one from PD'))
  const [latestTs, readTs] = [action.latestTs(request), action.readTs?.(request) ?? tsZero]
  if (concurrency.isAhead(latestTs) || !concurrency.raiseMaxTs(readTs)) {
    return refused(isAhead(laterTs(latestTs, readTs), reads[0]?.key ?? emptyBytes))
  }
  const views = reads.map((read, at) => new KeyView(read, memory[at]!))
  const changes = new Changes(shortValueBytes)
  let outcome: Outcome<Value>
  try {
    outcome = action.run(request, views, changes, concurrency)
  } catch (error) {
    if (!(error instanceof Unread)) throw error
    return { kind: 'unread', reads: widen(reads, views.indexOf(error.view), error.what) }
  }
  if (!outcome.ok) changes.clear()
  const { modifies, released, acquired, memoryLocks } = changes
  for (const lock of memoryLocks) concurrency.lock(lock)
  return { kind: 'decided', outcome, modifies, released, acquired, memoryLocks }
}

const refused = (error: KeyError): Decision<never> =>
  ({ kind: 'decided', outcome: err([error]), modifies: [], released: [], acquired: [], memoryLocks: [] })

// ---- what to read ----

/** The lock alone; versions come when it turns out that they matter. */
export const readLock = (key: Uint8Array, startTs: Ts): KeyRead =>
  ({ key, engineKey: encodeBytes(key), startTs, withVersions: false, value: 'none' })

/** Also what has happened to the key. */
export const readVersions = (key: Uint8Array, startTs: Ts): KeyRead =>
  ({ key, engineKey: encodeBytes(key), startTs, withVersions: true, value: 'none' })

/** If versions matter for one key, they likely do for all. */
function widen(reads: readonly KeyRead[], missing: number, what: 'versions' | Ts): readonly KeyRead[] {
  if (what === 'versions') return reads.map(read => ({ ...read, withVersions: true }))
  return reads.map((read, at) => at === missing ? { ...read, value: what } : read)
}
