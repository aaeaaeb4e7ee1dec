/** The commands behind TiDB's `/mvcc` pages, which show a key's lock and versions as they are stored. */
import { compareBytes, concatBytes, emptyBytes } from '../../common/encoding/bytes.js'
import { isBadRecord } from '../../common/errors.js'
import type { Ts } from '../../common/ids.js'
import type { KeyCodec } from '../../common/keys/key-codec.js'
import { limits } from '../../common/flow/limits.js'
import { encodeBytes } from '../../common/encoding/memcomparable.js'
import { endWithin } from '../../common/cluster/region.js'
import { PackedRows, type Row } from '../../common/encoding/rows.js'
import { laterTs, readTs, tsMax, tsZero } from '../../common/keys/ts-codec.js'
import type { LastChange } from '../../mvcc/last-change.js'
import { engineKeyOfVersion, userKey } from '../../mvcc/keys.js'
import { decodeLock, lockInfo } from '../../mvcc/lock.js'
import { decodeWrite, WriteType } from '../../mvcc/write.js'
import type { RequestContext, Responses } from '../../wire/messages.js'
import { Op } from '../../kvproto/generated/kvrpcpb.js'
import type * as kvrpcpb from '../../kvproto/generated/kvrpcpb.js'
import type { TikvService } from '../../kvproto/generated/tikvpb.js'
import type { Caller, UnaryCalls } from '../grpc/grpc-server.js'
import type { Sent } from '../../kvproto/proto-codec.js'
import { txnCodecOf } from '../keys/request-codec.js'
import { lockOut } from './key-errors.js'
import { Refused } from './region-errors.js'
import { withRefusals, checkResponseBytes, inText, type StoreCalls } from './store-calls.js'
import { checkTxnKeys, laterOf } from '../keys/txn-keys.js'

export const mvccCommands = (
  calls: StoreCalls,
): Pick<UnaryCalls<TikvService>, 'MvccGetByKey' | 'MvccGetByStartTs'> => ({
  MvccGetByKey: withRefusals(inText, ({ context, key }, caller) => {
    checkTxnKeys(context, [key])
    return inspect(calls, calls.contextOf(context), key, caller).catch(refuseBadRecord)
  }),
  MvccGetByStartTs: withRefusals(inText, async (request, caller) => {
    const context = calls.contextOf(request.context)
    const codec = txnCodecOf(calls.v1Keys, request.context)
    const key = await firstKeyOf(calls, context, codec, request.startTs as Ts, caller).catch(refuseBadRecord)
    if (key === undefined) return {}
    const { info } = await inspect(calls, context, key, caller).catch(refuseBadRecord)
    const lock = info?.lock?.primary && {
      ...info.lock,
      primary: codec.toClient(info.lock.primary),
      secondaries: info.lock.secondaries?.map(one => codec.toClient(one)),
    }
    return { key: codec.toClient(key), info: { ...info, lock } }
  }),
})

/** The store sends records as they are stored, so a malformed one is found only here. @throws Refused */
function refuseBadRecord(error: unknown): never {
  if (!isBadRecord(error)) throw error
  throw new Refused({ kind: 'OtherFailure', reason: `a stored record is invalid (${error.message})` })
}

/** The first key in the region that a transaction has locked, or else the first that it has written. It reads all versions. */
async function firstKeyOf(
  calls: StoreCalls,
  context: RequestContext,
  codec: KeyCodec,
  startTs: Ts,
  caller: Caller,
): Promise<Uint8Array | undefined> {
  const region = await calls.region(context, caller)
  const first = laterOf(codec.space.start, region.startKey)
  const end = endWithin(codec.space.end, region)
  if (end.length > 0 && compareBytes(first, end) >= 0) return undefined
  for (let start: Uint8Array | undefined = first; start !== undefined;) {
    calls.checkTime(context, caller)
    const page: Responses['KvScanLock'] = await calls.send(
      'KvScanLock',
      { context, start, end, maxTs: startTs, locksMax: limits.scanRowsMax },
      caller,
    )
    const lock = page.locks.find(one => one.lockVersion === startTs && codec.contains(one.key))
    if (lock !== undefined) return lock.key
    start = page.resume
  }
  for (let start = first; ;) {
    calls.checkTime(context, caller)
    const page = await calls.send('KvInspect', { context, key: emptyBytes, versionsMax, span: { start, end } }, caller)
    const rows = page.writes.unpack()
    const keys = rows
      .filter(({ value }) => decodeWrite(value).startTs === startTs)
      .map(({ key }) => userKey(engineKeyOfVersion(key)))
    const found = keys.find(key => codec.contains(key))
    if (found !== undefined || !page.more) return found
    start = concatBytes(rows.at(-1)!.key, Uint8Array.of(0))
  }
}

/** The most versions in one page. */
const versionsMax = 1_024
const writeTypes = new Map<number, number>([
  [WriteType.Put, Op.Put],
  [WriteType.Delete, Op.Del],
  [WriteType.Lock, Op.Lock],
  [WriteType.Rollback, Op.Rollback],
])

const lastChangeOut = ({
  ts,
  versions,
}: LastChange): Pick<kvrpcpb.MvccLock, 'lastChangeTs' | 'versionsToLastChange'> => ({
  lastChangeTs: ts,
  versionsToLastChange: BigInt(versions),
})

interface Records {
  readonly lock: Uint8Array | undefined
  readonly writes: readonly Row[]
  readonly values: readonly Row[]
}

/** A page ends at another timestamp in each column family, so both are kept only down to the later one. */
async function recordsOf(
  calls: StoreCalls,
  context: RequestContext,
  key: Uint8Array,
  caller: Caller,
): Promise<Records> {
  const tsAt = encodeBytes(key).length
  const [writes, values]: [Row[], Row[]] = [[], []]
  let lock: Uint8Array | undefined
  for (let [latestTs, bytes] = [tsMax, 0]; ;) {
    calls.checkTime(context, caller)
    const page = await calls.send('KvInspect', { context, key, versionsMax, latestTs }, caller)
    if (latestTs === tsMax) lock = page.lock
    const families = [page.writes.unpack(), page.values.unpack()] as const
    const lastTimes = families.flatMap(rows => rows.slice(-1).map(row => readTs(row.key, tsAt)))
    const oldestTs = page.more ? lastTimes.reduce(laterTs, tsZero) : tsZero
    for (const [at, list] of [writes, values].entries()) {
      // Copy the rows, so that the rest of the page can be freed.
      const kept = PackedRows.of(families[at]!.filter(row => readTs(row.key, tsAt) >= oldestTs))
      list.push(...kept.unpack())
      bytes += kept.bytes.length
    }
    checkResponseBytes(bytes, caller, writes.length + values.length)
    if (oldestTs === tsZero) return { lock, writes, values }
    latestTs = (oldestTs - 1n) as Ts
  }
}

async function inspect(
  calls: StoreCalls,
  context: RequestContext,
  key: Uint8Array,
  caller: Caller,
): Promise<Sent<kvrpcpb.MvccGetByKeyResponse>> {
  const found = await recordsOf(calls, context, key, caller)
  const tsAt = encodeBytes(key).length
  const lock = found.lock && decodeLock(found.lock)
  return {
    info: {
      lock: lock && {
        ...lock,
        type: lockOut(lockInfo(key, lock)).lockType,
        ...lastChangeOut(lock.lastChange),
      },
      writes: found.writes.map(({ key: record, value }) => {
        const { type, startTs, shortValue, hasOverlappedRollback, gcFence, lastChange } = decodeWrite(value)
        return {
          type: writeTypes.get(type),
          startTs,
          commitTs: readTs(record, tsAt),
          shortValue,
          hasOverlappedRollback,
          hasGcFence: gcFence !== undefined,
          gcFence,
          ...lastChangeOut(lastChange),
        }
      }),
      values: found.values.map(({ key: record, value }) => ({ startTs: readTs(record, tsAt), value })),
    },
  }
}
