import { ignore } from '../common/assert.js'
import { compareBytes } from '../common/encoding/bytes.js'
import { limits } from '../common/flow/limits.js'
import type { KeyRange } from '../common/keys/key-range.js'
import { isBeforeEnd } from '../common/keys/key-range.js'
import type { PdClient } from '../pd/api.js'
import { engineKeyOf, wirePrefixBytes } from '../rawkv/codec.js'
import { checkOptions, toBytes, toWireRange } from './arguments.js'
import type { KeyRangeInput } from './arguments.js'
import { checkEngineBounds } from './engine-bounds.js'
import { ClosedError, InvalidArgumentError, LimitExceededError, PartialWriteError, TimeoutError } from './errors.js'
import type { KarstError } from './errors.js'
import { outcomeError } from './raw-scan.js'
import type { Router } from './routing/router.js'
import { resolveDependentLocks, survivorsOf } from './txn/dependent-locks.js'
import { toTxnRange } from './txn/keys.js'
import type { TxnClient } from './txn-client.js'

export interface DestroyOptions {
  /** Delete only this kind of keys. Default: both. */
  readonly only?: 'raw' | 'txn'
  /** The time limit for all regions together. Default: the client's timeout. */
  readonly timeoutMs?: number
}

/** The parts of a program's client. */
export interface Destroyer {
  readonly router: Router
  readonly pd: PdClient
  readonly txn: TxnClient['resolving']
}

interface Progress {
  readonly timeoutMs: number
  readonly deadlineMs: number
  /** The number of regions emptied so far. */
  regions: number
  /** Set for TiKV's UnsafeDestroyRange. */
  readonly flags?: { readonly isUnsafe: true }
}

/** Concurrent requests. Each is cheap for its store, because the writes of one turn share a sync. */
const regionsAtOnceMax = 32

/** The longest engine key that a store accepts as a bound. */
const boundBytesMax = Math.ceil((limits.keyBytesMax + wirePrefixBytes) / 8 + 1) * 9

function toBound(bound: Uint8Array, what: string): Uint8Array {
  const bytes = toBytes(bound, what)
  if (bytes.length > boundBytesMax) throw new LimitExceededError('keyBytesMax', bytes.length, boundBytesMax, bytes)
  return bytes
}

function toRange(given: KeyRange): KeyRange {
  checkOptions(given)
  return { start: toBound(given.start, 'a start'), end: toBound(given.end, 'an end') }
}

/**
 * Takes any bounds, and resolves no locks, so it is for karst's own code. Rejects with PartialWriteError if only some regions were emptied.
 * Nothing is sent after it has rejected.
 * @param timeoutMs  for the whole call
 */
export async function destroyRange(router: Router, pd: PdClient, given: KeyRange, timeoutMs: number): Promise<void> {
  await destroy(router, pd, [toRange(given)], { timeoutMs, deadlineMs: router.nowMs + timeoutMs, regions: 0 })
}

/** Like `destroyRange`, for UnsafeDestroyRange: watches and transactions do not notice it, and equal requests share one Raft entry. */
export async function destroyUnsafely(router: Router, pd: PdClient, given: KeyRange, timeoutMs: number): Promise<void> {
  const progress = { timeoutMs, deadlineMs: router.nowMs + timeoutMs, regions: 0, flags: { isUnsafe: true } } as const
  await destroy(router, pd, [toRange(given)], progress)
}

/** Like `destroyRange`, for a program's bounds. Rejects with InvalidArgumentError unless they are engine keys. */
export async function destroyCheckedRange(client: Destroyer, given: KeyRange, timeoutMs: number): Promise<void> {
  if ((given as { readonly prefix?: unknown } | null | undefined)?.prefix !== undefined)
    throw new InvalidArgumentError(
      "destroyRange takes no prefix. To delete keys of this client's keyspace, use destroyKeys({ prefix })",
    )
  const range = toRange(given)
  checkEngineBounds(range)
  await resolveAndDestroy(client, [range], timeoutMs)
}

/** Like `destroyRange`, for a range of a program's keys in one keyspace, which `toDeleteRange` has checked. */
export async function destroyKeys(
  client: Destroyer,
  keyspace: number,
  range: KeyRangeInput,
  { only, timeoutMs }: { readonly only: unknown; readonly timeoutMs: number },
): Promise<void> {
  if (only !== undefined && only !== 'raw' && only !== 'txn') throw new InvalidArgumentError('only must be raw or txn')
  const wire = [
    ...(only === 'txn' ? [] : [toWireRange(keyspace, range)]),
    ...(only === 'raw' ? [] : [toTxnRange(keyspace, range)]),
  ]
  const ranges = wire.map(({ start, end }) => ({ start: engineKeyOf(start), end: engineKeyOf(end) }))
  await resolveAndDestroy(client, ranges, timeoutMs)
}

/** Deletes nothing unless all locks that depend on the ranges could be resolved. */
async function resolveAndDestroy(
  { router, pd, txn }: Destroyer,
  ranges: readonly KeyRange[],
  timeoutMs: number,
): Promise<void> {
  const deadline = txn.calls.deadline(timeoutMs)
  for (const range of ranges) {
    const survivors = survivorsOf(range)
    if (survivors.length === 0) continue
    if (txn.isClosed()) throw new ClosedError()
    const maxTs = await txn.calls.timestamp(deadline)
    const failures: unknown[] = []
    await inRegions(router, pd, survivors, deadline.atMs, async part => {
      if (failures.length > 0) return
      await resolveDependentLocks(txn, range, part, maxTs, deadline).catch((error: unknown) => failures.push(error))
    })
    if (failures.length > 0) throw failures[0]
  }
  await destroy(router, pd, ranges, { timeoutMs, deadlineMs: deadline.atMs, regions: 0 })
}

/** Runs a task for each region's part of the ranges, several at once. */
async function inRegions(
  router: Router,
  pd: PdClient,
  ranges: readonly KeyRange[],
  deadlineMs: number,
  task: (part: KeyRange) => Promise<void>,
): Promise<void> {
  const partsOf = async (range: KeyRange): Promise<KeyRange[]> => {
    const cuts =
      (await router
        .orTimeout(boundariesIn(pd, range), Math.max(0, deadlineMs - router.nowMs) / 2)
        .catch((error: unknown) => {
          ignore(error, 'without boundaries the regions are visited one after the other')
        })) ?? []
    return [range.start, ...cuts].map((start, at) => ({ start, end: cuts[at] ?? range.end }))
  }
  const all = (await Promise.all(ranges.map(partsOf))).flat()
  const parts = all.values()
  const next = async (): Promise<void> => {
    for (const part of parts) await task(part)
  }
  await Promise.all(Array.from({ length: Math.min(regionsAtOnceMax, all.length) }, next))
}

async function destroy(router: Router, pd: PdClient, ranges: readonly KeyRange[], progress: Progress): Promise<void> {
  const failures: KarstError[] = []
  await inRegions(router, pd, ranges, progress.deadlineMs, async part => {
    const failure = await destroyPart(router, part, progress)
    if (failure !== undefined) failures.push(failure)
  })
  const failure = failures.find(error => error.isUndetermined) ?? failures[0]
  if (failure === undefined) return
  if (failure.isUndetermined || progress.regions === 0) throw failure
  throw new PartialWriteError(progress.regions, failures.length, 'regions', { cause: failure })
}

/** The region boundaries inside the range, according to PD. */
async function boundariesIn(pd: PdClient, { start, end }: KeyRange): Promise<readonly Uint8Array[]> {
  const cuts: Uint8Array[] = []
  for (let from = start; ;) {
    const page = await pd.scanRegions(from, end, 0)
    cuts.push(...page.map(({ region }) => region.startKey).filter(key => compareBytes(key, start) > 0))
    const last = page.at(-1)?.region.endKey
    if (last === undefined || last.length === 0 || !isBeforeEnd(last, end)) return cuts
    from = last
  }
}

/** Deletes one part of the range: a single region, unless that has split in the meantime. @returns the failure, if any */
async function destroyPart(
  router: Router,
  { start, end }: KeyRange,
  progress: Progress,
): Promise<KarstError | undefined> {
  for (let from = start; isBeforeEnd(from, end);) {
    const leftMs = Math.ceil(progress.deadlineMs - router.nowMs)
    if (leftMs <= 0) return new TimeoutError(progress.timeoutMs, 'regions remain to be deleted')
    const at = from
    const outcome = await router.call(
      'KvDeleteRange',
      { key: at, isBefore: false },
      context => ({ context, start: at, end, ...progress.flags }),
      { kind: 'idempotentWrite', timeoutMs: leftMs, givenMs: progress.timeoutMs, signal: undefined },
    )
    if (outcome.kind !== 'done') return outcomeError(outcome)
    progress.regions++
    from = outcome.route.region.endKey
    if (from.length === 0) break
  }
  return undefined
}
