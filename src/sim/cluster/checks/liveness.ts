/**
 * The liveness phase with degraded machines. The healthy ones hold a quorum of PD and of every region. After a
 * settling time, every call of their clients must succeed, leadership must stop changing, and PD must list the degraded stores.
 */
import type { RunUntil } from '../../cut.js'
import { OracleFailure } from '../../failure.js'
import type { SimRandom } from '../../random.js'
import { degrade, repair, type Machine } from '../faults/degradations.js'
import { holdsQuorums, pickDegraded } from '../healthy-part.js'
import { ListedStores } from '../listed-stores.js'
import { degradations, hasWideRaftWindow, type ClusterPlan } from '../plan.js'
import { SteadyClient } from '../steady-client.js'
import { longestElectionMs } from '../timings.js'
import type { ClusterWorld } from '../world.js'

const file = 'sim/cluster/checks/liveness.ts'
/** The share of the seeds that have this phase. The others heal at once, which tests recovery from any state. */
const degradedShare = 0.5
const hungReadsShare = 0.35
const settleMs = 20_000
/** Leadership is stable when no region and not PD has changed its leader or term for this long. */
const stableMs = 15_000
/** Repairs and balancing move leaders for a while after the settling time, but not for longer than this. */
const movesMsMax = 60_000
const restartMs = 2_000
const bootMsMax = 3_000
const stepMs = 250

export function withDegradation(plan: ClusterPlan, random: SimRandom): ClusterPlan {
  if (!random.chance(degradedShare)) return plan
  // Hung reads replace some other faults of disks. They have their own random stream, so that other seeds keep their plans.
  const others = degradations.filter(kind => kind !== 'hungReads')
  const reads = random.fork('reads')
  const drawn = Array.from({ length: random.pick([1, 2, 2, 3])! }, () => random.pick(others)!).map(kind =>
    (kind === 'stallingDisk' || kind === 'readOnlyDisk') && reads.chance(hungReadsShare) ? 'hungReads' : kind,
  )
  // The fault phase can leave hundreds of entries on the degraded store alone, and no follower can take over before it has them.
  // At one entry for each slow event-loop iteration, that takes minutes.
  const degraded = drawn.filter(kind => kind !== 'slowLoop' || hasWideRaftWindow(plan))
  // A sole PD member cannot be degraded.
  return { ...plan, ...(degraded.length > 0 && { degraded }), pds: random.chance(0.6) ? 3 : plan.pds }
}

export const describeDegradation = ({ degraded }: ClusterPlan): string =>
  degraded === undefined ? '' : `; then ${degraded.join(' ')}`

/** Ends the random faults, degrades some machines for good, and demands progress. It repairs them at the end. */
export async function demandProgress(world: ClusterWorld, runUntil: RunUntil, describe: () => string): Promise<void> {
  const { scheduler, nemesis, plan } = world
  if (plan.degraded === undefined) return
  const random = world.random.fork('liveness')
  world.heal()
  // The configurations of a store's replicas are known once it runs.
  const bootedAt = scheduler.now
  while (world.storeHosts.some(host => host.store === undefined) && scheduler.now < bootedAt + bootMsMax)
    await runUntil(scheduler.now + 10)
  const groups = pickDegraded(world, random, plan.degraded.length)
  const degraded = groups.flat()
  if (degraded.length === 0) return
  // The client is in the zone of a healthy store.
  const healthy = random.pick(world.storeHosts.filter(host => !degraded.includes(host)))
  const client = new SteadyClient(world, random, world.addGuest('steady-client', healthy?.zone))
  const listed = new ListedStores(world)
  const causes = groups.map((group, at) => {
    const kind = plan.degraded![at]!
    const { text, evidence } = degrade(world, group, kind, random)
    const cause = `${group.map(({ node }) => node.name).join(' ')}: ${text}`
    for (const host of world.storeHosts)
      if (evidence !== undefined && group.includes(host)) listed.expect(host, evidence)
    nemesis.count(kind)
    nemesis.note('degraded', cause)
    return cause
  })
  await observe(world, runUntil, degraded, { client, listed }, () => `${causes.join('; ')}; ${describe()}`)
  client.stop()
  for (const machine of degraded) repair(world, machine)
}

async function observe(
  world: ClusterWorld,
  runUntil: RunUntil,
  degraded: readonly Machine[],
  { client, listed }: { readonly client: SteadyClient; readonly listed: ListedStores },
  describe: () => string,
): Promise<void> {
  const { scheduler, nemesis } = world
  const settlingMs = settleMs + 2 * longestElectionMs(world.plan)
  const startedAt = scheduler.now
  const terms = new Map<string, string>()
  const changes: string[] = []
  client.start(startedAt + settlingMs)
  let stableSince = 0
  while (scheduler.now < Math.max(stableSince, client.settledAt) + stableMs || client.calls.areInDoubt(scheduler.now)) {
    await runUntil(scheduler.now + stepMs)
    // A service manager restarts a process that exits because of its disk.
    for (const { node } of degraded) if (scheduler.now > (node.endedAt ?? Infinity) + restartMs) world.restart(node)
    world.resetSchedulers()
    // A membership change that the fault phase began can need a degraded machine. Settling then starts again.
    if (!holdsQuorums(world, degraded)) {
      client.settledAt = scheduler.now + settlingMs
      if (scheduler.now < startedAt + settleMs) continue
      nemesis.count('quorumDegraded')
      nemesis.note('quorum-degraded', describe())
      return
    }
    const failure = client.failure ?? client.calls.hanging(scheduler.now)
    if (failure !== undefined)
      throw new OracleFailure('a healthy majority keeps serving', file, `${failure}; ${describe()}`)
    if (scheduler.now >= client.settledAt) listed.poll()
    for (const [group, term] of termsOf(world)) {
      const before = terms.get(group) ?? term
      terms.set(group, term)
      if (before === term || scheduler.now < client.settledAt) continue
      stableSince = scheduler.now
      changes.push(`${group} to ${term} at ${scheduler.now.toFixed(0)}`)
    }
    if (stableSince > client.settledAt + movesMsMax) {
      const facts = `${changes.length} changes, last ${changes.slice(-6).join(', ')}; ${describe()}`
      throw new OracleFailure('leadership is stable beside degraded machines', file, facts)
    }
  }
  const { missing } = listed
  if (missing !== undefined) throw new OracleFailure('PD lists a degraded store', file, `${missing}; ${describe()}`)
}

/** The newest leader of PD and of each region. */
export function termsOf(world: ClusterWorld): readonly (readonly [group: string, term: string])[] {
  const pds = world.pdHosts.flatMap(({ node, pd }) =>
    node.isAlive && pd?.leadership !== undefined ? [{ name: node.name, term: pd.leadership.term }] : [],
  )
  const [pd] = pds.sort((left, right) => right.term - left.term)
  return [
    ['PD', pd === undefined ? 'no leader' : `${pd.name} term ${pd.term}`],
    ...world
      .leaders()
      .map(({ region, peerId, term }) => [`region ${region.regionId}`, `peer ${peerId} term ${term}`] as const),
  ]
}
