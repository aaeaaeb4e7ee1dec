import { conditionTable } from '../../meta/conditions.js'
import { gcRoundMs } from '../../server/pd/gc-worker.js'
import { defaultStoreConfig } from '../../store/config.js'
import { runUnlessCut, type RunUntil } from '../cut.js'
import { drive } from '../drive.js'
import { OracleFailure } from '../failure.js'
import { describeFeed, withFeed } from '../feed/plan.js'
import { describeGateway, withGateway } from '../gateway/plan.js'
import { type Outcome, lastEventsOf } from '../outcome.js'
import { SimRandom } from '../random.js'
import type { RunOptions } from '../raft-level/run.js'
import { Trace } from '../trace.js'
import { describeHosts, withHosts } from './hosts.js'
import { leftoversOf } from './checks/leftovers.js'
import { demandProgress, describeDegradation, withDegradation } from './checks/liveness.js'
import { demandRecovery, describeOverload, withOverload } from './overload.js'
import { checkRoutes } from './checks/pd-audit.js'
import { describeCluster, drawClusterPlan, withKnobs, type ClusterPlan } from './plan.js'
import { epochOf, checkTiling } from './checks/region-audit.js'
import type { Gateway, Scene } from './scene.js'
import { describeFreezes, describePdLease, withFreezes, withPdLease } from './faults/freezes.js'
import { describeReverts, revertMember, revertStore, withReverts } from './faults/reverts.js'
import { demandPatience, describeSlowdown, withSlowdown } from './faults/slowdown.js'
import {
  createQuietRegions,
  hasManyRegions,
  describeStoreLeases,
  replacementMs,
  restDeadlineOf,
  withoutStoreLeases,
  withStoreLeases,
} from './store-leases.js'
import { describeTimings, longestElectionMs, withTimings } from './timings.js'
import { versionsIn } from './transactions.js'
import { ClusterWorld } from './world.js'
import { describeZones, withZones } from './zones.js'

const file = 'sim/cluster/run.ts'
/** The time limit for the cluster's bootstrap. Only the time during which all machines are up counts. */
const formMsMax = 60_000
/** After healing: the deadline for accepting writes (LIVE), and for all replicas to be in place and equal (CONV). */
const liveMsMax = 10_000
const convergeMsMax = 90_000
/** How long the cluster may settle after the last write, and how long it is then observed to be idle. */
const settleMs = 4_000
const quietMs = 6_000
/** Events per ms, process and replica, at the default tick. A group that is awake sends more heartbeats with a shorter one. */
const quietEventsMax = 0.105
/** Events per process and GC round. PD scans all stores for locks and replicates the safe point, in some seeds ten times a second. */
const gcRoundEvents = 4
/** Further events per PD member and GC round, which costs it ten: four Raft messages, two log writes, three turns and a timer. */
const gcRoundMemberEvents = 6
const stepMs = 250
/** The share of seeds that spread over distant zones. */
const zonesShare = 0.3
const describers = [
  describeZones,
  describeHosts,
  describeTimings,
  describeDegradation,
  describeGateway,
  describeFeed,
  describeSlowdown,
  describeOverload,
  describeStoreLeases,
  describeFreezes,
  describePdLease,
  describeReverts,
]
/** Seeds that differ by a multiple of this have the same plan, and differ in the times of faults, messages and events. */
export const planSeeds = 1_000_000_000

function planOf(options: Omit<RunOptions, 'untilMs' | 'print' | 'wallMs'>): ClusterPlan {
  const random = new SimRandom(options.seed % planSeeds, 'cluster')
  const usual = drawPlan(random, options)
  // Injected bugs run with the usual knobs, and on the defaults.
  const drawn = options.drawsKnobs === true ? withPdLease(usual, random.fork('pd-lease-plan')) : usual
  return options.hasStoreLeases === false
    ? withoutStoreLeases(drawn)
    : withStoreLeases(drawn, random.fork('lease-plan'))
}

const describe = (plan: ClusterPlan): string => `${describeCluster(plan)}; ${describers.map(one => one(plan)).join('')}`

/** The plan of a seed as its outcome shows it, without running it. */
export const describeSeed = (options: Parameters<typeof planOf>[0]): string => describe(planOf(options))

/** Runs one cluster seed: bootstrap, faults, degraded machines, healing, an idle period, the history check, and a slowdown or burst. */
export async function runClusterLevel(options: RunOptions): Promise<Outcome> {
  const startedAt = options.wallMs()
  const random = new SimRandom(options.seed % planSeeds, 'cluster')
  const chance = new SimRandom(options.seed, 'cluster')
  const plan = planOf(options)
  const trace = new Trace(options.print)
  const world = new ClusterWorld(plan, random, trace, await gatewayOf(plan), chance)
  if (plan.feed !== undefined) world.feeds = new (await import('../feed/feeds.js')).SimFeeds(world, plan.feed)
  const state = { phase: 'safety' as Outcome['phase'], failure: undefined as OracleFailure | undefined }
  let untilMs = options.untilMs ?? Infinity
  const isCut = (): boolean => world.scheduler.now >= untilMs
  const runUntil: RunUntil = until =>
    drive({
      scheduler: world.scheduler,
      until: Math.min(until, untilMs),
      hasPromises: true,
      afterEvent: () => {
        world.afterEvent()
      },
      isOver: () => false,
    })
  const onRejection = (error: unknown): void => {
    world.guarded(() => {
      throw toFailure(error, 'no promise is left to itself')
    })
  }
  process.on('unhandledRejection', onRejection)
  try {
    world.boot()
    await form(world, runUntil, isCut)
    if (plan.storeLeases !== undefined)
      await runUnlessCut(runUntil, isCut, run => createQuietRegions(world, () => run(world.scheduler.now + stepMs)))
    if (plan.revertsStore) await runUnlessCut(runUntil, isCut, run => revertStore(world, run))
    if (plan.revertsMember) await runUnlessCut(runUntil, isCut, run => revertMember(world, run))
    const { freezes } = world
    if (freezes !== undefined) {
      world.startReaders()
      await runUnlessCut(runUntil, isCut, run => freezes.runAlone(run))
    }
    world.startFaults()
    await runUntil(world.scheduler.now + plan.safetyMs)
    if (options.lastPhase === 'safety') untilMs = world.scheduler.now
    state.phase = 'liveness'
    await runUnlessCut(runUntil, isCut, run => demandProgress(world, run, () => describeState(world)))
    await runUnlessCut(runUntil, isCut, run => converge(world, run))
    state.phase = 'verdict'
    world.history.check(world.oracles.safety.regionIds)
    if (!isCut()) {
      world.transactions.check(world.book, world.oracles.safety.regionIds)
      world.book.checkKept(world.ledRanges(), world.oracles.safety.regionIds)
      world.replicaProber.check(versionsIn(world.book))
      world.feeds?.check(versionsIn(world.book))
      world.watcher?.check(versionsIn(world.book), world.oracles.safety.regionIds)
    }
    if (options.lastPhase === 'verdict') untilMs = world.scheduler.now
    if (plan.slowdown !== undefined && !isCut()) {
      state.phase = 'liveness'
      await runUnlessCut(runUntil, isCut, run => demandPatience(world, run, () => describeState(world)))
      world.history.check(world.oracles.safety.regionIds)
    }
    const { burst } = plan
    if (burst !== undefined && !isCut()) {
      state.phase = 'liveness'
      await runUnlessCut(runUntil, isCut, async run => void (await demandRecovery(world, burst, run)))
    }
    state.phase = 'done'
  } catch (error) {
    state.failure = toFailure(error, 'no exception leaves the simulator')
  } finally {
    process.off('unhandledRejection', onRejection)
  }
  return {
    seed: options.seed,
    level: 'cluster',
    failure: state.failure,
    hash: trace.hash,
    phase: state.phase,
    simulatedMs: world.scheduler.now,
    wallMs: options.wallMs() - startedAt,
    events: world.scheduler.events,
    operations: operationsOf(world),
    faults: Object.fromEntries(world.nemesis.counts),
    logged: { ...Object.fromEntries(world.logged), ...(world.feeds && { 'feed.row': world.feeds.rows }) },
    plan: describe(plan),
    ...(options.disksFail === true && { disksFail: true }),
    ...(options.isOneZone === true && { isOneZone: true }),
    ...(options.drawsKnobs === true && { knobs: world.knobs?.describe() ?? [] }),
    lastEvents: state.failure === undefined ? [] : lastEventsOf(trace, state.failure.regions, 40),
  }
}

export function drawPlan(
  random: SimRandom,
  { disksFail, isOneZone, drawsKnobs }: Pick<RunOptions, 'disksFail' | 'isOneZone' | 'drawsKnobs'>,
): ClusterPlan {
  let plan = drawClusterPlan(random.fork('plan'), disksFail === true)
  if (drawsKnobs === true) plan = withKnobs(plan, random.fork('knob-plan'))
  if (isOneZone === true) return plan
  const zones = random.fork('zone-plan')
  if (zones.chance(zonesShare)) plan = withZones(plan, zones)
  plan = withHosts(plan, random.fork('host-plan'))
  plan = withTimings(plan, random.fork('timing-plan'))
  plan = withGateway(plan, random.fork('gateway-plan'))
  plan = withFeed(plan, random.fork('feed-plan'))
  plan = withDegradation(plan, random.fork('degradation-plan'))
  plan = withSlowdown(plan, random.fork('slowdown-plan'))
  plan = withFreezes(plan, random.fork('freeze-plan'))
  plan = withReverts(plan, random.fork('revert-plan'))
  return withOverload(plan, random.fork('overload-plan'))
}

/** The gateway and its protobuf definitions are loaded only for a seed that uses them. */
async function gatewayOf({ gateway }: ClusterPlan): Promise<((world: Scene) => Gateway) | undefined> {
  return gateway && (await (await import('../gateway/gateway.js')).loadGateway(gateway))
}

function operationsOf({ history, transactions }: ClusterWorld): Outcome['operations'] {
  const { ok, fail, info } = transactions.counts
  return { ok: history.counts.ok + ok, fail: history.counts.fail + fail, info: history.counts.info + info }
}

function toFailure(error: unknown, rule: string): OracleFailure {
  if (error instanceof OracleFailure) return error
  return new OracleFailure(rule, file, error instanceof Error ? (error.stack ?? error.message) : String(error))
}

/** Waits for the bootstrap: PD elects a leader, the stores join, and the first region has three voters on different hosts. */
export async function form(world: ClusterWorld, runUntil: RunUntil, isCut: () => boolean): Promise<void> {
  for (let upMs = 0; ;) {
    await runUntil(world.scheduler.now + stepMs)
    // Time with a machine down does not count towards the deadline.
    if ([...world.pdHosts, ...world.storeHosts].every(({ node }) => node.endedAt === undefined)) upMs += stepMs
    const [leader] = world.leaders()
    const hasVoters = leader?.region.peers.filter(peer => peer.role === 'voter').length === 3
    if (isCut() || (hasVoters && world.hosts?.areVotersApart !== false)) return
    if (upMs > formMsMax + 2 * longestElectionMs(world.plan))
      throw new OracleFailure('a fresh cluster forms', file, describeState(world))
  }
}

/** Stops the faults and checks liveness: every key takes a write, all replicas are in place and equal, and the cluster goes idle. */
async function converge(world: ClusterWorld, runUntil: RunUntil): Promise<void> {
  world.heal()
  const started = world.scheduler.now
  const slackMs = 2 * longestElectionMs(world.plan)
  const deadlineMs = restDeadlineOf(world, convergeMsMax + slackMs + replacementMs(world.plan))
  const writer = world.clients[0]!
  const unwritten = new Set(world.keys)
  let missing: string | undefined
  do {
    for (const key of unwritten)
      void writer.write(key).then(ok => {
        if (ok) unwritten.delete(key)
      })
    await runUntil(world.scheduler.now + stepMs)
    const tookMs = world.scheduler.now - started
    if (unwritten.size > 0 && tookMs > liveMsMax + slackMs) {
      throw new OracleFailure(
        'a healed cluster takes writes',
        file,
        `${[...unwritten].join(' ')}: none after ${tookMs} ms; ${describeState(world)}`,
      )
    }
    missing = unconverged(world)
    if (missing !== undefined && world.scheduler.now > deadlineMs()) {
      throw new OracleFailure(
        'a healed cluster converges',
        file,
        `after ${tookMs} ms: ${missing}; ${describeState(world)}`,
      )
    }
  } while (unwritten.size > 0 || missing !== undefined)
  const pass = (): Promise<void> => runUntil(world.scheduler.now + stepMs)
  // Before the transactions settle, because a feed must get past the locks of dead ones without help.
  if (world.feeds !== undefined) await world.feeds.catchUp(pass)
  await world.transactions.settle(() => world.ledRanges(), pass)
  await world.watchedIngests?.settle(() => versionsIn(world.book), pass)
  await world.watcher?.settle(() => versionsIn(world.book), pass)
  if (world.feeds !== undefined) await world.feeds.settle(pass)
  for (const key of world.keys) void writer.read(key)
  void writer.scan(false)
  // A region that loses its old versions may become small enough to be merged.
  const { mergeScheduleLimit = 0, gcLifeTimeMs = 0 } = world.plan.pd
  if (mergeScheduleLimit > 0) await runUntil(world.scheduler.now + gcLifeTimeMs)
  // Placement rules can return leaders to a recovered store even in a seed without balancers.
  const mayRulesMoveLeaders = world.plan.placement !== undefined && isRecovering(world)
  await comeToRest(world, runUntil)
  if (world.plan.schedulersMs > 0 || world.slowStoreAtMs !== undefined || mayRulesMoveLeaders)
    await endBalancing(world, runUntil)
  await checkQuiet(world, runUntil)
}

/** Checks that balancing ends. One move may trigger another after its cooldown, and a recovered slow store gets leaders back. */
async function endBalancing(world: ClusterWorld, runUntil: RunUntil): Promise<void> {
  const places = (): string =>
    `${[...leaderships(world)].sort().join('; ')}; a slow store at ${world.slowStoreAtMs ?? 'no time'}`
  for (const untilMs = world.scheduler.now + convergeMsMax; ;) {
    const before = places()
    const wasRecovering = isRecovering(world)
    await comeToRest(world, runUntil)
    if (places() === before && !wasRecovering) return
    if (world.scheduler.now > untilMs)
      throw new OracleFailure('balancing comes to an end', file, `${before}; then ${places()}`)
  }
}

/** Elections queue a size check of every region. With many regions, the last one may come long after `settleMs`. */
const queuedSizeChecks = ({ storeHosts }: ClusterWorld): number =>
  storeHosts.reduce((sum, { store }) => sum + (store?.queuedSizeChecks() ?? 0), 0)

/** Checks that splits, merges and moves end. One may trigger another after a delay, and a move to a distant zone takes seconds. */
async function comeToRest(world: ClusterWorld, runUntil: RunUntil): Promise<void> {
  const { scheduler, plan } = world
  const { mergeScheduleLimit = 0, splitMergeIntervalMs = 0 } = plan.pd
  const isMerging = mergeScheduleLimit > 0
  const borders = (): string =>
    world
      .leaders()
      .map(({ region }) => `${region.regionId}/${region.epoch.version}`)
      .sort()
      .join()
  for (let deadlineMs = restDeadlineOf(world, convergeMsMax); ;) {
    const before = borders()
    const queued = queuedSizeChecks(world)
    await runUntil(scheduler.now + settleMs + (isMerging ? 2 * splitMergeIntervalMs : 0))
    const left = queuedSizeChecks(world)
    if (hasManyRegions(plan) && left > 0 && left < queued) {
      deadlineMs = restDeadlineOf(world, convergeMsMax)
      continue
    }
    if (borders() === before && !isMergeDue(world) && !isMoving(world)) return
    if (scheduler.now > deadlineMs())
      throw new OracleFailure('splits and merges come to an end', file, `${before}; then ${borders()}`)
  }
}

const operatorsOf = ({ pdHosts }: ClusterWorld): number =>
  pdHosts.reduce((sum, { pd }) => sum + (pd?.leadership?.operators.size ?? 0), 0)

/** PD has no operator while a new learner catches up. Only placement rules ask for permanent learners. */
const isMoving = (world: ClusterWorld): boolean =>
  operatorsOf(world) > 0 ||
  (world.plan.placement === undefined &&
    world.leaders().some(({ region }) => region.peers.some(peer => peer.role !== 'voter')))

/** Whether a store has a condition that bars leaders and outlasts its fault. PD moves leaders back when it ends. */
export const isRecovering = ({ pdHosts }: ClusterWorld): boolean =>
  pdHosts.some(
    ({ node, pd }) =>
      node.isAlive &&
      pd?.leadership?.health
        .findings()
        .some(
          ({ kind }) => conditionTable[kind].barsLeaders !== undefined && conditionTable[kind].holdMs !== undefined,
        ),
  )

/** PD retries a failed merge after a back-off, or begins one when a store's condition has ended. Both take longer than `settleMs`. */
function isMergeDue(world: ClusterWorld): boolean {
  const leadership = world.pdHosts.find(host => host.pd?.isLeader === true)?.pd?.leadership
  return (
    leadership !== undefined &&
    world.leaders().some(({ region }) => {
      const record = leadership.tree.byId(region.regionId)
      if (record === undefined) return false
      if (leadership.operators.pendingOf(region.regionId)?.name === 'mergeRegion') return true
      const target = leadership.merger.targetOf(record)
      return (
        typeof target !== 'string' ||
        (region.peers.some(({ storeId }) => target === leadership.coordinator.cluster.conditions.of(storeId).trouble) &&
          isRecovering(world))
      )
    })
  )
}

/** Checks that a healthy cluster without requests does nothing but send heartbeats. */
export async function checkQuiet(world: ClusterWorld, runUntil: RunUntil): Promise<void> {
  const before = leaderships(world)
  const eventsBefore = world.scheduler.events
  const complaintsBefore = world.complaints.length
  await runUntil(world.scheduler.now + quietMs)
  const after = leaderships(world)
  for (const [regionId, text] of before) {
    if (after.get(regionId) === text) continue
    throw new OracleFailure(
      'leaders and members stay in quiet times',
      file,
      `region ${regionId}: ${text}; ${quietMs} ms later ${after.get(regionId) ?? 'nothing'}`,
      [regionId],
    )
  }
  const complaint = world.complaints[complaintsBefore]
  if (complaint !== undefined) throw new OracleFailure('nobody complains in quiet times', file, complaint)
  const units = world.nodes.length + before.size * 3
  const rate = (world.scheduler.events - eventsBefore) / quietMs / units
  // Allow for periodic work: size checks, and GC checks, which some seeds run twenty times a second.
  const { gcCheckMs, splitCheckMs } = world.plan.store
  const { gcLifeTimeMs = 0 } = world.plan.pd
  const members = world.pdHosts.find(host => host.pd?.isLeader === true)?.pd?.members().length ?? 0
  const roundEvents = gcRoundEvents + (gcRoundMemberEvents * members) / units
  const collecting = gcLifeTimeMs === 0 ? 0 : roundEvents / gcRoundMs(gcLifeTimeMs)
  const { tickMs } = defaultStoreConfig
  const heartbeats = (quietEventsMax * tickMs) / Math.min(tickMs, ...(world.plan.ticksMs ?? []))
  if (rate > heartbeats + collecting + 1 / gcCheckMs + 1 / splitCheckMs) {
    throw new OracleFailure(
      'little happens in quiet times',
      file,
      `${rate.toFixed(3)} events a ms for each process and replica`,
    )
  }
  const open = world.history.open - world.expiringValues.expiries
  if (open > 0) throw new OracleFailure('each call of a client ends', file, `${open} are open`)
  world.gateway?.checkIdle()
  world.feeds?.checkIdle()
}

const leaderships = (world: ClusterWorld): ReadonlyMap<number, string> =>
  new Map(
    world
      .leaders()
      .map(info => [
        info.region.regionId,
        `peer ${info.peerId} leads term ${info.term}, epoch ${epochOf(info.region)}`,
      ]),
  )

/** Describes what has not converged yet. RegionAudit checks that the replicas are equal. */
function unconverged(world: ClusterWorld): string | undefined {
  if (world.storeHosts.some(host => host.store === undefined)) return 'a store is not up'
  if (world.zoneActivity?.isDone === false) return 'a large value is still in use'
  const wary = world.storeHosts.find(({ store }) =>
    store!.stats().unstableStoreIds?.some(id => world.storeIds().includes(id)),
  )
  if (wary !== undefined) return `${wary.node.name} regards another store as unstable`
  const leaders = world.leaders()
  const mistake = checkTiling(leaders.map(info => info.region))
  if (mistake !== undefined) return `the leaders' ranges do not cover the key space: ${mistake}`
  const pd = world.pdHosts.find(host => host.pd?.isLeader === true)?.pd
  if (pd?.leadership === undefined) return 'PD has no leader'
  const misplaced =
    world.schedulers.mistake(pd.state.scheduling) ??
    world.placement.mistake(leaders, pd.leadership.placement.describe()) ??
    world.pdMembers.mistake(pd) ??
    checkRoutes(pd.leadership.routes.tree, leaders)
  if (misplaced !== undefined) return misplaced
  const wanted = Math.min(3, world.plan.stores)
  for (const leader of leaders) {
    const { region, lastIndex, applied } = leader
    const id = region.regionId
    const voters = region.peers.filter(peer => peer.role === 'voter').length
    const isWhole = voters === wanted && (world.plan.placement !== undefined || region.peers.length === wanted)
    if (!isWhole) return `region ${id} has ${voters} voters of ${region.peers.length} peers`
    if (applied !== lastIndex) return `region ${id} has applied ${applied} of ${lastIndex}`
    for (const peer of region.peers) {
      const info = world.infoOf(peer.peerId)
      if (info?.applied === applied) continue
      return `region ${id}: peer ${peer.peerId} on store ${peer.storeId} is at ${info?.applied ?? 'nothing'} of ${applied}`
    }
  }
  world.check()
  for (const host of world.storeHosts) {
    const left = leftoversOf(host)
    if (left !== undefined) return left
  }
  const operators = operatorsOf(world)
  return operators === 0 ? undefined : `PD has ${operators} operators in progress`
}

export function describeState(world: ClusterWorld): string {
  const leaders = world
    .leaders()
    .map(
      ({ region, term, applied, lastIndex, peerId }) =>
        `${region.regionId}/${epochOf(region)} led by ${peerId} term ${term} at ${applied}/${lastIndex} ` +
        region.peers.map(peer => `${peer.peerId}@${peer.storeId}${peer.role === 'voter' ? '' : '?'}`).join(','),
    )
  const down = world.storeHosts.filter(host => host.store === undefined).map(host => host.node.name)
  const pds = world.pdHosts.map(host => (host.pd?.isLeader === true ? `${host.node.name} leads` : host.node.name))
  return `leaders: ${leaders.join('; ') || 'none'}; not up: ${down.join(' ') || 'none'}; ${pds.join(' ')}`
}
