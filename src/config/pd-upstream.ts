import { formatBytes, parseDurationMs } from './units.js'
import {
  plainNumber,
  kmsCredentials,
  logAliases,
  logTranslations,
  redactionTranslation,
  unless,
  zeroMeans,
  type FixedSetting,
  type Safeguard,
  type Translation,
  type Upstream,
} from './upstream.js'

/** The key's upper bound in MiB. A bare number above this can only mean bytes. */
const mergeMibMax = 65_536

function mergeSize(raw: unknown): Translation | undefined {
  const size = plainNumber(raw)
  if (size === undefined || !Number.isSafeInteger(size) || size < 0) return undefined
  if (size <= mergeMibMax) return { raw: `${size}MiB` }
  return {
    raw,
    warning: `${size} is read as bytes, but a number up to ${mergeMibMax} means MiB, as in PD. Write "${formatBytes(size)}"`,
  }
}

const noDashboardTls: FixedSetting = {
  accepted: [''],
  advice: "karst's dashboard does not connect to TiDB. Remove this key",
}

const hourMs = 3_600_000

const keepsReplicas = unless(
  true,
  'PD would remove such replicas all the same. To stop that, run karst ctl scheduler pause all. Remove this key',
)

/** More than PD's default of one hour. A number counts hours or revisions, and 0 keeps everything. */
const etcdHistory: Safeguard = {
  isRequested: raw => {
    const count = plainNumber(raw)
    const ms = count === undefined ? parseDurationMs(raw) : count * hourMs
    return ms !== undefined && (ms === 0 || ms > hourMs)
  },
  advice: "PD limits its etcd store's history by size, and cannot keep it for a given time. Remove this key",
}

export const pdUpstream: Upstream = {
  name: 'PD',
  unused: {
    '': `auto-compaction-mode auto-compaction-retention auto-compaction-retention-v2 cluster-version enable-grpc-gateway enable-local-tso
      enable-prevote initial-cluster-token max-concurrent-tso-proxy-streamings max-request-bytes quota-backend-bytes
      tso-proxy-recv-from-client-timeout tso-update-physical-interval`,
    log: 'development disable-caller disable-error-verbose disable-stacktrace disable-timestamp error-output-path',
    metric: 'address interval job',
    labels: '*',
    'label-property': '*',
    'pd-server': `block-safe-point-v1 dashboard-address enable-gogc-tuner flow-round-by-digit gc-tuner-threshold key-type max-gap-reset-ts
      metric-storage min-resolved-ts-persistence-interval runtime-services server-memory-limit server-memory-limit-gc-trigger
      trace-region-flow use-region-storage`,
    schedule: `affinity-schedule-limit enable-cross-table-merge enable-debug-metrics enable-diagnostic enable-heartbeat-breakdown-metrics
      enable-heartbeat-concurrent-runner enable-joint-consensus enable-location-replacement enable-make-up-replica enable-one-way-merge
      enable-remove-down-replica enable-remove-extra-replica enable-replace-offline-replica enable-tikv-split-region enable-witness
      hot-region-cache-hits-threshold hot-region-schedule-limit hot-regions-reserved-days hot-regions-write-interval
      leader-schedule-policy max-affinity-merge-region-size max-movable-hot-peer-size max-store-preparing-time
      patrol-region-worker-count region-score-formula-version scheduler-max-waiting-operator
      slow-store-evicting-affected-store-ratio-threshold split-scatter-schedule-limit store-balance-rate store-limit-mode
      store-limit-version switch-witness-interval witness-schedule-limit`,
    'schedule.schedulers': '*',
    'schedule.store-limit': '*',
    'schedule.default-store-limit': 'add-peer remove-peer',
    replication: 'enable-placement-rules enable-placement-rules-cache',
    'replication-mode.dr-auto-sync': `dr dr-replicas label-key pause-region-split primary primary-replicas wait-recover-timeout
      wait-store-timeout`,
    dashboard:
      'disable-custom-prom-addr enable-experimental enable-telemetry internal-proxy public-path-prefix temp-dir',
    keyspace: 'check-region-split-interval pre-alloc wait-region-split wait-region-split-timeout',
    'micro-service': 'enable-resource-manager-fallback enable-scheduling-fallback enable-tso-dynamic-switching',
    controller: 'degraded-mode-wait-duration enable-controller-trace-log ltb-max-wait-duration ltb-token-rpc-max-delay',
    'controller.request-unit':
      'read-base-cost read-cost-per-byte read-cpu-ms-cost read-per-batch-base-cost write-base-cost ' +
      'write-cost-per-byte write-per-batch-base-cost',
  },
  fixed: {
    ...kmsCredentials,
    'dashboard.tidb-cacert-path': noDashboardTls,
    'dashboard.tidb-cert-path': noDashboardTls,
    'dashboard.tidb-key-path': noDashboardTls,
    'force-new-cluster': { accepted: [false], advice: 'to rebuild a lost PD, use karst ctl recover-pd' },
    'initial-cluster-state': { accepted: ['new', ''], advice: 'to add a member to a running group, set join instead' },
    'replication-mode.replication-mode': {
      accepted: ['majority'],
      advice: 'karst commits a write on a majority of replicas only',
    },
    'schedule.halt-scheduling': { accepted: [false], advice: 'to halt scheduling, run: karst ctl scheduler pause all' },
  },
  safeguards: {
    'auto-compaction-retention': etcdHistory,
    'auto-compaction-retention-v2': etcdHistory,
    'pd-server.block-safe-point-v1': unless(
      false,
      'clients could still move the GC safe point. Set gc.life-time, which limits them all, and remove this key',
    ),
    'pd-server.max-gap-reset-ts': {
      // To PD, 0 means its default of 24h.
      isRequested: raw => (parseDurationMs(raw) || Infinity) < 24 * hourMs,
      advice: 'a reset can always move timestamps by up to 24h. Remove this key',
    },
    'schedule.enable-remove-down-replica': keepsReplicas,
    'schedule.enable-remove-extra-replica': keepsReplicas,
    'schedule.enable-replace-offline-replica': keepsReplicas,
  },
  aliases: logAliases,
  flags: {
    L: 'log.level',
    'metrics-addr': 'metric.address',
    'force-new-cluster': 'force-new-cluster',
    cacert: 'security.cacert-path',
    cert: 'security.cert-path',
    key: 'security.key-path',
  },
  translations: {
    ...logTranslations,
    ...redactionTranslation,
    name: raw => (raw === '' ? 'default' : undefined),
    // In TiKV's PD, `lease` is the number of seconds until a dead leader is replaced. In karst it bounds local reads, and a value that
    // large is unsafe.
    lease: raw => (Number.isInteger(plainNumber(raw)) && plainNumber(raw)! >= 0 ? 'unused' : undefined),
    'schedule.max-merge-region-size': mergeSize,
    'schedule.max-pending-peer-count': zeroMeans(10_000),
    'schedule.tolerant-size-ratio': raw => {
      const ratio = plainNumber(raw)
      return ratio === undefined ? undefined : ratio === 0 ? 'default' : { raw: Math.ceil(ratio) }
    },
  },
}
