/** Requests to scatter regions that no store has confirmed to a new PD leader yet. */
import t from 'tap'
import { Status } from '../../src/gateway/grpc/call.js'
import { scatterCalls } from '../../src/gateway/pd/pd-scatter.js'
import type { ScatterRegionRequest } from '../../src/kvproto/generated/pdpb.js'
import { scatterName } from '../../src/wire/schedule-messages.js'
import { http } from '../http/pd-api/kit.js'
import { play, type Cluster } from '../pd/cluster-kit.js'
import { withDefaults } from './messages.js'

const caller = { remote: 'test', arrivedAtMs: 0, bytes: 0 }

async function scatter(cluster: Cluster, ids: readonly number[]) {
  const request = withDefaults<ScatterRegionRequest>('pdpb.ScatterRegionRequest', { regionsId: ids.map(BigInt) })
  return await scatterCalls(cluster.env, cluster.pd, () => Promise.resolve(undefined)).ScatterRegion(request, caller)
}

async function scattered(cluster: Cluster): Promise<number[]> {
  const operators = (await cluster.pd.getOperators()).filter(({ by }) => by === scatterName)
  return [...new Set(operators.map(one => one.regionId))].sort((left, right) => left - right)
}

/** @returns the ids of all regions, in ascending order, once PD's followers know them too */
async function splitInFour(cluster: Cluster): Promise<number[]> {
  await cluster.split('b', 'c', 'd')
  await cluster.sleep(11_000)
  return (await cluster.routes()).map(({ region }) => region.regionId).sort((left, right) => left - right)
}

t.test('a new leader that has inherited the regions scatters them once the stores have confirmed them', t =>
  play(t, { members: 3, stores: 3 }, async cluster => {
    const ids = await splitInFour(cluster)
    for (const name of cluster.followers) cluster.cut(name, cluster.stores.keys())
    cluster.kill(cluster.leader)
    await cluster.until('a leader', () => cluster.leader !== '')
    for (const request of [
      `POST regions/scatter {"regions_id":[${ids.join()}]}`,
      'POST regions/scatter {"start_key":"","end_key":""}',
      `POST operators {"name":"scatter-region","region_id":${ids[0]}}`,
    ])
      t.match(await http(cluster, request), { code: 503, text: /confirmed/ }, request)
    await t.rejects(scatter(cluster, ids), { code: Status.UNAVAILABLE, message: /confirmed/ })

    const response = scatter(cluster, ids)
    await cluster.sleep(1_000)
    cluster.links.heal()
    t.match(await response, { finishedPercentage: 100n, failedRegionsId: { length: 0 } })
    t.same(await scattered(cluster), ids)
  }),
)

t.test('so does a restarted leader, which knows no region at first', t =>
  play(t, { members: 1, stores: 3 }, async cluster => {
    const ids = await splitInFour(cluster)
    cluster.cut('pd-1', cluster.stores.keys())
    cluster.kill('pd-1')
    await cluster.startMember('pd-1')
    await cluster.until('a leader', () => cluster.leader !== '')
    t.match(await http(cluster, 'POST regions/scatter {"start_key":"","end_key":""}'), { code: 503, text: /confirmed/ })

    const response = scatter(cluster, ids)
    await cluster.sleep(1_000)
    cluster.links.heal()
    t.match(await response, { finishedPercentage: 100n })
    t.same(await scattered(cluster), ids)
    t.match(await scatter(cluster, [ids[0]!, 9_999]), { finishedPercentage: 50n, failedRegionsId: [9_999n] })
  }),
)

t.test('a region that stays unconfirmed fails the call, after the others were scattered', t =>
  play(t, { members: 3, stores: 2, pd: { maxReplicas: 1 } }, async cluster => {
    const ids = await splitInFour(cluster)
    await scatter(cluster, ids)
    await cluster.sleep(30_000)
    const routes = await cluster.routes()
    const lostStore = routes[0]!.leader!.storeId
    const living = routes.filter(({ leader }) => leader!.storeId !== lostStore).map(({ region }) => region.regionId)
    t.equal(living.length, 2)
    cluster.kill(cluster.nameOf(lostStore))
    cluster.kill(cluster.leader)
    await cluster.sleep(30_000)
    await t.rejects(scatter(cluster, ids), { code: Status.UNAVAILABLE, message: /no store has confirmed region/ })
    t.same(new Set(await scattered(cluster)), new Set(living))
  }),
)
