/** What a client far from the leaders pays, and what it can still do when its zone is cut off. In virtual time. */
import t from 'tap'
import { KarstClient } from '../../src/client/client.js'
import { physicalOf, ts } from '../../src/common/ids.js'
import type { RpcChannel } from '../../src/transport/api.js'
import { rounds } from '../long.js'
import { GeoWorld, text } from './geo-kit.js'
import { engineKey } from './txn-kit.js'

const geo = await GeoWorld.start(['a', 'b', 'c', 'c'])
const { cluster, home } = geo
const { geography, world } = cluster
const hour = 3_600_000
const staleMs = rounds(10_000, 20_000)
const stale = { agoMs: staleMs, readFrom: 'nearest' } as const
const obtained = (client: KarstClient): number => client.metrics()['client_store_timestamps_total'] ?? 0
const rejection = (work: Promise<unknown>): Promise<unknown> =>
  work.then(
    () => 'resolved',
    (error: unknown) => error,
  )

async function warm(client: KarstClient): Promise<KarstClient> {
  await client.warmUp()
  for (let count = 0; count < 2; count++) await client.snapshot().batchGet(['k1', 'z1'])
  return client
}

const update = (client: KarstClient, keys: readonly string[], options = {}): Promise<void> =>
  client.transact(async txn => {
    await txn.getForUpdate(keys[0]!)
    for (const key of keys) txn.put(key, key)
  }, options)

t.test('one cluster, from healthy zones to cut and one-way links', async t => {
  await cluster.step(t, 'round trips of fresh reads and transactions', async t => {
    const client = await warm(geo.client('c'))
    for (const readFrom of ['leader', 'nearest'] as const) {
      await client.snapshot(undefined, { readFrom }).get('k1')
      await home.transact(txn => {
        txn.put('k3', readFrom)
      })
      const snapshot = client.snapshot(undefined, { readFrom })
      t.equal(
        await geo.trips(async () => {
          t.equal(text(await snapshot.get('k3')), readFrom)
        }),
        1,
      )
      t.ok(snapshot.ts! > 0n)
      t.equal(
        await geo.trips(async () => {
          t.same((await client.snapshot(undefined, { readFrom }).batchGet(['k2', 'k0', 'k1'])).map(text), [
            'k2',
            undefined,
            'k1',
          ])
        }),
        1,
      )
      t.equal(
        await geo.trips(async () => {
          t.equal((await client.snapshot(undefined, { readFrom }).scan({ prefix: 'k' }).toArray()).length, 3)
        }),
        1,
      )
      t.same(
        (await client.snapshot(undefined, { readFrom }).reverseScan({}, { pageRows: 2 }).toArray()).map(({ key }) =>
          text(key),
        ),
        ['z1', 'k3', 'k2', 'k1'],
      )
    }
    t.equal(
      await geo.trips(() =>
        client.transact(async txn => {
          t.equal(txn.startTs, undefined)
          txn.put('k1', text(await txn.get('k1'))!)
          t.ok(txn.startTs! > 0n)
        }),
      ),
      2,
    )
    t.equal(await geo.trips(() => update(client, ['k1'])), 2)
    const copy = (from: string): Promise<void> =>
      client.transact(async txn => txn.put('k1', text(await txn.get(from))!))
    t.same([await geo.trips(() => copy('k1')), await geo.trips(() => copy('k2'))], [2, 2], 'one region')
    t.equal(await geo.trips(() => copy('z1')), 2, 'a read in another region')
    const copyToBoth = (): Promise<void> =>
      client.transact(async txn => {
        const value = text(await txn.get('k2'))!
        for (const key of ['k1', 'z1']) txn.put(key, value)
      })
    t.equal(await geo.trips(copyToBoth), 5, 'writes in two regions')
    await update(client, ['k1'])
    t.equal(await geo.trips(() => update(client, ['k1'], { isolation: 'committed' })), 2)
    t.equal(await geo.trips(() => update(client, ['k1'], { pessimistic: true })), 3)
    t.equal(await geo.trips(() => update(client, ['k1', 'z1'])), 2)
    await cluster.pause(200)
    t.equal(await geo.trips(() => client.snapshot().batchGet(['k1', 'z1'])), 2)
    const near = await warm(geo.client('b'))
    await update(near, ['k1'])
    t.equal(obtained(near), 0, 'a client near PD does not use the path')
  })

  await cluster.step(t, 'a store that ignores the new fields, or that cannot reach PD, costs time only', async t => {
    const env = cluster.machine('c')
    const { pd, channel } = cluster.connection(env)
    const asOld = (address: string): RpcChannel => ({
      address,
      get isConnected() {
        return channel(address).isConnected
      },
      close: () => undefined,
      call: () => {
        throw new Error('unused')
      },
      send: (name, request, options, done) => {
        channel(address).send(name, { ...request, obtainsTs: false }, options, done)
      },
    })
    const client = await warm(new KarstClient({ env, pd, openChannel: asOld }))
    const txn = client.begin()
    // Only a commit without a read check asks the store for its timestamp.
    await txn.batchGet(['k1', 'z1'], { snapshot: true })
    txn.put('k1', 'k1')
    const floor = await home.pd.tso(10)
    t.ok((await txn.commit()) > floor + 9n)
    t.equal(obtained(client), 1)
    const snapshot = client.snapshot()
    t.equal(text(await snapshot.get('k1')), 'k1')
    t.ok(snapshot.ts! < (await home.pd.tso(1)))

    const other = await warm(geo.client('c'))
    world.links.clog(world.storeHosts[0]!.node.name, world.pdHosts[0]!.node.name, cluster.nowMs + 1_500)
    const [value] = await Promise.all([other.snapshot().get('k2'), update(other, ['z1'])])
    t.equal(text(value), 'k2')
    await geo.settle()
  })

  async function staleReads(client: KarstClient): Promise<unknown> {
    const rows = [
      await client.snapshot(undefined, stale).scan().toArray(),
      await client.snapshot(undefined, stale).reverseScan().toArray(),
    ]
    return [
      text(await client.snapshot(undefined, stale).get('k1')),
      ...(await client.snapshot(undefined, stale).batchGet(['k2', 'z1'])).map(text),
      ...rows.map(({ length }) => length),
    ]
  }
  const allRead = ['k1', 'k2', 'z1', 4, 4]

  await cluster.step(
    t,
    'stale reads of idle regions are local with any client clock, also in a zone that is cut off',
    async t => {
      await cluster.pause(staleMs + 1_000)
      const clients = [hour, -hour].map(offMs => geo.client('c', {}, offMs))
      const unused = geo.client('c')
      await unused.warmUp()
      for (const client of clients) {
        await client.warmUp()
        t.same(await staleReads(client), allRead)
        t.equal(await geo.trips(() => staleReads(client)), 0)
        t.equal(
          await geo.trips(() => client.snapshot(undefined, { ...stale, agoMs: 1_999 }).get('k1')),
          1,
          'below 2 s it asks PD',
        )
      }
      geography.isolate('c')
      const cutAtMs = cluster.nowMs
      await cluster.pause(3_000)
      const late = [hour, -hour].map(offMs => geo.client('c', {}, offMs))
      const first = [late[0]!.warmUp().then(() => staleReads(late[0]!)), staleReads(late[1]!), staleReads(unused)]
      t.same(await Promise.all(first), [allRead, allRead, allRead])
      t.match(late[0]!.metrics(), { 'client_stale_snapshots_total{clock="store"}': 1, client_local_routes_total: 2 })
      t.match(
        await rejection(
          clients[0]!.snapshot(await home.pd.tso(1), { readFrom: 'nearest' }).get('k1', { timeoutMs: 400 }),
        ),
        { code: 'Timeout' },
      )
      t.ok(cluster.nowMs < cutAtMs + 7_000)
      for (; cluster.nowMs < cutAtMs + staleMs - 2_500; await cluster.pause(2_000)) {
        for (const client of [...clients, ...late, unused]) {
          t.equal(
            await geo.trips(async () => {
              t.same(await staleReads(client), allRead)
            }),
            0,
          )
          const snapshot = client.snapshot(undefined, stale)
          await snapshot.get('k1')
          const agoMs = physicalOf(await home.pd.tso(1)) - physicalOf(ts(snapshot.ts!))
          t.ok(agoMs >= staleMs - 10 && agoMs < staleMs + 200, `${agoMs} ms ago`)
        }
      }
      await cluster.pause(cutAtMs + staleMs + 500 - cluster.nowMs)
      t.match(
        await rejection(clients[0]!.snapshot(undefined, stale).get('k1', { timeoutMs: 2_000 })),
        { code: 'Timeout' },
        'the data is too old',
      )
      t.equal(await geo.trips(() => clients[0]!.snapshot(undefined, { ...stale, agoMs: staleMs + 6_000 }).get('k1')), 0)
      geography.heal()
      for (const client of [...clients, ...late, unused]) client.close()
      await cluster.pause(3_000)
      await geo.settle()
    },
  )

  await cluster.step(t, 'a leader that is cut off with its clients still serves their stale reads', async t => {
    const client = await warm(geo.client('a'))
    geography.isolate('a')
    await cluster.pause(3_000)
    t.equal(
      await geo.trips(async () => {
        t.same(await staleReads(client), allRead)
      }),
      0,
    )
    geography.heal()
    await cluster.pause(3_000)
    await geo.settle()
  })

  await cluster.step(t, 'reads are local again soon after the replica in their zone is rebuilt', async t => {
    const client = await warm(geo.client('c'))
    const read = (): Promise<number> =>
      geo.trips(() => client.snapshot(undefined, { ...stale, agoMs: 5_000 }).get('k1'))
    const inC = async () =>
      (await home.pd.getRegion(engineKey('k1')))!.region.peers.find(({ storeId }) =>
        world.storeHosts.some(host => host.zone === 'c' && host.identity?.storeId === storeId),
      )
    for (const isReading of [true, false]) {
      t.equal(await read(), 0)
      const [
        old,
        {
          region: { regionId, epoch },
        },
      ] = [(await inC())!, (await home.pd.getRegion(engineKey('k1')))!]
      await home.pd.addOperator({ kind: 'removePeer', regionId, epoch, peer: old })
      for (let peer = await inC(); peer?.role !== 'voter' || peer.peerId === old.peerId; peer = await inC()) {
        if (isReading) await read()
        await cluster.pause(100)
      }
      const rebuiltAtMs = cluster.nowMs
      while ((await read()) > 0) await cluster.pause(100)
      t.ok(cluster.nowMs - rebuiltAtMs < 6_000, `after ${cluster.nowMs - rebuiltAtMs} ms`)
      await cluster.pause(2_000)
    }
    await geo.settle()
  })

  await cluster.step(t, 'a drops its packets to b: clients in b are served through c', async t => {
    const client = await warm(geo.client('b'))
    const work = async (one: KarstClient, value: string): Promise<void> => {
      await one.transact(async txn => {
        txn.put('k2', `${text(await txn.get('k1'))}${value}`)
      })
      await one.raw.put('raw', value)
      t.same(
        [text(await one.snapshot(undefined, { readFrom: 'nearest' }).get('k2')), text(await one.raw.get('raw'))],
        [`k1${value}`, value],
      )
    }
    await work(client, 'before')
    geography.drop('a', 'b')
    const cutAtMs = cluster.nowMs
    const unanswered = rejection(client.raw.compareAndSwap('once', undefined, 'v'))
    await work(client, 'during')
    t.ok(cluster.nowMs - cutAtMs < 7_000, `after ${cluster.nowMs - cutAtMs} ms`)
    t.match(await unanswered, { code: 'Undetermined' })
    t.equal(text(await client.raw.get('once')), 'v')
    await work(geo.client('b'), 'new client')
    for (let count = 0; count < 3; count++, await cluster.pause(1_500)) {
      t.equal(
        await geo.trips(() => client.raw.put('raw', 'v')),
        3,
        'two to the leader through c, and one for its quorum',
      )
      t.equal(await geo.trips(() => client.pd.tso(1)), 3, 'and so for a timestamp')
    }
    t.match(client.metrics(), {
      'client_forwarded_requests_total{to="pd"}': Number,
      'client_forwarded_requests_total{to="store"}': Number,
    })

    const broken = rejection(client.raw.compareAndSwap('twice', undefined, 'v'))
    await cluster.pause(100)
    for (const { node, zone } of world.storeHosts) if (zone === 'c') world.resetConnections(node)
    t.match(await broken, { code: 'Undetermined' }, 'a tunnel that breaks leaves the outcome unknown')
    t.equal(text(await client.raw.get('twice')), 'v')

    geography.heal()
    for (const untilMs = cluster.nowMs + 8_000; cluster.nowMs < untilMs; await cluster.pause(500))
      await work(client, 'healed')
    await geo.settle()
    await work(client, 'direct')
    t.equal(await geo.trips(() => update(client, ['k1'])), 0)
  })
})
