import { ts } from '../../src/common/ids.js'
import type { Ts } from '../../src/common/ids.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { tsZero } from '../../src/common/keys/ts-codec.js'
import { BatchWriter } from '../../src/engine/batch-writer.js'
import { Cf } from '../../src/engine/api.js'
import { MemEngine } from '../../src/engine/mem-engine.js'
import type { PrewriteRequest } from '../../src/mvcc/commands.js'
import { ConcurrencyManager } from '../../src/mvcc/concurrency-manager.js'
import { versionKey } from '../../src/mvcc/keys.js'
import { unknownChange } from '../../src/mvcc/last-change.js'
import { encodeLock, LockType, newLock } from '../../src/mvcc/lock.js'
import { prefetch } from '../../src/mvcc/prefetch.js'
import { parseRead } from '../../src/mvcc/read-text.js'
import type { GetRead, ScanRead } from '../../src/mvcc/read.js'
import { readKeys, scanKeys } from '../../src/mvcc/reader.js'
import { bytesText } from '../../src/mvcc/text.js'
import { encodeWrite, newWrite, WriteType } from '../../src/mvcc/write.js'
import { commit } from '../../src/txn/actions/commit.js'
import { decide } from '../../src/txn/actions/decide.js'
import type { Action } from '../../src/txn/actions/decide.js'
import { prewrite } from '../../src/txn/actions/prewrite.js'
import { keyOf } from '../workloads/workloads.js'
import { sink, type MicroCase, type MicroSuite } from './micro-case.js'

const at = (ms: number): Ts => ts(BigInt(ms) << 18n)
const keys = Array.from({ length: 100 }, (_, index) => Buffer.from(keyOf(index)))
const value = Buffer.alloc(100, 7)

/** Each key has two versions; some are locked by a transaction that is about to commit. */
function filledEngine(locked: number): MemEngine {
  const engine = new MemEngine({ defer: run => run() })
  const batch = new BatchWriter()
  for (const [index, key] of keys.entries()) {
    const engineKey = encodeBytes(key)
    for (const ms of [10, 20]) {
      batch.put(
        Cf.Write,
        versionKey(engineKey, at(ms)),
        encodeWrite(newWrite(WriteType.Put, at(ms - 1), value, unknownChange, 0n)),
      )
    }
    const lock = newLock({ type: LockType.Put, primary: keys[0]!, startTs: at(30), ttl: 3_000n, shortValue: value })
    if (index < locked) batch.put(Cf.Lock, engineKey, encodeLock(lock))
  }
  engine.write(batch.finish())
  return engine
}

const prewriteOf = (count: number): PrewriteRequest => ({
  mutations: keys.slice(0, count).map(key => ({
    op: 'Put',
    key,
    value,
    assertion: 'None',
    pessimisticAction: 'SkipPessimisticCheck',
    expectedForUpdateTs: undefined,
  })),
  primary: keys[0]!,
  startTs: at(30),
  lockTtl: 3_000n,
  txnSize: BigInt(count),
  minCommitTs: tsZero,
  maxCommitTs: tsZero,
  secondaries: undefined,
  tryOnePc: false,
  txnSource: 0n,
  forUpdateTs: tsZero,
  skipConstraintCheck: false,
  isRetryRequest: false,
  assertionLevel: 'Off',
  generation: 0n,
})

/** The decision alone: what it needs has been fetched. */
function decision<Request>(
  name: string,
  operations: number,
  engine: MemEngine,
  action: Action<Request, unknown>,
  request: Request,
): MicroCase {
  const concurrency = new ConcurrencyManager()
  const memory = prefetch(engine, action.reads(request))
  return {
    name,
    operations,
    run: () => {
      const decided = decide(action, request, { reads: action.reads(request), memory }, concurrency)
      if (decided.kind !== 'decided' || !decided.outcome.ok) throw new Error('not decided')
      for (const lock of decided.memoryLocks) concurrency.unlock(lock)
      sink.value = decided
    },
  }
}

export const txn: MicroSuite = {
  name: 'txn',
  about: 'transactions: decisions on fetched memory, and the reference reader on an engine in memory',
  cases: () => {
    const [free, locked] = [filledEngine(0), filledEngine(10)]
    const get = parseRead(`get ts=${at(40)} keys=${bytesText(keys[50]!)}`) as GetRead
    const scan = parseRead(`scan ts=${at(40)} rowsMax=100`) as ScanRead
    const commitOf = (count: number) => ({ keys: keys.slice(0, count), startTs: at(30), commitTs: at(40) })
    return Promise.resolve({
      close: () => Promise.resolve(),
      cases: [
        decision('prewrite 1 key', 1, free, prewrite, prewriteOf(1)),
        decision('prewrite 10 keys, a key', 10, free, prewrite, prewriteOf(10)),
        decision('1PC of 2 keys, a key', 2, free, prewrite, { ...prewriteOf(2), tryOnePc: true }),
        decision('async commit of 2 keys, a key', 2, free, prewrite, { ...prewriteOf(2), secondaries: [keys[1]!] }),
        decision('commit 1 key', 1, locked, commit, commitOf(1)),
        decision('commit 10 keys, a key', 10, locked, commit, commitOf(10)),
        {
          name: 'reference get',
          operations: 1,
          run: () => {
            sink.value = readKeys(free, get)
          },
        },
        {
          name: 'reference scan of 100, a row',
          operations: 100,
          run: () => {
            sink.value = scanKeys(free, scan)
          },
        },
      ],
    })
  },
}
