/** Queries while regions, locks and rows change, and what the column cache does then. */
import t from 'tap'
import { wireKeyOf } from '../../../src/client/table/sources.js'
import { emptyBytes } from '../../../src/common/encoding/bytes.js'
import { ts } from '../../../src/common/ids.js'
import { tsZero } from '../../../src/common/keys/ts-codec.js'
import { count, openTable, startCluster, type QueryOptions, type Snapshot } from '../../../src/index.js'
import { wireKeyOf as storedKeyOf } from '../../../src/rawkv/codec.js'
import { temporaryFolder } from '../../engine/helpers.js'
import { useSteadyClock } from '../../steady-clock.js'
import { ObservedQueries } from './observed-queries.js'
import { eventually, range, Regions } from './kit.js'

useSteadyClock()

const folder = temporaryFolder()
const storeConfig = { 'coprocessor.column-cache-capacity': '1MiB', 'coprocessor.workers': 2 }
const cluster = await startCluster({ stores: 1, dataDir: folder.path, storeConfig })
const regions = new Regions(cluster)
const observed = new ObservedQueries(cluster)
t.teardown(async () => {
  observed.client.close()
  await cluster.close()
  folder.remove()
})
const { client } = observed
const rows = 3_000
const table = await openTable(client, {
  name: 'numbers',
  columns: { id: 'integer', n: 'bigint', label: 'text?' },
  primaryKey: ['id'],
})
const rowOf = (id: number): { id: number; n: bigint; label: string | null } => ({
  id,
  n: id === 1_500 ? 2n ** 60n + 1n : BigInt(id),
  label: id % 3 === 0 ? null : String(id).padEnd(200, '.'),
})
await client.transact(txn => table.insert(txn, range(0, rows).map(rowOf)))
const keys = (await regions.tableKeys(client)).slice(-rows)
let expected = range(0, rows).reduce((sum, id) => sum + rowOf(id).n, 0n)

const total = async (snapshot?: Snapshot, options?: QueryOptions): Promise<bigint | null> =>
  (await table
    .query(snapshot)
    .aggregate(row => ({ n: row.n.sum() }))
    .first(options))!.n

async function hitsOf(run: () => Promise<unknown>): Promise<number> {
  const before = await regions.metric('coprocessor_column_cache_hits_total')
  await run()
  return (await regions.metric('coprocessor_column_cache_hits_total')) - before
}

/** Secondary locks are committed in the background, and each commit invalidates its batch. */
const warm = (): Promise<unknown> => eventually(async () => (await hitsOf(total)) >= 3)

void t.test('one table is cached, written, locked and split', async t => {
  await t.test('an unchanged region is read from the cache, whatever the constants', async t => {
    await warm()
    const below = (limit: bigint): Promise<number> =>
      table
        .query()
        .where(row => row.n.lt(limit))
        .count()
    t.ok(
      (await hitsOf(async () =>
        t.same([await below(10n), await below(2n ** 60n + 1n), await total()], [10, rows - 1, expected]),
      )) >= 9,
    )
    t.equal(await hitsOf(async () => t.equal(await total(undefined, { cache: false }), expected)), 0)
    for (const direction of ['asc', 'desc'] as const) {
      const all = table.query().orderBy('id', direction)
      const wanted = JSON.stringify(
        (direction === 'asc' ? range(0, rows) : range(0, rows).reverse()).map(id => Object.values(rowOf(id)).join()),
      )
      const read = async (): Promise<unknown> =>
        t.ok(JSON.stringify((await all.toArray()).map(row => Object.values(row).join())) === wanted)
      await read()
      t.ok((await hitsOf(read)) >= 3, 'strings, nulls and wide integers are cached too')
    }
    await table.query().select('label').toArray()
    t.ok((await regions.metric('coprocessor_column_cache_evictions_total')) > 0)
    t.ok((await regions.metric('coprocessor_column_cache_bytes')) <= 1 << 20)
  })

  await t.test('a write invalidates its batch, and snapshots of different age do not share rows', async t => {
    await warm()
    const old = client.snapshot()
    const before = expected
    t.equal(await total(old), before)
    await client.transact(txn => table.update(txn, { id: 2_000 }, { n: 2_005n }))
    expected += 5n
    t.same([await total(old), await total(), await total(old), await total()], [before, expected, before, expected])
    await warm()
    t.equal(await total(old), before)
  })

  await t.test('a lock is resolved although the range was cached', async t => {
    await warm()
    const connection = cluster.connection()
    const channel = connection.channel(cluster.stores[0]!.address)
    const { regionId, epoch, peers } = await regions.at(keys[0]!)
    const context = { regionId, epoch, peerId: peers[0]!.peerId, timeoutMs: 60_000 }
    const primary = wireKeyOf(0, 'primary')
    const startTs = await client.pd.tso(1)
    const mutations = [primary, storedKeyOf(keys[2_500]!)].map(
      key =>
        ({
          key,
          op: 'Del',
          value: emptyBytes,
          assertion: 'None',
          expectedForUpdateTs: undefined,
          pessimisticAction: 'SkipPessimisticCheck',
        }) as const,
    )
    t.match(
      await channel.call(
        'KvPrewrite',
        {
          context,
          mutations,
          primary,
          startTs,
          forUpdateTs: tsZero,
          lockTtl: 600_000n,
          txnSize: 2n,
          minCommitTs: ts(startTs + 1n),
          maxCommitTs: tsZero,
          secondaries: undefined,
          tryOnePc: false,
          assertionLevel: 'Off',
          isRetryRequest: false,
          generation: 0n,
          txnSource: 0n,
          skipConstraintCheck: false,
        },
        context,
      ),
      { result: { ok: true } },
    )
    const during = client.snapshot()
    t.same([await total(during), await total()], [expected, expected], 'the transaction is still running')
    const commitTs = await client.pd.tso(1)
    t.match(await channel.call('KvCommit', { context, keys: [primary], startTs, commitTs }, context), {
      result: { ok: true },
    })
    t.equal(await total(during), expected)
    t.equal(await total(), (expected -= 2_500n), 'only its primary key is committed')
    await client.transact(txn => table.insert(txn, rowOf(2_500)))
    expected += 2_500n
  })

  await t.test('no row is lost or counted twice when regions split and merge between pages', async t => {
    t.teardown(() => {
      observed.reset()
    })
    observed.scanRowsMax = 700
    const reshaping = (): void => {
      let requests = 0
      observed.before = async () => {
        if (++requests === 2) for (const at of [300, 1_000, 2_200]) await regions.split(keys[at]!)
        if (requests === 5) for (const at of [300, 1_000, 2_200]) await regions.merge(keys[at]!)
      }
    }
    reshaping()
    t.same(
      await table
        .query()
        .aggregate(row => ({ rows: count(), n: row.n.sum() }))
        .toArray(),
      [{ rows, n: expected }],
    )
    t.ok(observed.requests > 5)
    reshaping()
    t.equal(
      (await table.query().orderBy('id', 'desc').select('id').toArray()).map(({ id }) => id).join(),
      range(0, rows).reverse().join(),
    )
  })

  await t.test(
    'a split keeps the cached rows, and requests are bounded by the concurrency and the consumer',
    async t => {
      t.teardown(() => {
        observed.reset()
      })
      await warm()
      for (const at of range(1, 10)) await regions.split(keys[300 * at]!)
      t.ok((await hitsOf(async () => t.equal(await total(), expected))) >= 10)
      observed.reset()
      t.equal(await total(undefined, { concurrency: 3 }), expected)
      t.same([observed.requests, observed.inFlightMax], [10, 3])
      observed.reset()
      t.same(await table.query().orderBy('id').select('id').limit(2).toArray(), [{ id: 0 }, { id: 1 }])
      t.equal(observed.requests, 1, 'a limit starts with one region')
      observed.reset()
      const abort = new AbortController()
      const pages = table.query().pages({ concurrency: 2, signal: abort.signal })
      await pages.next()
      await table.get(client.snapshot(), { id: 1 })
      t.equal(observed.requests, 2, 'nothing more is read while the consumer waits')
      abort.abort()
      await t.rejects(pages.next(), { code: 'Aborted' })
      observed.reset()
      for await (const row of table.query().orderBy('id').rows({ concurrency: 2 })) if (row.id === 3) break
      await table.get(client.snapshot(), { id: 1 })
      t.equal(observed.requests, 2, 'nor after it has left')
    },
  )
})

void t.test('a result that exceeds a response is read in smaller pages', async t => {
  const copies = table
    .query()
    .where(row => row.id.lt(300))
    .select(row => Object.fromEntries(range(0, 350).map(at => [`c${at}`, row.label])))
  observed.reset()
  t.same(
    (await copies.toArray()).map(row => row['c349']),
    range(0, 300).map(id => rowOf(id).label),
  )
  t.ok(observed.requests > 1)
})

void t.test('a large region is divided among the workers if the result is small', async t => {
  t.teardown(() => {
    observed.reset()
  })
  const wide = await openTable(client, { name: 'wide', columns: { id: 'integer', text: 'text' }, primaryKey: ['id'] })
  await client.transact(txn =>
    wide.insert(
      txn,
      range(0, rows).map(id => ({ id, text: '.'.repeat(900) })),
    ),
  )
  const sums = wide.query().aggregate(row => ({ rows: count(), ids: row.id.sum() }))
  const wanted = [{ rows, ids: (rows * (rows - 1)) / 2 }]
  // The first read resolves the locks that are left, which takes further requests.
  t.same(await sums.toArray(), wanted)
  const withRequests = async (result: () => Promise<unknown>): Promise<unknown[]> => {
    observed.reset()
    return [await result(), observed.requests]
  }
  await eventually(async () => (await withRequests(() => sums.toArray()))[1] === 3)
  t.equal(observed.inFlightMax, 2)
  const longBefore = await regions.metric('coprocessor_long_tasks_total')
  t.same(await sums.toArray(), wanted)
  t.equal(await regions.metric('coprocessor_long_tasks_total'), longBefore + 2, 'the parts run on the long lane')
  t.same(await withRequests(() => sums.toArray({ concurrency: 1 })), [wanted, 1])
  const top = wide.query().orderBy('text').orderBy('id', 'desc').select('id').limit(2)
  t.same(await withRequests(() => top.toArray()), [[{ id: rows - 1 }, { id: rows - 2 }], 3])
  t.same(
    await withRequests(
      async () =>
        (
          await wide
            .query()
            .groupBy('text')
            .aggregate(() => ({ rows: count() }))
            .first()
        )?.rows,
    ),
    [rows, 1],
  )
  t.same(
    await withRequests(() =>
      wide
        .query()
        .where(row => row.id.lt(100))
        .count(),
    ),
    [100, 1],
  )

  const wideKeys = (await regions.tableKeys(client)).slice(-rows)
  observed.reset()
  observed.scanRowsMax = 400
  observed.before = async () => {
    if (observed.requests === 2) await regions.split(wideKeys[700]!)
  }
  t.same(await sums.toArray(), wanted, 'the parts are paged, and the region splits after it was divided')
})

void t.test('an abort or a disconnect stops the work on the store', async t => {
  const definition = { name: 'texts', columns: { text: 'text', id: 'integer' }, primaryKey: ['id'] } as const
  await client.transact(
    async txn => await (await openTable(client, definition)).insert(txn, { id: 1, text: 'a'.repeat(1_000_000) }),
  )
  for (const way of ['abort', 'close']) {
    const other = cluster.client({ timeoutMs: 3_600_000 })
    const abort = new AbortController()
    const query = (await openTable(other, definition)).query().where(row => row.text.like(`%${'a'.repeat(500_000)}b`))
    const failed = t.rejects(query.count({ signal: abort.signal }), { code: way === 'abort' ? 'Aborted' : 'Closed' })
    await eventually(async () => (await regions.metric('coprocessor_tasks{lane="long"')) === 1)
    if (way === 'abort') abort.abort()
    else other.close()
    await failed
    await eventually(async () => (await regions.metric('coprocessor_tasks')) === 0)
  }
})

void t.test('a store that does not know the request gets a clear error', async t => {
  t.teardown(() => {
    observed.reset()
  })
  observed.refusal = { kind: 'Unimplemented', what: 'frame kind 126' }
  await t.rejects(total(), { code: 'Unsupported', message: /does not support frame kind 126/ })
})
