// An async commit or 1PC under way is a lock in memory, before the engine has it. Of several keys it blocks one.
import assert from 'node:assert/strict'
import t from 'tap'
import { fromUtf8, utf8 } from '../../src/common/encoding/bytes.js'
import type { Ts } from '../../src/common/ids.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { ok } from '../../src/common/result.js'

import { BatchWriter } from '../../src/engine/batch-writer.js'
import { Cf } from '../../src/engine/api.js'
import { noIngests } from '../../src/meta/files/ingest-history.js'
import { ConcurrencyManager, type MemoryLock } from '../../src/mvcc/concurrency-manager.js'
import { versionKey } from '../../src/mvcc/keys.js'
import { noChange } from '../../src/mvcc/last-change.js'
import { LockType, newLock } from '../../src/mvcc/lock.js'
import { Reader } from '../../src/mvcc/visibility.js'
import { encodeWrite, newWrite, WriteType } from '../../src/mvcc/write.js'
import type { RegionStore, RegionView } from '../../src/store/api.js'
import { prewrite } from '../../src/txn/actions/prewrite.js'
import { TxnReads } from '../../src/txn/read/txn-reads.js'
import type { RequestContext, Responses } from '../../src/wire/messages.js'
import { MemEngine } from '../../src/engine/mem-engine.js'
import { fc } from '../fast-check.js'
import { ActionStore } from './action-store.js'

const ts = (value: number): Ts => BigInt(value) as Ts

t.test('other keys of the request are read, and none counts as absent', t => {
  const engine = new MemEngine({ defer: run => run() })
  const keys = ['a', 'b', 'c', 'd'].map(utf8)
  const writer = new BatchWriter()
  const old = encodeWrite(newWrite(WriteType.Put, ts(1), utf8('old'), noChange, 0n))
  for (const key of keys) writer.put(Cf.Write, versionKey(encodeBytes(key), ts(2)), old)
  engine.write(writer.finish())
  const concurrency = new ConcurrencyManager()
  for (const key of keys.slice(1, 3)) {
    const lock = newLock({ type: LockType.Put, primary: keys[1]!, startTs: ts(5), ttl: 3n, minCommitTs: ts(6) })
    concurrency.lock({ key, engineKey: encodeBytes(key), lock })
  }
  const view = {
    region: { regionId: 1 },
    reader: engine,
    countRead: () => {},
    tryCaches: (read: () => unknown) => read(),
  } as unknown as RegionView
  const reads = new TxnReads(
    {
      readAt: (_context, _range, _times, done) => {
        done(ok(view))
      },
      ingestHistory: () => noIngests,
    } as Partial<RegionStore> as RegionStore,
    concurrency,
  )
  const story: string[] = []
  for (let open = keys; open.length > 0;) {
    let answer: Responses['KvGet'] | undefined
    const at = {
      ts: ts(9),
      isolation: 'SI' as const,
      resolvedLocks: [],
      committedLocks: [],
      isReplicaRead: false,
      isIssued: true,
      needCommitTs: false,
    }
    reads.get({ context: {} as RequestContext, at, keys: open }, result => {
      if (result.ok) answer = result.value
    })
    const { rows, errors, keysRead } = answer!
    story.push(...rows.unpack().map(row => `${fromUtf8(row.key)}=${fromUtf8(row.value)}`))
    story.push(...errors.map(error => `${error.kind} ${'lock' in error ? fromUtf8(error.lock.key) : ''}`))
    t.ok(keysRead > 0)
    open = open.slice(keysRead)
  }
  t.same(story, ['a=old', 'Locked b', 'Locked c', 'd=old'])
  t.end()
})

t.test('many locks are taken and released together, in any order', async t => {
  const lock = newLock({ type: LockType.Put, primary: utf8('p'), startTs: ts(5), ttl: 3n, minCommitTs: ts(6) })
  const lockAt = (id: number): MemoryLock => {
    const key = utf8(String(id).padStart(4, '0'))
    return { key, engineKey: encodeBytes(key), lock }
  }
  const owners = fc.array(fc.nat(3), { maxLength: 600, size: 'max' })
  const property = fc.property(owners, fc.boolean(), (ownerOf, isGrouped) => {
    const concurrency = new ConcurrencyManager()
    const all = (isGrouped ? ownerOf.toSorted() : ownerOf).map((owner, id) => ({ owner, held: lockAt(id) }))
    const of = (...some: number[]): MemoryLock[] => all.flatMap(({ owner, held }) => (some.includes(owner) ? held : []))
    const commands = [of(1), of(3).toReversed(), of(0), of(2)]
    for (const locks of commands) concurrency.lockAll(locks)
    assert.deepEqual(concurrency.held, of(0, 1, 2, 3))
    if (of(2).length > 0) assert.throws(() => concurrency.lockAll(of(2)))
    for (const locks of commands.slice(0, 2)) concurrency.unlockAll(locks)
    assert.deepEqual(concurrency.held, of(0, 2))
  })
  await t.resolves(fc.assert(property, { numRuns: 30 }))
})

t.test('the keys of a one-phase commit block readers by their own operations, although they share locks', async t => {
  const store = new ActionStore()
  const ops = ['Lock', 'Put', 'Insert', 'Lock', 'Del', 'Put'] as const
  const mutations = ops.map((op, at) => ({
    op,
    key: utf8(String(at)),
    value: utf8(`value ${at}`),
    assertion: 'None' as const,
    pessimisticAction: 'SkipPessimisticCheck' as const,
    expectedForUpdateTs: undefined,
  }))
  const decision = store.decide(prewrite, {
    mutations,
    primary: mutations[0]!.key,
    startTs: ts(5),
    forUpdateTs: ts(0),
    minCommitTs: ts(6),
    maxCommitTs: ts(0),
    tryOnePc: true,
    secondaries: undefined,
    skipConstraintCheck: false,
    isRetryRequest: false,
    assertionLevel: 'Off',
    generation: 0n,
    lockTtl: 3n,
    txnSize: 6n,
    txnSource: 0n,
  })
  const reader = new Reader({
    ts: ts(9),
    isolation: 'SI',
    resolvedLocks: [],
    committedLocks: [],
    isReplicaRead: false,
    needCommitTs: false,
  })
  const blocked = mutations.flatMap(({ key }) => store.concurrency.blocking(reader, encodeBytes(key)) ?? [])
  t.same(
    blocked.map(error => 'lock' in error && `${fromUtf8(error.lock.key)} ${error.lock.lockType}`),
    ['1 Put', '2 Put', '4 Del', '5 Put'],
  )
  store.apply(decision)
  t.equal(store.concurrency.memoryLocks, 0)
})
