import { compareBytes, emptyBytes, equalBytes } from '../../common/encoding/bytes.js'
import type { Ts } from '../../common/ids.js'
import type { KeyError, LockInfo } from '../../common/keys/key-error.js'
import { limits } from '../../common/flow/limits.js'
import { encodeBytes } from '../../common/encoding/memcomparable.js'
import { rowHeaderBytes } from '../../common/encoding/rows.js'
import type { Isolation, ReadAt } from '../../mvcc/read.js'
import { describeKeyError } from '../../mvcc/text.js'
import type { Responses } from '../../wire/messages.js'
import type * as kvrpcpb from '../../kvproto/generated/kvrpcpb.js'
import type { TikvService } from '../../kvproto/generated/tikvpb.js'
import type { Caller, UnaryCalls } from '../grpc/grpc-server.js'
import { keyErrorOut, lockOut } from './key-errors.js'
import type { Sent } from '../../kvproto/proto-codec.js'
import { checkTimestamp } from './region-errors.js'
import { knownValue } from './request-checks.js'
import { withRefusals, checkResponseBytes, inKeyError, inRegionError, type StoreCalls } from './store-calls.js'
import { boundOf, checkTxnKeys, laterOf } from '../keys/txn-keys.js'

type Reads = Pick<
  UnaryCalls<TikvService>,
  'KvGet' | 'KvBatchGet' | 'KvScan' | 'KvScanLock' | 'KvBufferBatchGet' | 'ReadIndex'
>
type Pair = Sent<kvrpcpb.KvPair> & { readonly key: Uint8Array }

/** Isolation levels, indexed by kvrpcpb.IsolationLevel. */
const isolations: readonly Isolation[] = ['SI', 'RC', 'RcCheckTs']

export const readAt = (context: kvrpcpb.Context | undefined, version: bigint, needCommitTs = false): ReadAt => ({
  ts: version as Ts,
  isolation: knownValue('isolation_level', isolations, context?.isolationLevel ?? 0),
  resolvedLocks: (context?.resolvedLocks ?? []) as readonly Ts[],
  committedLocks: (context?.committedLocks ?? []) as readonly Ts[],
  isReplicaRead: context?.replicaRead === true,
  needCommitTs,
  isIssued: true,
})

export function scanAt(context: kvrpcpb.Context | undefined, version: bigint): ReadAt {
  const at = readAt(context, version)
  return context?.notFillCache === true ? { ...at, isOnce: true } : at
}

const keyOf = (error: KeyError): Uint8Array =>
  error.kind === 'Locked' ? error.lock.key : 'key' in error ? error.key : emptyBytes

/**
 * karst's reads return pages, but TiKV's clients do not page: they take a short scan as the end of the region, and a missing
 * key as absent. So all pages are read here before responding.
 */
export const readCommands = (calls: StoreCalls): Reads => ({
  KvGet: withRefusals(inKeyError, async ({ context, key, version, needCommitTs }, caller) => {
    checkTxnKeys(context, [key])
    const request = { context: calls.contextOf(context), at: readAt(context, version, needCommitTs), keys: [key] }
    const {
      rows,
      commitTs,
      errors: [error],
      statistics,
    } = await calls.send('KvGet', request, caller)
    if (error !== undefined) return { error: keyErrorOut(error) }
    checkResponseBytes(rows.bytes.length, caller)
    const [row] = rows.unpack()
    const execDetailsV2 = calls.execDetails(caller, statistics)
    return row === undefined
      ? { notFound: true, execDetailsV2 }
      : { value: row.value, commitTs: commitTs[0], execDetailsV2 }
  }),
  KvBatchGet: withRefusals(inPairs, (request, caller) => batchGet(calls, request, caller)),
  KvScan: withRefusals(inPairs, (request, caller) => scan(calls, request, caller)),
  KvScanLock: withRefusals(inKeyError, (request, caller) => scanLock(calls, request, caller)),
  KvBufferBatchGet: withRefusals(inKeyError, (request, caller) => bufferGet(calls, request, caller)),
  ReadIndex: withRefusals(inRegionError, (request, caller) => readIndex(calls, request, caller)),
})

/** The most ranges in a ReadIndex request. All are checked against the in-memory locks in one event-loop iteration. */
const readIndexRangesMax = 1_024

/** This is a follower's request to its leader, so only a leader serves it, even if the context allows replica reads. */
async function readIndex(
  calls: StoreCalls,
  { context, startTs, ranges }: kvrpcpb.ReadIndexRequest,
  caller: Caller,
): Promise<Sent<kvrpcpb.ReadIndexResponse>> {
  if (ranges.length > readIndexRangesMax)
    return inRegionError(`a read index request may have at most ${readIndexRangesMax} ranges`)
  const at = readAt(context, startTs)
  const inRanges = ranges.map(({ startKey, endKey }) => ({
    at,
    keys: [boundOf(startKey), boundOf(endKey)],
    isRange: true,
  }))
  // Add a read without keys, so that the timestamp raises max_ts even if the request has no ranges.
  const reads = startTs === 0n ? [] : [{ at, keys: [], isRange: false }, ...inRanges]
  const { index, blocked } = await calls.send(
    'KvReadIndex',
    { context: { ...calls.contextOf(context), extras: undefined }, reads },
    caller,
  )
  const error = blocked[0]?.errors[0]
  if (error === undefined) return { readIndex: BigInt(index) }
  checkTimestamp(error)
  return error.kind === 'Locked' ? { locked: lockOut(error.lock) } : inRegionError(describeKeyError(error))
}

async function bufferGet(
  calls: StoreCalls,
  { context: clientContext, keys, version }: kvrpcpb.BufferBatchGetRequest,
  caller: Caller,
): Promise<Sent<kvrpcpb.BufferBatchGetResponse>> {
  checkTxnKeys(clientContext, keys)
  const context = calls.contextOf(clientContext)
  const pairs: Pair[] = []
  let bytes = 0
  for (let from = 0; from < keys.length;) {
    calls.checkTime(context, caller)
    const some = keys.slice(from, from + limits.batchKeysMax)
    const { rows, keysRead } = await calls.send('KvBufferGet', { context, keys: some, startTs: version as Ts }, caller)
    pairs.push(...rows.unpack())
    checkResponseBytes((bytes += rows.bytes.length), caller, pairs.length)
    from += Math.max(1, keysRead)
  }
  return { pairs }
}

/** An error of the whole request. As in TiKV it is repeated in a pair, because some clients (Java) look only there. */
const failed = (error: Sent<kvrpcpb.KeyError>): Sent<kvrpcpb.ScanResponse> => ({ error, pairs: [{ error }] })
const inPairs = (reason: string): Sent<kvrpcpb.ScanResponse> => failed({ abort: reason })

const errorPair = (error: KeyError): Pair => ({ key: keyOf(error), error: keyErrorOut(error) })
const errorBytes = (errors: readonly KeyError[]): number =>
  errors.reduce((sum, error) => sum + (error.kind === 'Locked' ? lockBytes(error.lock) : lockOverheadBytes), 0)

/** Pairs are in the order of the keys. A locked key is a pair with an error. */
async function batchGet(
  calls: StoreCalls,
  request: kvrpcpb.BatchGetRequest,
  caller: Caller,
): Promise<Sent<kvrpcpb.BatchGetResponse>> {
  checkTxnKeys(request.context, request.keys)
  const context = calls.contextOf(request.context)
  const at = readAt(request.context, request.version, request.needCommitTs)
  const pairs: Pair[] = []
  const read = { processedVersions: 0, processedVersionsSize: 0, totalVersions: 0, processMs: 0 }
  let bytes = 0
  for (let from = 0; from < request.keys.length;) {
    calls.checkTime(context, caller)
    const keys = request.keys.slice(from, from + limits.batchKeysMax)
    const { rows, commitTs, errors, keysRead, statistics } = await calls.send('KvGet', { context, at, keys }, caller)
    read.processedVersions += statistics.processedVersions
    read.processedVersionsSize += statistics.processedVersionsSize
    read.totalVersions += statistics.totalVersions
    read.processMs += statistics.processMs ?? 0
    const found = rows.unpack()
    let row = 0
    let error = 0
    for (const key of keys.slice(0, keysRead)) {
      if (row < found.length && equalBytes(found[row]!.key, key))
        pairs.push({ key, value: found[row]!.value, commitTs: commitTs[row++] })
      else if (error < errors.length && equalBytes(keyOf(errors[error]!), key)) pairs.push(errorPair(errors[error++]!))
    }
    // An error that belongs to none of the keys that were read has stopped the read.
    if (error < errors.length) return failed(keyErrorOut(errors[error]!))
    checkResponseBytes((bytes += rows.bytes.length + errorBytes(errors)), caller, pairs.length)
    from += Math.max(1, keysRead)
  }
  return { pairs, execDetailsV2: calls.execDetails(caller, read) }
}

/** A lock in the leader's memory lasts until its write is applied. A scan retries this often, at this interval. */
const memoryLockRetriesMax = 100
const memoryLockPauseMs = 2

/** A locked key is a pair with an error, and counts towards the limit. */
async function scan(
  calls: StoreCalls,
  request: kvrpcpb.ScanRequest,
  caller: Caller,
): Promise<Sent<kvrpcpb.ScanResponse>> {
  const { limit, reverse: isReverse, keyOnly: keysOnly } = request
  // Sampling happens here, because the store would restart its count with each page.
  const step = Math.max(1, request.sampleStep)
  const context = calls.contextOf(request.context)
  const at = scanAt(request.context, request.version)
  let start = boundOf(request.startKey)
  let end = boundOf(request.endKey)
  if (isReverse) [start, end] = [laterOf(end, (await calls.region(context, caller)).startKey), start]
  const pairs: Pair[] = []
  let bytes = 0
  let seen = 0
  let retries = 0
  while (pairs.length < limit) {
    calls.checkTime(context, caller)
    const rowsMax = Math.min((limit - pairs.length) * step, limits.scanRowsMax)
    const page = { context, at, start, end, isReverse, rowsMax, keysOnly, sampleStep: 0 }
    const { rows, errors, resume } = await calls.send('KvScan', page, caller)
    const [error] = errors
    if (error !== undefined && error.kind !== 'Locked') return failed(keyErrorOut(error))
    if (error !== undefined && resume !== undefined && isAhead(encodeBytes(error.lock.key), resume, isReverse)) {
      // The store read nothing. Clients that look only at pairs would take the short response for the end of the region.
      if (++retries > memoryLockRetriesMax) return failed(keyErrorOut(error))
      await calls.pause(memoryLockPauseMs)
      continue
    }
    const taken = step === 1 ? rows.unpack() : rows.unpack().filter((_row, index) => (seen + index) % step === 0)
    seen += rows.length
    pairs.push(...merged(taken, errors, isReverse).slice(0, limit - pairs.length))
    for (const { key, value } of taken) bytes += key.length + value.length + rowHeaderBytes
    checkResponseBytes((bytes += errorBytes(errors)), caller, pairs.length)
    if (resume === undefined) break
    if (isReverse) end = resume
    else start = resume
  }
  return { pairs }
}

/** Whether a scan that continues at `resume` has yet to reach the key. Both are engine keys. */
const isAhead = (key: Uint8Array, resume: Uint8Array, isReverse: boolean): boolean =>
  isReverse ? resume.length === 0 || compareBytes(key, resume) < 0 : compareBytes(key, resume) >= 0

/** Merges rows and errors in scan order, because the client continues after the last pair. */
function merged(rows: readonly Pair[], errors: readonly KeyError[], isReverse: boolean): readonly Pair[] {
  if (errors.length === 0) return rows
  const order = isReverse ? -1 : 1
  return [...rows, ...errors.map(errorPair)].sort((left, right) => order * compareBytes(left.key, right.key))
}

/** The heap that a lock takes in a response, beside its keys. */
const lockOverheadBytes = 1_536
const lockBytes = ({ key, primaryLock, secondaries }: LockInfo): number =>
  secondaries.reduce((sum, secondary) => sum + secondary.length, lockOverheadBytes + key.length + primaryLock.length)

async function scanLock(
  calls: StoreCalls,
  request: kvrpcpb.ScanLockRequest,
  caller: Caller,
): Promise<Sent<kvrpcpb.ScanLockResponse>> {
  const context = calls.contextOf(request.context)
  const locksMax = request.limit === 0 ? Infinity : request.limit
  const end = boundOf(request.endKey)
  const locks: Sent<kvrpcpb.LockInfo>[] = []
  // An empty start key means the start of the region.
  let start: Uint8Array | undefined = laterOf(boundOf(request.startKey), (await calls.region(context, caller)).startKey)
  let bytes = 0
  while (start !== undefined && locks.length < locksMax) {
    calls.checkTime(context, caller)
    const page: Responses['KvScanLock'] = await calls.send(
      'KvScanLock',
      {
        context,
        start,
        end,
        maxTs: request.maxVersion as Ts,
        locksMax: Math.min(locksMax - locks.length, limits.scanRowsMax),
      },
      caller,
    )
    const [error] = page.errors
    if (error !== undefined) return { error: keyErrorOut(error) }
    locks.push(...page.locks.map(lockOut))
    for (const lock of page.locks) bytes += lockBytes(lock)
    checkResponseBytes(bytes, caller, locks.length)
    start = page.resume
  }
  return { locks }
}
