import t from 'tap'
import { utf8 } from '../../src/common/encoding/bytes.js'
import { ts } from '../../src/common/ids.js'
import { ConcurrencyManager } from '../../src/mvcc/concurrency-manager.js'
import { LockType, newLock } from '../../src/mvcc/lock.js'
import { Reader } from '../../src/mvcc/visibility.js'

t.test(
  'a guarded prewrite in flight blocks only reads above its floor, so a stream of them cannot stall GC or a backup',
  t => {
    const concurrency = new ConcurrencyManager()
    const key = utf8('k')
    const lock = newLock({ type: LockType.Put, primary: key, startTs: ts(10n), ttl: 0n, floorTs: ts(50n) })
    concurrency.lock({ key, engineKey: key, lock })
    const read = {
      isolation: 'SI',
      resolvedLocks: [],
      committedLocks: [],
      isReplicaRead: true,
      needCommitTs: false,
    } as const
    const metAt = (at: bigint): string | undefined =>
      concurrency.blocking(new Reader({ ...read, ts: ts(at) }), key)?.kind
    t.same([metAt(20n), metAt(50n), metAt(51n)], [undefined, undefined, 'Locked'])
    t.equal(concurrency.earliestCommitTs(key, utf8('l')), 51n)
    t.end()
  },
)
