/** The configuration keys of `karst pd`, and the rules between them. */
import { join } from 'node:path'
import { defaultPdConfig, parseInitialCluster, type PdConfig, type PdMember } from '../pd/config.js'
import { confirmByChoices } from '../pd/core/leader-proof.js'
import { saveIntervalMsMax } from '../pd/core/tso.js'
import type { ListenerLimits } from '../transport/incoming/admission.js'
import type { ServerBudgets } from '../transport/limits.js'
import { isAddress, isAnyHost, withoutScheme } from '../runtime/network/advertise.js'
import { reachableRule } from './advertised-addresses.js'
import { hostListRule, logFields, securityFields, sizes } from './common-fields.js'
import { budgetSettings, connectionFields, connectionSettings } from './connection-fields.js'
import type { Field, Rule, Schema, Values } from './fields.js'
import type { ConfigValues } from './load.js'
import { pdUpstream } from './pd-upstream.js'
import { encryptionRules, encryptionSettings, type EncryptionSettings } from './encryption-fields.js'
import { tlsRules } from './security-fields.js'
import { scheduleFields, scheduleSettings } from './schedule-schema.js'

const second = 1_000
const minute = 60 * second
const initial = defaultPdConfig

const memberFields: readonly Field[] = [
  { key: 'name', kind: 'text', default: 'pd', flag: 'name', doc: 'Name of this member, as listed in initial-cluster.' },
  {
    key: 'client-urls',
    kind: 'urls',
    default: ['http://127.0.0.1:2379'],
    flag: 'client-urls',
    doc: "URLs to listen on for stores and clients: karst's protocol, TiKV's gRPC and PD's HTTP API. Port 0 picks a free port.",
  },
  {
    key: 'advertise-client-urls',
    kind: 'urls',
    default: [],
    flag: 'advertise-client-urls',
    doc: 'Client URLs to advertise to others. Empty: client-urls.',
  },
  {
    key: 'peer-urls',
    kind: 'urls',
    default: ['http://127.0.0.1:2380'],
    flag: 'peer-urls',
    doc: 'URLs to listen on for other PD members. Not used for that while PD has a single member.',
  },
  {
    key: 'advertise-peer-urls',
    kind: 'urls',
    default: [],
    flag: 'advertise-peer-urls',
    doc: "Peer URLs to advertise to other PD members. Empty: this member's URLs in initial-cluster, or else peer-urls.",
  },
  {
    key: 'status-addr',
    kind: 'address',
    default: '',
    flag: 'status-addr',
    doc:
      "HTTP address for the dashboard, /status, /ready, /metrics and /pd/api/v1. Empty: the peer URL's address for a single member; in " +
      "a group, the first client URL's host with the peer port plus 1000 (3380 by default).",
  },
  {
    key: 'security.status-token-file',
    kind: 'text',
    default: '',
    flag: 'status-token-file',
    doc: 'File with a random token that gives other machines access to the dashboard (Authorization: Bearer). Empty: loopback only.',
  },
  {
    key: 'security.tidb-hosts',
    kind: 'list',
    default: [],
    flag: 'tidb-hosts',
    doc:
      'IP addresses and networks, such as 10.0.0.0/24, from which TiDB may change placement rules, region labels, operators and ' +
      'schedulers over HTTP, and from which BR may back up and restore. They cannot change stores or PD members. Set it on every ' +
      'member. Empty: loopback only.',
  },
  {
    key: 'grpc-addr',
    kind: 'address',
    default: '',
    flag: 'grpc-addr',
    doc:
      "Address of an extra gRPC server, which directs TiKV clients to the stores' server.grpc-addr. " +
      'Port 0 picks a free port. Empty: disabled.',
  },
  {
    key: 'initial-cluster',
    kind: 'text',
    default: '',
    flag: 'initial-cluster',
    doc: 'All members of a new group, such as pd-1=http://10.0.0.1:2380,pd-2=http://10.0.0.2:2380. Empty: a single member.',
  },
  {
    key: 'join',
    kind: 'urls',
    default: [],
    flag: 'join',
    doc: 'Client URLs of a running PD group to join, instead of initial-cluster. The new member catches up and then becomes a voter.',
  },
  {
    key: 'data-dir',
    kind: 'text',
    default: './karst-data/pd',
    flag: 'data-dir',
    doc: 'Data directory. Each member needs its own.',
  },
]

const stateFields: readonly Field[] = [
  {
    key: 'tick-interval',
    kind: 'duration',
    default: initial.tickMs,
    min: 10,
    max: 10 * second,
    doc: "Length of PD's Raft tick.",
  },
  {
    key: 'election-interval',
    kind: 'duration',
    default: initial.electionTicks * initial.tickMs,
    min: 50,
    max: 10 * minute,
    doc: 'Election timeout. A member starts an election after one to two times this long without a message from the leader.',
  },
  {
    key: 'lease',
    kind: 'duration',
    default: initial.leaseMs,
    min: 10,
    max: minute,
    doc:
      'Leader lease: how long the leader serves without a quorum round, as far as leadership.confirm-by allows. A number without a unit ' +
      "is PD's key of the same name, and is not used.",
  },
  {
    key: 'leadership.confirm-by',
    kind: 'choice',
    choices: confirmByChoices,
    default: initial.confirmBy,
    doc:
      'How the leader confirms that it still leads before it serves timestamps and linearizable reads. quorum costs a round trip to a ' +
      "majority of the members. lease does not, but can lose updates if the leader's machine is paused and its clock stands still. " +
      'auto is quorum.',
  },
  {
    key: 'tso-save-interval',
    kind: 'duration',
    default: initial.saveIntervalMs,
    min: 100,
    max: saveIntervalMsMax,
    doc: 'How far the persisted upper bound of timestamps runs ahead of the clock.',
  },
  {
    key: 'log-backup.max-base-age',
    kind: 'duration',
    default: initial.baseAgeMsMax,
    min: 0,
    max: 365 * 24 * 60 * minute,
    doc: 'A continuous backup whose newest base is older than this is reported as a problem. 0 disables the check.',
  },
  {
    key: 'gc.life-time',
    kind: 'duration',
    default: initial.gcLifeTimeMs,
    min: 0,
    max: 365 * 24 * 60 * minute,
    doc:
      'Minimum time for which old versions of transactional keys stay readable. If you set it, it also limits external ' +
      "collectors such as TiDB's. 0 disables PD's automatic GC, and leaves GC to them.",
  },
  {
    key: 'resource-control.enforce',
    kind: 'choice',
    choices: ['auto', 'on', 'off'],
    default: initial.resourceControl,
    doc: "Whether the rate limits, priorities and background tasks of TiDB's resource groups take effect. auto is on.",
  },
  {
    key: 'schedule.max-store-down-time',
    kind: 'duration',
    default: initial.maxStoreDownMs,
    min: second,
    max: 7 * 24 * 60 * minute,
    doc: "Time without a heartbeat after which PD rebuilds a store's replicas on other stores.",
  },
  {
    key: 'schedule.replica-schedule-limit',
    kind: 'integer',
    default: initial.replicaScheduleLimit,
    min: 0,
    max: 10_000,
    doc: 'Maximum concurrent replica repairs. 0 disables repairs.',
  },
  {
    key: 'schedule.enable-region-merge',
    kind: 'boolean',
    default: initial.enableRegionMerge,
    doc: 'Allow region merges, both automatic and manual.',
  },
  {
    key: 'schedule.merge-schedule-limit',
    kind: 'integer',
    default: initial.mergeScheduleLimit,
    min: 0,
    max: 10_000,
    doc: 'Maximum concurrent automatic merges. 0 allows only manual merges.',
  },
  {
    key: 'schedule.max-merge-region-size',
    kind: 'size',
    default: initial.maxMergeRegionBytes,
    min: 0,
    max: 64 * sizes.gib,
    doc:
      "PD merges a region of at most this size into an adjacent one. Keep it far below the stores' coprocessor.region-split-size. " +
      'A number up to 65536 without a unit is MiB, as in PD.',
  },
  {
    key: 'schedule.max-merge-region-keys',
    kind: 'integer',
    default: initial.maxMergeRegionKeys,
    min: 0,
    max: 1e12,
    doc: 'PD merges a region only if it also has at most this many keys.',
  },
  {
    key: 'schedule.split-merge-interval',
    kind: 'duration',
    default: initial.splitMergeIntervalMs,
    min: 0,
    max: 365 * 24 * 60 * minute,
    doc: 'How long PD does not merge a region after it was split, or any region after a PD leader change.',
  },
  {
    key: 'schedule.max-pending-peer-count',
    kind: 'integer',
    default: initial.maxPendingPeers,
    min: 1,
    max: 10_000,
    doc:
      "Maximum replicas being created on one store at a time. Replicas beyond the store's snapshot concurrency wait in its queue. " +
      'Twice as many repairs may wait for snapshots from one store.',
  },
  {
    key: 'schedule.low-space-ratio',
    kind: 'ratio',
    default: initial.lowSpaceRatio,
    min: 0.01,
    max: 1,
    doc: 'Disk usage above which a store gets no new replicas, unless it has few regions and at least 8 GiB free.',
  },
  ...scheduleFields,
  {
    key: 'schedule.learner-timeout',
    kind: 'duration',
    default: initial.learnerTimeoutMs,
    min: second,
    max: 24 * 60 * minute,
    doc: 'PD removes a new replica that makes no progress for this long, and tries another store.',
  },
  {
    key: 'schedule.patrol-region-interval',
    kind: 'duration',
    default: initial.patrolMs,
    min: 10,
    max: minute,
    doc: 'How often PD checks for down stores and stale operators.',
  },
  {
    key: 'replication.max-replicas',
    kind: 'integer',
    default: initial.maxReplicas,
    min: 1,
    max: 15,
    doc: 'Replicas per region. Use an odd number: 3 tolerates the loss of one store, 5 the loss of two.',
  },
  {
    key: 'replication.location-labels',
    kind: 'list',
    default: initial.locationLabels,
    doc: 'Store labels that describe the topology, most general first. PD places the replicas of a region on stores where they differ.',
  },
  {
    key: 'replication.isolation-level',
    kind: 'text',
    default: initial.isolationLevel,
    doc:
      'One of location-labels whose value no two replicas of a region may share, even if the region is then short of a replica. ' +
      'Empty: none.',
  },
  {
    key: 'replication.copysets',
    kind: 'choice',
    choices: ['auto', 'on', 'off'],
    default: initial.copysets,
    doc: "Whether PD keeps each region's voters within a small group of stores, if nodes have several. auto is on.",
  },
  {
    key: 'replication.copyset-width',
    kind: 'integer',
    default: initial.copysetWidth,
    min: 1,
    max: 1_024,
    doc: 'Stores of one node in a copyset. Wider copysets repair a store from more sources, and batch Raft messages less.',
  },
  {
    key: 'replication.strictly-match-label',
    kind: 'boolean',
    default: initial.strictlyMatchLabel,
    doc: 'Accept a store only if it has every label in location-labels and no other label.',
  },
]

export const spaceRatioMistake = (low: number, high: number): string | undefined =>
  low >= high
    ? undefined
    : `schedule.low-space-ratio (${low}) is below schedule.high-space-ratio (${high}). Both are shares ` +
      'of the disk in use, and space is low when more is used: raise the first or lower the second'

const rules: readonly Rule[] = [
  reachableRule('advertise-client-urls'),
  reachableRule('advertise-peer-urls'),
  reachableRule('initial-cluster', values => initialMembers(values).flatMap(member => member.peerUrls)),
  {
    keys: ['peer-urls', 'advertise-peer-urls', 'join'],
    isForNewData: true,
    check: values => {
      const any = values.list('peer-urls').find(url => isAnyHost(withoutScheme(url)))
      return any === undefined || values.list('join').length === 0 || values.list('advertise-peer-urls').length > 0
        ? undefined
        : `peer-urls ${any} is a wildcard address; set advertise-peer-urls to an address that the other members can reach`
    },
  },
  {
    keys: ['advertise-peer-urls', 'initial-cluster', 'name'],
    check: values => {
      const members = initialMembers(values)
      const advertised = values.list('advertise-peer-urls')
      const listed = members.find(member => member.name === values.text('name'))?.peerUrls.map(withoutScheme)
      const other =
        members.length > 1 ? advertised.find(url => listed?.includes(withoutScheme(url)) === false) : undefined
      return (
        other &&
        `advertise-peer-urls has ${other}, but initial-cluster lists this member at ${listed?.join(', ')}; make them equal`
      )
    },
  },
  {
    keys: ['schedule.low-space-ratio', 'schedule.high-space-ratio'],
    isForNewData: true,
    check: values =>
      spaceRatioMistake(values.number('schedule.low-space-ratio'), values.number('schedule.high-space-ratio')),
  },
  {
    keys: ['client-urls', 'advertise-client-urls'],
    check: values => {
      const any = values.list('client-urls').find(url => isAnyHost(withoutScheme(url)))
      return any === undefined || values.list('advertise-client-urls').length > 0
        ? undefined
        : `client-urls ${any} is a wildcard address; set advertise-client-urls to an address that others can reach`
    },
  },
  hostListRule('security.tidb-hosts'),
  hostListRule('security.admin-hosts'),
  {
    keys: ['client-urls'],
    check: values => (values.list('client-urls').length === 0 ? 'client-urls must not be empty' : undefined),
  },
  {
    keys: ['peer-urls'],
    check: values => (values.list('peer-urls').length === 0 ? 'peer-urls must not be empty' : undefined),
  },
  { keys: ['data-dir'], check: values => (values.text('data-dir') === '' ? 'data-dir must not be empty' : undefined) },
  {
    keys: ['name'],
    check: values =>
      /^[\w.-]+$/.test(values.text('name')) ? undefined : 'name must contain only letters, digits ' + 'and _ . -',
  },
  {
    keys: ['initial-cluster', 'join'],
    check: values =>
      values.text('initial-cluster') === '' || values.list('join').length === 0
        ? undefined
        : 'initial-cluster starts a new group and join enters an existing one: set only one of them',
  },
  {
    keys: ['initial-cluster', 'name'],
    check: values => initialClusterMistake(values.text('initial-cluster'), values.text('name')),
  },
  {
    keys: ['election-interval', 'tick-interval'],
    // The election timeout must not be shorter than the vote guard, which is counted in ticks.
    check: values =>
      values.number('election-interval') >= values.number('tick-interval') * initial.leaseTicks
        ? undefined
        : `election-interval must be at least ${initial.leaseTicks} tick-intervals`,
  },
  {
    keys: ['lease', 'tick-interval'],
    check: values =>
      (initial.leaseTicks - 1) * values.number('tick-interval') >= values.number('lease') * 1.1
        ? undefined
        : `lease must be 10 % shorter than ${initial.leaseTicks - 1} tick-intervals`,
  },
  {
    keys: ['tso-save-interval', 'tick-interval'],
    check: values =>
      values.number('tso-save-interval') >= 4 * values.number('tick-interval')
        ? undefined
        : 'tso-save-interval must be at least four tick-intervals',
  },
  {
    keys: ['replication.isolation-level', 'replication.location-labels'],
    check: values => {
      const level = values.text('replication.isolation-level')
      const labels = values.list('replication.location-labels')
      return level === '' || labels.includes(level)
        ? undefined
        : `replication.isolation-level must be one of location-labels (${labels.join(', ')}), or empty`
    },
  },
  {
    keys: ['schedule.max-store-down-time'],
    check: values =>
      values.number('schedule.max-store-down-time') >= initial.storeDisconnectMs
        ? undefined
        : `schedule.max-store-down-time must be at least ${initial.storeDisconnectMs / 1000}s`,
  },
]

function initialMembers(values: Values): readonly PdMember[] {
  const parsed = parseInitialCluster(values.text('initial-cluster'))
  return parsed.ok ? parsed.value : []
}

function initialClusterMistake(text: string, name: string): string | undefined {
  if (text === '') return undefined
  const parsed = parseInitialCluster(text)
  if (!parsed.ok) return parsed.error
  const bad = parsed.value.flatMap(member => member.peerUrls).find(url => !isAddress(withoutScheme(url)))
  if (bad !== undefined) return `initial-cluster: "${bad}" is not a URL http://host:port`
  const names = parsed.value.map(member => member.name)
  return names.includes(name)
    ? undefined
    : `initial-cluster names ${names.join(', ')}, but this member is called ${name}`
}

export const pdSchema: Schema = {
  program: 'karst pd',
  fields: [...memberFields, ...connectionFields(''), ...stateFields, ...securityFields, ...logFields],
  rules: [...rules, ...encryptionRules, ...tlsRules('sockets')],
  upstream: pdUpstream,
  identityFile: values => join(values.text('data-dir'), 'PD.json'),
}

export interface PdSettings {
  readonly name: string
  readonly clientUrls: readonly string[]
  readonly advertiseClientUrls: readonly string[]
  readonly peerUrls: readonly string[]
  /** The peer URLs that this member advertises: `peerUrls`, unless others are configured. */
  readonly advertisePeerUrls: readonly string[]
  readonly join: readonly string[]
  readonly statusAddress: string
  /** The address of the extra gRPC listener; '' for none. */
  readonly grpcAddress: string
  readonly initialCluster: string
  readonly dataDir: string
  /** The path of the cluster secret; '' for the default path. */
  readonly clusterSecretFile: string
  /** The file of the status token; '' for no token. */
  readonly statusTokenFile: string
  readonly tidbHosts: readonly string[]
  readonly adminHosts: readonly string[]
  readonly encryption: EncryptionSettings
  readonly connections: ListenerLimits
  readonly budgets: ServerBudgets
  readonly config: Partial<PdConfig>
}

export function pdSettings(values: ConfigValues): PdSettings {
  const tickMs = values.number('tick-interval')
  return {
    name: values.text('name'),
    clientUrls: values.list('client-urls'),
    advertiseClientUrls: values.list('advertise-client-urls'),
    peerUrls: values.list('peer-urls'),
    join: values.list('join'),
    statusAddress: values.text('status-addr'),
    advertisePeerUrls: values.list(values.list('advertise-peer-urls').length > 0 ? 'advertise-peer-urls' : 'peer-urls'),
    grpcAddress: values.text('grpc-addr'),
    initialCluster: values.text('initial-cluster'),
    dataDir: values.text('data-dir'),
    clusterSecretFile: values.text('security.cluster-secret-file'),
    statusTokenFile: values.text('security.status-token-file'),
    tidbHosts: values.list('security.tidb-hosts'),
    adminHosts: values.list('security.admin-hosts'),
    encryption: encryptionSettings(values),
    connections: connectionSettings(values, ''),
    budgets: budgetSettings(values, ''),
    config: {
      ...scheduleSettings(values),
      logLevel: values.text('log.level') as PdConfig['logLevel'],
      tickMs,
      electionTicks: Math.round(values.number('election-interval') / tickMs),
      leaseMs: values.number('lease'),
      confirmBy: values.text('leadership.confirm-by') as PdConfig['confirmBy'],
      saveIntervalMs: values.number('tso-save-interval'),
      maxStoreDownMs: values.number('schedule.max-store-down-time'),
      replicaScheduleLimit: values.number('schedule.replica-schedule-limit'),
      patrolMs: values.number('schedule.patrol-region-interval'),
      enableRegionMerge: values.boolean('schedule.enable-region-merge'),
      mergeScheduleLimit: values.number('schedule.merge-schedule-limit'),
      maxMergeRegionBytes: values.number('schedule.max-merge-region-size'),
      maxMergeRegionKeys: values.number('schedule.max-merge-region-keys'),
      splitMergeIntervalMs: values.number('schedule.split-merge-interval'),
      maxPendingPeers: values.number('schedule.max-pending-peer-count'),
      lowSpaceRatio: values.number('schedule.low-space-ratio'),
      learnerTimeoutMs: values.number('schedule.learner-timeout'),
      gcLifeTimeMs: values.number('gc.life-time'),
      isGcLifeTimeSet: values.isGiven('gc.life-time'),
      baseAgeMsMax: values.number('log-backup.max-base-age'),
      resourceControl: values.text('resource-control.enforce') as PdConfig['resourceControl'],
      copysets: values.text('replication.copysets') as PdConfig['copysets'],
      copysetWidth: values.number('replication.copyset-width'),
      maxReplicas: values.number('replication.max-replicas'),
      locationLabels: values.list('replication.location-labels'),
      isolationLevel: values.text('replication.isolation-level'),
      strictlyMatchLabel: values.boolean('replication.strictly-match-label'),
    },
  }
}
