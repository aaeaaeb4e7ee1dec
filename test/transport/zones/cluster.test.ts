// Large values in a simulated cluster of three zones, with default settings.
import type { Test } from 'tap'
import type { KarstClient } from '../../../src/client/client.js'
import type { PathQuality } from '../../../src/sim/geography.js'
import { threeZones } from '../../client/sim-cluster.js'
import { TxnWorld, engineKey } from '../../client/txn-kit.js'
import { isLong } from '../../long.js'
import { incompressible } from './kit.js'

const world = await TxnWorld.start({ geo: threeZones() })
const { cluster } = world
const { geography } = cluster
const hosts = cluster.world.storeHosts
const { pd } = cluster.connection()
const a = hosts[0]!
const c = hosts[2]!
const clientIn = (zone: string): KarstClient => cluster.connection(cluster.machine(zone)).client
const client = clientIn('a')
const sixMb = incompressible(6e6)
const patient = { timeoutMs: 120_000 }

async function until(isDone: () => boolean): Promise<number> {
  const startMs = cluster.nowMs
  while (!isDone()) await cluster.pause(20)
  return cluster.nowMs - startMs
}

const terms = (): string =>
  cluster.world
    .leaders()
    .map(({ region, term }) => `${region.regionId}:${term}`)
    .sort()
    .join()
const sumOf = (name: string): number => hosts.reduce((sum, { store }) => sum + (store?.metrics()[name] ?? 0), 0)
const entriesAt = ({ store }: typeof a): number => store!.metrics()['store_entries_applied_total']!

function shape(far: PathQuality, near = far): void {
  geography.setPath('a', 'b', near)
  for (const zone of ['a', 'b']) geography.setPath(zone, 'c', far)
}

/** Runs `body`, and checks that it caused no election and no lost link, and sent about `bytes` from a to c. */
async function sendsOnce(t: Test, bytes: number, body: () => Promise<void>): Promise<void> {
  const state = (): unknown[] => [
    terms(),
    sumOf('raft_elections_total'),
    cluster.world.logged.get('transport.raft-link-down'),
  ]
  const before = state()
  const bytesBefore = geography.bytes('a', 'c')
  await body()
  await cluster.pause(2_000)
  t.same(state(), before)
  const sent = geography.bytes('a', 'c') - bytesBefore
  t.ok(sent > bytes && sent < 1.15 * bytes, `${sent} bytes went to c`)
}

// Raw keys sort before transactional ones, so they have a region of their own.
await cluster.run(async () => {
  const rules = Object.entries({ a: 'leader', b: 'voter', c: 'follower' }).map(([zone, role]) => ({
    group_id: 'pd',
    id: zone,
    role,
    count: 1,
    label_constraints: [{ key: 'zone', op: 'in', values: [zone] }],
  }))
  await pd.setPlacement(JSON.stringify([{ group_id: 'pd', rules }]))
  await world.split('a')
  await until(
    () =>
      cluster.world
        .leaders()
        .filter(({ region, peerId }) =>
          region.peers.some(peer => peer.peerId === peerId && peer.storeId === a.identity!.storeId),
        ).length === 2,
  )
  await client.raw.put('warm', 'up')
  await cluster.pause(2_000)
})

cluster.test('6 MB reach a zone behind 8 Mbit/s once, in about 6 s', async t => {
  shape({ rttMs: 70, mbitPerSecond: 8 }, { rttMs: 2 })
  await sendsOnce(t, 6e6, async () => {
    const applied = entriesAt(c)
    await client.raw.put('large', sixMb)
    const tookMs = await until(() => entriesAt(c) > applied)
    t.ok(tookMs < 6_700, `${Math.round(tookMs)} ms`)
  })
})

cluster.test(
  'at 60 ms and 20 Mbit/s, a put of 6 MB costs the writes of another region less than a round trip',
  async t => {
    shape({ rttMs: 60, mbitPerSecond: 20 })
    const write = async (): Promise<number> => {
      const startMs = cluster.nowMs
      await client.raw.put('small', 'value')
      return cluster.nowMs - startMs
    }
    await cluster.pause(1_000)
    const usualMs = Math.min(await write(), await write(), await write())
    await sendsOnce(t, 6e6, async () => {
      const state = { isDone: false, worstMs: 0 }
      const put = client
        .transact(txn => {
          txn.put('large', sixMb)
        })
        .finally(() => {
          state.isDone = true
        })
      while (!state.isDone) state.worstMs = Math.max(state.worstMs, await write())
      await put
      t.ok(state.worstMs < usualMs + 60, `${Math.round(state.worstMs)} ms at worst, and usually ${Math.round(usualMs)}`)
    })
  },
)

cluster.test(
  'a large entry reaches followers on equal slow links at different times, so that one is free for other regions',
  async t => {
    shape({ rttMs: 60, mbitPerSecond: 8 })
    await cluster.pause(3_000)
    const arrivals = hosts.slice(1).map(async ({ store }) => {
      const logBytes = (): number => store!.metrics()['raft_log_live_bytes']!
      let least = logBytes()
      return await until(() => logBytes() - (least = Math.min(least, logBytes())) > 1e6)
    })
    const [[inB = 0, inC = 0]] = await Promise.all([
      Promise.all(arrivals),
      client.raw.put('large', sixMb.subarray(0, 2e6)),
    ])
    t.ok(
      Math.abs(inB - inC) >= 100 && Math.abs(inB - inC) <= 300,
      `it arrives after ${Math.round(inB)} and ${Math.round(inC)} ms`,
    )
  },
)

cluster.test("a commit that takes longer than an attempt and than a proposal's timeout is sent once", async t => {
  shape({ rttMs: 60, mbitPerSecond: 1 })
  const value = sixMb.subarray(0, 2e6)
  await sendsOnce(t, 2e6, async () => {
    const startMs = cluster.nowMs
    const txn = client.begin(patient)
    txn.put('large', value)
    await txn.commit()
    t.ok(cluster.nowMs - startMs > 15_000)
  })
  if (isLong)
    await sendsOnce(t, 2e6, async () => {
      t.equal(
        Buffer.compare((await clientIn('c').snapshot().get('large', patient))!, value),
        0,
        'and read back over the same link',
      )
    })
})

if (isLong)
  cluster.test('a follower that restarts is probed with a large entry once', async t => {
    shape({ rttMs: 70, mbitPerSecond: 8 }, { rttMs: 2 })
    cluster.killStore(2)
    await cluster.pause(500)
    await client.raw.put('large', sixMb.subarray(0, 3e6))
    const before = geography.bytes('a', 'c')
    await cluster.startStore(2)
    await cluster.pause(12_000)
    const sent = geography.bytes('a', 'c') - before
    t.ok(sent > 3e6 && sent < 3.3e6, `${sent} bytes went to c`)
  })

if (isLong)
  cluster.test('a snapshot arrives although one chunk takes longer than the receiver would wait for it', async t => {
    shape({ rttMs: 70 }, { rttMs: 2 })
    await client.raw.put('large', sixMb.subarray(0, 3e6))
    await cluster.pause(2_000)
    const { region } = (await pd.getRegion(engineKey('large')))!
    shape({ rttMs: 70, mbitPerSecond: 0.4 }, { rttMs: 2 })
    const received = sumOf('snapshots_received_total')
    const failed = cluster.world.logged.get('snapshot.send-failed')
    const peer = region.peers.find(({ storeId }) => storeId === c.identity!.storeId)!
    // PD adds the replica again.
    await pd.addOperator({ kind: 'removePeer', regionId: region.regionId, epoch: region.epoch, peer })
    t.ok((await until(() => sumOf('snapshots_received_total') > received)) > 40_000)
    t.equal(cluster.world.logged.get('snapshot.send-failed'), failed)
  })
