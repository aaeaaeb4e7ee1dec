/**
 * The table of problems: one row for each kind that `karst ctl status` can list. That command, `karst cluster`, the dashboard and the
 * metric `karst_pd_problems` all read it, and tests hold ops/alerts.yml and the manual to it.
 *
 * A problem is what an operator sees. A condition (conditions.ts) is what a process detects about itself and what schedulers react to.
 * Several conditions may be reported as one kind of problem.
 */

/**
 * What a problem means for the stop of a process (health/stop-problems.ts). Older releases skip the kinds that they do not know, so PD must
 * also report a new kind that holds up a stop as an obstacle of `Explain`.
 */
export type Impact =
  /** A restart does not make it worse, and waiting does not end it. */
  | 'lasting'
  /** PD repairs it if it can, which may take hours. */
  | 'repaired'
  /** A process does not take part at the moment. Whether the others have a quorum is counted separately. */
  | 'absent'
  /** Like `absent`, and PD has missed the store's heartbeats. */
  | 'dead'
  /** A quorum counts on the store, although it may not be able to commit or to lead. */
  | 'fault'
  /** Some keys have no leader. */
  | 'leaderless'
  /** Replicas differ, so a change of leader could change what clients read. */
  | 'divergent'
  /** The process must not be stopped, because it could not start again. */
  | 'unrestartable'
  /** Nothing may be stopped. */
  | 'blocking'

/** PD's counts of regions in its health report. */
export type RegionTotal = 'withoutLeader' | 'withDownReplicas' | 'withPendingReplicas' | 'withExtraReplicas'

export interface ProblemRow {
  /** For the manual. Each problem also has a text of its own, with its subject and figures. */
  readonly meaning: string
  readonly impact: Impact
  /** The rule of ops/alerts.yml that covers it. Only a probed problem may have none. */
  readonly alert: string | undefined
  /** `karst ctl status` finds it by itself, so it is not in PD's list or in `karst_pd_problems`. */
  readonly isProbed?: true
  /** Completes "3 stores …" on the dashboard. */
  readonly plural?: string
  /** The dashboard shows it within its counts of silent stores, and of unavailable and under-replicated regions. */
  readonly isSummarized?: true
  /** PD lists only its first problems, but this count includes all regions. */
  readonly total?: RegionTotal
  /** Replicas fall behind on such a store, and rebuilding them would not help. */
  readonly explainsLag?: true
}

// biome-ignore format: the formatter would spread each row over seven lines
const rows = {
  // PD's members
  'pd-without-leader': { meaning: 'no PD leader serves requests',
    impact: 'blocking', alert: 'KarstPdWithoutLeader', isProbed: true },
  'pd-without-quorum': { meaning: "no majority of PD's voters responds",
    impact: 'absent', alert: 'KarstPdWithoutLeader', isProbed: true },
  'pd-member-down': { meaning: 'a PD member does not respond',
    impact: 'absent', alert: 'KarstPdMemberDown', isProbed: true },
  'pd-member-leaderless': { meaning: 'a PD member knows no leader',
    impact: 'absent', alert: 'KarstPdMemberWithoutLeader', isProbed: true },

  // Stores. Overload, keys and certificates also concern PD's members.
  'store-down': { meaning: 'a store has sent no heartbeat for `schedule.max-store-down-time`',
    impact: 'dead', alert: 'KarstStoreDown', isSummarized: true },
  'store-disconnected': { meaning: 'a store has stopped sending heartbeats',
    impact: 'dead', alert: 'KarstStoreDown', isSummarized: true },
  'store-no-answer': { meaning: 'a store does not respond to a ping, or does not list its replicas',
    impact: 'absent', alert: 'KarstStoreDown', isProbed: true },
  'master-key-lost': { meaning: 'a process would lose its data if it stopped',
    impact: 'unrestartable', alert: 'KarstMasterKeyLost', plural: 'would lose their data if they stopped' },
  'store-disk-hangs': { meaning: "a store's disk hangs",
    impact: 'fault', alert: 'KarstStoreSlow', plural: 'have a disk that hangs', explainsLag: true },
  'store-disk-full': { meaning: "a store's disk is full",
    impact: 'fault', alert: 'KarstDiskFull', plural: 'have a full disk', explainsLag: true },
  // A quorum with slow disks still commits, unlike one with a hung or full disk.
  'store-slow': { meaning: "a store's disk is slow",
    impact: 'lasting', alert: 'KarstStoreSlow', plural: 'have a slow disk', explainsLag: true },
  // A distant site may be intended.
  'store-links-slow': { meaning: 'a store is far from its quorums',
    impact: 'lasting', alert: 'KarstStoreLinksSlow', plural: 'have slow links' },
  'store-loop-slow': { meaning: "a store's event loop is slow",
    impact: 'lasting', alert: 'KarstProblemPersists', plural: 'have a slow event loop' },
  'store-cannot-apply': { meaning: 'a store has more stalled replicas than it lists',
    impact: 'fault', alert: 'KarstApplyStalled' },
  'store-behind': { meaning: "a store's replicas lack committed entries, and receive none",
    impact: 'absent', alert: 'KarstStoreBehind', isProbed: true },
  overloaded: { meaning: 'requests wait too long in a process',
    impact: 'lasting', alert: 'KarstOverloaded', plural: 'are overloaded' },
  'store-low-space': { meaning: 'a store is short of space',
    impact: 'lasting', alert: 'KarstProblemPersists', plural: 'are short of space' },
  'store-clock': { meaning: "a store's clock differs from PD's",
    impact: 'lasting', alert: 'KarstProblemPersists', plural: "have a clock that differs from PD's" },
  'certificate-unusable': { meaning: 'a process could not start with its TLS files',
    impact: 'unrestartable', alert: 'KarstCertificateReloadFailing', plural: 'could not start with their TLS files' },
  'certificate-expiring': { meaning: 'a TLS certificate has less than 14 days left',
    impact: 'lasting', alert: 'KarstCertificateExpiring', plural: 'have a TLS certificate with less than 14 days left' },
  // `karst cluster` tries the master key before it stops a process.
  'rotation-failed': { meaning: 'a process has failed to rotate an encryption key',
    impact: 'lasting', alert: 'KarstEncryptionIncomplete', plural: 'have failed to rotate an encryption key' },
  plaintext: { meaning: 'a process does not encrypt, although others do',
    impact: 'lasting', alert: 'KarstEncryptionIncomplete', plural: 'store plaintext, although others in the cluster encrypt' },
  'plaintext-left': { meaning: 'a process has files from before it encrypted',
    impact: 'lasting', alert: 'KarstEncryptionIncomplete', plural: 'still have plaintext from before they encrypted' },
  'store-unheard': { meaning: "a store has not reported since PD's election",
    impact: 'absent', alert: 'KarstStoreDown', plural: "have not reported since PD's election" },
  'store-offline': { meaning: "a store's replicas are being moved away",
    impact: 'lasting', alert: 'KarstProblemPersists', plural: 'are offline: their replicas are being moved away' },

  // Regions
  hole: { meaning: 'PD knows no region for a range of keys',
    impact: 'leaderless', alert: 'KarstKeyRangeUnknown', isSummarized: true },
  'region-without-leader': { meaning: 'a region has no leader',
    impact: 'leaderless', alert: 'KarstRegionsUnavailable', isSummarized: true, total: 'withoutLeader' },
  'region-inconsistent': { meaning: "a region's replicas hold different data",
    impact: 'divergent', alert: 'KarstRegionInconsistent' },
  'region-cannot-apply': { meaning: 'a replica cannot apply committed entries',
    impact: 'fault', alert: 'KarstApplyStalled' },
  'region-missing-replicas': { meaning: 'a region has too few replicas',
    impact: 'repaired', alert: 'KarstReplicasMissing', isSummarized: true },
  'region-down-replicas': { meaning: 'a replica does not respond',
    impact: 'repaired', alert: 'KarstReplicasMissing', isSummarized: true, total: 'withDownReplicas' },
  'region-pending-replicas': { meaning: 'a replica has not caught up',
    impact: 'repaired', alert: 'KarstProblemPersists', total: 'withPendingReplicas' },
  'region-extra-replicas': { meaning: 'a region has too many replicas',
    impact: 'repaired', alert: 'KarstProblemPersists', total: 'withExtraReplicas' },
  'region-placement': { meaning: 'a region violates a placement rule',
    impact: 'repaired', alert: 'KarstProblemPersists' },

  // The cluster. PD replicates GC's holds and the log backup's progress, so a restart loses neither.
  'scheduling-paused': { meaning: 'all scheduling is paused, including repairs',
    impact: 'lasting', alert: 'KarstSchedulingPaused' },
  'restore-unfinished': { meaning: 'a restore is running, or was interrupted',
    impact: 'lasting', alert: 'KarstProblemPersists' },
  'rule-unmatched': { meaning: 'no store matches a placement rule',
    impact: 'lasting', alert: 'KarstRuleUnmatched' },
  versions: { meaning: 'stores run different versions',
    impact: 'lasting', alert: 'KarstProblemPersists' },
  'gc-paused': { meaning: 'a restore has paused GC',
    impact: 'lasting', alert: 'KarstProblemPersists' },
  'gc-hold-stale': { meaning: 'a GC hold without a time limit has not moved for a day',
    impact: 'lasting', alert: 'KarstGcHoldStale' },
  'log-backup-stalled': { meaning: 'the log backup cannot advance',
    impact: 'lasting', alert: 'KarstLogBackupBehind' },
  'log-backup-paused': { meaning: 'the log backup is paused',
    impact: 'lasting', alert: 'KarstLogBackupBehind' },
  'log-backup-failed': { meaning: 'the log backup has failed or ended',
    impact: 'lasting', alert: 'KarstLogBackupBehind' },
  'log-backup-lost': { meaning: "the log backup task was lost with PD's data",
    impact: 'lasting', alert: 'KarstLogBackupBehind' },
  'backup-without-base': { meaning: 'the continuous backup has no complete base, so its log restores nothing',
    impact: 'lasting', alert: 'KarstProblemPersists' },
  'backup-base-old': { meaning: "the continuous backup's newest base is older than `log-backup.max-base-age`, or lacks restored raw rows",
    impact: 'lasting', alert: 'KarstProblemPersists' },
  'tidb-ddl-owner-shared': { meaning: 'TiDB clusters of several keyspaces elect one DDL owner, so only one of them works',
    impact: 'lasting', alert: 'KarstProblemPersists' },
  'tidb-rules-unprefixed': { meaning: "a TiDB with a keyspace has set placement rules that lack the keyspace's prefix",
    impact: 'lasting', alert: 'KarstProblemPersists' },
  'too-few-nodes': { meaning: 'a warning only: there are no stores, or too few nodes to survive the loss of one',
    impact: 'lasting', alert: undefined, isProbed: true },
} as const satisfies Record<string, ProblemRow>

export type ProblemKind = keyof typeof rows
/** All kinds, in the order in which the dashboard lists them after the outages. */
export const problemKinds = Object.keys(rows) as readonly ProblemKind[]

export const isKnownKind = (kind: string): kind is ProblemKind => Object.hasOwn(rows, kind)

const unknownRow: ProblemRow = { meaning: 'a problem of a later release', impact: 'blocking', alert: undefined }

export const problemRowOf = (kind: string): ProblemRow => (isKnownKind(kind) ? rows[kind] : unknownRow)

/** A problem as it is received, perhaps from a later release. Programs decide on the fields. The text is for people. */
export interface Problem {
  readonly kind: string
  /** The id of a store or a region, the name or id of a PD member, or 0 for the cluster. */
  readonly subject: number | string
  readonly text: string
  readonly advice?: string | undefined
  /** The stores that it is about: the subject itself, or those of a region's affected replicas. */
  readonly storeIds?: readonly number[] | undefined
  /** The name of the PD member that it is about. A member and a store may have the same id. */
  readonly member?: string | undefined
}

export const hasImpact = ({ kind }: Problem, ...impacts: Impact[]): boolean =>
  impacts.includes(problemRowOf(kind).impact)

export const isAboutStores = ({ storeIds = [] }: Problem, stores: readonly number[]): boolean =>
  storeIds.some(id => stores.includes(id))

/** A problem as it is reported. A kind without a row does not compile. */
export interface KnownProblem<Subject extends Problem['subject'] = number> extends Problem {
  readonly kind: ProblemKind
  readonly subject: Subject
}

export const schedulingPaused: KnownProblem = {
  kind: 'scheduling-paused',
  subject: 0,
  text: 'all scheduling is paused, so lost replicas are not replaced. To resume it, run: karst ctl scheduler resume all',
}
