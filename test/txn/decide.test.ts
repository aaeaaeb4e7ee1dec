import t from 'tap'
import { utf8 } from '../../src/common/encoding/bytes.js'
import { ok } from '../../src/common/result.js'
import { ConcurrencyManager } from '../../src/mvcc/concurrency-manager.js'
import { encodeLock, LockType, newLock } from '../../src/mvcc/lock.js'
import { decide, readLock, type Action } from '../../src/txn/actions/decide.js'
import { tsAt } from './action-store.js'

const startTs = tsAt(1)
const keys = ['hot', 'cold', 'also hot'].map(utf8)
const reads = keys.map(key => readLock(key, startTs))
const memory = [true, false, true].map(isLockedWithConflict => ({
  lock: encodeLock(
    newLock({ type: LockType.Pessimistic, primary: keys[0]!, startTs, ttl: 1_000n, isLockedWithConflict }),
  ),
  versions: undefined,
  value: undefined,
}))

/** Reads the versions of the key with the given index. */
const readsVersions: Action<number, unknown> = {
  name: 'prewrite',
  reads: () => reads,
  latestTs: () => startTs,
  run: (at, views) => ok(views[at]!.newestTs),
}

t.test('a key that was locked despite a conflict does not make a command read the versions of the others', async t => {
  const widened = (at: number): boolean[] => {
    const decision = decide(readsVersions, at, { reads, memory }, new ConcurrencyManager())
    return decision.kind === 'unread' ? decision.reads.map(read => read.withVersions) : []
  }
  t.same(widened(0), [true, false, true])
  t.same(widened(1), [true, true, true])
})
