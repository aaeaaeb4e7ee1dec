/** Each time limit of docs/develop/client.md, transactions.md and tables.md is reached: a call ends then, neither earlier nor later. */
import t, { type Test } from 'tap'
import type { KarstClient } from '../../src/client/client.js'
import { openTable } from '../../src/client/table/index.js'
import type { Transaction } from '../../src/client/txn/transaction.js'
import { emptyBytes } from '../../src/common/encoding/bytes.js'
import { connectFrom } from '../../src/sim/cluster/connect-from.js'
import { play, type Cluster } from '../pd/cluster-kit.js'

type Calls = Record<string, () => Promise<unknown>>
interface Limit {
  readonly timeoutMs?: number
}

const shape = { members: 1, stores: 1, pd: { maxReplicas: 1 } }
const definition = { name: 'rows', columns: { id: 'integer' }, primaryKey: ['id'] } as const

/** As `connect` makes it, on a machine of its own. */
const clientOn = (c: Cluster, name: string, timeoutMs = 10_000): KarstClient =>
  connectFrom(c.machine(name).node.boot(), ['pd-1:2379'], { pdTimeoutMs: timeoutMs, timeoutMs })

/** Runs all calls at once. Each must reject after `limitMs`. */
async function endAt(
  t: Test,
  c: Cluster,
  limitMs: number,
  calls: Calls,
  code = /^(Timeout|Undetermined|PdUnavailable)$/,
): Promise<void> {
  const startedAtMs = c.now
  const ends = await Promise.all(
    Object.entries(calls).map(async ([name, call]) => {
      const outcome = await call().then(
        () => 'resolved',
        (error: Error & { code?: string }) => error.code ?? error.message,
      )
      return { name, outcome, ms: Math.round(c.now - startedAtMs) }
    }),
  )
  t.same(
    ends.filter(({ outcome, ms }) => !code.test(outcome) || Math.abs(ms - limitMs) > 60),
    [],
    `${ends.length} calls end at ${limitMs} ms`,
  )
}

function rawCalls({ raw, ...client }: Pick<KarstClient, 'raw' | 'destroyRange'>, limit: Limit): Calls {
  return {
    get: () => raw.get('k', limit),
    put: () => raw.put('k', 'v', limit),
    delete: () => raw.delete('k', limit),
    retriedPut: () => raw.put('k', 'v', { ...limit, retryUndetermined: true }),
    getTtl: () => raw.getTtl('k', limit),
    batchGet: () => raw.batchGet(['k'], limit),
    scan: () => raw.scan({}, limit).toArray(),
    reverseScan: () => raw.reverseScan({}, limit).toArray(),
    compareAndSwap: () => raw.compareAndSwap('k', 'a', 'b', limit),
    batchPut: () => raw.batchPut([['k', 'v']], limit),
    batchDelete: () => raw.batchDelete(['k'], limit),
    deleteRange: () => raw.deleteRange({ prefix: 'k' }, limit),
    destroyRange: () => client.destroyRange({ start: emptyBytes, end: emptyBytes, unbounded: true }, limit.timeoutMs),
  }
}

async function txnCalls(client: KarstClient, limit: Limit): Promise<Calls> {
  const table = await openTable(client, definition)
  const written = (): Transaction => {
    const txn = client.begin()
    txn.put('k', 'v')
    return txn
  }
  return {
    snapshotGet: () => client.snapshot().get('k', limit),
    snapshotBatchGet: () => client.snapshot().batchGet(['k'], limit),
    snapshotScan: () => client.snapshot().scan({}, limit).toArray(),
    txnGet: () => client.begin().get('k', limit),
    followerGet: () => client.snapshot(undefined, { readFrom: 'follower' }).get('k', limit),
    txnScan: () => client.begin(limit).reverseScan().toArray(),
    lock: () => client.begin({ pessimistic: true }).lock(['k'], limit),
    commit: () => written().commit(limit),
    transact: () => client.transact(txn => txn.get('k'), limit),
    largeGet: () => client.beginLarge().get('k', limit),
    fateOf: () => client.fateOf({ startTs: 1n, primary: Buffer.from('k') }, limit),
    openTable: () => openTable(client, definition, limit),
    rowGet: () => table.get(client.snapshot(), { id: 1 }, limit),
    query: () => table.query().toArray(limit),
  }
}

for (const [limitMs, limit] of [
  [10_000, {}],
  [700, { timeoutMs: 700 }],
  [14_000, { timeoutMs: 14_000 }],
] as const) {
  t.test(`every operation ends after ${limitMs} ms when the store or PD stops responding`, t =>
    play(t, shape, async c => {
      const noStore = clientOn(c, 'no-store')
      const noPd = clientOn(c, 'no-pd')
      const cold = clientOn(c, 'cold')
      const raw = (client: KarstClient): Calls =>
        rawCalls({ raw: client.raw, destroyRange: client.destroyRange.bind(client) }, limit)
      const withoutStore = { ...raw(noStore), ...(await txnCalls(noStore, limit)) }
      const withoutPd = await txnCalls(noPd, limit)
      c.cut('no-store', ['store-1'])
      c.cut('pd-1', ['no-pd', 'cold'])
      // A write on a connection that seems alive is undetermined as soon as the client drops that connection.
      if (limitMs > 1_000) await noStore.raw.get('k', { timeoutMs: 5_000 }).catch(() => undefined)
      await Promise.all([withoutStore, withoutPd, raw(cold)].map(calls => endAt(t, c, limitMs, calls)))
    }),
  )
}

t.test('the timeout of a scan applies to each page', t =>
  play(t, shape, async c => {
    const client = clientOn(c, 'client')
    await client.raw.batchPut([
      ['a', '1'],
      ['b', '1'],
      ['c', '1'],
    ])
    await client.transact(txn => {
      for (const key of 'abc') txn.put(key, '1')
    })
    const options = { pageRows: 1, timeoutMs: 500 }
    const scans = [
      client.raw.scan({}, options).pages(),
      client.snapshot().scan({}, options).pages(),
      client.begin().scan({}, options).pages(),
    ]
    for (let page = 0; page < 2; page++, await c.sleep(600))
      for (const scan of scans) t.equal((await scan.next()).value?.length, 1)
    c.cut('client', ['store-1'])
    await endAt(t, c, 500, Object.fromEntries(scans.map((scan, at) => [at, () => scan.next()])))
  }),
)

t.test('the limits of transactions that wait for a lock, and of one that is idle', t =>
  play(t, shape, async c => {
    const client = clientOn(c, 'client')
    const holder = client.begin({ pessimistic: true, idleMs: 600_000 })
    await holder.lock(['held'])
    const waiting = (options = {}): Transaction => client.begin({ pessimistic: true, ...options })
    const flush = async (limit: Limit): Promise<void> => {
      const txn = client.beginLarge(limit)
      await txn.put('held', 'v')
      await txn.commit()
    }
    const idle = waiting()
    await idle.lock(['idle'])
    const timedOut = /^(Lock)?Timeout$/
    await Promise.all([
      endAt(t, c, 12_000, { waitMs: () => waiting().lock(['held'], { waitMs: 12_000 }) }, /^LockTimeout$/),
      endAt(
        t,
        c,
        10_000,
        {
          lock: () => waiting().lock(['held']),
          commit: () =>
            client.transact(txn => {
              txn.put('held', 'v')
            }),
        },
        timedOut,
      ),
      endAt(
        t,
        c,
        2_000,
        {
          begin: () => waiting({ withinMs: 2_000 }).lock(['held']),
          flush: () => flush({ timeoutMs: 2_000 }),
          transact: () => client.transact(txn => txn.lock(['held']), { pessimistic: true, withinMs: 2_000 }),
        },
        timedOut,
      ),
      endAt(
        t,
        c,
        30_000,
        { transact: () => client.transact(txn => txn.lock(['held']), { pessimistic: true, timeoutMs: 99_000 }) },
        timedOut,
      ),
      endAt(t, c, 60_000, { flush: () => flush({}) }, timedOut),
      c.until('the rollback', () => !idle.isOpen).then(ms => t.ok(ms > 59_900 && ms < 60_700, `idle for ${ms} ms`)),
    ])
  }),
)

t.test('the locks of a client that has crashed expire after 20 s, or 3 s for an optimistic commit', t =>
  play(t, shape, async c => {
    const client = clientOn(c, 'client', 60_000)
    const crashed = clientOn(c, 'crashed')
    await crashed.begin({ pessimistic: true }).lock(['pessimistic'])
    await crashed.beginLarge({ flushBytes: 1 }).put('large', 'v')
    const txn = crashed.begin({ onePc: false, asyncCommit: false })
    txn.put('optimistic', 'v')
    await txn.get('other')
    // The commit timestamp never arrives.
    c.cut('crashed', ['pd-1'])
    void txn.commit().catch(() => undefined)
    await c.sleep(100)
    c.kill('crashed')
    const crashedAtMs = c.now
    const seconds = await Promise.all(
      ['pessimistic', 'large', 'optimistic'].map(async key => {
        await client.transact(next => {
          next.put(key, 'free')
        })
        return Math.round((c.now - crashedAtMs) / 1_000)
      }),
    )
    t.same(seconds, [20, 20, 3])
  }),
)
