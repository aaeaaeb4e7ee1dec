/** At the disk reserve, transactions can delete, and cannot store values. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import t from 'tap'
import type { Ts } from '../../src/common/ids.js'
import { tsZero } from '../../src/common/keys/ts-codec.js'
import { startCluster } from '../../src/index.js'
import type { Mutation } from '../../src/mvcc/commands.js'
import { defaultLeaderLockLimits } from '../../src/txn/leader-locks.js'
import { waitFor } from '../../src/verify/waiting.js'
import { key, put, TxnStores } from './stores.js'

const remove = (name: string, more: Partial<Mutation> = {}): Mutation => put(name, '', { op: 'Del', ...more })

/** Pessimistic locks go through raft, as when the leader's memory for them is used up. */
function fullStores(): TxnStores {
  const noMemory = Object.fromEntries(Object.keys(defaultLeaderLockLimits).map(name => [name, 0]))
  const stores = new TxnStores(3, { reserveDiskBytes: 1e8 }, undefined, { ...defaultLeaderLockLimits, ...noMemory })
  stores.cluster.availableBytes = 0.9e8
  stores.cluster.world.runFor(3_000)
  return stores
}

const flushOf = (startTs: Ts, mutations: readonly Mutation[]) =>
  ({
    mutations,
    primary: mutations[0]!.key,
    startTs,
    generation: 1n,
    lockTtl: 3_000n,
    assertionLevel: 'Off',
    txnSource: 0n,
  }) as const

t.test('every way to lock a delete passes, and so does every way to finish it', t => {
  const stores = fullStores()
  const begins: Record<string, (name: string, startTs: Ts) => readonly unknown[]> = {
    'two-phase': (name, startTs) =>
      stores.must(
        'KvPrewrite',
        stores.prewriteOf(startTs, [
          remove(name),
          put(`${name} read`, '', { op: 'Lock' }),
          put(`${name} absent`, '', { op: 'CheckNotExists' }),
        ]),
      ).errors,
    'async commit': (name, startTs) =>
      stores.must('KvPrewrite', stores.prewriteOf(startTs, [remove(name)], { secondaries: [] })).errors,
    pessimistic: (name, startTs) => [
      ...stores.must('KvPessimisticLock', stores.lockOf(startTs, name)).errors,
      ...stores.must(
        'KvPrewrite',
        stores.prewriteOf(startTs, [remove(name, { pessimisticAction: 'DoPessimisticCheck' })], {
          forUpdateTs: startTs,
        }),
      ).errors,
    ],
    large: (name, startTs) => stores.must('KvFlush', flushOf(startTs, [remove(name)])).errors,
  }
  const ends: Record<string, (name: string, startTs: Ts) => readonly unknown[]> = {
    commit: (name, startTs) => stores.must('KvCommit', { keys: [key(name)], startTs, commitTs: stores.now() }).errors,
    rollback: (name, startTs) => stores.must('KvBatchRollback', { keys: [key(name)], startTs }).errors,
    'resolve as committed': (_, startTs) =>
      stores.must('KvResolveLock', { keys: [], fates: [{ startTs, commitTs: stores.now() }] }).errors,
    'resolve as rolled back': (_, startTs) =>
      stores.must('KvResolveLock', { keys: [], fates: [{ startTs, commitTs: tsZero }] }).errors,
  }
  for (const [how, begin] of Object.entries(begins)) {
    for (const [fate, end] of Object.entries(ends)) {
      const name = `${how}, ${fate}`
      const startTs = stores.now()
      t.same([...begin(name, startTs), ...end(name, startTs)], [], name)
    }
  }
  t.not(
    stores.must('KvPrewrite', stores.prewriteOf(stores.now(), [remove('one')], { tryOnePc: true })).onePcCommitTs,
    tsZero,
    'one-phase',
  )
  t.end()
})

t.test('a value is refused, also beside a delete', t => {
  const stores = fullStores()
  for (const value of ['', 'short', 'long'.repeat(1_000)]) {
    for (const op of ['Put', 'Insert'] as const) {
      const mutations = [remove('a'), put('b', value, { op })]
      const asked = [{}, { tryOnePc: true }, { secondaries: [key('b')] }].map(more =>
        stores.ask('KvPrewrite', stores.prewriteOf(stores.now(), mutations, more)),
      )
      const flushed = stores.ask('KvFlush', flushOf(stores.now(), mutations))
      stores.cluster.world.runFor(100)
      t.match(
        [...asked, flushed],
        Array(4).fill({ result: { ok: false, error: { kind: 'DiskFull' } } }),
        `${op} of ${value.length} bytes`,
      )
    }
  }
  t.end()
})

t.test('the client deletes in optimistic, pessimistic and large transactions', async t => {
  const dataDir = mkdtempSync(join(tmpdir(), 'karst-reserve-'))
  t.teardown(() => {
    rmSync(dataDir, { recursive: true, force: true })
  })
  const keys = ['optimistic', 'pessimistic', 'large']
  const before = await startCluster({ dataDir, stores: 1, timeoutMs: 120_000 })
  await before
    .client({ timeoutMs: 60_000 })
    .transact(txn => {
      for (const name of keys) txn.put(name, 'v'.repeat(5_000))
    })
    .finally(() => before.close())

  const cluster = await startCluster({
    dataDir,
    stores: 1,
    timeoutMs: 120_000,
    storeConfig: { 'storage.reserve-space': '1000TiB' },
  })
  try {
    const client = cluster.client({ timeoutMs: 60_000 })
    await waitFor('DiskFull', 60_000, () =>
      client.raw.put('probe', '1', { timeoutMs: 300 }).then(
        () => undefined,
        (error: Error) => error.message.includes('DiskFull') || undefined,
      ),
    )
    await client.transact(txn => {
      txn.delete('optimistic')
    })
    await client.transact(
      async txn => {
        if (await txn.getForUpdate('pessimistic')) txn.delete('pessimistic')
      },
      { pessimistic: true },
    )
    const large = client.beginLarge()
    await large.delete('large')
    await large.commit()
    t.same(await client.snapshot().batchGet(keys), [undefined, undefined, undefined])
  } finally {
    await cluster.close()
  }
})
