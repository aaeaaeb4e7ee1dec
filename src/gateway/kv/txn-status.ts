import type { Ts } from '../../common/ids.js'
import { encodeBytes } from '../../common/memcomparable.js'
import { PackedRows } from '../../common/rows.js'
import type { Row } from '../../common/rows.js'
import { laterTs, readTs, tsMax, tsZero } from '../../common/ts-codec.js'
import type { LastChange } from '../../mvcc/last-change.js'
import { decodeLock, lockInfo } from '../../mvcc/lock.js'
import { decodeWrite, WriteType } from '../../mvcc/write.js'
import type { RequestContext } from '../../wire/messages.js'
import { Action, Op } from '../generated/kvrpcpb.js'
import type * as kvrpcpb from '../generated/kvrpcpb.js'
import type { TikvService } from '../generated/tikvpb.js'
import type { Caller, UnaryCalls } from '../grpc/grpc-server.js'
import { keyErrorOut, lockOut } from './key-errors.js'
import type { Sent } from '../grpc/proto-codec.js'
import { refuse } from './region-errors.js'
import { answered, checkAnswerBytes, inKeyError, inText } from './store-calls.js'
import type { StoreCalls } from './store-calls.js'
import { checkTxnKeys, inBatches, readTsOf } from './txn-keys.js'

type Status = Pick<UnaryCalls<TikvService>,
  'KvTxnHeartBeat' | 'KvCheckTxnStatus' | 'KvCheckSecondaryLocks' | 'KvResolveLock' | 'BroadcastTxnStatus' | 'MvccGetByKey'>

/** The commands that extend a transaction's TTL, check its status and resolve its locks. */
export const statusCommands = (calls: StoreCalls): Status => ({
  KvTxnHeartBeat: answered(inKeyError, async ({ context, primaryLock, startVersion, adviseLockTtl, minCommitTs }, caller) => {
    checkTxnKeys(context, [primaryLock])
    const { errors: [error], lockTtl } = await calls.ask('KvTxnHeartBeat', {
      context: calls.contextOf(context), primary: primaryLock, startTs: startVersion as Ts, adviseLockTtl, minCommitTs: minCommitTs as Ts,
    }, caller)
    return error === undefined ? { lockTtl } : { error: keyErrorOut(error) }
  }),
  KvCheckTxnStatus: answered(inKeyError, (request, caller) => checkTxnStatus(calls, request, caller)),
  KvCheckSecondaryLocks: answered(inKeyError, async ({ context, keys, startVersion }, caller) => {
    checkTxnKeys(context, keys)
    const request = { context: calls.contextOf(context), keys, startTs: startVersion as Ts }
    const { errors: [error], locks, commitTs } = await calls.ask('KvCheckSecondaryLocks', request, caller)
    return error === undefined ? { locks: locks.map(lockOut), commitTs } : { error: keyErrorOut(error) }
  }),
  KvResolveLock: answered(inKeyError, async ({ context, startVersion, commitVersion, txnInfos, keys }, caller) => {
    checkTxnKeys(context, keys)
    if (keys.length > 0 && startVersion === 0n) refuse('a ResolveLock with keys needs a start_version')
    // As in TiKV, txn_infos count only without a start_version.
    const fates = startVersion > 0n || txnInfos.length === 0 ? [{ startTs: startVersion as Ts, commitTs: commitVersion as Ts }]
      : txnInfos.map(({ txn, status }) => ({ startTs: txn as Ts, commitTs: status as Ts }))
    const request = { context: calls.contextOf(context), fates }
    const [error] = await inBatches(keys, some => calls.ask('KvResolveLock', { ...request, keys: some }, caller))
    return error === undefined ? {} : { error: keyErrorOut(error) }
  }),
  /** A hint for caches that karst does not have. */
  BroadcastTxnStatus: () => Promise.resolve({}),
  MvccGetByKey: answered(inText, (request, caller) => inspect(calls, request, caller)),
})

async function checkTxnStatus(
  calls: StoreCalls, request: kvrpcpb.CheckTxnStatusRequest, caller: Caller,
): Promise<Sent<kvrpcpb.CheckTxnStatusResponse>> {
  const { context, primaryKey, rollbackIfNotExist, forceSyncCommit, resolvingPessimisticLock, verifyIsPrimary } = request
  checkTxnKeys(context, [primaryKey])
  const { errors: [error], lockTtl, commitTs, action, lock } = await calls.ask('KvCheckTxnStatus', {
    context: calls.contextOf(context), primary: primaryKey, lockTs: request.lockTs as Ts, callerStartTs: readTsOf(request.callerStartTs),
    currentTs: request.currentTs as Ts, rollbackIfNotExist, forceSyncCommit, resolvingPessimisticLock, verifyIsPrimary,
  }, caller)
  if (error !== undefined) return { error: keyErrorOut(error) }
  return { lockTtl, commitVersion: commitTs, action: Action[action], lockInfo: lock && lockOut(lock) }
}

/** Of one page. */
const versionsMax = 1_024
const writeTypes = new Map<number, number>([
  [WriteType.Put, Op.Put], [WriteType.Delete, Op.Del], [WriteType.Lock, Op.Lock], [WriteType.Rollback, Op.Rollback],
])

const lastChangeOut = ({ ts, versions }: LastChange): Pick<kvrpcpb.MvccLock, 'lastChangeTs' | 'versionsToLastChange'> =>
  ({ lastChangeTs: ts, versionsToLastChange: BigInt(versions) })

interface Records { readonly lock: Uint8Array | undefined; readonly writes: readonly Row[]; readonly values: readonly Row[] }

/** A page ends at another timestamp in each column family, so both are kept only down to the later one. */
async function recordsOf(calls: StoreCalls, context: RequestContext, key: Uint8Array, caller: Caller): Promise<Records> {
  const tsAt = encodeBytes(key).length
  const [writes, values]: [Row[], Row[]] = [[], []]
  let lock: Uint8Array | undefined
  for (let [latestTs, bytes] = [tsMax, 0]; ;) {
    calls.checkTime(context, caller)
    const page = await calls.ask('KvInspect', { context, key, versionsMax, latestTs }, caller)
    if (latestTs === tsMax) lock = page.lock
    const families = [page.writes.unpack(), page.values.unpack()] as const
    const lastTimes = families.flatMap(rows => rows.slice(-1).map(row => readTs(row.key, tsAt)))
    const oldestTs = page.more ? lastTimes.reduce(laterTs, tsZero) : tsZero
    for (const [at, list] of [writes, values].entries()) {
      // Copies, so that the rest of the page is freed.
      const kept = PackedRows.of(families[at]!.filter(row => readTs(row.key, tsAt) >= oldestTs))
      list.push(...kept.unpack())
      bytes += kept.bytes.length
    }
    checkAnswerBytes(bytes, caller, writes.length + values.length)
    if (oldestTs === tsZero) return { lock, writes, values }
    latestTs = oldestTs - 1n as Ts
  }
}

async function inspect(
  calls: StoreCalls, { context, key }: kvrpcpb.MvccGetByKeyRequest, caller: Caller,
): Promise<Sent<kvrpcpb.MvccGetByKeyResponse>> {
  checkTxnKeys(context, [key])
  const found = await recordsOf(calls, calls.contextOf(context), key, caller)
  const tsAt = encodeBytes(key).length
  const lock = found.lock && decodeLock(found.lock)
  return {
    info: {
      lock: lock && {
        ...lock, type: lockOut(lockInfo(key, lock)).lockType, ...lastChangeOut(lock.lastChange),
      },
      writes: found.writes.map(({ key: record, value }) => {
        const { type, startTs, shortValue, hasOverlappedRollback, gcFence, lastChange } = decodeWrite(value)
        return {
          type: writeTypes.get(type), startTs, commitTs: readTs(record, tsAt), shortValue, hasOverlappedRollback,
          hasGcFence: gcFence !== undefined, gcFence, ...lastChangeOut(lastChange),
        }
      }),
      values: found.values.map(({ key: record, value }) => ({ startTs: readTs(record, tsAt), value })),
    },
  }
}
