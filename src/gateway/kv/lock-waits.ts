import type { KeyError } from '../../common/keys/key-error.js'
import type { KeyCodec } from '../../common/keys/key-codec.js'
import type * as kvrpcpb from '../../kvproto/generated/kvrpcpb.js'
import type { TikvService } from '../../kvproto/generated/tikvpb.js'
import type { UnaryCalls } from '../grpc/call.js'
import type { Sent } from '../../kvproto/proto-codec.js'
import { txnCodecOf } from '../keys/request-codec.js'
import { deadlockOut, keyErrorOut } from './key-errors.js'
import { withRefusals, checkResponseBytes, inText, type StoreCalls } from './store-calls.js'

/** The longest tag that is kept for a lock wait. TiDB's tags have about 100 bytes. */
const tagBytesMax = 512

/** The tag that a lock wait is reported with. A longer one is dropped, because a part of it could not be decoded. */
export const waitTagOf = (resourceGroupTag: Uint8Array): Uint8Array | undefined =>
  resourceGroupTag.length > 0 && resourceGroupTag.length <= tagBytesMax ? resourceGroupTag : undefined

/** A ListLockWaits request for all waits. The store applies its own limits. */
const everything = { queuesMax: 2 ** 31, waitersMax: 2 ** 31 }

let fingerprint: Promise<(key: Uint8Array) => bigint> | undefined

/** Loads the hash function on first use. The simulator calls this before a run, in which nothing may wait for real I/O. */
export const loadKeyHash = (): Promise<(key: Uint8Array) => bigint> =>
  (fingerprint ??= import('farmhash-modern').then(({ fingerprint64 }) => fingerprint64))

/** The key hash for deadlock errors. It omits the keyspace prefix, as client-go's does. */
async function keyHasher(codec: KeyCodec): Promise<(storedKey: Uint8Array) => bigint> {
  const fingerprint64 = await loadKeyHash()
  return storedKey => fingerprint64(codec.toLogical(storedKey))
}

/** The errors of a pessimistic lock request. A client retries a deadlock by itself if `deadlock_key_hash` is a key of that request. */
export async function lockErrorsOut(
  codec: KeyCodec,
  errors: readonly KeyError[],
  tag: Uint8Array | undefined,
): Promise<readonly Sent<kvrpcpb.KeyError>[]> {
  const sent = errors.map(error =>
    error.kind === 'Deadlock' ? { deadlock: deadlockOut(error, tag) } : keyErrorOut(error),
  )
  if (sent.every(({ deadlock }) => deadlock === undefined)) return sent
  const hashOf = await keyHasher(codec)
  return sent.map(error =>
    error.deadlock === undefined
      ? error
      : {
          deadlock: {
            ...error.deadlock,
            deadlockKeyHash: error.deadlock.deadlockKey && hashOf(error.deadlock.deadlockKey),
            waitChain: error.deadlock.waitChain?.map(entry => ({ ...entry, keyHash: entry.key && hashOf(entry.key) })),
          },
        },
  )
}

export const lockWaitCommands = (calls: StoreCalls): Pick<UnaryCalls<TikvService>, 'GetLockWaitInfo'> => ({
  GetLockWaitInfo: withRefusals(inText, async ({ context }, caller) => {
    const codec = txnCodecOf(calls.v1Keys, context)
    const hashOf = await keyHasher(codec)
    const { queues } = await calls.send('ListLockWaits', everything, caller)
    const entries = queues
      .filter(({ key }) => codec.contains(key))
      .flatMap(({ key: stored, waiters }) => {
        const key = codec.toClient(stored)
        const keyHash = hashOf(stored)
        return waiters.map(({ txn, waitForTxn, waitedMs, tag }) => ({
          txn,
          waitForTxn,
          key,
          keyHash,
          resourceGroupTag: tag,
          waitTime: BigInt(Math.round(waitedMs)),
        }))
      })
    checkResponseBytes(
      entries.reduce((bytes, one) => bytes + one.key.length + (one.resourceGroupTag?.length ?? 0), 0),
      caller,
    )
    return { entries }
  }),
})
