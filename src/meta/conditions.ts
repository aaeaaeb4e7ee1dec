/**
 * The conditions of stores and PD members: one row for each thing that can be wrong, as in Kubernetes' node conditions.
 *
 * Who detects what:
 * - A store detects what only it can measure: its disk, its links, its keys and its contact with PD (store/health/detectors.ts).
 *   Detectors only report signs. ConditionTracker applies the delays of this table, and the store sends the result to PD.
 * - PD's leader adds what needs a view of the cluster: liveness, clocks, low space, the comparison of disks, and an operator's
 *   orders. pd/core/stores/store-verdict.ts joins both into the verdict that schedulers read, and that all reports print.
 *
 * A store must be able to act without PD, because the fault that degrades it often cuts it off from PD too, and because Raft's
 * heartbeats need no disk: a leader on a dead disk would keep its regions forever. So stores also exchange the `signal` of their worst
 * condition in Raft's heartbeats, and move their own leaders (store/health/leader-eviction.ts).
 *
 * A new condition needs a detector, a row here, and a row in test/pd/conditions.test.ts.
 */
import { problemRowOf, type ProblemKind } from './problems.js'

/** What a store reports to other stores, from best to worst. The numbers are part of the protocol between stores. */
export const DiskState = {
  Healthy: 0,
  /** The store cannot reach PD. In an outage of PD all stores have this state, so it must not hide a slow disk. */
  WithoutPd: 1,
  /** Log syncs, engine writes or event-loop iterations take far too long, or the store is very far from its regions' quorums. */
  Slow: 2,
  /** The free space is below the reserve, so the store rejects client writes that store a value. */
  Full: 3,
  /** The free space is so low that the store also refuses entries from other leaders. */
  Exhausted: 4,
  /** The disk does not respond. */
  Hung: 5,
} as const
export type DiskState = (typeof DiskState)[keyof typeof DiskState]

/** `relative`: only while a store in a strictly better condition can take its place. */
export type Bar = 'always' | 'relative'

export interface ConditionRow {
  /** Completes "store 4 …" or "PD member pd-1 …". A detector's detail follows after a colon. */
  readonly text: string
  /** Joins the text and the detail in another way. */
  readonly sentence?: (detail: string) => string
  /** Completes "store 4 …" in a scheduler's refusal, instead of `text`. */
  readonly refusal?: string
  /** The word for the store on the dashboard and in `karst top`. */
  readonly label?: string
  /** The row of the table of problems under which it is reported. Absent: the condition is no problem. */
  readonly problem?: ProblemKind
  /** Of the conditions of one group, only the worst is reported. Default: the condition is a group of its own. */
  readonly group?: string
  /** The event in the cluster's history when the condition begins. */
  readonly event?: readonly [level: 'info' | 'warn' | 'error', kind: string]
  /** The event when the last condition of the group ends. */
  readonly endEvent?: readonly [kind: string, text: string]
  /** The store's log events when the condition begins and ends. */
  readonly log?: readonly [begin: string, end?: string]
  /** What karst does by itself. */
  readonly remedy?: string
  /** What an operator should do. Commands go in backticks. `{id}` is the store's id, and `{flag}` is `--store ID` or `--member NAME`. */
  readonly advice?: string

  readonly barsLeaders?: Bar
  readonly barsReplicas?: Bar
  /** The store sends no heartbeats, or is being removed. */
  readonly isAbsence?: true
  /** Elections need the disk, so balancers send no leader here, even if all stores are alike. */
  readonly slowsElections?: true

  /** Makes the store move its leaders to stores with a lower signal. */
  readonly signal?: DiskState
  /** What such a store must also have been measured as better in, since the condition began. */
  readonly comparedBy?: 'sync' | 'distance' | 'loop'
  /** The condition begins after its sign has lasted this long. */
  readonly afterMs?: number
  /** It ends this long after its last sign. */
  readonly holdMs?: number
  /** Leaders move only after it has lasted this long, so that stores which got it at the same time can report it. */
  readonly evictAfterMs?: number
  /** The store does not send it to PD. */
  readonly isLocal?: true
}

const diskSpace = { group: 'disk-space', endEvent: ['disk-recovered', 'has space again'] } as const
const diskSpeed = { group: 'disk-speed', endEvent: ['disk-recovered', 'no longer has a slow disk'] } as const

const fullDisk = {
  ...diskSpace,
  text: 'has a full disk',
  label: 'disk full',
  problem: 'store-disk-full',
  event: ['error', 'disk-full'],
  advice: 'free space or inodes, or add stores; `karst ctl gc` shows whether GC is blocked',
  barsLeaders: 'always',
  barsReplicas: 'always',
} as const

const slowDisk = {
  ...diskSpeed,
  text: 'has a slow disk',
  refusal: 'is slow',
  label: 'slow',
  problem: 'store-slow',
  event: ['warn', 'disk-slow'],
  log: ['store.disk-slow', 'store.disk-recovered'],
  advice: 'check or replace the disk; `karst ctl slow` lists the slowest requests',
  barsLeaders: 'relative',
  barsReplicas: 'relative',
} as const

/** A store without leaders may have little to measure, so slowness outlasts its last sign. */
const measuredSlowness = { signal: DiskState.Slow, holdMs: 30_000 } as const

/** The order of the rows is their rank, worst first. */
const rows = {
  down: {
    group: 'liveness',
    text: 'is down',
    label: 'down',
    problem: 'store-down',
    remedy: 'rebuilds its replicas on other stores, after `schedule.max-store-down-time`',
    advice: 'start the store; `karst ctl explain store {id}` shows whether it can be removed instead',
    isAbsence: true,
  },
  disconnected: {
    group: 'liveness',
    text: 'is disconnected',
    label: 'disconnected',
    problem: 'store-disconnected',
    remedy: 'elects other leaders',
    advice: 'start the store, or check its network',
    isAbsence: true,
  },
  'master-key-lost': {
    text: 'would lose its data if it stopped',
    problem: 'master-key-lost',
    event: ['error', 'master-key-lost'],
    endEvent: ['master-key-available', 'can open its data at its next start again'],
    remedy: 'keeps serving with the keys in memory, and refuses maintenance',
    advice:
      'do not stop it. Put the master key back, or put a new one in its place, and run `karst ctl encryption reseal {flag}`',
  },
  'disk-hung': {
    ...diskSpeed,
    text: 'has a disk that hangs',
    label: 'disk hangs',
    problem: 'store-disk-hangs',
    event: ['error', 'disk-hung'],
    log: ['store.disk-hangs'],
    remedy: 'moves its leaders; the store exits when a sync has hung for 45 s',
    advice: 'check or replace the disk',
    barsLeaders: 'relative',
    barsReplicas: 'relative',
    slowsElections: true,
    signal: DiskState.Hung,
    comparedBy: 'sync',
    // Until then, the disk may be no worse than another store's slow one. `disk-slow` moves leaders to fast disks earlier.
    evictAfterMs: 7_000,
  },
  'reads-hung': {
    ...diskSpeed,
    text: 'has a data folder whose reads hang',
    label: 'disk hangs',
    problem: 'store-disk-hangs',
    event: ['error', 'disk-hung'],
    log: ['store.reads-hang', 'store.reads-recovered'],
    remedy: 'moves its leaders, and gives it no new replicas',
    advice: 'check or replace the disk that holds db/',
    barsLeaders: 'relative',
    barsReplicas: 'relative',
    signal: DiskState.Hung,
    holdMs: 10_000,
    evictAfterMs: 2_000,
  },
  'disk-exhausted': { ...fullDisk, signal: DiskState.Exhausted, isLocal: true },
  'disk-full': {
    ...fullDisk,
    log: ['store.disk-full', 'store.disk-has-space'],
    remedy: 'moves its leaders, and gives it no new replicas',
    signal: DiskState.Full,
  },
  'disk-slow': {
    ...slowDisk,
    ...measuredSlowness,
    remedy: 'moves its leaders to stores that it measures as faster, if a log sync takes 500 ms',
    slowsElections: true,
    comparedBy: 'sync',
    evictAfterMs: 1_000,
  },
  'engine-slow': {
    ...slowDisk,
    ...measuredSlowness,
    remedy: 'does the same if an engine write takes 3 s, or flushes are 10 s behind',
    slowsElections: true,
    comparedBy: 'sync',
    evictAfterMs: 2_000,
  },
  /** Much slower than the disks of other nodes, though perhaps not slow by itself (pd/core/schedule/slow-stores.ts). */
  'disk-slower': {
    ...slowDisk,
    remedy:
      'moves the leaders off a node whose disk is four times slower than the others, for longer after each relapse',
  },
  'links-slow': {
    ...measuredSlowness,
    text: 'has slow links',
    label: 'slow links',
    problem: 'store-links-slow',
    event: ['warn', 'links-slow'],
    endEvent: ['links-recovered', 'no longer has slow links'],
    log: ['store.links-slow', 'store.links-recovered'],
    remedy:
      'moves the leaders of a store that is 700 ms or more from its quorums to stores that are at most half as far',
    advice: "check the host's network and CPU; `karst ctl explain store {id}` shows whether it may lead",
    barsLeaders: 'relative',
    comparedBy: 'distance',
    // The other stores need two pings, a poll and a heartbeat response to report the same delay.
    evictAfterMs: 5_000,
  },
  'loop-slow': {
    ...measuredSlowness,
    text: 'has a slow event loop',
    label: 'slow',
    problem: 'store-loop-slow',
    event: ['warn', 'loop-slow'],
    endEvent: ['loop-recovered', 'no longer has a slow event loop'],
    log: ['store.loop-slow', 'store.loop-recovered'],
    remedy:
      'moves the leaders of a store whose timers are all 200 ms late to stores with at most a quarter of that delay',
    advice: 'check whether the host swaps, or the process is short of CPU',
    barsLeaders: 'relative',
    comparedBy: 'loop',
    afterMs: 3_000,
    evictAfterMs: 2_000,
  },
  /** The status lists each such replica instead, because each has its own cause and repair (pd/stalled-replicas.ts). */
  'apply-stalled': {
    text: 'cannot apply committed entries',
    problem: 'store-cannot-apply',
    event: ['error', 'apply-stalled'],
    endEvent: ['apply-resumed', 'no longer has a replica that cannot apply'],
    log: ['apply.stalled', 'apply.resumed'],
    remedy: 'reports each replica that has applied none for 30 s',
    advice: '`karst ctl status` names each region, with the cause and the repair',
  },
  /** Other stores would be overloaded by the same requests, so it moves no leaders. The hot-region scheduler spreads an uneven load. */
  overloaded: {
    text: 'is overloaded',
    problem: 'overloaded',
    event: ['warn', 'overloaded'],
    endEvent: ['overload-ended', 'is no longer overloaded'],
    log: ['store.overloaded', 'store.overload-ended'],
    remedy: 'refuses background work and new transactions first, and moves no leaders for it',
    advice: 'lower the load, or add stores or CPU; `karst ctl slow` lists the slowest requests',
    afterMs: 3_000,
    holdMs: 5_000,
  },
  'disk-low': {
    ...diskSpace,
    text: 'is short of space',
    label: 'low space',
    problem: 'store-low-space',
    event: ['warn', 'disk-low'],
    remedy: 'gives it no new replicas',
    advice: 'free space, or add stores',
    barsReplicas: 'always',
  },
  'pd-unreachable': {
    text: 'cannot reach PD',
    remedy:
      'logs `store.pd-away`, and moves its leaders to stores that reach PD after 15 s; PD sees it as disconnected',
    advice: 'check the network between that host and PD',
    signal: DiskState.WithoutPd,
    isLocal: true,
    // An election of PD's leader takes less. The detector adds the time by which stores differ in noticing an outage.
    afterMs: 7_000,
  },
  clock: {
    text: "has a clock that differs from PD's",
    sentence: detail => `has a clock that is ${detail}`,
    problem: 'store-clock',
    event: ['warn', 'clock-offset'],
    endEvent: ['clock-recovered', "has a clock that agrees with PD's again"],
    remedy: 'only reports it',
    advice: "synchronize the host's clock",
  },
  'certificate-unusable': {
    text: 'could not start with its TLS files',
    problem: 'certificate-unusable',
    event: ['warn', 'certificate-unusable'],
    endEvent: ['certificate-usable', 'can use its TLS files again'],
    remedy: 'keeps using the files that it loaded last, and refuses maintenance',
    advice: 'correct the files before it restarts; it reloads them by itself',
    // A certificate and its key are not replaced at the same moment.
    afterMs: 10_000,
  },
  'certificate-expiring': {
    text: 'has a TLS certificate with less than 14 days left',
    problem: 'certificate-expiring',
    event: ['warn', 'certificate-expiring'],
    endEvent: ['certificate-renewed', 'has a renewed TLS certificate'],
    remedy: 'reloads the files when they change',
    advice: 'replace the files that security.cert-path, key-path and ca-path name',
  },
  'rotation-failed': {
    text: 'has failed to rotate an encryption key',
    problem: 'rotation-failed',
    event: ['warn', 'rotation-failed'],
    endEvent: ['rotation-recovered', 'no longer fails to rotate its encryption keys'],
    remedy: 'keeps the old key, and tries again within ten minutes',
    advice: 'keep the old master key, remove the cause, and run `karst ctl encryption rotate {flag}`',
  },
  /** Every process that does not encrypt reports it. It is a problem only while another reports `encrypted` (pd/core/findings.ts). */
  plaintext: {
    text: 'stores plaintext, although others in the cluster encrypt',
    problem: 'plaintext',
    event: ['warn', 'plaintext'],
    endEvent: ['plaintext-ended', 'no longer differs from the others in encryption'],
    remedy: 'nothing: it receives replicas like the others',
    advice: 'set security.encryption in its file and restart it; `karst ctl encryption` shows who encrypts',
  },
  'plaintext-left': {
    text: 'still has plaintext from before it encrypted',
    problem: 'plaintext-left',
    event: ['info', 'plaintext-left'],
    endEvent: ['plaintext-rewritten', 'has no plaintext left'],
    remedy: 'encrypts new files only',
    advice: 'run `karst ctl encryption rewrite {flag}`',
  },
  encrypted: { text: 'encrypts its data' },
  /** Of the whole cluster (pd/core/rules/unmatched.ts). */
  'rule-unmatched': {
    text: 'cannot obey a placement rule',
    problem: 'rule-unmatched',
    event: ['warn', 'rule-unmatched'],
    endEvent: ['rule-matched', 'has a store for each placement rule again'],
    remedy: "leaves the rule's voters where they are, and replaces lost ones where the other rules allow",
    advice: 'label a store, or change the rule; `karst ctl placement show` lists the rules',
  },
  unheard: {
    group: 'liveness',
    text: "has not reported since PD's election",
    sentence: detail => `has not reported since PD's election, ${detail}`,
    refusal: 'is unheard',
    problem: 'store-unheard',
    isAbsence: true,
  },
  offline: {
    text: 'is offline: its replicas are being moved away',
    refusal: 'is offline',
    problem: 'store-offline',
    advice: '`karst ctl explain store {id}` shows what is left',
    isAbsence: true,
  },
  stopping: { text: 'is stopping', barsLeaders: 'always', barsReplicas: 'always' },
  /** An operator's order: `evict-leader`, or maintenance. */
  evicted: { text: 'has its leaders evicted', barsLeaders: 'always' },
  /** PD has found the store's node slow, and it has not been fast for `slow-store-recovery` yet. */
  'was-slow': { text: 'is slow', barsLeaders: 'relative', barsReplicas: 'relative' },
} as const satisfies Record<string, ConditionRow>

export type ConditionKind = keyof typeof rows
export const conditionTable: Readonly<Record<ConditionKind, ConditionRow>> = rows
/** All kinds, worst first. */
export const conditionKinds = Object.keys(rows) as readonly ConditionKind[]

/** Whether a process with this condition must not be stopped, because it could not start again. */
export function isUnrestartable({ kind }: Condition): boolean {
  const { problem } = conditionTable[kind]
  return problem !== undefined && problemRowOf(problem).impact === 'unrestartable'
}

export interface Condition {
  readonly kind: ConditionKind
  /** What was measured, for people; may be empty. */
  readonly detail: string
}

/** A condition on the wire, where it may be of a later release. */
export interface ReportedCondition {
  readonly kind: string
  readonly detail: string
}

export const conditionDetailLengthMax = 600

export const byRank = (left: Condition, right: Condition): number =>
  conditionKinds.indexOf(left.kind) - conditionKinds.indexOf(right.kind)

export const groupOf = (kind: ConditionKind): string => conditionTable[kind].group ?? kind

/** Keeps the first report of each kind that this release knows, worst first. */
export const knownConditions = (reported: readonly ReportedCondition[] = []): Condition[] =>
  reported.length === 0
    ? []
    : conditionKinds.flatMap(kind => {
        const detail = reported.find(one => one.kind === kind)?.detail.slice(0, conditionDetailLengthMax)
        return detail === undefined ? [] : { kind, detail }
      })

/** Whose condition it is. With neither field, it is the whole cluster's. */
export interface Subject {
  readonly storeId?: number
  readonly member?: { readonly memberId: number; readonly name: string }
}

export const subjectText = ({ storeId, member }: Subject): string =>
  storeId !== undefined ? `store ${storeId}` : member !== undefined ? `PD member ${member.name}` : 'the cluster'

/** The sentence that names a condition in the status, on the dashboard and in events. */
export function conditionText({ kind, detail }: Condition, subject: Subject): string {
  const { text, sentence } = conditionTable[kind]
  return `${subjectText(subject)} ${detail === '' ? text : (sentence?.(detail) ?? `${text}: ${detail}`)}`
}

/** Fills in the placeholders of a row's advice. */
export const adviceFor = (advice: string, { storeId, member }: Subject): string =>
  advice
    .replaceAll('{id}', String(storeId))
    .replaceAll('{flag}', () => (member === undefined ? `--store ${storeId}` : `--member ${member.name}`))
