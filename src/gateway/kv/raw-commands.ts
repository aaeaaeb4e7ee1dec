import { compareBytes } from '../../common/encoding/bytes.js'
import { afterKey } from '../../common/keys/key-range.js'
import { limits } from '../../common/flow/limits.js'
import { PackedKeys } from '../../common/encoding/packed-keys.js'
import { ceilWireKey, engineKeyOf, spaceEnd } from '../../rawkv/codec.js'
import type { PackedRows } from '../../common/encoding/rows.js'
import { isUnstorableEmptyKey, ttlSecondsMax } from '../../rawkv/limits.js'
import type { RawPair } from '../../wire/messages.js'
import { crc64 } from '../../common/encoding/crc64.js'
import type * as kvrpcpb from '../../kvproto/generated/kvrpcpb.js'
import type { TikvService } from '../../kvproto/generated/tikvpb.js'
import type { Caller, UnaryCalls } from '../grpc/grpc-server.js'
import type { Sent } from '../../kvproto/proto-codec.js'
import { refuse, Refused } from './region-errors.js'
import { withRefusals, checkResponseBytes, inRegionError, inText, type StoreCalls } from './store-calls.js'

type Raw = Pick<UnaryCalls<TikvService>, Exclude<Extract<keyof TikvService, `Raw${string}`>, 'RawCoprocessor'>>
type Pair = Sent<kvrpcpb.KvPair> & { readonly key: Uint8Array }

/** Raw values have a single column family. */
function checkCf(cf: string): void {
  if (cf !== '' && cf !== 'default') refuse(`there is no column family "${cf}": leave it empty`)
}

const secondsOf = (ttl: bigint): number =>
  ttl <= BigInt(ttlSecondsMax) ? Number(ttl) : refuse(`a TTL must be at most ${ttlSecondsMax} seconds`)

function pairsOf({ pairs, ttl, ttls }: kvrpcpb.RawBatchPutRequest): readonly RawPair[] {
  if (ttls.length > 1 && ttls.length !== pairs.length) refuse(`${ttls.length} TTLs for ${pairs.length} pairs`)
  return pairs.map(({ key, value }, at) => ({
    key,
    value,
    ttlSeconds: secondsOf(ttls.length > 1 ? ttls[at]! : (ttls[0] ?? ttl)),
  }))
}

async function batchGet(
  calls: StoreCalls,
  request: kvrpcpb.RawBatchGetRequest,
  caller: Caller,
): Promise<Sent<kvrpcpb.RawBatchGetResponse>> {
  checkCf(request.cf)
  const context = calls.contextOf(request.context)
  const pairs: Pair[] = []
  const all = request.keys.filter(key => !isUnstorableEmptyKey(key))
  let bytes = 0
  for (let from = 0; from < all.length;) {
    calls.checkTime(context, caller)
    const keys = all.slice(from, from + limits.batchKeysMax)
    const { values } = await calls.send(
      'RawBatchGet',
      { context, keys: PackedKeys.of(keys), prefixWelcome: true },
      caller,
    )
    values.forEach((value, at) => {
      if (value === undefined) return
      pairs.push({ key: keys[at]!, value })
      bytes += keys[at]!.length + value.length
    })
    checkResponseBytes(bytes, caller, pairs.length)
    from += Math.max(1, values.length)
  }
  return { pairs }
}

interface Scan {
  readonly context: kvrpcpb.Context | undefined
  readonly limit: number
  readonly keysOnly: boolean
  readonly reverse: boolean
  /** The bounds as the client sends them: in a reverse scan, the start key is the upper bound. */
  readonly bounds: kvrpcpb.KeyRange
}

/** Yields pages up to the end of the range or of the region. */
async function* pagesOf(
  calls: StoreCalls,
  { limit, keysOnly, reverse, bounds, ...request }: Scan,
  caller: Caller,
): AsyncGenerator<PackedRows> {
  const context = calls.contextOf(request.context)
  let [start, end] = reverse ? [bounds.endKey, bounds.startKey] : [bounds.startKey, bounds.endKey]
  if (reverse) {
    const { startKey } = await calls.region(context, caller)
    // After a split the region may lie behind the range, even outside the keyspace. The store then reports a region error.
    const upper = end.length > 0 ? end : spaceEnd(start)
    const isBehind = upper !== undefined && compareBytes(startKey, engineKeyOf(upper)) >= 0
    if (!isBehind && compareBytes(engineKeyOf(start), startKey) < 0) start = ceilWireKey(startKey)
  }
  for (let left = limit; left > 0;) {
    calls.checkTime(context, caller)
    const rowsMax = Math.min(left, limits.scanRowsMax)
    const { rows, more } = await calls.send('RawScan', { context, start, end, rowsMax, keysOnly, reverse }, caller)
    yield rows
    const last = more && rows.length < left ? rows.unpack().at(-1) : undefined
    if (last === undefined) return
    left -= rows.length
    if (reverse) end = last.key
    else start = afterKey(last.key)
  }
}

/**
 * Reads all pages, because the client takes fewer rows than it asked for as the end of the region.
 * @param bytes  the size of the response so far
 */
async function scan(calls: StoreCalls, request: Scan, caller: Caller, bytes = 0): Promise<readonly Pair[]> {
  const pairs: Pair[] = []
  for await (const rows of pagesOf(calls, request, caller)) {
    pairs.push(...rows.unpack())
    checkResponseBytes((bytes += rows.bytes.length), caller, pairs.length)
  }
  return pairs
}

/** client-go ignores the error text of RawChecksum, and would take the range as empty. */
const checksumFailed = (reason: string): Sent<kvrpcpb.RawChecksumResponse> => ({
  ...inText(reason),
  ...inRegionError(reason),
})

/** Hashes each row separately, key first, and combines the hashes in a way that does not depend on their order. */
async function checksum(
  calls: StoreCalls,
  { context, ranges }: kvrpcpb.RawChecksumRequest,
  caller: Caller,
): Promise<Sent<kvrpcpb.RawChecksumResponse>> {
  const sum = { checksum: 0n, totalKvs: 0n, totalBytes: 0n }
  for (const bounds of ranges) {
    for await (const rows of pagesOf(
      calls,
      { context, limit: Infinity, keysOnly: false, reverse: false, bounds },
      caller,
    )) {
      for (const { key: whole, value } of rows.unpack()) {
        const key = calls.v1Keys?.rawOut(whole) ?? whole
        sum.checksum ^= crc64(key, value)
        sum.totalBytes += BigInt(key.length + value.length)
      }
      sum.totalKvs += BigInt(rows.length)
    }
  }
  return sum
}

/** In a RawBatchScan, a range without an end stops where the next range starts. Only the last may stay open. */
export const closedRanges = (ranges: readonly kvrpcpb.KeyRange[]): readonly kvrpcpb.KeyRange[] =>
  ranges.map(({ startKey, endKey }, at) => ({
    startKey,
    endKey: endKey.length > 0 ? endKey : (ranges[at + 1]?.startKey ?? endKey),
  }))

async function batchScan(
  calls: StoreCalls,
  request: kvrpcpb.RawBatchScanRequest,
  caller: Caller,
): Promise<Sent<kvrpcpb.RawBatchScanResponse>> {
  checkCf(request.cf)
  const ranges = closedRanges(request.ranges)
  const order = request.reverse ? -1 : 1
  const invalid = ranges.findIndex(
    ({ startKey, endKey }) => endKey.length > 0 && order * compareBytes(startKey, endKey) >= 0,
  )
  if (invalid >= 0)
    refuse(`Invalid KeyRanges: range ${invalid} must start ${request.reverse ? 'above' : 'below'} its end`)
  const kvs: Pair[] = []
  let bytes = 0
  for (const bounds of ranges) {
    const found = await scan(
      calls,
      {
        context: request.context,
        limit: request.eachLimit,
        keysOnly: request.keyOnly,
        reverse: request.reverse,
        bounds,
      },
      caller,
      bytes,
    )
    for (const pair of found) {
      bytes += pair.key.length + (pair.value?.length ?? 0)
      kvs.push(pair)
    }
    checkResponseBytes(bytes, caller, kvs.length)
  }
  return { kvs }
}

async function compareAndSwap(
  calls: StoreCalls,
  request: kvrpcpb.RawCASRequest,
  caller: Caller,
): Promise<Sent<kvrpcpb.RawCASResponse>> {
  const { key, value, previousNotExist, previousValue } = request
  checkCf(request.cf)
  const { swapped, previous } = await calls.send(
    'RawCas',
    {
      context: calls.contextOf(request.context),
      key,
      expected: previousNotExist ? undefined : previousValue,
      ...(request.delete ? { value: undefined, ttlSeconds: 0 } : { value, ttlSeconds: secondsOf(request.ttl) }),
    },
    caller,
  )
  // The swap has already run, so a retry could not return the same previous value.
  if (previous !== undefined && caller.claim?.reach(previous.length) === false) {
    throw new Refused({
      kind: 'Undetermined',
      reason: 'responses are not being read: no memory is left for the previous value',
    })
  }
  return { succeed: swapped, previousNotExist: previous === undefined, previousValue: previous }
}

export const rawCommands = (calls: StoreCalls): Raw => ({
  RawGet: withRefusals(inText, async ({ context, key, cf }, caller) => {
    checkCf(cf)
    if (isUnstorableEmptyKey(key)) return { notFound: true }
    const { value } = await calls.send('RawGet', { context: calls.contextOf(context), key }, caller)
    if (value === undefined) return { notFound: true }
    checkResponseBytes(value.length, caller)
    return { value }
  }),
  RawGetKeyTTL: withRefusals(inText, async ({ context, key, cf }, caller) => {
    checkCf(cf)
    if (isUnstorableEmptyKey(key)) return { notFound: true }
    const { ttlSeconds } = await calls.send('RawGetTtl', { context: calls.contextOf(context), key }, caller)
    return ttlSeconds === undefined ? { notFound: true } : { ttl: BigInt(ttlSeconds) }
  }),
  RawPut: withRefusals(inText, async ({ context, key, value, cf, ttl }, caller) => {
    checkCf(cf)
    await calls.send('RawPut', { context: calls.contextOf(context), key, value, ttlSeconds: secondsOf(ttl) }, caller)
    return {}
  }),
  RawDelete: withRefusals(inText, async ({ context, key, cf }, caller) => {
    checkCf(cf)
    if (!isUnstorableEmptyKey(key)) await calls.send('RawDelete', { context: calls.contextOf(context), key }, caller)
    return {}
  }),
  RawBatchGet: withRefusals(inRegionError, (request, caller) => batchGet(calls, request, caller)),
  RawBatchPut: withRefusals(inText, async (request, caller) => {
    checkCf(request.cf)
    const pairs = pairsOf(request)
    if (pairs.length > 0) await calls.send('RawBatchPut', { context: calls.contextOf(request.context), pairs }, caller)
    return {}
  }),
  RawBatchDelete: withRefusals(inText, async ({ context, keys: all, cf }, caller) => {
    checkCf(cf)
    const keys = all.filter(key => !isUnstorableEmptyKey(key))
    if (keys.length > 0) await calls.send('RawBatchDelete', { context: calls.contextOf(context), keys }, caller)
    return {}
  }),
  RawScan: withRefusals(inRegionError, async ({ context, limit, keyOnly, reverse, cf, startKey, endKey }, caller) => {
    checkCf(cf)
    return {
      kvs: await scan(calls, { context, limit, keysOnly: keyOnly, reverse, bounds: { startKey, endKey } }, caller),
    }
  }),
  RawBatchScan: withRefusals(inRegionError, (request, caller) => batchScan(calls, request, caller)),
  RawDeleteRange: withRefusals(inText, async ({ context, startKey, endKey, cf }, caller) => {
    checkCf(cf)
    await calls.send('RawDeleteRange', { context: calls.contextOf(context), start: startKey, end: endKey }, caller)
    return {}
  }),
  RawChecksum: withRefusals(checksumFailed, (request, caller) => checksum(calls, request, caller)),
  RawCompareAndSwap: withRefusals(inText, (request, caller) => compareAndSwap(calls, request, caller)),
})
