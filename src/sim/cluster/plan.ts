import { defaultPdConfig, type PdConfig } from '../../pd/config.js'
import type { StoreConfig } from '../../store/api.js'
import { defaultStoreConfig } from '../../store/config.js'
import type { StreamSettings } from '../../txn/stream/api.js'
import { DrawnKnobs } from '../drawn-knobs.js'
import { type FaultKind, type FaultPlan, describePlan, drawFaults } from '../faults.js'
import type { GeoPlan } from '../geography.js'
import type { SimRandom } from '../random.js'
import type { DiskFaultPlan } from './faults/disk-faults.js'

/** Everything that a seed decides before its cluster starts. */
export interface ClusterPlan {
  readonly pds: number
  readonly stores: number
  readonly safetyMs: number
  readonly faults: FaultPlan
  readonly store: StoreConfig
  /** The stores act as if they competed for cores, and so let writes wait for each other. */
  readonly groupsWrites?: boolean
  readonly pd: Partial<PdConfig>
  readonly disk: {
    readonly inlineBytesMax: number
    readonly persistChance: number
    readonly stallChance: number
    readonly stallMeanMs: number
    readonly slowReadChance: number
  }
  readonly diskFaults: DiskFaultPlan
  readonly raft: RaftNoise
  readonly clients: number
  readonly loops: number
  readonly keys: number
  readonly valueBytes: number
  readonly thinkMs: number
  /** Mean ms between writes of rows with a TTL. */
  readonly fleetingMs: number
  /** Mean ms between the Prober's requests; 0 for none. */
  readonly probeMs: number
  /** Mean ms between the PdProber's requests; 0 for none. */
  readonly pdProbeMs: number
  /** Mean ms between readers that set a GC barrier; 0 for none. */
  readonly barrierMs: number
  /** Mean ms between changes of PD's schedulers; 0 also turns balancing off. */
  readonly schedulersMs: number
  /** Mean ms between joins, removals and leader transfers among PD's members; 0 for none. */
  readonly pdMembersMs: number
  /** Mean ms between consistency checks; 0 for none. */
  readonly checksMs: number
  /** Mean ms between Raft messages that are redelivered seconds late. */
  readonly oldMessagesMs: number
  /** The number of processes that are killed at some step of the cluster's bootstrap. */
  readonly bootstrapKills: number
  readonly admin: AdminPlan
  readonly transactions: TransactionPlan
  /** The run's labels and placement rules. If undefined, stores have no labels, and no rules are set. */
  readonly placement: PlacementPlan | undefined
  /** The run's zones, which label the stores even without rules. If undefined, all machines are close to each other. */
  readonly geo?: GeoPlan | undefined
  readonly zoneEvents?: ZoneEvents
  /** How stores share hosts. If undefined, each is a plain store on a host of its own. */
  readonly hosts?: HostPlan
  /** The ticks from which each process draws its own. If undefined, all processes have the same timings. */
  readonly ticksMs?: readonly number[]
  /** Mean ms between pauses during which clocks stand still. If undefined, there are none. */
  readonly freezeMs?: number
  /** A store is put back to a copy of its disk, before the other faults begin. */
  readonly revertsStore?: true
  /** Likewise a PD member. */
  readonly revertsMember?: true
  /** What happens to each group of machines that stays degraded after the random faults. If undefined, all heal. */
  readonly degraded?: readonly Degradation[]
  /** If defined, all machines slow down together at the end of the run. */
  readonly slowdown?: Slowdown
  /** The CPU time that a store is charged for a client's request. If undefined, requests take no time. */
  readonly requestMs?: number
  /** If defined, clients overload a store at the end of the run. */
  readonly burst?: Burst
  /** If undefined, all clients use karst's own protocol. */
  readonly gateway?: GatewayPlan
  /** If undefined, no consumer follows the change feed. */
  readonly feed?: FeedPlan
  /** With leases between stores: whether some processes start with the setting off, and the regions without requests. */
  readonly storeLeases?: { readonly isMixed: boolean; readonly quietRegions: number }
  /** PD deletes the expired rows of tables. */
  readonly sweepsRows?: boolean | undefined
  /** If undefined, all knobs have their usual values. */
  readonly knobs?: DrawnKnobs | undefined
}

/**
 * - `ticdc`: one multiplexed stream to each store
 * - `java`: a stream for each region, and unencoded keys
 * - `old`: one stream to each store, with an event for each resolved timestamp
 */
export type ConsumerStyle = 'ticdc' | 'java' | 'old'

/** Consumers follow the transactions through the gateway's `ChangeData` service. */
export interface FeedPlan {
  readonly consumers: readonly ConsumerStyle[]
  /** The unread output at which a stream pauses. */
  readonly streamBytesMax: number
  /** The probability that a consumer leaves a response unread for a long time. */
  readonly stallChance: number
  readonly settings: Pick<StreamSettings, 'resolvedIntervalMs' | 'memoryBytes' | 'scanConcurrency' | 'scansMax'>
}

/** The workloads' clients send kvproto messages through the gateway. */
export interface GatewayPlan {
  /** What the V1 key view holds: the transaction workload, or the raw one, without or with TTLs. */
  readonly v1: 'txn' | 'raw' | 'rawTtl'
  /** The share of the commands that are sent in `BatchCommands`. The others are calls of their own. */
  readonly batchShare: number
  /** The memory of a port for running requests, and for responses. */
  readonly memoryBytes: number
}

export const degradations = [
  'slowLinks',
  'oneWayLinks',
  'slowLoop',
  'fullDisk',
  'readOnlyDisk',
  'stallingDisk',
  'slowDisk',
  'hungReads',
] as const
export type Degradation = (typeof degradations)[number]

/** Open-loop load beyond a store's capacity. */
export interface Burst {
  readonly work: 'gets' | 'puts' | 'transactions'
  /** karst's client, or a sender without a window: on karst's own protocol, or through the gateway. */
  readonly sender: 'library' | 'channel' | 'gateway'
}

/** A slowdown of all machines. */
export interface Slowdown {
  readonly part: 'disks' | 'links' | 'loops'
  /** The range of a sync, a round trip or an event-loop iteration. */
  readonly leastMs: number
  readonly mostMs: number
  /** The time over which the slowdown builds up; 0 for at once. */
  readonly rampMs: number
  /** What forces an election afterwards. `restart` restarts all processes. */
  readonly election: 'transfer' | 'storeDeath' | 'pdDeath' | 'restart'
}

/** Stores that share hosts, as under `karst node`. */
export interface HostPlan {
  /** The number of hosts. Stores are assigned to them round-robin. */
  readonly count: number
  /** Mean ms between failures of a whole host. */
  readonly failMs: number
}

/** What happens between the zones of a run. */
export interface ZoneEvents {
  /** Mean ms between cuts of whole zones, and between changes of the priorities of PD's members; 0 for none. */
  readonly cutMs: number
  readonly priorityMs: number
  /** The size of an incompressible value that is written, read and deleted once; 0 for none. */
  readonly largeBytes: number
}

/**
 * Sets of placement rules that three zones can always satisfy:
 * - `spread`: three voters
 * - `leaders`: three voters, with all leaders in one zone
 * - `learner`: three voters and a learner
 * - `halves`: like `leaders`, but another zone leads above a boundary key
 */
const ruleSets = ['spread', 'leaders', 'learner', 'halves'] as const
export type RuleSet = (typeof ruleSets)[number]

export interface PlacementPlan {
  readonly sets: readonly RuleSet[]
  /** Mean ms between one set and the next. */
  readonly everyMs: number
}

/** The transaction workload. Each client runs one transaction at a time, and 0 clients turn it off. */
export interface TransactionPlan {
  readonly clients: number
  /** The total number of transactions after which the clients stop. */
  readonly most: number
  readonly workload: 'append' | 'bank' | 'skew'
  /** The number of lists or accounts. */
  readonly keys: number
  readonly thinkMs: number
  /** Locks get no heartbeats, so slow transactions can lose them. */
  readonly lockTtlMs: number
  /** Split the workload's keys into two regions at the start. */
  readonly isCut: boolean
  /** The probability that a client crashes at each step. */
  readonly death: number
  /** The probability that a client sleeps before each request. */
  readonly nap: number
}

/** Faults for individual Raft messages, on top of the stream faults, as if connections broke between messages. */
export interface RaftNoise {
  readonly loss: number
  readonly duplicate: number
  /** The mean delay of a duplicate. Some are delayed ten times as long. */
  readonly lateMs: number
}

/** Mean ms between actions of each kind; 0 for never. */
export interface AdminPlan {
  readonly split: number
  readonly transfer: number
  readonly move: number
  readonly pdOperators: number
  /** Operators for regions that already have a replica down. */
  readonly nearLoss: number
  /** Replacements of several replicas in one joint change. */
  readonly replace: number
  /** Merges of a region into its neighbour. */
  readonly merge: number
}

/** @param disksFail  add corruption and full disks to some runs, without changing the rest of the plan */
export function drawClusterPlan(random: SimRandom, disksFail: boolean): ClusterPlan {
  const plan = drawSwarm(random, disksFail)
  return random.fork('everything').chance(0.1) ? withEverything(plan) : plan
}

/** Some seeds keep the usual values of all knobs, so that the production values are tested together too. */
export const withKnobs = (plan: ClusterPlan, random: SimRandom): ClusterPlan =>
  random.chance(0.75) ? { ...plan, knobs: new DrawnKnobs(random.seed) } : plan

/** Turns all features and faults on, which independent choices rarely do. Fault rates are low, so that the cluster makes progress. */
function withEverything(plan: ClusterPlan): ClusterPlan {
  const { faults, admin, store, pd } = plan
  const { leaderScheduleLimit, regionScheduleLimit, mergeScheduleLimit } = defaultPdConfig
  const rates = { ...faults.rates }
  // The wipe rate is kept, because the rates of manual replica removal were chosen from it.
  for (const kind of Object.keys(rates) as FaultKind[])
    if (kind !== 'wipe') rates[kind] = kind === 'killAll' ? 0.01 : 0.04
  return {
    ...plan,
    stores: Math.max(4, plan.stores),
    schedulersMs: 1_000,
    pdMembersMs: 2_000,
    checksMs: 700,
    faults: { ...faults, rates, downMeanMs: Math.min(faults.downMeanMs, 1_000) },
    admin: { ...admin, split: 2_000, transfer: 2_000, merge: 1_500 },
    store: { ...store, splitRequestsMin: 40, splitDetectSeconds: 2 },
    pd: { ...pd, leaderScheduleLimit, regionScheduleLimit, mergeScheduleLimit },
  }
}

function drawSwarm(random: SimRandom, disksFail: boolean): ClusterPlan {
  const stalls = random.fork('stalls')
  const expiry = random.fork('expiry')
  const later = random.fork('later')
  const joint = random.fork('joint')
  const gc = random.fork('gc')
  const placement = random.fork('placement')
  const merging = random.fork('merge')
  const schedulersMs = random.fork('schedulers').pick([0, 0, 0, 500, 2_500])!
  const noisy = random.chance(0.5)
  const faults = drawFaults(random)
  const transactions = drawTransactions(random.fork('transactions'))
  const diskFaults = disksFail ? drawDiskFaults(random.fork('disk-faults')) : soundDisks
  // No manual replica removal in runs that wipe disks: it could remove the last copies.
  const isKept = faults.rates.wipe > 0
  const isSpoilt = diskFaults.rot + diskFaults.log > 0
  const mean = (probability: number, low: number, high: number): number =>
    random.chance(probability) ? Math.round(random.between(low, high)) : 0
  const checksMs = random.fork('checks').pick([0, 0, 0, 400])!
  const pds = random.chance(0.3) ? 3 : 1
  const stores = random.pick([3, 3, 4, 4, 5])!
  return {
    pds,
    stores,
    safetyMs: Math.round(random.between(15_000, 45_000)),
    faults,
    store: {
      ...withLogBudget(drawStoreConfig(random), random.fork('log-budget')),
      ...(checksMs > 0 && { consistencyCheckMs: 20_000 }),
      ttlCheckMs: expiry.pick([200, 1_500])!,
      gcCheckMs: gc.pick([50, 600])!,
      ...drawSplitSizes(random.fork('sizes')),
    },
    pd: {
      storeDisconnectMs: 3_000,
      maxStoreDownMs: 10_000,
      operatorTimeoutMs: 5_000,
      idWindowIds: 20,
      // A restarted member recovers from saved state plus log. One variant has a long log, the other frequent saves.
      ...random.fork('pd-log').pick([
        { compactEntries: 60, compactKeepEntries: 10 },
        { compactEntries: 6, compactKeepEntries: 3 },
      ])!,
      cooldownMs: 1_000,
      slowRecoveryMs: 1_000,
      stableMs: 1_000,
      tolerantRegions: 1,
      ...(schedulersMs === 0 && { leaderScheduleLimit: 0, regionScheduleLimit: 0 }),
      gcLifeTimeMs: gc.pick([0, 300, 1_500, 6_000])!,
      // All regions in a run are small enough to merge.
      mergeScheduleLimit: merging.pick([0, 0, 1, 8])!,
      splitMergeIntervalMs: merging.pick([300, 3_000])!,
    },
    disk: {
      inlineBytesMax: random.pick([64, 16 << 10])!,
      persistChance: random.pick([0, 0.01, 0.2])!,
      ...drawStalls(stalls),
    },
    diskFaults,
    groupsWrites: random.fork('cores').chance(0.25),
    raft: {
      loss: noisy ? random.pick([0, 0.01, 0.1])! : 0,
      duplicate: noisy ? random.pick([0.02, 0.1, 0.3])! : 0,
      lateMs: random.pick([20, 200, 2_000])!,
    },
    // Fewer raw loops in runs with transactions keep the run time about the same.
    clients: 1 + random.below(3),
    loops: Math.ceil((2 + random.below(4)) / (transactions.clients > 0 ? 2 : 1)),
    keys: random.pick([2, 4, 8])!,
    valueBytes: random.pick([0, 0, 300])!,
    fleetingMs: expiry.pick([15, 80, 400])!,
    thinkMs: random.pick([10, 40, 150])!,
    probeMs: random.pick([0, 15, 40, 120])!,
    pdProbeMs: later.pick([0, 60, 250])!,
    barrierMs: gc.pick([0, 600, 2_000])!,
    oldMessagesMs: later.pick([0, 0, 60, 400])!,
    bootstrapKills: later.pick([0, 0, 0, 1, 3])!,
    admin: {
      split: mean(0.6, 1_500, 8_000),
      transfer: mean(0.5, 200, 4_000),
      pdOperators: mean(0.3, 1_000, 6_000),
      move: isKept ? 0 : mean(0.6, 1_000, 6_000) * (isSpoilt ? 0 : 1),
      nearLoss: isKept || isSpoilt || later.chance(0.6) ? 0 : Math.round(later.between(300, 2_000)),
      replace: isKept || isSpoilt ? 0 : joint.pick([0, 0, 700, 3_000])!,
      merge: merging.pick([0, 200, 1_000, 4_000])!,
    },
    transactions,
    placement: drawPlacement(placement, stores),
    schedulersMs,
    pdMembersMs: random.fork('pd-members').pick([0, 0, 0, 0, 700, 2_500])!,
    checksMs,
  }
}

function drawPlacement(random: SimRandom, stores: number): PlacementPlan | undefined {
  if (!random.chance(0.35)) return undefined
  const possible = ruleSets.filter(set => set !== 'learner' || stores > 3)
  return {
    sets: possible.filter(() => random.chance(0.7)).concat(random.pick(possible)!),
    everyMs: random.pick([1_500, 6_000, 60_000])!,
  }
}

const soundDisks: DiskFaultPlan = { rot: 0, log: 0, full: 0 }

function drawDiskFaults(random: SimRandom): DiskFaultPlan {
  const mean = (probability: number): number =>
    random.chance(probability) ? Math.round(random.between(1_500, 10_000)) : 0
  return { rot: mean(0.6), log: mean(0.3), full: mean(0.5) }
}

function drawTransactions(random: SimRandom): TransactionPlan {
  return {
    clients: random.pick([0, 4, 6])!,
    most: random.pick([200, 400])!,
    workload: random.pick(['append', 'append', 'bank', 'bank', 'append', 'skew'] as const)!,
    keys: random.pick([2, 3, 6])!,
    thinkMs: random.pick([20, 100, 300])!,
    lockTtlMs: random.pick([30, 300, 3_000])!,
    death: random.pick([0, 0.002, 0.01])!,
    isCut: random.chance(0.6),
    nap: random.fork('nap').pick([0, 0.01, 0.1])!,
  }
}

const describeTransactions = ({ clients, workload, keys, thinkMs, lockTtlMs, death, nap }: TransactionPlan): string =>
  clients === 0
    ? 'no transactions'
    : `${clients} clients of ${workload} over ${keys} think=${thinkMs}ms ttl=${lockTtlMs}ms death=${death} nap=${nap}`

/** In most runs engines stall: often and briefly, or rarely and for seconds. In some, a read can take seconds. */
function drawStalls(random: SimRandom): Pick<ClusterPlan['disk'], 'stallChance' | 'stallMeanMs' | 'slowReadChance'> {
  const stallMeanMs = random.pick([5, 80, 1_000, 3_000])!
  const stallChance = random.chance(0.6) ? random.pick([1, 8, 30])! / (stallMeanMs * 10) : 0
  return { stallChance, stallMeanMs, slowReadChance: random.pick([0, 0, 0.01])! }
}

/** In some runs regions split after only a few keys. */
function drawSplitSizes(random: SimRandom): Pick<StoreConfig, 'regionSplitBytes' | 'regionMaxBytes' | 'splitCheckMs'> {
  const regionSplitBytes = random.pick([1_000, 4_000, 1e9, 1e9, 1e9])!
  return { regionSplitBytes, regionMaxBytes: 1.5 * regionSplitBytes, splitCheckMs: 1_000 }
}

function drawStoreConfig(random: SimRandom): StoreConfig {
  return {
    ...defaultStoreConfig,
    checksInvariants: true,
    raftMessageBytesMax: random.pick([60, 400, 1 << 20])!,
    raftInflightMessagesMax: random.pick([1, 4, 256])!,
    logGcTickMs: random.pick([100, 1_000])!,
    logGcCountLimit: random.pick([3, 20, 200])!,
    idleFlushMs: random.pick([100, 700, 5_000])!,
    snapshotChunkBytes: random.pick([60, 256 << 10])!,
    regionHeartbeatMs: 1_000,
    storeHeartbeatMs: 700,
    peerStaleMs: 3_000,
    snapshotConcurrencyMax: random.pick([1, 4])!,
    stableMs: 500,
    ingestIdleMs: 2_500,
    groupCommitMargin: 0,
  }
}

/**
 * In half of the runs the log is often oversized, and the entries kept for lagging replicas exceed their budgets. The budgets then take
 * the place of the largest limit on a region's entries. The smaller limits stay, because they lead to most snapshots.
 */
function withLogBudget(config: StoreConfig, random: SimRandom): StoreConfig {
  if (random.chance(0.5)) return config
  return {
    ...config,
    logGcCountLimit: config.logGcCountLimit > 20 ? defaultStoreConfig.logGcCountLimit : config.logGcCountLimit,
    logGcBytesLimit: random.pick([1_000, 4_000])!,
    keptLogBytesMax: random.pick([2_000, 16_000])!,
    keptIndexBytesMax: random.pick([300, 3_000])!,
  }
}

const describePlacement = ({ placement }: ClusterPlan): string =>
  placement === undefined ? 'no rules' : `rules ${placement.sets.join(' ')}/${placement.everyMs}ms`

export function describeCluster(plan: ClusterPlan): string {
  const { store, admin, raft } = plan
  const kinds = Object.entries({ ...admin, ...plan.diskFaults })
    .filter(([, ms]) => ms > 0)
    .map(([kind, ms]) => `${kind}/${ms}ms`)
  return (
    `${plan.pds} pd, ${plan.stores} stores, ${plan.safetyMs} ms; ${describePlan(plan.faults)}; ` +
    `raft loss=${raft.loss} dup=${raft.duplicate} late=${raft.lateMs}ms; message=${store.raftMessageBytesMax}B ` +
    `inflight=${store.raftInflightMessagesMax} gc=${store.logGcCountLimit}/${store.logGcTickMs}ms flush=${store.idleFlushMs}ms ` +
    `log=${store.logGcBytesLimit}B kept=${store.keptLogBytesMax}B/${store.keptIndexBytesMax}B ` +
    `chunk=${store.snapshotChunkBytes}B persist=${plan.disk.persistChance} stall=${plan.disk.stallChance}/${plan.disk.stallMeanMs}ms ` +
    `slow-reads=${plan.disk.slowReadChance} group-commit=${plan.groupsWrites === true}; ` +
    `${plan.clients}x${plan.loops} clients ${plan.keys} keys think=${plan.thinkMs}ms fleeting=${plan.fleetingMs}ms ` +
    `probe=${plan.probeMs}ms pd=${plan.pdProbeMs}ms/${plan.pd.compactEntries} life=${plan.pd.gcLifeTimeMs}ms ` +
    `merges=${plan.pd.mergeScheduleLimit} barriers=${plan.barrierMs}ms ` +
    `old-letters=${plan.oldMessagesMs}ms birth-kills=${plan.bootstrapKills} schedulers=${plan.schedulersMs}ms ` +
    `pd-members=${plan.pdMembersMs}ms checks=${plan.checksMs}ms; ` +
    `${kinds.join(' ') || 'no admin'}; ${describeTransactions(plan.transactions)}; ` +
    describePlacement(plan)
  )
}

/** Whether a Raft leader can send a follower many entries in one round trip. Some seeds allow only one small entry. */
export const hasWideRaftWindow = ({ store }: ClusterPlan): boolean =>
  store.raftInflightMessagesMax * store.raftMessageBytesMax >= 4_096
