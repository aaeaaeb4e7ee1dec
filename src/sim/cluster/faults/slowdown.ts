/**
 * The phase in which all machines slow down together, as on shared or throttled storage. No machine is better than another, so
 * every remedy for a degraded minority can only do harm: leaders must stay, elections must end, and requests must succeed.
 *
 * It runs last, on a cluster that has come to rest. Any change of a leader is then due to the slowdown, and the earlier phases
 * of a seed are the same with and without it.
 */
import type { RunUntil } from '../../cut.js'
import { OracleFailure } from '../../failure.js'
import type { SimRandom } from '../../random.js'
import type { SimNode } from '../../sim-env.js'
import { listedMs, ListedStores } from '../listed-stores.js'
import { termsOf } from '../checks/liveness.js'
import { hasWideRaftWindow, type ClusterPlan, type Slowdown } from '../plan.js'
import { checkTiling } from '../checks/region-audit.js'
import { SteadyClient } from '../steady-client.js'
import { longestElectionMs } from '../timings.js'
import type { ClusterWorld } from '../world.js'

const file = 'sim/cluster/faults/slowdown.ts'
/** The share of the suitable seeds that have this phase. It is larger if PD has elections. */
const shares = { onePd: 0.05, threePds: 0.15 } as const
/** How long leaders are observed at the full slowdown. */
const observedMs = 20_000
/** Slow links and event loops delay heartbeats, so their onset may cause elections for this long. */
const onsetMs = 10_000
/** In this share of the seeds, writes are rare until the full slowdown has lasted for `quietMs`. */
const quietShare = 0.6
const quietMs = 15_000
const restartMs = 2_000
/** A restart of all processes needs several elections and registrations in a row. */
const restartLimits = 3
const stepMs = 250
/** The longest time for which a PD member that has failed repeatedly counts as unstable, and a margin. */
const preferredMs = 90_000

export function withSlowdown(plan: ClusterPlan, random: SimRandom): ClusterPlan {
  // With a few tiny messages in flight, a sync carries one entry, and a request waits for a sync of each request before it.
  if (!hasWideRaftWindow(plan) || !random.chance(plan.pds > 1 ? shares.threePds : shares.onePd)) return plan
  const [part, leastMs, mostMs] = random.pick([
    ['disks', 300, 700],
    ['disks', 900, 1_200],
    ['disks', 900, 1_200],
    ['disks', 1_300, 3_900],
    ['disks', 1_300, 3_900],
    ['disks', 3_500, 5_000],
    ['links', 640, 760],
    ['loops', 60, 200],
  ] as const)!
  const rampMs = random.pick([0, 0, 15_000])!
  const election = random.pick(['transfer', 'transfer', 'storeDeath', 'pdDeath', 'restart'] as const)!
  return { ...plan, slowdown: { part, leastMs, mostMs, rampMs, election } }
}

export const describeSlowdown = ({ slowdown: one }: ClusterPlan): string =>
  one === undefined
    ? ''
    : `; at last all ${one.part} ${one.leastMs}-${one.mostMs}ms over ${one.rampMs}ms, ${one.election}`

/**
 * Slows all machines down. Each sync draws its own time.
 * @returns a function that draws new times for the links or event loops, to be called regularly
 */
export function slowAll(world: ClusterWorld, slowdown: Omit<Slowdown, 'election'>, random: SimRandom): () => void {
  const { part, leastMs, mostMs, rampMs } = slowdown
  const { scheduler, nodes, links } = world
  const sinceMs = scheduler.now
  const drawMs = (from = random): number =>
    from.between(leastMs, mostMs) * Math.min(1, (scheduler.now - sinceMs + 1) / rampMs)
  for (const { disk } of part === 'disks' ? [...world.storeHosts, ...world.pdHosts] : []) {
    const own = random.fork(disk.name)
    disk.slowSyncMs = () => drawMs(own)
  }
  return () => {
    if (part === 'loops') for (const node of nodes) node.iterationMs = Math.ceil(drawMs())
    if (part !== 'links') return
    for (const from of nodes) for (const to of nodes) links.slowDown(from.name, to.name, drawMs() / 2)
  }
}

/** Slows all machines down for good, observes the leaders, and then forces an election. */
export async function demandPatience(world: ClusterWorld, runUntil: RunUntil, describe: () => string): Promise<void> {
  if (world.plan.slowdown !== undefined) await new SlowPhase(world, world.plan.slowdown, runUntil, describe).run()
}

class SlowPhase {
  readonly #world: ClusterWorld
  readonly #slowdown: Slowdown
  readonly #runUntil: RunUntil
  readonly #describe: () => string
  readonly #random: SimRandom
  /** The time limit of a request, and of an election: ten syncs plus 10 s. */
  readonly #limitMs: number
  readonly #client: SteadyClient
  #vary = (): void => {}

  constructor(world: ClusterWorld, slowdown: Slowdown, runUntil: RunUntil, describe: () => string) {
    this.#world = world
    this.#slowdown = slowdown
    this.#runUntil = runUntil
    this.#describe = describe
    this.#random = world.random.fork('slowdown')
    this.#limitMs = 10 * slowdown.mostMs + 10_000 + 2 * longestElectionMs(world.plan)
    this.#client = new SteadyClient(world, this.#random, world.addGuest('patient-client'), this.#limitMs)
  }

  get #nowMs(): number {
    return this.#world.scheduler.now
  }

  async run(): Promise<void> {
    const { nemesis, plan } = this.#world
    const { part, rampMs, election } = this.#slowdown
    const barrier = { isSet: false }
    this.#client.holdVersions(() => {
      barrier.isSet = true
    })
    while (!barrier.isSet) await this.#step()
    for (const untilMs = this.#nowMs + preferredMs; this.#isPdTransferDue() && this.#nowMs < untilMs;)
      await this.#step()
    this.#vary = slowAll(this.#world, this.#slowdown, this.#random)
    nemesis.count(`allSlow.${part}`)
    nemesis.note('slowdown', describeSlowdown(plan))
    const stableAt = this.#nowMs + (part === 'disks' ? 0 : rampMs + onsetMs)
    const slowestAt = Math.max(stableAt, this.#nowMs + rampMs)
    this.#client.trickle()
    const isQuiet = this.#random.chance(quietShare)
    if (isQuiet && part === 'disks' && rampMs === 0) this.#skewFirstSyncs()
    this.#client.start(stableAt, isQuiet ? slowestAt + quietMs - this.#nowMs : 0)
    while (this.#nowMs < stableAt) await this.#step()
    await this.#observeLeaders(slowestAt)
    nemesis.note('election', election)
    // A death leaves the outcome of some writes unknown. A transfer on slow disks must not.
    if (election !== 'transfer' || part !== 'disks') this.#client.settledAt = Infinity
    await (election === 'transfer' ? this.#transfer() : this.#restart(this.#victims()))
    await this.#awaitLeaders(election === 'transfer' ? this.#limitMs : restartLimits * this.#limitMs)
    const settledAt = this.#nowMs
    this.#client.settledAt = Math.min(this.#client.settledAt, settledAt)
    while (!this.#client.calls.haveSucceededSince(settledAt)) await this.#step()
    this.#client.stop()
  }

  /**
   * Gives the first store that syncs, which is the leader of a write, the longest time, and the first sync of each other store the
   * shortest. The leader then rates its disk as slow while its followers do not. Independent draws rarely differ that much.
   */
  #skewFirstSyncs(): void {
    const { leastMs, mostMs } = this.#slowdown
    const times = [mostMs]
    for (const { disk } of this.#world.storeHosts) {
      const drawMs = disk.slowSyncMs
      disk.slowSyncMs = () => {
        disk.slowSyncMs = drawMs
        return times.pop() ?? leastMs
      }
    }
  }

  /** A member with a higher priority gets PD's leadership back once it is stable, which would be no effect of the slowdown. */
  #isPdTransferDue(): boolean {
    const leader = this.#world.pdHosts.find(({ node, pd }) => node.isAlive && pd?.isLeader === true)
    if (leader?.pd === undefined) return false
    const { state } = leader.pd
    return leader.pd.describe().voters.some(id => state.leaderPriorityOf(id) > state.leaderPriorityOf(leader.memberId))
  }

  async #step(): Promise<void> {
    this.#vary()
    await this.#runUntil(this.#nowMs + stepMs)
    const failure = this.#client.failure ?? this.#client.calls.hanging(this.#nowMs)
    if (failure !== undefined) this.#fail('a slow cluster keeps serving', failure)
  }

  #fail(rule: string, facts: string): never {
    throw new OracleFailure(rule, file, `${facts}${describeSlowdown(this.#world.plan)}; ${this.#describe()}`)
  }

  async #observeLeaders(slowestAt: number): Promise<void> {
    const world = this.#world
    const epochs = (): string =>
      [...new Set(world.infos().map(({ info: { region } }) => `${region.regionId}/${region.epoch.version}`))].join()
    const pdTerm = (): number => Math.max(...world.pdHosts.map(({ pd }) => pd?.describe().term ?? 0))
    const before = new Map(termsOf(world))
    const epochsBefore = epochs()
    const pdTermBefore = pdTerm()
    const listed = new ListedStores(world)
    const { part, leastMs } = this.#slowdown
    if (part === 'disks' && leastMs >= listedMs) for (const host of world.storeHosts) listed.expect(host, 'writes')
    let isReshaped = false
    while (this.#nowMs < slowestAt + observedMs || !this.#client.calls.haveSucceededSince(slowestAt)) {
      await this.#step()
      if (this.#nowMs >= slowestAt) listed.poll()
      if (pdTerm() !== pdTermBefore)
        this.#fail("PD's leader stays when all members are slow", `term ${pdTermBefore}, then ${pdTerm()}`)
      // The client's writes can split a small region, and PD then has a reason to move leaders.
      isReshaped ||= epochs() !== epochsBefore
      const after = new Map(termsOf(world))
      for (const [group, term] of isReshaped ? [] : before)
        if (group !== 'PD' && after.get(group) !== term)
          this.#fail('leaders stay when all stores are slow', `${group}: ${term}, then ${after.get(group) ?? 'none'}`)
    }
    const { missing } = listed
    if (missing !== undefined) this.#fail('PD lists a degraded store', missing)
  }

  /** Transfers a region's leader. A leader gives up on a target that lags, so the request is repeated for a while. */
  async #transfer(): Promise<void> {
    const world = this.#world
    const { region, peerId, term } = this.#random.pick(world.leaders())!
    const { regionId } = region
    const target = this.#random.pick(region.peers.filter(peer => peer.role === 'voter' && peer.peerId !== peerId))
    const untilMs = this.#nowMs + observedMs
    while (target !== undefined && this.#nowMs < untilMs && world.infoOf(peerId)?.term === term) {
      world.onLeaderOf(regionId, (store, info) => {
        const context = { regionId, epoch: info.region.epoch, peerId: info.peerId, timeoutMs: 0 }
        store.transferLeader(context, target.storeId, () => {})
      })
      await this.#step()
    }
  }

  #victims(): readonly SimNode[] {
    const world = this.#world
    const { election } = this.#slowdown
    if (election === 'restart') return world.nodes.filter(node => node.isAlive)
    const leader = election === 'pdDeath' ? world.leadingPd() : world.leading()
    return leader === undefined ? [] : [leader]
  }

  async #restart(nodes: readonly SimNode[]): Promise<void> {
    const world = this.#world
    for (const node of nodes) {
      node.kill('during the slowdown')
      world.diskOf(node)?.crash(false)
    }
    await this.#runUntil(this.#nowMs + restartMs)
    for (const node of nodes) world.restart(node)
  }

  async #awaitLeaders(limitMs: number): Promise<void> {
    const world = this.#world
    const isLed = (): boolean =>
      world.storeHosts.every(({ store }) => store !== undefined) &&
      world.pdHosts.some(({ node, pd }) => node.isAlive && pd?.leadership?.guard.isOpen === true) &&
      checkTiling(world.leaders().map(({ region }) => region)) === undefined
    // On slow disks, a leader can be deposed by a term that began before it was elected.
    const untilMs = this.#nowMs + limitMs
    for (let ledMs = 0; ledMs <= 2 * this.#slowdown.mostMs;) {
      await this.#step()
      ledMs = isLed() ? ledMs + stepMs : 0
      if (ledMs === 0 && this.#nowMs > untilMs) this.#fail('an election ends on slow disks', `not within ${limitMs} ms`)
    }
  }
}
