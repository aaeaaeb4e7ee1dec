// The modelled stores of `karst bench pd` send PD what real stores send: the same fields, as often, and as many rows.
import t, { type Test } from 'tap'
import { ModelledCluster } from '../../bench/systems/modelled-cluster.js'
import { modelledSurvey } from '../../bench/systems/modelled-survey.js'
import { rowLength, totalsOf } from '../../src/common/cluster/traffic.js'
import { physicalOf, ts } from '../../src/common/ids.js'
import { tsMax } from '../../src/common/keys/ts-codec.js'
import { SpanReader } from '../../src/logbackup/packed-spans.js'
import { Advancer } from '../../src/logbackup/pd/advancer.js'
import { encodeContinuousTask } from '../../src/logbackup/task-info.js'
import { CoverDigests, keysOf } from '../../src/meta/cover-digest.js'
import { HeatRecorder } from '../../src/pd/core/heat/heat-recorder.js'
import { Leadership } from '../../src/pd/leadership.js'
import { evenly, PdModel } from '../../src/sim/pd-model/model.js'
import { sha256 } from '../../src/runtime/process/sha256.js'
import { keyOf, keysEnd, type ModelRegion } from '../../src/sim/pd-model/model-region.js'
import type { Requests, StoreStats } from '../../src/wire/messages.js'
import { fc } from '../fast-check.js'
import { SimLog } from '../logbackup/kit.js'
import { engineKey, play, secret, type Cluster } from '../pd/cluster-kit.js'
import { TestEnv } from '../world.js'

const regions = 6
const seconds = 20

/** The paths of all fields that are present. */
function fieldsOf(value: unknown, path = ''): string[] {
  if (Array.isArray(value)) return value.flatMap(item => fieldsOf(item, `${path}[]`))
  if (typeof value !== 'object' || value === null || value instanceof Uint8Array)
    return value === undefined ? [] : [path]
  return Object.entries(value).flatMap(([name, field]) => fieldsOf(field, `${path}.${name}`))
}

/** A real report also has two spans for the keys outside the task, which are not counted. */
function spansIn({ packedSpans = new Uint8Array() }: Requests['SyncLogBackup']): number {
  let count = 0
  for (const reader = new SpanReader(packedSpans); reader.next();) count += Number(reader.ts !== tsMax)
  return count
}

/** What PD receives from all stores in `seconds`. */
async function received(t: Test, c: Cluster) {
  const record = (prototype: object, name: string, at: number): (() => unknown[]) => {
    const methods = prototype as Record<string, (...args: unknown[]) => unknown>
    const seen = [] as unknown[]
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
      spans: sum(syncs.map(spansIn)),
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
  const real = found[0]!
  const modelled = found[1]!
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

t.test('the checkpoint advances while leaders move between the reports of the modelled stores', t =>
  play(t, { members: 1, stores: 0 }, async c => {
    const cluster = new ModelledCluster({ env: c.env, secret, pdAddresses: ['pd-1:2379'] })
    await cluster.create({ hosts: 3, storesPerHost: 1, regions: 120, addressOf: at => `tool:${20_160 + at}` })
    for (const store of cluster.stores) await cluster.reportAll(store)
    cluster.startReports()
    await c.sleep(1_000)
    const startTs = await c.pd.tso(1)
    await c.pd.controlLogBackup({ action: 'start', info: encodeContinuousTask({ noop: {} }, startTs, 'log'), startTs })
    await c.sleep(8_000)
    for (const region of cluster.groups.regions.values()) {
      cluster.groups.lead(region, region.peers[1 + (region.start % 2)])
      await c.sleep(100)
    }
    const ageMs = physicalOf(await c.pd.tso(1)) - physicalOf((await c.pd.controlLogBackup({})).task!.checkpointTs)
    t.ok(ageMs < 6_000, `it is ${ageMs} ms old after 12 s of moves`)
    cluster.close()
  }),
)

t.test('stores send only their busiest regions and a sample once PD samples their traffic', t =>
  play(t, { members: 1, stores: 0 }, async c => {
    const cluster = new ModelledCluster({ env: c.env, secret, pdAddresses: ['pd-1:2379'] })
    await cluster.create({ hosts: 3, storesPerHost: 1, regions: 360, addressOf: at => `tool:${20_160 + at}` })
    for (const store of cluster.stores) await cluster.reportAll(store)
    for (const region of cluster.groups.regions.values()) region.writes = 1_000
    const heartbeats = t.capture(Leadership.prototype, 'storeHeartbeat', Leadership.prototype.storeHeartbeat)
    const last = async () => {
      await c.sleep(12_000)
      const traffic = heartbeats().at(-1)!.args[0].traffic!
      return { rows: traffic.rows.length / rowLength, writes: Math.round(totalsOf(traffic)[2]! / traffic.ms) }
    }
    t.strictSame(await last(), { rows: 120, writes: 120 })
    t.intercept(HeatRecorder.prototype, 'sampledRowsMax', { get: () => 8 })
    const { rows, writes } = await last()
    t.ok(rows > 64 && rows <= 64 + 8, `${rows} rows`)
    t.equal(writes, 120)
    cluster.close()
  }),
)

t.test("the modelled digests for GC lead to the same verdicts as a real store's", async t => {
  const ranges = fc.uniqueArray(fc.integer({ min: 1, max: 30 })).map(cuts => {
    const borders = [0, ...cuts.sort((left, right) => left - right), keysEnd]
    return borders.slice(1).map((end, at) => ({ start: borders[at]!, end }))
  })
  const keysIn = ({ start, end }: { start: number; end: number }) => ({ start: keyOf(start), end: keyOf(end) })
  const verdicts = new Set<boolean>()
  await fc.assert(
    fc.property(ranges, ranges, fc.nat(12), (parts, all, missing) => {
      const spans = parts.map(keysIn)
      const led = all.filter((_region, at) => at !== missing)
      const real = new CoverDigests(spans, 7n, sha256)
      const modelled = new CoverDigests(spans, 7n, sha256)
      for (const region of led) {
        real.add(keysIn(region))
        modelledSurvey(new Set([region as ModelRegion]), new TestEnv())(
          { maxTs: ts(7n), spans: keysOf(spans), wantsDigests: true },
          result => result.ok && modelled.merge(result.value.digests!),
          undefined as never,
        )
      }
      for (const verdict of real.covered()) verdicts.add(verdict)
      return real.covered().join() === modelled.covered().join()
    }),
  )
  t.equal(verdicts.size, 2)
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
