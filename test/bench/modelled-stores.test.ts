// The modelled stores of `karst bench pd` send PD what real stores send: the same fields, as often, and as many rows.
import t from 'tap'
import type { Test } from 'tap'
import { ModelledCluster } from '../../bench/systems/modelled-cluster.js'
import { tsMax } from '../../src/common/keys/ts-codec.js'
import { Advancer } from '../../src/logbackup/pd/advancer.js'
import { encodeContinuousTask } from '../../src/logbackup/task-info.js'
import { Leadership } from '../../src/pd/leadership.js'
import { evenly, PdModel } from '../../src/sim/pd-model/model.js'
import type { Requests, StoreStats } from '../../src/wire/messages.js'
import { SimLog } from '../logbackup/kit.js'
import { engineKey, play, secret } from '../pd/cluster-kit.js'
import type { Cluster } from '../pd/cluster-kit.js'

const regions = 6
const seconds = 20

/** The paths of all fields that are present. */
function fieldsOf(value: unknown, path = ''): string[] {
  if (Array.isArray(value)) return value.flatMap(item => fieldsOf(item, `${path}[]`))
  if (typeof value !== 'object' || value === null || value instanceof Uint8Array)
    return value === undefined ? [] : [path]
  return Object.entries(value).flatMap(([name, field]) => fieldsOf(field, `${path}.${name}`))
}

/** What PD receives from all stores in `seconds`. */
async function received(t: Test, c: Cluster) {
  const record = (prototype: object, name: string, at: number): (() => unknown[]) => {
    const [methods, seen] = [prototype as Record<string, (...args: unknown[]) => unknown>, [] as unknown[]]
    const original = methods[name]!
    methods[name] = function (...args) {
      seen.push(args[at])
      return original.apply(this, args)
    }
    t.teardown(() => void (methods[name] = original))
    return () => [...seen]
  }
  const taken = [
    record(Leadership.prototype, 'storeHeartbeat', 0),
    record(Leadership.prototype, 'regionHeartbeat', 0),
    record(Advancer.prototype, 'sync', 1),
  ]
  await c.sleep(1_000 * seconds)
  const [stats, reports, syncs] = taken.map(take => take()) as [
    StoreStats[],
    Requests['RegionHeartbeat'][],
    Requests['SyncLogBackup'][],
  ]
  const sum = (counts: readonly number[]): number => counts.reduce((total, count) => total + count, 0)
  return {
    fields: [...new Set(fieldsOf({ stats, reports, syncs }))].sort(),
    counts: {
      storeHeartbeats: stats.length,
      trafficRows: sum(stats.map(one => one.traffic?.rows.length ?? 0)),
      links: sum(stats.map(one => one.links?.length ?? 0)),
      digests: reports.filter(one => one.led !== undefined).length,
      regionHeartbeats: sum(reports.map(one => one.beats.length)),
      syncs: syncs.length,
      // A real report also has two spans for the keys outside the task.
      spans: sum(syncs.map(one => one.spans.filter(span => span.ts !== tsMax).length)),
    },
  }
}

t.test('with every region written to, and a continuous backup', async t => {
  const found: Awaited<ReturnType<typeof received>>[] = []
  const log = new SimLog()
  await play(t, { members: 1, stores: 3, logBackup: log.host }, async c => {
    const keys = Array.from({ length: regions }, (_, at) => `k${at}`)
    await c.split(...keys.slice(1).map(key => engineKey(key, 'x')))
    // As in a large cluster, neighbours have different leaders.
    await c.until('the leaders take turns', async () => {
      const moves = (await c.routes()).flatMap(({ region: { regionId, epoch, peers }, leader }, at) => {
        const peer = peers.find(one => one.storeId === c.storeIds.get(`store-${1 + (at % 3)}`))!
        return leader?.peerId === peer.peerId ? [] : ({ kind: 'transferLeader', regionId, epoch, peer } as const)
      })
      await Promise.allSettled(moves.map(move => c.pd.addOperator(move)))
      return moves.length === 0
    })
    await log.start(c)
    const client = c.client()
    const end = c.load(round => client.transact(txn => Promise.resolve(txn.put(keys[round % regions]!, 'v'))), 200)
    await c.sleep(10_000)
    found.push(await received(t, c))
    await end()
  })
  await play(t, { members: 1, stores: 0 }, async c => {
    const cluster = new ModelledCluster({ env: c.env, secret, pdAddresses: ['pd-1:2379'] })
    await cluster.create({ hosts: 3, storesPerHost: 1, regions, addressOf: at => `tool:${20_160 + at}` })
    for (const store of cluster.stores) await cluster.reportAll(store)
    cluster.startReports()
    for (const region of cluster.groups.regions.values()) region.writes = 1
    await c.sleep(1_000)
    const startTs = await c.pd.tso(1)
    await c.pd.controlLogBackup({ action: 'start', info: encodeContinuousTask({ noop: {} }, startTs, 'log'), startTs })
    await c.sleep(10_000)
    found.push(await received(t, c))
    cluster.close()
  })
  const [real, modelled] = [found[0]!, found[1]!]
  t.strictSame(modelled.fields, real.fields)
  for (const [name, count] of Object.entries(real.counts)) {
    const own = modelled.counts[name as keyof typeof real.counts]
    t.ok(count > 0 && own >= 0.75 * count && own <= 1.5 * count, `${name}: ${own} modelled, ${count} real`)
  }
})

t.test("like a real store's digest, a modelled one leaves out the changes that it has not sent", async t => {
  const model = new PdModel(1)
  const stores = [1, 2, 3].map(() => model.addStore())
  model.fill(6, evenly(stores))
  model.run(1_000)
  const [own, other] = model.regions
  const store = model.groups.storeOf(own!.leader!)
  const before = store.digest()
  model.groups.change(own!, { confVer: own!.confVer + 1 })
  model.groups.lead(
    other!,
    other!.peers.find(peer => peer.storeId === store.storeId),
  )
  t.strictSame(store.digest(), before)
  model.run(1_000)
  t.equal(store.digest().count, before.count + 1)
})

t.test("the modelled stores carry out PD's repair of a lost host", t =>
  play(t, { members: 1, stores: 0 }, async c => {
    const cluster = new ModelledCluster({ env: c.env, secret, pdAddresses: ['pd-1:2379'] })
    await cluster.create({ hosts: 4, storesPerHost: 1, regions: 8, addressOf: at => `tool:${20_160 + at}` })
    for (const store of cluster.stores) await cluster.reportAll(store)
    cluster.startReports()
    await c.sleep(1_000)
    const [lost] = cluster.hosts[3]!
    t.equal(lost!.model.regions, 6)
    cluster.lose([lost!])
    await c.pd.putStore({ ...lost!.meta, state: 'offline' })
    await c.until('the repair', () => lost!.model.regions === 0, 60_000)
    cluster.close()
  }),
)
