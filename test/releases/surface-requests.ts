/** What surface.ts sends. REGION, STORE and NODENAME stand for ids. Add new commands and paths here; the text is part of the recorded lines. */

export const kvCommands: readonly string[] = [
  'put a 1',
  'put b 2 --ttl 1000',
  'put c 3 --if-absent',
  'put c 4 --if-absent',
  'get a',
  'get absent',
  'get a --explain',
  'get 61 --hex',
  'ttl b',
  'cas a 2 --expect 1',
  'cas a 3 --expect 1',
  'batch-put d 1 e 2',
  'batch-get a d absent',
  'scan',
  'scan --keys-only --limit 1',
  'del d',
  'batch-del d e',
  'del-range --prefix e',
  'txn put t 1',
  'txn get t',
  'watch t --state --limit 1',
  'put u 1 --mode txn',
  'get u --mode txn',
  'scan --mode txn',
  'del u --mode txn',
  'put v 1 --mode v1-raw',
  'get v --mode v1-raw',
]

/** Of `karst backup`. Each runs once. */
export const backupCommands = {
  create: ['create backups --hold 1h', 'create backups --incremental'],
  read: ['list backups', 'verify backups'],
  restore: ['restore backups'],
} as const

/** For a continuous backup. Each runs once. */
export const continuousRequests = {
  start: ['create log --continuous', 'status'],
  /** While the task runs. */
  ctl: ['feed'],
  stop: ['stop'],
  read: ['list log', 'verify log', 'prune log --keep 1d --dry-run'],
  restore: ['restore log --to latest'],
} as const

/** Those of `karst cluster` that contact no host. */
export const clusterCommands: readonly string[] = ['init 192.0.2.1', 'render rendered']

/** Of `karst ctl`. Runs once. */
export const splitCommand = 'region split --key m'

/** Each runs once. The paths are requested between `create` and `remove`. */
export const keyspaceRequests = {
  create: [
    'keyspace create shop',
    'keyspace adopt adopted 77',
    'keyspace',
    'keyspace list',
    'keyspace enable shop',
    'grant',
    'grant list',
  ],
  pd: ['', '/shop', '/id/1', '/shop/config'].map(path => `/pd/api/v2/keyspaces${path}`),
  remove: ['keyspace disable shop', 'keyspace remove shop --confirm shop'],
} as const

/** Each may be repeated. */
export const ctlCommands: readonly string[] = [
  'status',
  'store',
  'store STORE',
  'store progress',
  'region',
  'region list',
  'region --key a',
  'region --id REGION',
  'region show REGION',
  'member',
  'tso',
  'mvcc t',
  'lock',
  'slow',
  'gc',
  'placement show',
  'placement check',
  'scheduler show',
  'explain region REGION',
  'explain store STORE',
  'hot',
  'resolved',
  'operator show',
  'operator history',
  'region transfer-leader --region REGION --to-store STORE',
  'operator add transfer-leader --region REGION --store STORE',
  'store label STORE rack=1',
  'store limit STORE 20',
  'store up STORE',
  'scheduler pause balance-leader-scheduler',
  'scheduler resume balance-leader-scheduler',
  'region check REGION',
  'compact --store STORE --no-wait',
  'region --key t --mode txn',
  'gc reset',
  'config show store',
  'config show pd',
  'events',
  'encryption',
  'encryption rotate',
  'encryption stop',
]

const everyNode = ['/', '/status', '/ready', '/ready?verbose', '/live', '/config', '/metrics']

const pdApi = [
  'ping',
  'version',
  'status',
  'cluster',
  'cluster/status',
  'members',
  'members/name/pd-1',
  'members/id/1',
  'health',
  'leader',
  'leader/resign',
  'leader/transfer/pd-1',
  'min-resolved-ts',
  'min-resolved-ts/STORE',
  'gc/safepoint',
  'gc/safepoint/gc',
  'stores',
  'stores/check',
  'stores/progress',
  'stores/limit',
  'store/STORE',
  'store/STORE/state',
  'store/STORE/label',
  'store/STORE/weight',
  'store/STORE/limit',
  'labels',
  'labels/stores',
  'region/id/REGION',
  'region/key/72',
  'regions',
  'regions/count',
  'regions/key',
  'regions/store/STORE',
  'regions/sibling/REGION',
  'regions/size',
  'regions/keys',
  'regions/writeflow',
  'regions/readflow',
  'regions/writequery',
  'regions/readquery',
  'regions/confver',
  'regions/version',
  'regions/check/hist-size',
  'regions/check/hist-keys',
  'regions/check/empty-region',
  'regions/range-holes',
  'regions/replicated',
  'regions/split',
  'regions/scatter',
  'stats/region',
  'hotspot/regions/read',
  'hotspot/regions/write',
  'hotspot/stores',
  'trend',
  'operators',
  'operators/records',
  'operators/REGION',
  'schedulers',
  'schedulers/balance-leader-scheduler',
  'schedulers/diagnostic/balance-leader-scheduler',
  'scheduler-config/balance-leader-scheduler/list',
  'scheduler-config/balance-leader-scheduler/config',
  'scheduler-config/balance-leader-scheduler/delete/STORE',
  'explain/region/REGION',
  'config',
  'config/default',
  'config/schedule',
  'config/replicate',
  'config/cluster-version',
  'config/replication-mode',
  'config/rules',
  'config/rules/batch',
  'config/rules/group/pd',
  'config/rules/region/REGION',
  'config/rules/key/72',
  'config/rule',
  'config/rule/pd/default',
  'config/rule_groups',
  'config/rule_group',
  'config/rule_group/pd',
  'config/placement-rule',
  'config/placement-rule/pd',
  'admin/log',
  'admin/cache/region/REGION',
  'region/explain/REGION',
  'regions?limit=1',
  'config/region-label/rules',
  'config/region-label/rules/ids',
  'config/region-label/rule',
  'config/region-label/rule/surface',
  'region/id/REGION/labels',
  'admin/reset-ts',
]

export const regionLabelRule = {
  id: 'surface',
  index: 1,
  labels: [{ key: 'owner', value: 'test', ttl: '1h' }],
  rule_type: 'key-range',
  data: [{ start_key: '', end_key: '' }],
}

const dashboardApi = [
  'overview',
  'series?seconds=60',
  'heat?measure=writes&seconds=60',
  'regions',
  'explain?subject=region&name=REGION',
  'locate?kind=raw&key=a',
  'node?role=store&name=STORE',
  'member-sample',
  'events',
  'playground',
]

export const pdPaths: readonly string[] = [
  ...everyNode,
  '/dashboard',
  ...pdApi.map(path => `/pd/api/v1/${path}`),
  ...dashboardApi.map(path => `/dashboard/api/${path}`),
]
/** PD's client port has the same routes. These respond differently there. */
export const clientPortPaths: readonly string[] = ['version', 'status', 'members', 'stores', 'config'].map(
  path => `/pd/api/v1/${path}`,
)
export const storePaths: readonly string[] = [...everyNode, '/regions', '/region/REGION']

/** For a cluster with one `karst node`. Each runs once. */
export const nodeRequests = {
  ctl: [
    'node',
    'node list',
    'node show NODENAME',
    'explain node NODENAME',
    'node maintenance NODENAME --end',
    'member leader-priority pd-1 1',
  ],
  pd: ['nodes', 'node/NODENAME', 'node/NODENAME/maintenance'].map(path => `/pd/api/v1/${path}`),
  node: everyNode,
} as const
