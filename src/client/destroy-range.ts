import { ignore } from '../common/assert.js'
import { compareBytes } from '../common/encoding/bytes.js'
import { limits } from '../common/flow/limits.js'
import type { Ts } from '../common/ids.js'
import type { LockInfo } from '../common/keys/key-error.js'
import { type KeyRange, intersection, isBeforeEnd, overlaps } from '../common/keys/key-range.js'
import { txnRanges } from '../common/keys/row-kinds.js'
import { sealHoldMsMax, sealSilenceMsMax } from '../meta/files/range-seals.js'
import type { PdClient } from '../pd/api.js'
import { engineKeyOf, wirePrefixBytes } from '../rawkv/codec.js'
import type { Requests } from '../wire/messages.js'
import { checkOptions, toBytes, toWireRange, type KeyRangeInput } from './arguments.js'
import { checkEngineBounds } from './engine-bounds.js'
import {
  ClosedError,
  InvalidArgumentError,
  LimitExceededError,
  PartialWriteError,
  TimeoutError,
  UnsupportedError,
  type KarstError,
} from './errors.js'
import { outcomeError } from './raw-scan.js'
import type { Router } from './routing/router.js'
import type { Deadline } from './txn/calls.js'
import { endDecidingLocks, resolveDependentLocks, restoreRollback, survivorsOf } from './txn/dependent-locks.js'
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
  /** The number of regions that have served the request so far. */
  regions: number
  readonly signal?: AbortSignal
}

type RangeRpc = 'KvDeleteRange' | 'KvSealRange'
type Fields<N extends RangeRpc> = Omit<Requests[N], 'context' | 'start' | 'end'>

/** The part of the time limit, up to a tenth of it, that is kept for lifting the seals. */
const liftMsMax = 1_000
const renewMs = sealSilenceMsMax / 6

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
 * Takes any bounds, and neither seals them nor resolves locks, so it is for karst's own code.
 * Rejects with PartialWriteError if only some regions were emptied. Nothing is sent after it has rejected.
 * @param timeoutMs  for the whole call
 */
export async function destroyRange(router: Router, pd: PdClient, given: KeyRange, timeoutMs: number): Promise<void> {
  const progress = { timeoutMs, deadlineMs: router.nowMs + timeoutMs, regions: 0 }
  await destroy(router, await partsOf(router, pd, [toRange(given)], progress.deadlineMs), progress)
}

/** Like `destroyRange`, for UnsafeDestroyRange: watches and transactions do not notice it, and equal requests share one Raft entry. */
export async function destroyUnsafely(router: Router, pd: PdClient, given: KeyRange, timeoutMs: number): Promise<void> {
  const progress = { timeoutMs, deadlineMs: router.nowMs + timeoutMs, regions: 0 }
  const parts = await partsOf(router, pd, [toRange(given)], progress.deadlineMs)
  await destroy(router, parts, progress, () => ({ isUnsafe: true }))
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

/**
 *   seal ─► end the transactions that the ranges could decide ─► resolve their locks outside ─► delete ─► lift the seals
 *
 * It deletes nothing unless the first three steps have succeeded in all regions.
 */
async function resolveAndDestroy(client: Destroyer, ranges: readonly KeyRange[], timeoutMs: number): Promise<void> {
  const { router, pd, txn } = client
  const whole = txn.calls.deadline(timeoutMs)
  const parts = await partsOf(router, pd, ranges, whole.atMs)
  const sealed = parts.filter(hasTxnKeys)
  if (sealed.length === 0) return await destroy(router, parts, { timeoutMs, deadlineMs: whole.atMs, regions: 0 })
  if (txn.isClosed()) throw new ClosedError()
  const sealTs = await txn.calls.timestamp(whole)
  const deadline = { ...whole, atMs: whole.atMs - Math.min(liftMsMax, timeoutMs / 10) }
  const receivedAtMs = router.nowMs
  const seal = (part: KeyRange, forMs: number, { atMs }: Deadline): Promise<KarstError | undefined> => {
    const elapsedMs = (): number => Math.min(Math.floor(router.nowMs - receivedAtMs), sealHoldMsMax)
    const fields = (): Fields<'KvSealRange'> => ({ sealTs, holdMs: forMs, elapsedMs: elapsedMs() })
    return sendToRegions(router, 'KvSealRange', part, fields, { timeoutMs, deadlineMs: atMs, regions: 0 })
  }
  const holdMs = Math.min(Math.ceil(timeoutMs), sealHoldMsMax)
  const tried: KeyRange[] = []
  const ended = new AbortController()
  const renewing = renewSeals(router, tried, { sealTs, holdMs }, ended.signal).catch((error: unknown) => {
    ignore(error, 'the client is closed, which the call reports')
  })
  try {
    let isSealed = true as boolean
    await untilFailure(sealed, async part => {
      tried.push(part)
      const failure = await seal(part, holdMs, deadline)
      // During an upgrade from a release without seals, the other steps protect what they can.
      if (failure instanceof UnsupportedError) isSealed = false
      else if (failure?.isUndetermined === true) throw new TimeoutError(timeoutMs, failure.message)
      else if (failure !== undefined) throw failure
    })
    const rolledBack = await resolveLocks(client, ranges, isSealed ? sealed : [], deadline)
    try {
      const progress = { timeoutMs, deadlineMs: deadline.atMs, regions: 0 }
      await destroy(router, parts, progress, part => (isSealed && hasTxnKeys(part) ? { sealTs } : {}))
    } finally {
      await untilFailure(rolledBack, lock => restoreRollback(txn, lock, whole)).catch((error: unknown) => {
        ignore(error, 'the outcome of the deletion is what the caller needs')
      })
    }
  } finally {
    ended.abort()
    await renewing
    // The leader lifts a seal that this misses.
    await inLanes(tried, part => seal(part, 0, whole))
  }
}

/** Keeps the leaders from lifting the seals as those of a dead caller. If that fails, they refuse the deletion. */
async function renewSeals(
  router: Router,
  parts: readonly KeyRange[],
  seal: { readonly sealTs: Ts; readonly holdMs: number },
  signal: AbortSignal,
): Promise<void> {
  const renew = async (part: KeyRange): Promise<void> => {
    const progress = { timeoutMs: renewMs, deadlineMs: router.nowMs + renewMs, regions: 0, signal }
    if (!signal.aborted)
      await sendToRegions(router, 'KvSealRange', part, () => ({ ...seal, isRenewal: true }), progress)
  }
  while (!signal.aborted) {
    await router.sleep(renewMs, signal)
    await inLanes([...parts], renew)
  }
}

const hasTxnKeys = (part: KeyRange): boolean => txnRanges.some(keys => intersection(keys, part) !== undefined)

/** Leaves no lock outside the ranges that depends on a record inside them. @returns the primary locks that it has rolled back */
async function resolveLocks(
  { router, pd, txn }: Destroyer,
  ranges: readonly KeyRange[],
  sealed: readonly KeyRange[],
  deadline: Deadline,
): Promise<LockInfo[]> {
  const rolledBack: LockInfo[] = []
  for (const range of ranges) {
    const survivors = survivorsOf(range)
    if (survivors.length === 0) continue
    const maxTs = await txn.calls.timestamp(deadline)
    await untilFailure(
      sealed.filter(part => overlaps(part, range)),
      async part => {
        for (const lock of await endDecidingLocks(txn, part, maxTs, deadline)) rolledBack.push(lock)
      },
    )
    await untilFailure(await partsOf(router, pd, survivors, deadline.atMs), part =>
      resolveDependentLocks(txn, range, part, maxTs, deadline),
    )
  }
  return rolledBack
}

/** Each region's part of the ranges. */
async function partsOf(
  router: Router,
  pd: PdClient,
  ranges: readonly KeyRange[],
  deadlineMs: number,
): Promise<KeyRange[]> {
  const cut = async (range: KeyRange): Promise<KeyRange[]> => {
    const cuts =
      (await router
        .orTimeout(boundariesIn(pd, range), Math.max(0, deadlineMs - router.nowMs) / 2)
        .catch((error: unknown) => {
          ignore(error, 'without boundaries the regions are visited one after the other')
        })) ?? []
    return [range.start, ...cuts].map((start, at) => ({ start, end: cuts[at] ?? range.end }))
  }
  return (await Promise.all(ranges.map(cut))).flat()
}

/** Runs a task for each item, several at once. */
async function inLanes<T>(all: readonly T[], task: (item: T) => Promise<unknown>): Promise<void> {
  const items = all.values()
  const next = async (): Promise<void> => {
    for (const item of items) await task(item)
  }
  await Promise.all(Array.from({ length: Math.min(regionsAtOnceMax, all.length) }, next))
}

/** Like `inLanes`, but starts no task after a failure, and rejects with it once the others have ended. */
async function untilFailure<T>(all: readonly T[], task: (item: T) => Promise<void>): Promise<void> {
  const failures: unknown[] = []
  await inLanes(all, async item => {
    if (failures.length === 0) await task(item).catch((error: unknown) => failures.push(error))
  })
  if (failures.length > 0) throw failures[0]
}

async function destroy(
  router: Router,
  parts: readonly KeyRange[],
  progress: Progress,
  fieldsOf: (part: KeyRange) => Fields<'KvDeleteRange'> = () => ({}),
): Promise<void> {
  const failures: KarstError[] = []
  await inLanes(parts, async part => {
    const failure = await sendToRegions(router, 'KvDeleteRange', part, () => fieldsOf(part), progress)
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

/** Sends a request for one part of the range: a single region, unless that has split in the meantime. @returns the failure, if any */
async function sendToRegions<N extends RangeRpc>(
  router: Router,
  name: N,
  { start, end }: KeyRange,
  fields: () => Fields<N>,
  progress: Progress,
): Promise<KarstError | undefined> {
  for (let from = start; isBeforeEnd(from, end);) {
    const leftMs = Math.ceil(progress.deadlineMs - router.nowMs)
    if (leftMs <= 0) return new TimeoutError(progress.timeoutMs, 'regions remain to be deleted')
    const at = from
    const outcome = await router.call(
      name,
      { key: at, isBefore: false },
      context => ({ context, start: at, end, ...fields() }) as Requests[N],
      { kind: 'idempotentWrite', timeoutMs: leftMs, givenMs: progress.timeoutMs, signal: progress.signal },
    )
    if (outcome.kind !== 'done') return outcomeError(outcome)
    progress.regions++
    from = outcome.route.region.endKey
    if (from.length === 0) break
  }
  return undefined
}
