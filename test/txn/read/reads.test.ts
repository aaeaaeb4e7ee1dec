/** What a reader is told while an async commit is on its way into the engine. */
import t from 'tap'
import { fromUtf8, utf8 } from '../../../src/common/encoding/bytes.js'
import { regionId, ts } from '../../../src/common/ids.js'
import { encodeBytes } from '../../../src/common/encoding/memcomparable.js'
import { ok } from '../../../src/common/result.js'
import { tsZero } from '../../../src/common/keys/ts-codec.js'
import { ConcurrencyManager } from '../../../src/mvcc/concurrency-manager.js'
import { unknownChange } from '../../../src/mvcc/last-change.js'
import { LockType, type Lock } from '../../../src/mvcc/lock.js'
import type { ReadAt } from '../../../src/mvcc/read.js'
import type { RegionStore, RegionView } from '../../../src/store/api.js'
import { TxnReads } from '../../../src/txn/read/txn-reads.js'
import type { RequestContext, Responses } from '../../../src/wire/messages.js'

const key = (name: string): Uint8Array => utf8(`x\0\0\0${name}`)
const region = {
  regionId: regionId(1),
  startKey: new Uint8Array(),
  endKey: encodeBytes(key('z')),
  epoch: { confVer: 1, version: 1 },
  peers: [],
}
/** Whoever asks for the records fails: nothing may be read past the lock. */
const store = {
  readAt: (_context, _range, _times, done) => {
    done(ok({ region } as unknown as RegionView))
  },
} as Pick<RegionStore, 'readAt'> as RegionStore
const lock: Lock = {
  type: LockType.Put,
  primary: key('b'),
  startTs: ts(5n),
  ttl: 3_000n,
  shortValue: utf8('1'),
  forUpdateTs: tsZero,
  txnSize: 1n,
  minCommitTs: ts(6n),
  useAsyncCommit: true,
  useOnePc: false,
  secondaries: [],
  rollbackTs: [],
  lastChange: unknownChange,
  txnSource: 0n,
  isLockedWithConflict: false,
  generation: 0n,
}
const concurrency = new ConcurrencyManager()
concurrency.lock({ key: key('b'), engineKey: encodeBytes(key('b')), lock })
const reads = new TxnReads(store, concurrency)
const at: ReadAt = {
  ts: ts(10n),
  isolation: 'SI',
  resolvedLocks: [],
  committedLocks: [],
  isReplicaRead: false,
  isIssued: true,
  needCommitTs: false,
}
const context = {} as RequestContext

t.test('of the keys behind it a get says nothing', async t => {
  let answer: Responses['KvGet'] | undefined
  reads.get({ context, at, keys: [key('b'), key('c')] }, result => {
    answer = result.ok ? result.value : undefined
  })
  t.match(answer, { errors: [{ kind: 'Locked' }], keysRead: 1 })
})

t.test('a scan is not done: it goes on from where it began', async t => {
  const resumes: string[] = []
  for (const isReverse of [false, true]) {
    const range = { start: encodeBytes(key('a')), end: encodeBytes(key('d')) }
    reads.scan({ context, at, ...range, isReverse, rowsMax: 10, keysOnly: false, sampleStep: 0 }, result => {
      if (result.ok)
        resumes.push(
          `${result.value.errors[0]?.kind} ${fromUtf8((result.value.resume ?? new Uint8Array()).subarray(4, 5))}`,
        )
    })
  }
  t.same(resumes, ['Locked a', 'Locked d'])
})
