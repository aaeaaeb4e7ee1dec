/**
 * The disaster drill: a cluster with a continuous backup, feeds and watches suffers one or two disasters, and an operator follows
 * the manual. A disaster may lose acknowledged writes and rewind Raft logs, which the oracles of a cluster seed forbid. So the
 * drill has a small world of its own, and checks only what backups and consumers make of it.
 */
import { haveMajority } from '../../common/cluster/region.js'
import { composeTs } from '../../common/ids.js'
import { laterTs, tsMax } from '../../common/keys/ts-codec.js'
import { engineKeyOf } from '../../verify/transactions/txn-keys.js'
import { withKnobs } from '../cluster/plan.js'
import { form } from '../cluster/run.js'
import type { StoreHost } from '../cluster/store-host.js'
import { OracleFailure } from '../failure.js'
import { describePlan } from '../faults.js'
import { lastEventsOf, type Outcome } from '../outcome.js'
import type { RunOptions } from '../raft-level/run.js'
import { SimRandom } from '../random.js'
import { Trace } from '../trace.js'
import { Backup } from './backup.js'
import { Consumers } from './consumers.js'
import { drawDisasterPlan, hasTenants, tenantsPlan, type Disaster, type DisasterPlan } from './plan.js'
import { declareCopy, newHistoryTs, rebuildPd, recoverUnsafely, tombstone } from './procedures.js'
import { TenantDrill } from './tenants.js'
import { Timelines } from './timelines.js'
import { readSnapshot, Workload } from './workload.js'
import { DisasterWorld, keys, RunCut } from './world.js'

const file = 'sim/disaster/run.ts'
const inspectMs = 1_500
/** Random faults last at most this long. Without a limit, some would keep a procedure from finishing. */
const faultsMsMax = 10_000

class Drill {
  readonly #random: SimRandom
  readonly #rewinds: SimRandom
  readonly #timelines = new Timelines()
  readonly #workload: Workload
  readonly #consumers: Consumers
  readonly backup: Backup

  constructor(
    readonly world: DisasterWorld,
    readonly plan: DisasterPlan,
  ) {
    this.#random = world.random.fork('drill')
    this.#rewinds = world.random.fork('rewinds')
    for (const { disk } of world.storeHosts) disk.onPut = this.#timelines.onPut
    this.#workload = new Workload(world, this.#timelines)
    this.#consumers = new Consumers(world, this.#timelines, plan.feed)
    this.backup = new Backup(world, this.#timelines, plan.flushIntervalMs)
  }

  get restores(): number {
    return this.backup.restores.length
  }

  async run(): Promise<void> {
    const { world, backup } = this
    world.boot()
    await form(world, world.runUntil, () => false)
    await this.#split()
    this.#workload.start()
    this.#consumers.start()
    await backup.startLog()
    world.admin.start()
    for (const disaster of this.plan.disasters) await this.#suffer(disaster)
    world.heal()
    this.#workload.stop()
    await this.#consumers.settle()
    await backup.inspect()
    backup.check()
    this.#consumers.check()
  }

  /** Makes three or four regions of the workload's keys, on different stores if there are enough. */
  async #split(): Promise<void> {
    const { world } = this
    const bounds = this.#random.shuffled(keys.slice(1)).slice(0, 2 + this.#random.below(2))
    const { regionId, epoch } = world.leaders()[0]!.region
    world.addOperator({ kind: 'splitRegion', regionId, epoch, keys: bounds.sort().map(engineKeyOf) })
    await world.pass(1_000)
    const regionIds = world.leaders().map(({ region }) => region.regionId)
    await world.command('scatter', ({ pd }) => pd.scatterRegions(regionIds))
  }

  /** Lets time pass, and meanwhile restores the location. */
  async #observe(ms: number): Promise<void> {
    const { world, backup } = this
    for (let leftMs = ms; leftMs > 0; leftMs -= inspectMs) {
      await world.pass(Math.min(leftMs, inspectMs))
      await backup.inspect()
    }
  }

  async #suffer(disaster: Disaster): Promise<void> {
    const [{ world, backup }, random] = [this, this.#random]
    world.isHealed = false
    world.nemesis.start()
    backup.bucket.meanDelayMs = random.pick([5, 5, 300])!
    backup.bucket.failureChance = random.pick([0, 0, 0.05])!
    let isOver = false
    const heal = (): void => {
      if (isOver) return
      world.isHealed = isOver = true
      world.nemesis.heal()
      backup.bucket.failureChance = 0
    }
    world.scheduler.after(random.between(0.3, 1) * faultsMsMax, heal)
    await this.#observe(random.between(500, 2_500))
    if (random.chance(0.5)) this.#consumers.pauseSome()
    await this.#observe(random.between(0, 1_000))
    world.note(disaster)
    const mayEndLog = await this.#strike(disaster)
    this.#consumers.resume()
    await this.#observe(random.between(1_000, 4_000))
    if (random.chance(0.3)) await backup.takeBase()
    heal()
    if (!(await backup.catchUp(mayEndLog))) {
      await backup.inspect()
      await backup.startLog()
    }
    await backup.inspect()
    // Until the log was replaced or went on, the stores could still find it ahead of them.
    if (disaster === 'copy') this.#consumers.mayFailBelow = laterTs(await world.now(), await newHistoryTs(world))
  }

  /** @returns whether the log may end */
  #strike(disaster: Disaster): Promise<boolean> {
    const stores = this.#random.shuffled(this.world.storeHosts)
    switch (disaster) {
      case 'allStores':
        return this.#loseStores(stores, true)
      case 'majority':
        return this.#loseStores(this.#majorityOfFewest(stores), false)
      case 'minority':
        return this.#loseStores(stores.slice(0, 1), false)
      case 'pd':
        return this.#losePd()
      case 'copy':
        return this.#restoreCopy()
      case 'outage':
        return this.#cutPower()
    }
  }

  /** Two stores whose loss takes the majority of as few regions as possible, but of one at least. */
  #majorityOfFewest(stores: readonly StoreHost[]): readonly StoreHost[] {
    const regions = this.world.leaders().map(({ region }) => region)
    const countOf = (pair: readonly StoreHost[]): number =>
      regions.filter(
        ({ peers }) => !haveMajority(peers, peer => pair.every(one => one.identity?.storeId !== peer.storeId)),
      ).length || regions.length + 1
    const pairs = stores.flatMap((first, at) => stores.slice(at + 1).map(second => [first, second]))
    return pairs.sort((left, right) => countOf(left) - countOf(right))[0]!
  }

  async #loseStores(lost: readonly StoreHost[], areAll: boolean): Promise<boolean> {
    const [{ world }, random, timelines, consumers] = [this, this.#random, this.#timelines, this.#consumers]
    const nodes = lost.map(({ node }) => node)
    const known = await world.command('ctl store', ({ pd }) => pd.getStores())
    const ids = known.filter(({ address }) => lost.some(host => host.address === address)).map(one => one.storeId)
    // The survivors often miss the last writes.
    const behindMs = random.pick([0, 300, 2_000])!
    for (const { name } of nodes.slice(0, 2))
      for (const { node } of world.storeHosts)
        if (!nodes.slice(0, 2).includes(node)) world.links.clog(name, node.name, world.scheduler.now + behindMs + 1)
    await world.pass(behindMs)
    world.stop(nodes.slice(0, 2))
    consumers.pauseSome()
    await this.#observe(random.between(0, 3_000))
    world.stop(nodes)
    if (areAll) await tombstone(world, ids)
    const replace = (): void => {
      for (const host of lost) host.wipe()
      world.start(nodes)
    }
    const replacesFirst = areAll || random.chance(0.5)
    if (replacesFirst) replace()

    const before = timelines.current
    const mayFailedBelow = consumers.mayFailBelow
    timelines.branch(await world.now(), { ...before, start: { ts: tsMax, rows: new Map() } })
    // A region with two voters loses its quorum with one of them. The log then ends, even if replaying a promotion brings it back.
    const hasLostQuorum = world
      .infos()
      .map(({ info }) => info.region.peers)
      .some(peers => peers.length > 0 && !haveMajority(peers, ({ storeId }) => !ids.includes(storeId)))
    // One store of three voters takes no majority with it, so nothing may fail.
    if (lost.length > 1 || hasLostQuorum || world.infos().some(({ info }) => info.region.peers.length !== 3))
      consumers.mayFailBelow = tsMax
    const ranges = await recoverUnsafely(world, ids, random.pick([Infinity, random.between(0, 1_500)])!)
    if (!replacesFirst) replace()
    if (ranges === 0) {
      timelines.rejoin()
      consumers.mayFailBelow = mayFailedBelow
      return hasLostQuorum
    }
    world.note(ranges === 1 ? 'recoveredOneRange' : 'recoveredRanges')
    this.#workload.stop()
    timelines.current.start = await world.command('a read of the recovered rows', readSnapshot)
    consumers.mayFailBelow = timelines.current.start.ts
    this.#workload.start()
    return true
  }

  async #losePd(): Promise<boolean> {
    const [{ world }, random, consumers] = [this, this.#random, this.#consumers]
    const members = world.pdHosts.map(({ node }) => node)
    const share = random.pick([0, 0.5, 1])!
    const restarted = world.storeHosts.map(({ node }) => node).filter(() => random.chance(share))
    world.stop([...members, ...restarted])
    consumers.pauseSome()
    await this.#observe(random.between(0, 2_000))
    world.start(restarted)
    const { surveys } = await rebuildPd(world)
    // The manual says that feeds need a new checkpoint if every store has restarted.
    const isForgotten = surveys.every(({ historySinceMs }) => historySinceMs === undefined)
    if (isForgotten) consumers.mayFailBelow = tsMax
    world.stop(members)
    world.start(members)
    await world.command('scheduler resume', ({ pd }) => pd.changeScheduling({ action: 'resume', scheduler: 'all' }))
    if (isForgotten) consumers.mayFailBelow = await world.now()
    return true
  }

  async #restoreCopy(): Promise<boolean> {
    const [{ world, backup }, random, timelines, consumers] = [this, this.#random, this.#timelines, this.#consumers]
    // Folders are copied while the cluster is stopped, and volumes while it runs.
    if (random.chance(0.5)) world.stop(world.nodes)
    const copied = timelines.copy()
    const restores = world.nodes.map(node => world.diskOf(node)!.copy())
    world.check()
    const reservedTs = composeTs(world.issuedUntilMs + 1, 0)
    const onRewind = consumers.onCopy(this.#rewinds.chance(0.7))
    world.start(world.nodes)
    await this.#observe(random.pick([300, 5_000, 7_000])!)
    if (random.chance(0.6)) await backup.takeBase()
    this.#workload.stop()
    world.stop(world.nodes)
    consumers.pauseSome()
    await this.#observe(Math.max(0, world.issuedUntilMs - world.wallMs) + random.between(1, 3_000))
    timelines.branch(composeTs(world.wallMs - 1, 0), copied)
    for (const restore of restores) restore()
    onRewind()
    consumers.mayFailBelow = tsMax
    // The operator may forget the declaration if the log is ahead of the copy, and every store reaches PD.
    const isForgotten = this.#rewinds.chance(0.5) && world.isHealed && (await backup.storedTs()) > reservedTs
    const startMs = world.wallMs
    world.start(world.nodes)
    this.#workload.start()
    world.note(isForgotten ? 'rewindNoticed' : 'rewindDeclared')
    await (isForgotten ? newHistoryTs(world, startMs) : declareCopy(world))
    return true
  }

  async #cutPower(): Promise<boolean> {
    const { world } = this
    world.stop(world.nodes)
    this.#consumers.pauseSome()
    await this.#observe(this.#random.between(0, 8_000))
    world.start(world.nodes)
    return false
  }
}

const toFailure = (error: unknown): OracleFailure =>
  error instanceof OracleFailure
    ? error
    : new OracleFailure('the disaster drill runs to its end', file, (error as Error).stack ?? String(error))

export async function runDisasterDrill(options: RunOptions): Promise<Outcome> {
  const { seed, print, wallMs, untilMs, drawsKnobs, hasStoreLeases } = options
  const startedAt = wallMs()
  const random = new SimRandom(seed, 'disaster')
  const plan = drawDisasterPlan(random.fork('plan'))
  const drawn = drawsKnobs === true ? withKnobs(plan.cluster, random.fork('knob-plan')) : plan.cluster
  const cluster = hasTenants(seed) ? tenantsPlan(drawn) : drawn
  const trace = new Trace(print)
  const store = { ...cluster.store, storeLeases: hasStoreLeases !== false }
  const world = new DisasterWorld({ ...cluster, store }, random, trace, untilMs)
  const openWorld = (): DisasterWorld => new DisasterWorld(world.plan, random.fork('second-site'), trace, untilMs)
  const drill = hasTenants(seed) ? new TenantDrill(world, openWorld) : new Drill(world, plan)
  const onRejection = (error: unknown): void => {
    world.guarded(() => {
      throw error
    })
  }
  process.on('unhandledRejection', onRejection)
  const failure = await drill.run().then(
    () => undefined,
    (error: unknown) => (error instanceof RunCut ? undefined : toFailure(error)),
  )
  process.off('unhandledRejection', onRejection)
  return {
    seed,
    level: 'disaster',
    failure,
    hash: trace.hash,
    phase: failure === undefined ? 'done' : 'safety',
    simulatedMs: world.scheduler.now,
    wallMs: wallMs() - startedAt,
    events: world.scheduler.events,
    operations: { ok: drill.restores, fail: 0, info: 0 },
    faults: Object.fromEntries(world.nemesis.counts),
    logged: Object.fromEntries(world.logged),
    plan:
      `${hasTenants(seed) ? 'tenants' : plan.disasters.join(', then ')}; ${cluster.pds} pd, ${cluster.stores} stores; ` +
      `${describePlan(cluster.faults)}; flush=${plan.flushIntervalMs}ms life=${cluster.pd.gcLifeTimeMs}ms`,
    ...(drawsKnobs === true && { knobs: world.knobs?.describe() ?? [] }),
    lastEvents: failure === undefined ? [] : lastEventsOf(trace, failure.regions, 40),
  }
}
