/** What transactions and readers meet between the steps of `destroyKeys`. */
import type { KarstClient } from '../../src/client/client.js'
import { openTable } from '../../src/client/table/index.js'
import type { TxnOptions } from '../../src/client/txn/txn-options.js'
import { fromUtf8 } from '../../src/common/encoding/bytes.js'
import type { RegionId } from '../../src/common/ids.js'
import { simulatedQueries } from '../../src/sim/cluster/queries.js'
import type { RpcName } from '../../src/wire/messages.js'
import { engineKey, TxnWorld, type Fate } from './txn-kit.js'

const world = await TxnWorld.start({ queries: simulatedQueries })
const { cluster } = world
const { test, pause } = cluster
const other = world.client()
const destroyed = { code: 'WriteConflict', isRetryable: true, message: /destroyed.*no snapshot at/ }

let prefixes = 0
/** A new prefix. Its keys `in/1` and `in/2` will be destroyed, and `out` will not. Each has a region of its own. */
async function filled() {
  const base = `p${100 + prefixes++}/`
  const prefix = `${base}in/`
  const one = `${base}in/1`
  const two = `${base}in/2`
  const out = `${base}out`
  for (const key of [base, two, out]) await world.split(key)
  await other.transact(txn => [one, two, out].forEach(key => txn.put(key, 'old')))
  await pause(300)
  return { prefix, one, two, out }
}
const stored = async (...keys: string[]): Promise<unknown[]> =>
  (await other.snapshot().batchGet(keys)).map(value => value && fromUtf8(value))
const regionOf = async (key: string): Promise<RegionId> => (await other.pd.getRegion(engineKey(key)))!.region.regionId
const settled = <T>(work: Promise<T>): Promise<T | Error> => work.catch((error: unknown) => error as Error)

/** Starts a destruction, and stops it at the first request that `isHeld` matches. @returns a function that lets it finish */
async function held(
  prefix: string,
  isHeld: (name: RpcName, regionId: RegionId) => boolean = name => name === 'KvDeleteRange',
  timeoutMs = 60_000,
): Promise<() => Promise<void>> {
  let state = 'running'
  const destroyer = world.client((name, { regionId }) => {
    if (state === 'released' || !isHeld(name, regionId)) return 'served'
    state = 'held'
    return 'broken'
  })
  const outcome = settled(destroyer.destroyKeys({ prefix }, { only: 'txn', timeoutMs }))
  while (state === 'running') await pause(10)
  await pause(50)
  return async () => {
    state = 'released'
    const error = await outcome
    if (error !== undefined) throw error
  }
}

/** A client that is cut off after some commit requests. */
const dying = (commits: number, fate: (name: RpcName, regionId: RegionId) => Fate = () => 'served'): KarstClient =>
  world.client((name, { regionId }) =>
    name === 'KvTxnHeartBeat' || (name === 'KvCommit' && commits-- <= 0) ? 'deaf' : fate(name, regionId),
  )

/** Commits the keys, of which the first is the primary. @returns whether the commit was acknowledged */
async function commit(client: KarstClient, keys: readonly string[], options: TxnOptions = {}): Promise<boolean> {
  const txn = client.begin(options)
  for (const key of keys) txn.put(key, 'new')
  return !((await settled(txn.commit())) instanceof Error)
}

type Keys = Awaited<ReturnType<typeof filled>>
const events: Readonly<Record<string, (keys: Keys) => Promise<void>>> = {
  nothing: () => Promise.resolve(),
  'a leader change': ({ two }) => world.moveLeader(two),
  'a split': ({ two }) => world.split(`${two}0`),
  'a merge': ({ one, two }) => world.merge(two, one),
  'a restart': async () => {
    for (const at of cluster.stores.keys()) cluster.killStore(at)
    for (const at of cluster.stores.keys()) await cluster.startStore(at)
  },
}

for (const [name, event] of Object.entries(events))
  test(`a commit after the survey of locks and ${name} keeps its outside key, or is refused`, async t => {
    for (const asyncCommit of [false, true]) {
      const keys = await filled()
      const finish = await held(keys.prefix)
      await event(keys)
      const isAcknowledged = await commit(dying(asyncCommit ? 0 : 1), [keys.two, keys.out], { asyncCommit })
      await finish()
      t.same(await stored(keys.one, keys.two, keys.out), [undefined, undefined, isAcknowledged ? 'new' : 'old'])
    }
  })

test('so does one whose primary was locked before the call', async t => {
  const { prefix, one, out } = await filled()
  const primaryId = await regionOf(one)
  let isLate = true
  const client = world.client((name, { regionId }) =>
    name === 'KvCommit' && (isLate || regionId !== primaryId) ? 'broken' : 'served',
  )
  const committed = commit(client, [one, out], { asyncCommit: false })
  await pause(100)
  const finish = await held(prefix)
  isLate = false
  const isAcknowledged = await committed
  await finish()
  t.same(await stored(one, out), [undefined, isAcknowledged ? 'new' : 'old'])
})

for (const [mode, isPrimaryInside] of [
  ['two phases', true],
  ['async commit', true],
  ['async commit', false],
] as const)
  test(`${mode}: a late prewrite fails although its rollback record was destroyed, primary inside: ${isPrimaryInside}`, async t => {
    const { prefix, one, out } = await filled()
    const insideId = await regionOf(one)
    const client = dying(Infinity, (name, regionId) =>
      name === 'KvPrewrite' && regionId === insideId ? 'slow' : 'served',
    )
    const txn = client.begin({ asyncCommit: mode === 'async commit', lockTtlMs: 1_000 })
    for (const key of isPrimaryInside ? [one, out] : [out, one]) txn.put(key, 'new')
    const committed = settled(txn.commit({ timeoutMs: 60_000 }))
    await pause(1_200)
    t.same(await stored(out), ['old'])
    await other.destroyKeys({ prefix }, { only: 'txn' })
    t.type(await committed, Error)
    t.same(await stored(one, out), [undefined, 'old'])
  })

test('so does the late prewrite of a primary key whose pessimistic lock had expired', async t => {
  const { prefix, one, out } = await filled()
  const insideId = await regionOf(one)
  let isLate = true
  const client = dying(Infinity, (name, regionId) =>
    name === 'KvPrewrite' && regionId === insideId && isLate ? 'broken' : 'served',
  )
  const txn = client.begin({ pessimistic: true, asyncCommit: false })
  txn.put(one, 'new')
  await txn.lock([one])
  await pause(60_000)
  txn.put(out, 'new')
  const committed = settled(txn.commit({ timeoutMs: 60_000 }))
  await pause(100)
  t.same(await stored(out), ['old'])
  await pause(100)
  await other.destroyKeys({ prefix }, { only: 'txn' })
  isLate = false
  t.type(await committed, Error)
  t.same(await stored(one, out), [undefined, 'old'])
})

/** An async commit that is older than its TTL, so that the client confirms it. Its primary key is the first. */
async function aged(client: KarstClient, keys: readonly string[]) {
  const txn = client.begin({ pessimistic: true, lockTtlMs: 1_000 })
  for (const key of keys) txn.put(key, 'new')
  await txn.lock(keys.slice(0, 1))
  await pause(1_500)
  return txn
}

for (const second of ['out', 'two'] as const)
  test(`an async commit of "${second}" is not called lost if its primary key is destroyed before the confirmation`, async t => {
    const keys = await filled()
    let isLate = true
    const client = dying(Infinity, name => (name === 'KvCheckReads' && isLate ? 'broken' : 'served'))
    const txn = await aged(client, [keys.one, keys[second]])
    const committed = settled(txn.commit({ timeoutMs: 60_000 }))
    await pause(100)
    await other.destroyKeys({ prefix: keys.prefix }, { only: 'txn' })
    isLate = false
    t.same(await stored(keys.one, keys[second]), [undefined, second === 'out' ? 'new' : undefined])
    if (second === 'out') t.type(await committed, 'bigint')
    else t.match(await committed, { name: 'CommitUndeterminedError' })
  })

test('a late async commit needs no further write if none of its keys was destroyed', async t => {
  const { one, out } = await filled()
  const sent = new Set<RpcName>()
  const txn = await aged(
    dying(Infinity, name => (sent.add(name), 'served')),
    [one, out],
  )
  sent.clear()
  await txn.commit()
  t.strictSame(
    [...sent].filter(name => name !== 'KvCommit'),
    ['KvPessimisticLock', 'KvPrewrite', 'KvCheckReads'],
  )
})

test('the confirmation of an async commit ends at the timeout of the commit', async t => {
  const { one, out } = await filled()
  const client = dying(Infinity, name => (name === 'KvCheckReads' ? 'deaf' : 'served'))
  const txn = await aged(client, [one, out])
  const committed = settled(txn.commit({ timeoutMs: 500 }))
  t.match(await Promise.race([committed, pause(1_000)]), { name: 'CommitUndeterminedError' })
  t.same(await stored(one, out), ['new', 'new'])
})

test('a large transaction that was rolled back cannot lock its destroyed primary key again', async t => {
  const { prefix, one, out } = await filled()
  const txn = dying(Infinity).beginLarge({ lockTtlMs: 1_000, flushBytes: 1 })
  for (const key of [one, out]) await txn.put(key, 'new')
  await pause(30_000)
  t.same(await stored(out), ['old'])
  await other.destroyKeys({ prefix }, { only: 'txn' })
  await txn.put(one, 'again')
  t.type(await settled(txn.commit()), Error)
  t.same(await stored(one, out), [undefined, 'old'])
})

for (const late of ['out', 'two'] as const)
  test(`so does an async commit with a lock in the range, whose prewrite of "${late}" is late`, async t => {
    const keys = await filled()
    const lateId = await regionOf(keys[late])
    let isLate = true
    const client = dying(0, (name, id) => (name === 'KvPrewrite' && id === lateId && isLate ? 'broken' : 'served'))
    const committed = commit(client, [keys.one, keys.two, keys.out])
    await pause(100)
    const holding = held(keys.prefix)
    await pause(300)
    isLate = false
    const isAcknowledged = await committed
    await (await holding)()
    await pause(4_000)
    t.same(await stored(keys.one, keys.out), [undefined, isAcknowledged ? 'new' : 'old'])
  })

test('a repeated prewrite does not revive a transaction that the call has rolled back', async t => {
  const { prefix, one, out } = await filled()
  const primaryId = await regionOf(one)
  let prewrites = 0
  const client = world.client((name, { regionId }) =>
    name === 'KvPrewrite' && regionId === primaryId && prewrites++ === 0 ? 'mute' : 'served',
  )
  const committed = commit(client, [one, out], { asyncCommit: false })
  await pause(100)
  let isRolledBack = false
  const destroyer = world.client(name => (name === 'KvDeleteRange' && !isRolledBack ? 'broken' : 'served'))
  const destroying = destroyer.destroyKeys({ prefix })
  await pause(100)
  t.same(await stored(out), ['old'])
  isRolledBack = true
  await destroying
  t.equal(prewrites, 1)
  t.notOk(await committed)
})

test('steady writers do not starve the call, and continue after it', async t => {
  const { prefix, one, two, out } = await filled()
  let isRunning = true as boolean
  const writers = ['a', 'b', 'c', 'd'].map(async (name, at) => {
    const client = world.client()
    const write = (): Promise<void> =>
      client.transact(txn => [one, two, out].forEach(key => txn.put(key + name, '')), { asyncCommit: at < 2 })
    while (isRunning) await write()
    await write()
  })
  for (let round = 0; round < 3; round++) {
    await pause(30)
    await t.resolves(other.destroyKeys({ prefix }, { timeoutMs: 2_000 }))
  }
  isRunning = false
  await t.resolves(Promise.all(writers))
})

const reads: Readonly<Record<string, (client: KarstClient, keys: Keys, ts?: bigint) => Promise<unknown>>> = {
  'a get': (client, { two }, ts) => client.snapshot(ts).get(two),
  'a batch get': (client, { two, out }, ts) => client.snapshot(ts).batchGet([out, two]),
  'a scan': (client, { prefix }, ts) => client.snapshot(ts).scan({ prefix }).toArray(),
  'a reverse scan': (client, { prefix }, ts) => client.snapshot(ts).reverseScan({ prefix }).toArray(),
}
const readers = {
  leader: other,
  follower: world.client(undefined, undefined, { readFrom: 'follower' }),
  nearest: world.client(undefined, undefined, { readFrom: 'nearest', labels: { zone: 'z1' } }),
}

for (const [name, event] of Object.entries(events))
  test(`reads fail between two regions and ${name}, and at an earlier timestamp afterwards`, async t => {
    const keys = await filled()
    const before = await other.pd.tso(1)
    const secondId = await regionOf(keys.two)
    const finish = await held(keys.prefix, (sent, id) => sent === 'KvDeleteRange' && id === secondId)
    await event(keys)
    const between = await other.pd.tso(1)
    const allFail = async (ts?: bigint): Promise<void> => {
      for (const [from, client] of Object.entries(readers))
        for (const [what, read] of Object.entries(reads))
          await t.rejects(read(client, keys, ts), destroyed, `${what} from ${from}`)
    }
    await allFail()
    t.ok(await other.snapshot(before).get(keys.out), 'other keys stay readable')
    await finish()
    // By now the followers serve these timestamps without the leader.
    await pause(5_000)
    for (const ts of [before, between]) await allFail(ts)
    t.same(await stored(keys.one, keys.two), [undefined, undefined])
  })

for (const pessimistic of [false, true])
  test(`transact sees all of a destruction or none: pessimistic ${pessimistic}`, async t => {
    const { prefix, one, two } = await filled()
    const secondId = await regionOf(two)
    const finish = await held(prefix, (name, id) => name === 'KvDeleteRange' && id === secondId)
    const seen: unknown[] = []
    const reading = other.transact(
      async txn => {
        const read = (key: string) => (pessimistic ? txn.getForUpdate(key) : txn.get(key))
        seen.push([await read(one), await read(two)])
      },
      { pessimistic },
    )
    await pause(500)
    await finish()
    await reading
    t.same(seen.flat().filter(Boolean), [], 'in no attempt')
  })

test('a transaction that only reads runs again, and a scan fails where it reaches the range', async t => {
  const { prefix, one, two } = await filled()
  const found = await other.transact(async txn => {
    const first = await txn.get(one)
    if (txn.attempt === 1) await other.destroyKeys({ prefix })
    return [first, await txn.get(two)]
  })
  t.same(found, [undefined, undefined])

  await other.transact(txn => ['a', 'b', 'c', 'd'].forEach(name => txn.put(one + name, '')))
  const rows = other.snapshot().scan({ prefix }, { pageRows: 1 })[Symbol.asyncIterator]()
  await rows.next()
  await other.destroyRange({ start: engineKey(`${one}d`), end: engineKey(`${one}e`) })
  t.equal(fromUtf8((await rows.next()).value!.key), `${one}b`)
  await t.rejects(
    rows.next().then(() => rows.next()),
    destroyed,
  )
})

test('a watch whose initial state is destroyed ends', async t => {
  const { prefix } = await filled()
  const changes = other.watch({ prefix, withState: true })[Symbol.asyncIterator]()
  await changes.next()
  await other.destroyKeys({ prefix })
  await t.rejects(changes.next(), { code: 'MissedIngest' })
})

test('a query from before the destruction of its keyspace fails', async t => {
  const client = world.client(undefined, undefined, { keyspace: 9 })
  const table = await openTable(client, { name: 'parts', columns: { id: 'integer' }, primaryKey: ['id'] })
  await client.transact(txn => table.insert(txn, { id: 1 }))
  const snapshot = client.snapshot()
  t.equal(await table.query(snapshot).count(), 1)
  await client.destroyKeys({ all: true })
  await t.rejects(table.query(snapshot).count(), destroyed)
})

for (const name of ['nothing', 'a leader change', 'a split', 'a merge'])
  test(`the range of a dead caller opens at its timeout, after ${name}`, async t => {
    const keys = await filled()
    let isDead = false
    await held(keys.prefix, sent => (isDead ||= sent === 'KvDeleteRange'), 3_000)
    await t.rejects(stored(keys.two), destroyed)
    await events[name]!(keys)
    await pause(4_000)
    t.same(await stored(keys.one, keys.two, `${keys.two}1`), ['old', 'old', undefined])
    t.ok(await commit(other, [keys.two, keys.out]))
  })

test('late copies of its requests neither seal the range again nor delete new keys', async t => {
  const { prefix, one, two } = await filled()
  await world.client(() => 'twice').destroyKeys({ prefix })
  t.ok(await commit(other, [one, two]))
  await pause(200)
  t.same(await stored(one, two), ['new', 'new'])
})

test('calls for the same keys run at once', async t => {
  const { prefix, one, two } = await filled()
  await Promise.all([1, 2, 3].map(() => other.destroyKeys({ prefix })))
  t.same(await stored(one, two), [undefined, undefined])
})

test('a cluster with a store of the previous release destroys without seals', async t => {
  const { prefix, one, two } = await filled()
  const oldId = await regionOf(two)
  await world
    .client((name, { regionId }) => (name === 'KvSealRange' && regionId === oldId ? 'unknown' : 'served'))
    .destroyKeys({ prefix })
  t.same(await stored(one, two), [undefined, undefined])
})
