/** The cluster deletes expired rows, and only those. */
import t, { type Test } from 'tap'
import type { KarstClient } from '../../../src/client/client.js'
import { openTable, type TableProgress } from '../../../src/client/table/index.js'
import { catalogKey } from '../../../src/client/table/keys.js'
import { readTable, writeTable } from '../../../src/client/table/stored-table.js'
import { firstSweptMs, restoreHold, RowSweeper } from '../../../src/client/table/sweeper.js'
import { bytesOf } from '../../../src/client/table/values.js'
import { nextSample, wallTimeOf } from '../../../src/client/wall-time.js'
import type { Env } from '../../../src/common/env.js'
import { composeTs, physicalOf } from '../../../src/common/ids.js'
import { historyChange } from '../../../src/meta/histories.js'
import { SweeperThread } from '../../../src/server/pd/sweeper-thread.js'
import type { RpcChannel } from '../../../src/transport/api.js'
import type { RpcName } from '../../../src/wire/messages.js'
import type { SimClusterOptions } from '../sim-cluster.js'
import { prefixOf } from './alter-kit.js'
import { createSessions, ExpiryWorld, hourMs, keysPerRow, sessionsDefinition, storedKeys } from './expiry-kit.js'
import { range } from './kit.js'

function test(
  name: string,
  body: (t: Test, world: ExpiryWorld, client: KarstClient) => Promise<void>,
  options: SimClusterOptions = { sweepsRows: true },
): void {
  void t.test(name, async t => {
    const world = await ExpiryWorld.start(options)
    await world.cluster.run(() => body(t, world, world.client()))
  })
}

/** A survey, a pause of the sweeper, and the clocks' tolerance. */
const sweptWithinMs = 20_000

/** Starts a sweeper of keyspace 0 whose requests to the stores pass `before`. */
function startSweeper({ cluster }: ExpiryWorld, before: (name: RpcName) => Promise<unknown> | undefined): void {
  const env = cluster.machine()
  const { pd, channel } = cluster.connection(env)
  const openChannel = (address: string): RpcChannel => {
    const inner = channel(address)
    const send: RpcChannel['send'] = (name, ...rest) =>
      void Promise.resolve(before(name)).then(() => inner.send(name, ...rest))
    return new Proxy(inner, {
      get: (_, name) => {
        const member: unknown = name === 'send' ? send : Reflect.get(inner, name)
        return typeof member === 'function' ? (member.bind(inner) as unknown) : member
      },
    })
  }
  new RowSweeper({ env, pd, openChannel }, () => {}).sweep([0])
}

test('due rows of all tables and keyspaces are deleted whole, in commits that a watch sees', async (t, world) => {
  const { session, cluster } = world
  const clients = [0, 7, 70_000].map(keyspace => world.client(undefined, undefined, { keyspace }))
  await world.client(undefined, undefined, { keyspace: 3 }).transact(txn => txn.put('z', 'no table'))
  const rows = [...range(0, 40).map(id => session(id, 1_000)), session(40, hourMs), session(41, null)]
  const tables = await Promise.all(clients.map((one, at) => createSessions(one, 'a', rows, at === 1)))
  await createSessions(clients[0]!, 'b', [session(1, -hourMs)])
  const watch = tables[1]!.watch({ withOldValues: true })
  const deleted: unknown[] = []
  for await (const { row, oldRow } of watch) if (deleted.push(row ?? oldRow?.id) === 40) break
  t.same(new Set(deleted), new Set(range(0, 40)))
  await cluster.pause(2_000)
  for (const one of clients) t.equal(await storedKeys(one, 'a'), 2 * keysPerRow - 1)
  t.equal(await storedKeys(clients[0]!, 'b'), 0)
  t.equal(cluster.world.pdHosts[0]!.expiredRows, 121)
})

test('a keyspace is found behind more others than one survey checks', async (t, world, client) => {
  await Promise.all(range(1, 221).map(async id => (await client.keyspace(id)).transact(txn => txn.put('z', ''))))
  const last = await client.keyspace(600)
  await createSessions(last, 'a', [world.session(1, 0)])
  await world.cluster.pause(2 * sweptWithinMs)
  t.equal(await storedKeys(last, 'a'), 0)
})

test('a row that stays locked, and an entry without a row, hold up no other', async (t, world, client) => {
  const rows = range(0, 30).map(id => world.session(id, 1_000))
  const sessions = await createSessions(client, 'a', rows)
  const holder = client.begin({ pessimistic: true, idleMs: hourMs })
  await sessions.getForUpdate(holder, { id: 11 })
  await createSessions(client, 'gone', [world.session(1, 0)])
  const gone = await prefixOf(client, 'gone')
  await client.destroyKeys({ prefix: bytesOf(gone) }, { includeInternal: true })
  await client.transact(txn => txn.delete(bytesOf(catalogKey('gone'))))
  await world.cluster.pause(60_000)
  t.same([await storedKeys(client, 'a'), await storedKeys(client, 'gone', gone)], [keysPerRow, 0])
  await holder.rollback()
  await world.cluster.pause(sweptWithinMs)
  t.equal(await storedKeys(client, 'a'), 0)
})

test(
  'a renewal and a new index each conflict with a deletion that has read the row',
  async (t, world, client) => {
    const sessions = await createSessions(client, 'a', [world.session(1, 500)])
    const renewal = client.begin({ isolation: 'snapshot' })
    await sessions.update(renewal, { id: 1 }, { until: world.after(hourMs) })
    let rival: (() => Promise<unknown>) | undefined = () => renewal.commit()
    startSweeper(world, name => {
      const run = name === 'KvPrewrite' ? rival : undefined
      if (run !== undefined) rival = undefined
      return run?.()
    })
    await world.cluster.pause(10_000)
    t.same([rival, await storedKeys(client, 'a')], [undefined, keysPerRow])

    rival = () => sessions.addIndex('byUntil', { columns: ['until'] })
    await client.transact(txn => sessions.insert(txn, world.session(2, 0)))
    await world.cluster.pause(sweptWithinMs)
    t.equal(rival, undefined)
    t.has(await sessions.check(), { isConsistent: true, rows: 1 })
    t.equal(await storedKeys(client, 'a'), keysPerRow + 2, "one row with the new entry, and the build's progress")
  },
  {},
)

test(
  'the batches of a backlog overlap, so that a slow store does not hold the sweeper back',
  async (t, world, client) => {
    // Batches grow from one row, so this leaves four full ones. A short batch may end before the reads coincide.
    const rows = range(0, 2_400).map(id => world.session(id, -hourMs))
    await createSessions(client, 'a', rows)
    // A batch begins with a scan. Those before the first prewrite are left out, because they may meet the inserts' locks.
    const scans = { sincePrewrite: -Infinity, most: 0 }
    const reads = { now: 0, most: 0 }
    startSweeper(world, async name => {
      if (name === 'KvScan') scans.sincePrewrite++
      if (name === 'KvGet') {
        reads.most = Math.max(reads.most, ++reads.now)
        await world.cluster.pause(50)
        reads.now--
      }
      if (name !== 'KvPrewrite') return
      scans.most = Math.max(scans.most, scans.sincePrewrite)
      scans.sincePrewrite = 0
    })
    await world.cluster.pause(sweptWithinMs)
    t.same([scans.most, await storedKeys(client, 'a')], [4, 0])
    t.equal(reads.most, 4)
  },
  {},
)

test(
  'idle tables cost the sweeper nothing: it scans once in five seconds, also with 10,000',
  async (t, world, client) => {
    await createSessions(client, 'a', [world.session(1, hourMs)])
    await client.transact(async txn => {
      const stored = (await readTable(txn, 'a'))!
      for (const at of range(1, 10_000)) writeTable(txn, `t${at}`, { ...stored, id: stored.id + at })
    })
    const sent: RpcName[] = []
    startSweeper(world, name => void (name.startsWith('Kv') && sent.push(name)))
    await world.cluster.pause(19_000)
    t.same(sent, ['KvScan', 'KvScan', 'KvScan', 'KvScan'])
  },
  {},
)

test("a wrong clock of PD neither hides nor deletes a row, also after it has left PD's time ahead", async (t, world, client) => {
  const { cluster, session } = world
  const row = session(1, 90_000)
  const sessions = await createSessions(client, 'a', [row])
  const isLive = async (by = client): Promise<boolean> => {
    const table = by === client ? sessions : await openTable(by, { ...sessionsDefinition, name: 'a' })
    return (await table.get(by.snapshot(), row)) !== undefined
  }
  await cluster.pause(sweptWithinMs)
  await cluster.stopPd(0)
  cluster.jumpPdClocks(hourMs)
  cluster.startPd(0)
  t.same(await Promise.all([isLive(), isLive(world.client())]), [true, true], 'before PD has heard from a store')
  await cluster.pause(sweptWithinMs)
  t.ok(await isLive(world.client()), 'while the clock is wrong')
  cluster.jumpPdClocks(-hourMs)
  await cluster.pause(sweptWithinMs)
  t.ok(physicalOf(await client.pd.tso(1)) > world.after(hourMs - 10_000).getTime())
  t.ok(await isLive(world.client()), 'after it was corrected')
  await client.transact(txn => sessions.update(txn, row, { user: 'in time' }))
  await t.rejects(
    client.transact(txn => sessions.insert(txn, row)),
    { code: 'KeyExists' },
  )
  await cluster.pause(row.until!.getTime() - world.after(0).getTime())
  t.notOk(await isLive())
  await cluster.pause(sweptWithinMs)
  t.equal(await storedKeys(client, 'a'), 0)
})

test("a client on PD's host with the wrong clock waits for the cluster's time", async (t, world, client) => {
  const { cluster } = world
  const row = world.session(1, 90_000)
  await createSessions(client, 'a', [row])
  await cluster.stopPd(0)
  cluster.jumpPdClocks(hourMs)
  cluster.startPd(0)
  t.ok(physicalOf(await client.pd.tso(1)) > row.until!.getTime())
  const { wallClocks } = cluster.world.pdHosts[0]!.pd!.leadership!
  wallClocks.nowMs = () => undefined
  const host = cluster.machine()
  host.node.clock.jumpWall(hourMs)
  const late = cluster.connection(host).client
  const sessions = await openTable(late, { ...sessionsDefinition, name: 'a' })
  const found = sessions.get(late.snapshot(), row)
  await cluster.pause(2_000)
  Reflect.deleteProperty(wallClocks, 'nowMs')
  t.same(await found, row)
})

test('while PD sends no time of day, only tables whose rows expire wait, and their error names the cause', async (t, world, client) => {
  const row = world.session(1, hourMs)
  await createSessions(client, 'a', [row])
  const { expiresAt: _, ...plainDefinition } = sessionsDefinition
  world.cluster.world.pdHosts[0]!.pd!.leadership!.wallClocks.nowMs = () => undefined
  const late = world.client()
  const sessions = await openTable(late, { ...sessionsDefinition, name: 'a' })
  const noTime = { name: 'TimeoutError', message: /time of day/ }
  await t.rejects(sessions.get(late.snapshot(), row), noTime)
  await t.rejects(sessions.query().toArray(), noTime)
  const plain = await openTable(late, { ...plainDefinition, name: 'plain' })
  await late.transact(txn => plain.insert(txn, row))
  t.has(await plain.check(), { isConsistent: true, rows: 1 })
})

test(
  'a restore that ends during a batch keeps its due rows',
  async (t, world, client) => {
    const { cluster, session } = world
    await createSessions(client, 'a', [session(1, -hourMs), session(2, 3_000)])
    let isRestored = false
    const restore = async (): Promise<void> => {
      isRestored = true
      const beganTs = await client.pd.tso(1)
      const changes = [historyChange('all', { beganTs, pointTs: beganTs })]
      const pd = cluster.world.pdHosts[0]!.pd!
      const { revision } = pd.state.registry
      await new Promise(resolve => pd.propose({ kind: 'changeRegistry', revision, changes }, resolve))
    }
    startSweeper(world, name => (name === 'KvScan' && !isRestored ? restore() : undefined))
    await cluster.pause(sweptWithinMs)
    t.equal(await storedKeys(client, 'a'), 2 * keysPerRow)
    for (const { node } of [...cluster.world.pdHosts, ...cluster.world.storeHosts]) node.clock.jumpWall(25 * hourMs)
    await cluster.pause(sweptWithinMs)
    t.equal(await storedKeys(client, 'a'), 2 * keysPerRow, "the sweeper's own clock must agree")
  },
  {},
)

test('copyFrom leaves out expired rows, while the cluster deletes them in both tables', async (t, world, client) => {
  const { session, cluster } = world
  const { expiresAt: _, ...plain } = sessionsDefinition
  const open = (name: string, definition: typeof plain) => openTable(client, { ...definition, name, alterable: true })
  for (const [name, definition] of Object.entries({ plain, expiring: sessionsDefinition })) {
    const source = await open(name, definition)
    const target = await open(`${name} copy`, sessionsDefinition)
    const lives = [1_000, hourMs, 1_000, -1, null, 1_000]
    await client.transact(txn =>
      source.insert(
        txn,
        lives.map((ms, id) => session(id, ms)),
      ),
    )
    const onProgress = ({ phase, done }: TableProgress) =>
      phase === 'copying' && done === 2 && cluster.pause(sweptWithinMs)
    await target.copyFrom(source, { batchRows: 2, onProgress })
    t.equal(
      await storedKeys(client, `${name} copy`),
      2 * keysPerRow,
      "two rows, one of them queued, and the copy's progress",
    )
  }
  const source = await open('expiring', sessionsDefinition)
  const target = await open('lasting', plain)
  await t.rejects(target.copyFrom(source), { message: /the target needs expiresAt: 'until'/ })
})

void t.test("the hold after a restore lasts a day, whatever PD's lead", t => {
  const { dueWithinMs, forMs } = restoreHold
  const beganMs = 1_800_000_000_000
  const firstAfter = (ms: number, leadAtRestoreMs = 0, leadMs = leadAtRestoreMs): number =>
    firstSweptMs(composeTs(beganMs + leadAtRestoreMs, 0), {
      ts: composeTs(beganMs + ms + leadMs, 0),
      wallTimeMs: beganMs + ms,
    })
  const held = beganMs + dueWithinMs
  const free = Number.MIN_SAFE_INTEGER
  const yearMs = 365 * forMs
  t.same([firstAfter(0), firstAfter(forMs - 1), firstAfter(forMs)], [held, held, free])
  t.same([firstAfter(1, yearMs), firstAfter(forMs, yearMs)], [held, free], 'a lead from before the restore')
  t.same([firstAfter(1, 0, yearMs), firstAfter(forMs, 0, yearMs)], [held, free], 'a jump after it')
  t.equal(firstSweptMs(0n, { ts: composeTs(beganMs, 0), wallTimeMs: beganMs }), free)
  t.end()
})

void t.test("a client forgets PD's lead when a rewind has removed it", t => {
  const wallMs = 1_800_000_000_000
  const times = (atMs: number) => ({ sentAtMs: atMs, nowMs: atMs })
  const ahead = nextSample(undefined, { physicalMs: wallMs + hourMs, wallMs }, times(0))
  t.equal(nextSample(ahead, { physicalMs: wallMs, wallMs }, times(-1)), ahead, 'an overtaken response')
  const laterMs = wallMs + 60_000
  const rewound = nextSample(ahead, { physicalMs: laterMs, wallMs: laterMs }, times(60_000))!
  t.equal(wallTimeOf(composeTs(laterMs, 0), rewound, 60_000), laterMs)
  t.end()
})

void t.test('PD goes on if the thread cannot start, and tries again', t => {
  const events: string[] = []
  const env = { log: (_level: string, event: string) => events.push(event) } as unknown as Env
  // Data that cannot be cloned makes `new Worker` throw, as the limit on threads does.
  const thread = new SweeperThread(env, { pdAddresses: [], clusterId: 1n, tls: Symbol() as never }, () => {})
  for (const keyspaces of [[0], [0]]) t.doesNotThrow(() => thread.sweep(keyspaces))
  t.same(events, ['pd.expiry-waits', 'pd.expiry-waits'])
  thread.close()
  t.end()
})
