import { defaultPdConfig } from '../../pd/config.js'
import type { PdConfig } from '../../pd/config.js'
import type { StoreConfig } from '../../store/api.js'
import { defaultStoreConfig } from '../../store/config.js'
import type { FaultKind, FaultPlan } from '../faults.js'
import { describePlan, drawFaults } from '../faults.js'
import type { SimRandom } from '../random.js'
import type { DiskFaultPlan } from './disk-faults.js'

/** Everything that a seed decides before its cluster starts. */
export interface ClusterPlan {
  readonly pds: number
  readonly stores: number
  readonly safetyMs: number
  readonly faults: FaultPlan
  readonly store: StoreConfig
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
  /** Mean ms between writes of rows that expire. */
  readonly fleetingMs: number
  /** Mean ms between requests of the client that knows who claims to lead; 0: there is none. */
  readonly probeMs: number
  /** The same for who asks each member of PD. */
  readonly pdProbeMs: number
  /** Mean ms between readers who need old versions for seconds; 0: there are none. */
  readonly barrierMs: number
  /** Mean ms between changes of PD's schedulers; 0: none, and nothing is balanced. */
  readonly schedulersMs: number
  /** Mean ms between joins, removals and transfers among the members of PD; 0: none. */
  readonly pdMembersMs: number
  /** Mean ms between consistency checks; 0: none. */
  readonly checksMs: number
  /** Mean ms between raft messages that arrive seconds late. */
  readonly oldLettersMs: number
  /** So many processes end while the cluster forms, each at some step of that. */
  readonly birthKills: number
  readonly admin: AdminPlan
  readonly transactions: TransactionPlan
  /** undefined: stores tell no labels, and nobody speaks of rules. */
  readonly placement: PlacementPlan | undefined
}

/**
 * Sets of placement rules, each of which three zones can always obey. `spread`: three voters. `leaders`: these lead in one zone. `learner`:
 * and one replica that only learns. `halves`: above a key another zone leads.
 */
const ruleSets = ['spread', 'leaders', 'learner', 'halves'] as const
export type RuleSet = (typeof ruleSets)[number]

export interface PlacementPlan {
  readonly sets: readonly RuleSet[]
  /** Mean ms between one set and the next. */
  readonly everyMs: number
}

/** Clients of transactions, each with one at a time; 0 clients: the run has none. */
export interface TransactionPlan {
  readonly clients: number
  /** All clients together end after so many. */
  readonly most: number
  readonly workload: 'append' | 'bank' | 'skew'
  /** Lists, or accounts. */
  readonly keys: number
  readonly thinkMs: number
  /** Of locks that nobody prolongs: slow transactions lose them, too. */
  readonly lockTtlMs: number
  /** Their keys lie in two regions from the start. */
  readonly isCut: boolean
  /** Probability that a client ends, at each of its steps. */
  readonly death: number
  /** And that it sleeps, before each of its requests. */
  readonly nap: number
}

/** What happens to single raft messages on top of what the streams do: as if links broke between them. */
export interface RaftNoise {
  readonly loss: number
  readonly duplicate: number
  /** Copies come back this much later, on average; some of them much later. */
  readonly lateMs: number
}

/** Mean ms between actions of a kind; 0: never. */
export interface AdminPlan {
  readonly split: number
  readonly transfer: number
  readonly move: number
  readonly pdOperators: number
  /** Wishes for regions that miss a replica already. */
  readonly nearLoss: number
  /** Several replicas at once, by a joint configuration. */
  readonly replace: number
  /** A region becomes part of its neighbour. */
  readonly merge: number
}

/** @param disksFail  blocks rot, bits flip and disks run full, in some of the runs; all else is drawn as without */
export function drawClusterPlan(random: SimRandom, disksFail: boolean): ClusterPlan {
  const plan = drawSwarm(random, disksFail)
  return random.fork('everything').chance(0.1) ? withEverything(plan) : plan
}

/** What is drawn one by one is hardly ever on together. Each fault is rare then, so that the cluster gets something done. */
function withEverything(plan: ClusterPlan): ClusterPlan {
  const { faults, admin, store, pd } = plan
  const { leaderScheduleLimit, regionScheduleLimit, mergeScheduleLimit } = defaultPdConfig
  const rates = { ...faults.rates }
  // A lost disk stays as drawn: the wishes that take replicas away depend on it.
  for (const kind of Object.keys(rates) as FaultKind[]) if (kind !== 'wipe') rates[kind] = kind === 'killAll' ? 0.01 : 0.04
  return {
    ...plan, stores: Math.max(4, plan.stores), schedulersMs: 1_000, pdMembersMs: 2_000, checksMs: 700,
    faults: { ...faults, rates, downMeanMs: Math.min(faults.downMeanMs, 1_000) },
    admin: { ...admin, split: 2_000, transfer: 2_000, merge: 1_500 },
    store: { ...store, hibernateAfterMs: 100, splitRequestsMin: 40, splitDetectSeconds: 2 },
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
  // Who takes replicas away by hand while a disk is lost may take the last ones.
  const isKept = faults.rates.wipe > 0
  const isSpoilt = diskFaults.rot + diskFaults.log > 0
  const mean = (probability: number, low: number, high: number): number =>
    random.chance(probability) ? Math.round(random.between(low, high)) : 0
  const pds = random.chance(0.3) ? 3 : 1
  const stores = random.pick([3, 3, 4, 4, 5])!
  return {
    pds, stores, safetyMs: Math.round(random.between(15_000, 45_000)),
    faults, store: { ...drawStoreConfig(random), ttlCheckMs: expiry.pick([200, 1_500])!, gcCheckMs: gc.pick([50, 600])!,
      hibernateAfterMs: random.fork('sleep').pick([100, 100, 700, 5_000])!, ...drawSplitSizes(random.fork('sizes')) },
    pd: {
      storeDisconnectMs: 3_000, maxStoreDownMs: 10_000, operatorTimeoutMs: 5_000, idWindowIds: 20,
      // Who comes back knows what was saved, and the rest from the log: there is much of one, or of the other.
      ...random.fork('pd-log').pick([{ compactEntries: 60, compactKeepEntries: 10 }, { compactEntries: 6, compactKeepEntries: 3 }])!,
      cooldownMs: 1_000, slowRecoveryMs: 1_000, tolerantRegions: 1,
      ...(schedulersMs === 0 && { leaderScheduleLimit: 0, regionScheduleLimit: 0 }),
      gcLifeTimeMs: gc.pick([0, 300, 1_500, 6_000])!,
      // All regions of a run are small.
      mergeScheduleLimit: merging.pick([0, 0, 1, 8])!, splitMergeIntervalMs: merging.pick([300, 3_000])!,
    },
    disk: { inlineBytesMax: random.pick([64, 16 << 10])!, persistChance: random.pick([0, 0.01, 0.2])!, ...drawStalls(stalls) },
    diskFaults,
    raft: {
      loss: noisy ? random.pick([0, 0.01, 0.1])! : 0, duplicate: noisy ? random.pick([0.02, 0.1, 0.3])! : 0,
      lateMs: random.pick([20, 200, 2_000])!,
    },
    // Whoever serves transactions has less time for others, and a run takes as long as ever.
    clients: 1 + random.below(3), loops: Math.ceil((2 + random.below(4)) / (transactions.clients > 0 ? 2 : 1)),
    keys: random.pick([2, 4, 8])!, valueBytes: random.pick([0, 0, 300])!,
    fleetingMs: expiry.pick([15, 80, 400])!, thinkMs: random.pick([10, 40, 150])!, probeMs: random.pick([0, 15, 40, 120])!,
    pdProbeMs: later.pick([0, 60, 250])!, barrierMs: gc.pick([0, 600, 2_000])!,
    oldLettersMs: later.pick([0, 0, 60, 400])!, birthKills: later.pick([0, 0, 0, 1, 3])!,
    admin: {
      split: mean(0.6, 1_500, 8_000), transfer: mean(0.5, 200, 4_000), pdOperators: mean(0.3, 1_000, 6_000),
      move: isKept ? 0 : mean(0.6, 1_000, 6_000) * (isSpoilt ? 0 : 1),
      nearLoss: isKept || isSpoilt || later.chance(0.6) ? 0 : Math.round(later.between(300, 2_000)),
      replace: isKept || isSpoilt ? 0 : joint.pick([0, 0, 700, 3_000])!,
      merge: merging.pick([0, 200, 1_000, 4_000])!,
    },
    transactions, placement: drawPlacement(placement, stores), schedulersMs,
    pdMembersMs: random.fork('pd-members').pick([0, 0, 0, 0, 700, 2_500])!, checksMs: random.fork('checks').pick([0, 0, 0, 400])!,
  }
}

function drawPlacement(random: SimRandom, stores: number): PlacementPlan | undefined {
  if (!random.chance(0.35)) return undefined
  const possible = ruleSets.filter(set => set !== 'learner' || stores > 3)
  return { sets: possible.filter(() => random.chance(0.7)).concat(random.pick(possible)!), everyMs: random.pick([1_500, 6_000, 60_000])! }
}

const soundDisks: DiskFaultPlan = { rot: 0, log: 0, full: 0 }

function drawDiskFaults(random: SimRandom): DiskFaultPlan {
  const mean = (probability: number): number => random.chance(probability) ? Math.round(random.between(1_500, 10_000)) : 0
  return { rot: mean(0.6), log: mean(0.3), full: mean(0.5) }
}

function drawTransactions(random: SimRandom): TransactionPlan {
  return {
    clients: random.pick([0, 4, 6])!, most: random.pick([200, 400])!,
    workload: random.pick(['append', 'append', 'bank', 'bank', 'append', 'skew'] as const)!, keys: random.pick([2, 3, 6])!,
    thinkMs: random.pick([20, 100, 300])!, lockTtlMs: random.pick([30, 300, 3_000])!, death: random.pick([0, 0.002, 0.01])!,
    isCut: random.chance(0.6), nap: random.fork('nap').pick([0, 0.01, 0.1])!,
  }
}

const describeTransactions = ({ clients, workload, keys, thinkMs, lockTtlMs, death, nap }: TransactionPlan): string =>
  clients === 0 ? 'no transactions'
    : `${clients} clients of ${workload} over ${keys} think=${thinkMs}ms ttl=${lockTtlMs}ms death=${death} nap=${nap}`

/** Most engines stall now and then: for a moment often, or for seconds. Some take seconds for a read. */
function drawStalls(random: SimRandom): Pick<ClusterPlan['disk'], 'stallChance' | 'stallMeanMs' | 'slowReadChance'> {
  const stallMeanMs = random.pick([5, 80, 1_000, 3_000])!
  const stallChance = random.chance(0.6) ? random.pick([1, 8, 30])! / (stallMeanMs * 10) : 0
  return { stallChance, stallMeanMs, slowReadChance: random.pick([0, 0, 0.01])! }
}

/** Some clusters hold regions of a few keys. */
function drawSplitSizes(random: SimRandom): Pick<StoreConfig, 'regionSplitBytes' | 'regionMaxBytes' | 'splitCheckMs'> {
  const regionSplitBytes = random.pick([1_000, 4_000, 1e9, 1e9, 1e9])!
  return { regionSplitBytes, regionMaxBytes: 1.5 * regionSplitBytes, splitCheckMs: 1_000 }
}

function drawStoreConfig(random: SimRandom): StoreConfig {
  return {
    ...defaultStoreConfig,
    raftMessageBytesMax: random.pick([60, 400, 1 << 20])!, raftInflightMessagesMax: random.pick([1, 4, 256])!,
    logGcTickMs: random.pick([100, 1_000])!, logGcCountLimit: random.pick([3, 20, 200])!, idleFlushMs: random.pick([100, 700, 5_000])!,
    snapshotChunkBytes: random.pick([60, 256 << 10])!, regionHeartbeatMs: 1_000, storeHeartbeatMs: 700, peerStaleMs: 3_000,
    snapshotConcurrencyMax: random.pick([1, 4])!,
  }
}

const describePlacement = ({ placement }: ClusterPlan): string =>
  placement === undefined ? 'no rules' : `rules ${placement.sets.join(' ')}/${placement.everyMs}ms`

export function describeCluster(plan: ClusterPlan): string {
  const { store, admin, raft } = plan
  const kinds = Object.entries({ ...admin, ...plan.diskFaults }).filter(([, ms]) => ms > 0).map(([kind, ms]) => `${kind}/${ms}ms`)
  return `${plan.pds} pd, ${plan.stores} stores, ${plan.safetyMs} ms; ${describePlan(plan.faults)}; ` +
    `raft loss=${raft.loss} dup=${raft.duplicate} late=${raft.lateMs}ms; message=${store.raftMessageBytesMax}B ` +
    `inflight=${store.raftInflightMessagesMax} gc=${store.logGcCountLimit}/${store.logGcTickMs}ms flush=${store.idleFlushMs}ms ` +
    `chunk=${store.snapshotChunkBytes}B persist=${plan.disk.persistChance} stall=${plan.disk.stallChance}/${plan.disk.stallMeanMs}ms ` +
    `slow-reads=${plan.disk.slowReadChance}; ` +
    `${plan.clients}x${plan.loops} clients ${plan.keys} keys think=${plan.thinkMs}ms fleeting=${plan.fleetingMs}ms ` +
    `probe=${plan.probeMs}ms pd=${plan.pdProbeMs}ms/${plan.pd.compactEntries} life=${plan.pd.gcLifeTimeMs}ms ` +
    `merges=${plan.pd.mergeScheduleLimit} barriers=${plan.barrierMs}ms ` +
    `old-letters=${plan.oldLettersMs}ms birth-kills=${plan.birthKills} schedulers=${plan.schedulersMs}ms ` +
    `pd-members=${plan.pdMembersMs}ms checks=${plan.checksMs}ms sleep=${store.hibernateAfterMs}ms; ` +
    `${kinds.join(' ') || 'no admin'}; ${describeTransactions(plan.transactions)}; ` +
    describePlacement(plan)
}
