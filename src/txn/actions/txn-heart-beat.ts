import type { LockInfo } from '../../common/keys/key-error.js'
import { err, ok } from '../../common/result.js'
import { laterTs } from '../../common/keys/ts-codec.js'
import type { TxnHeartBeatRequest } from '../../mvcc/commands.js'
import { lockInfo, longerTtl } from '../../mvcc/lock.js'
import { readLock, type Action } from './decide.js'

/** Extends the TTL of a live transaction's primary lock. */
export const txnHeartBeat: Action<TxnHeartBeatRequest, LockInfo> = {
  name: 'txnHeartBeat',
  reads: ({ primary, startTs }) => [readLock(primary, startTs)],
  latestTs: ({ startTs, minCommitTs }) => laterTs(startTs, minCommitTs),
  run({ primary, startTs, adviseLockTtl, minCommitTs }, [view], changes) {
    const lock = view!.lock
    if (lock?.startTs !== startTs) return err([{ kind: 'TxnNotFound', startTs, primaryKey: primary }])
    const mayPush = lock.generation > 0n && !lock.useAsyncCommit && minCommitTs > lock.minCommitTs
    if (adviseLockTtl <= lock.ttl && !mayPush) return ok(lockInfo(primary, lock))
    const kept = {
      ...lock,
      ttl: longerTtl(lock.ttl, adviseLockTtl),
      minCommitTs: mayPush ? minCommitTs : lock.minCommitTs,
    }
    changes.putLock(view!, kept)
    return ok(lockInfo(primary, kept))
  },
}
