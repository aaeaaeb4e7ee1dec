import type { Test } from 'tap'
import { ignore } from '../../src/common/assert.js'
import { utf8 } from '../../src/common/encoding/bytes.js'
import { peerId } from '../../src/common/ids.js'
import type { PeerRef } from '../../src/common/cluster/region.js'
import { engineKeyOf } from '../../src/rawkv/codec.js'
import type { Operator } from '../../src/wire/messages.js'
import { SimCluster, threeZones } from '../client/sim-cluster.js'
import { incompressible } from '../transport/zones/kit.js'

export interface Scenario {
  readonly storesPerNode: number
  readonly nodesPerZone?: number
  /** The zones of the writers' clients, one client for each entry. Default: one client in zone a. */
  readonly clients?: readonly string[]
  /** Each writer puts values of 100 KB into a region of its own. */
  readonly writers: number
  readonly loadMs: number
}

export interface Outcome {
  readonly elections: number
  /** Small puts and timestamps that failed. */
  readonly failures: number
  /** The median latency of a small put whose leader is in the client's zone. */
  readonly medianMs: number
  /** The rate of the busiest link, as a share of its bandwidth. */
  readonly utilization: number
}

const zones = ['a', 'b', 'c']
const link = { rttMs: 60, mbitPerSecond: 8, queueMs: 1_000 }
const value = incompressible(100e3)
const keyOf = (writer: number): string => `w${String(writer).padStart(2, '0')}`
const rawKey = (key: string): Uint8Array => engineKeyOf(utf8(`r\0\0\0${key}`))

/**
 * Gives each writer a region, and leaves the first region to the small puts. All leaders are in zone a, and the regions use as many
 * different pairs of stores as possible.
 */
async function spreadRegions(cluster: SimCluster, writers: number): Promise<void> {
  const { pd } = cluster.connection()
  const [a = [], b = [], c = []] = zones.map(zone =>
    cluster.world.storeHosts.filter(host => host.zone === zone).map(({ identity }) => identity!.storeId),
  )
  const keys = Array.from({ length: writers }, (_, writer) => rawKey(keyOf(writer)))
  const { region: first } = (await pd.getRegion(keys[0]!))!
  await pd.addOperator({ kind: 'splitRegion', regionId: first.regionId, epoch: first.epoch, keys })
  while (cluster.world.leaders().length <= writers) await cluster.pause(100)
  await Promise.all(
    [rawKey('small'), ...keys].map(async (key, at) => {
      const other = (at + Math.floor(at / a.length)) % a.length
      const wanted = [a[at % a.length]!, b[other]!, c[other]!]
      for (;;) {
        await cluster.pause(500)
        const route = await pd.getRegion(key)
        if (route === undefined) continue
        const { regionId, epoch, peers } = route.region
        const changes = [
          ...wanted
            .filter(id => !peers.some(({ storeId }) => storeId === id))
            .map((storeId): PeerRef => ({ peerId: peerId(0), storeId, role: 'voter' })),
          ...peers
            .filter(({ storeId }) => !wanted.includes(storeId))
            .map((peer): PeerRef => ({ ...peer, role: 'learner' })),
        ]
        if (changes.length === 0 && route.leader?.storeId === wanted[0]) return
        const operator: Operator =
          changes.length > 0
            ? { kind: 'changePeers', regionId, epoch, peers: changes }
            : { kind: 'transferLeader', regionId, epoch, peer: peers.find(({ storeId }) => storeId === wanted[0])! }
        await pd.addOperator(operator).catch((error: unknown) => {
          ignore(error, 'the previous operator is still running')
        })
      }
    }),
  )
}

/** Three zones that are 60 ms and 8 Mbit/s apart. The writers start at once, and small requests are timed meanwhile. */
export async function runScenario({
  storesPerNode,
  nodesPerZone = 1,
  clients = ['a'],
  writers,
  loadMs,
}: Scenario): Promise<Outcome> {
  const nodes = zones.length * nodesPerZone
  const stores = Array.from({ length: nodes * storesPerNode }, (_, at) => zones[at % zones.length]!)
  // Without balancing, every new term is an election that nobody asked for.
  const pd = { leaderScheduleLimit: 0, regionScheduleLimit: 0, mergeScheduleLimit: 0 }
  const cluster = await SimCluster.start({ geo: { ...threeZones(link, link), stores }, nodes, pd })
  const { geography } = cluster
  const terms = (): number => cluster.world.leaders().reduce((sum, { term }) => sum + term, 0)
  const sentBytes = (): number[] => zones.flatMap(from => zones.map(to => geography.bytes(from, to)))
  const outcome = { elections: 0, failures: 0, medianMs: 0, utilization: 0 }
  await cluster.run(async () => {
    await spreadRegions(cluster, writers)
    const small = cluster.connection(cluster.machine('a'))
    const large = clients.map(zone => cluster.connection(cluster.machine(zone)).client)
    await small.client.raw.put('small', 'value')
    const termsBefore = terms()
    const bytesBefore = sentBytes()
    const endMs = cluster.nowMs + loadMs
    const repeat = async (request: () => Promise<unknown>, pauseMs: number): Promise<number[]> => {
      const latencies: number[] = []
      while (cluster.nowMs < endMs) {
        const startMs = cluster.nowMs
        await request().catch(() => outcome.failures++)
        latencies.push(cluster.nowMs - startMs)
        await cluster.pause(pauseMs)
      }
      return latencies.sort((left, right) => left - right)
    }
    for (let writer = 0; writer < writers; writer++)
      void repeat(() => large[writer % large.length]!.raw.put(keyOf(writer), value, { timeoutMs: 120_000 }), 0)
    const [puts] = await Promise.all([
      repeat(() => small.client.raw.put('small', 'value'), 50),
      repeat(() => small.pd.tso(1), 50),
    ])
    const busiest = Math.max(...sentBytes().map((bytes, at) => bytes - bytesBefore[at]!))
    outcome.elections = terms() - termsBefore
    outcome.medianMs = Math.round(puts[puts.length >> 1]!)
    outcome.utilization = busiest / (link.mbitPerSecond * 125) / (cluster.nowMs - endMs + loadMs)
  })
  return outcome
}

/** Checks a scenario against the outcome with one store in each zone. */
export async function checkScenario(t: Test, scenario: Scenario, single: Outcome): Promise<void> {
  const { elections, failures, medianMs, utilization } = await runScenario(scenario)
  t.same({ elections, failures }, { elections: 0, failures: 0 })
  t.ok(medianMs <= 3 * single.medianMs, `a small put takes ${medianMs} ms, and ${single.medianMs} ms with one store`)
  t.ok(utilization > 0.8, `the link is ${Math.round(100 * utilization)} % busy`)
}
