/** Every path of PD's HTTP API. docs/http-api.md is generated from this file. */
import type { Handler } from './call.js'
import * as cluster from './cluster.js'
import * as config from './config.js'
import { explainRegion } from './first-release.js'
import { mibOf } from './go-json.js'
import * as hotspots from './hotspots.js'
import * as members from './members.js'
import * as nodes from './nodes.js'
import * as operators from './operators.js'
import * as labels from './region-labels.js'
import * as regions from './regions.js'
import { resetTs } from './reset-ts.js'
import * as rules from './rules.js'
import * as schedulers from './schedulers.js'
import * as splits from './splits.js'
import * as stores from './stores.js'

export interface Route {
  readonly method: 'GET' | 'POST' | 'PATCH' | 'DELETE'
  /** The route's path, relative to /pd/api/v1/. `{name}` matches one segment. The first matching route is used. */
  readonly path: string
  readonly handler: Handler
  /** `admin` routes change something, and need loopback or an equivalent trust (`checkChange` in api.ts). */
  readonly role: 'anybody' | 'admin'
  /** The PD release whose JSON the route follows; `karst` if TiKV's PD has no such path. */
  readonly follows: 'v8.5' | 'karst'
  /** Served by the member that receives it, even without a leader. */
  readonly isLocal?: true
  readonly doc: string
}

const routeOf =
  (method: Route['method'], role: Route['role']) =>
  (path: string, handler: Handler, doc: string, more: Partial<Route> = {}): Route => ({
    method,
    path,
    handler,
    role,
    follows: 'v8.5',
    doc,
    ...more,
  })
const [get, post, del] = [routeOf('GET', 'anybody'), routeOf('POST', 'admin'), routeOf('DELETE', 'admin')]
const patch = routeOf('PATCH', 'admin')
const own = { follows: 'karst' } as const
const local = { isLocal: true } as const

export const routes: Readonly<Record<string, readonly Route[]>> = {
  'Cluster and members': [
    get('ping', cluster.ping, 'Checks that this member responds.', local),
    get('version', cluster.version, 'The karst version of this member.', local),
    get('status', cluster.memberStatus, 'Version, start time, Raft state and timestamp state of this member.', local),
    get('cluster', cluster.meta, 'The cluster id, `max-replicas`, and the region and store counts.'),
    get('cluster/status', cluster.status, 'Whether the first region is fully replicated.'),
    get('members', members.list, 'The members and the leader, as known to this member.', local),
    post(
      'members/name/{name}',
      members.setProperties,
      'Sets `{"leader-priority"}`. The available member with the highest one leads.',
    ),
    del('members/name/{name}', members.remove, 'Permanently removes a member, unless PD would lose quorum.'),
    del('members/id/{id}', members.remove, 'Removes a member by id.'),
    get('health', members.health, 'Which members respond to the leader.'),
    get('leader', members.leader, 'The PD leader.'),
    post('leader/resign', members.resign, 'Transfers leadership to the most suitable other member.'),
    post(
      'leader/transfer/{name}',
      members.transfer,
      'Transfers leadership to the named member, and waits until it leads.',
    ),
    get(
      'min-resolved-ts',
      cluster.minResolvedTs,
      'The resolved timestamp; 0 if unknown. `?scope=` is `cluster` or store ids (`1,4`).',
    ),
    get(
      'min-resolved-ts/{id}',
      cluster.minResolvedTs,
      'The resolved timestamp for a store, which is the cluster-wide value.',
    ),
    get('gc/safepoint', cluster.safePoints, 'The GC safe point and the service safe points.'),
    del('gc/safepoint/{service}', cluster.removeSafePoint, 'Removes a service safe point.'),
  ],
  Nodes: [
    get('nodes', nodes.list, 'The [nodes](operations.md#nodes), with the sums of their stores.', own),
    get('node/{name}', nodes.one, 'One node by name, id or `host` label, and whether it is safe to stop.', own),
    del(
      'node/{name}',
      nodes.remove,
      'Drains all its stores. Fails if they cannot be drained, unless `?force=true`.',
      own,
    ),
    post(
      'node/{name}/maintenance',
      nodes.beginMaintenance,
      'Evicts its leaders. Fails if it is not safe to stop, unless `?force=true`.',
      own,
    ),
    del('node/{name}/maintenance', nodes.endMaintenance, 'Lets the node lead regions again.', own),
  ],
  Stores: [
    get('stores', stores.list, 'All stores except tombstones. `?state=` selects 0 (up), 1 (offline) or 2 (tombstone).'),
    get('stores/check', stores.check, 'Stores by `?state=`: up, disconnected, down, offline or tombstone.'),
    get(
      'stores/progress',
      stores.progress,
      'Progress of filling or draining stores, by `?id=` or `?action=` (preparing, removing).',
    ),
    get('stores/limit', stores.limits, 'The limit of each store: regions added or removed per minute.'),
    post(
      'stores/limit',
      stores.setLimits,
      'Sets `{"rate"}` for all current and future stores, or for those with `"labels": {…}`.',
    ),
    get('store/{id}', stores.one, 'One store.'),
    del(
      'store/{id}',
      stores.remove,
      'Drains the store, then tombstones it. Fails if it cannot be drained, unless `?force=true`.',
    ),
    post(
      'store/{id}/state',
      stores.setState,
      '`?state=Up` returns an offline store to service; `Offline` acts like DELETE.',
    ),
    post('store/{id}/label', stores.setLabels, 'Sets labels: `{"zone": "a"}`. `?force=true` removes all other labels.'),
    del('store/{id}/label', stores.removeLabel, 'Removes the label named in the body: `"zone"`.'),
    post(
      'store/{id}/weight',
      stores.setWeights,
      'Sets the balancing weights `{"leader", "region"}`, each from 0.01 to 100.',
    ),
    post('store/{id}/limit', stores.setLimit, 'Sets `{"rate"}`, in regions per minute, for both adding and removing.'),
    get('labels', stores.labels, 'All labels in use.'),
    get('labels/stores', stores.withLabel, 'Stores with a label that contains `?name=` and `?value=`.'),
  ],
  Regions: [
    get('region/id/{id}', regions.byId, 'One region.'),
    get('region/key/{key}', regions.byKey, 'The region that contains a key.'),
    get('region/explain/{id}', explainRegion, 'A region, its operator, and why it has or lacks one.', own),
    get(
      'regions',
      regions.all,
      'All regions, in key order. `?key=` (hex) and `?limit=` select a page; `count` stays the total.',
    ),
    get('regions/count', regions.count, 'The number of regions.'),
    get('regions/key', regions.scan, 'A page of regions: `?key=&end_key=&limit=` (default 16; -1 for all).'),
    get(
      'regions/store/{id}',
      regions.ofStore,
      'Regions on a store. `?type=` is all, leader, follower, learner or pending.',
    ),
    get('regions/sibling/{id}', regions.siblings, 'The neighbours of a region.'),
    get(
      'regions/size',
      regions.top(region => region.approximateBytes),
      'The largest regions: `?limit=` (default 16, at most 1024).',
    ),
    get(
      'regions/keys',
      regions.top(region => region.approximateKeys),
      'Top regions by key count.',
    ),
    get(
      'regions/writeflow',
      regions.top((region, { flows }) => flows.ofRegion(region)?.writtenBytes),
      'Top regions by bytes written.',
    ),
    get(
      'regions/readflow',
      regions.top((region, { flows }) => flows.ofRegion(region)?.readBytes),
      'Top regions by bytes read.',
    ),
    get(
      'regions/writequery',
      regions.top((region, { flows }) => flows.ofRegion(region)?.writes),
      'Top regions by writes.',
    ),
    get(
      'regions/readquery',
      regions.top((region, { flows }) => flows.ofRegion(region)?.reads),
      'Top regions by reads.',
    ),
    get(
      'regions/confver',
      regions.top(region => region.confVer),
      'Top regions by membership changes.',
    ),
    get(
      'regions/version',
      regions.top(region => region.version),
      'Top regions by splits and merges.',
    ),
    get(
      'regions/check/hist-size',
      regions.histogram(region => mibOf(region.approximateBytes), 10),
      'Size histogram, `?bound=` MiB wide.',
    ),
    get(
      'regions/check/hist-keys',
      regions.histogram(region => region.approximateKeys, 10_000),
      'Key histogram, `?bound=` keys wide.',
    ),
    get(
      'regions/check/{kind}',
      regions.check,
      'Regions in one state: miss-peer, extra-peer, pending-peer, down-peer, learner-peer, offline-peer, empty-region, ' +
        'oversized-region or undersized-region.',
    ),
    get('regions/range-holes', regions.holes, 'The first 1024 key ranges for which PD knows no region.'),
    get(
      'regions/replicated',
      regions.replicated,
      'Placement state of `?startKey=&endKey=` (hex): REPLICATED, INPROGRESS or PENDING.',
    ),
    post(
      'regions/split',
      splits.split,
      'Splits at `{"split_keys": [hex]}` and returns the regions that start at those keys.',
    ),
    post(
      'regions/scatter',
      splits.scatter,
      'Scatters `{"regions_id": […]}` or `{"start_key", "end_key"}` (hex), within `"group"`.',
    ),
    get('stats/region', regions.stats, 'Region statistics for `?start_key=&end_key=`, in total and by store.'),
  ],
  Load: [
    get('hotspot/regions/read', hotspots.regions('read'), 'Hot read regions, by store. `?store_id=` selects a store.'),
    get('hotspot/regions/write', hotspots.regions('write'), 'Hot write regions, by store.'),
    get('hotspot/stores', hotspots.stores, 'Bytes and requests per second for each store.'),
    get('trend', hotspots.trend, 'Store load and the last 4096 moves between stores, since `?from=` (Unix seconds).'),
  ],
  'Operators and schedulers': [
    get('operators', operators.list, 'Running operators. `?kind=` is admin, leader, region or waiting.'),
    post(
      'operators',
      operators.add,
      'Adds `{"name", "region_id", …}`: transfer-leader, transfer-region, transfer-peer, add-peer, ' +
        'add-learner, remove-peer, merge-region, split-region, scatter-region.',
    ),
    del('operators', operators.cancelAll, 'Cancels all operators. A step that a store has started still completes.'),
    get('operators/records', operators.records, 'Finished operators, since `?from=` (Unix seconds).'),
    get('operators/{id}', operators.ofRegion, 'The current or most recent operator of a region.'),
    del('operators/{id}', operators.cancel, 'Cancels the operator of a region.'),
    get('schedulers', schedulers.list, 'Scheduler names. `?status=paused` selects the paused ones.'),
    post(
      'schedulers',
      schedulers.add,
      'Adds `{"name"}`. Some need `"store_id"`, or `"range_name", "start_key", "end_key"`.',
    ),
    post('schedulers/{name}', schedulers.pause, 'Pauses a scheduler, or `all`, for `{"delay"}` seconds; 0 resumes it.'),
    del('schedulers/{name}', schedulers.remove, 'Removes a scheduler.'),
    get('schedulers/diagnostic/{name}', schedulers.diagnostic, 'The latest decision of a scheduler.'),
    get('scheduler-config/{name}/list', schedulers.config, 'The stores or key range of a scheduler.'),
    post('scheduler-config/{name}/config', schedulers.addStore, 'Adds `{"store_id"}` to evict-leader or grant-leader.'),
    del('scheduler-config/{name}/delete/{id}', schedulers.remove, 'Removes a store from a scheduler.'),
    get(
      'explain/{subject}/{name}',
      schedulers.explain,
      '`karst ctl explain` for a region, store, node or scheduler.',
      own,
    ),
  ],
  Configuration: [
    get('config', config.all, 'The effective cluster settings.'),
    post('config', config.set, 'Changes settings: `{"max-replicas": 5}`. See [Settings](#settings).'),
    get('config/default', config.defaults, 'The default settings.', local),
    get('config/schedule', config.schedule, 'The `schedule` section.'),
    post('config/schedule', config.set, 'Same as `POST config`.'),
    get('config/replicate', config.replication, 'The `replication` section.'),
    post('config/replicate', config.set, 'Same as `POST config`.'),
    get('config/cluster-version', config.clusterVersion, 'The lowest version among the stores.'),
    get('config/replication-mode', config.replicationMode, 'Always `majority`.'),
  ],
  'Placement rules': [
    get('config/rules', rules.all, 'All rules.'),
    post('config/rules', rules.setMany, 'Sets a list of rules.'),
    post('config/rules/batch', rules.batch, 'Atomically applies a list of rules, each with `"action"` add or del.'),
    get('config/rules/group/{group}', rules.ofGroup, 'The rules of a group.'),
    get('config/rules/region/{id}', rules.ofRegion, 'The rules that apply to a region.'),
    get('config/rules/key/{key}', rules.ofKey, 'The rules that apply to a key (hex).'),
    post('config/rule', rules.set, 'Sets one rule.'),
    get('config/rule/{group}/{id}', rules.one, 'One rule.'),
    del('config/rule/{group}/{id}', rules.remove, 'Removes one rule.'),
    get('config/rule_groups', rules.groups, 'All groups.'),
    post('config/rule_group', rules.setGroup, 'Sets a group: `{"id", "index", "override"}`.'),
    get('config/rule_group/{group}', rules.group, 'One group.'),
    del(
      'config/rule_group/{group}',
      rules.resetGroup,
      'Resets the index and override of a group, and keeps its rules.',
    ),
    get('config/placement-rule', rules.bundles, 'All bundles: groups with their rules.'),
    post('config/placement-rule', rules.setBundles, 'Replaces all bundles; with `?partial=true` only those given.'),
    get('config/placement-rule/{group}', rules.bundle, 'One bundle.'),
    post('config/placement-rule/{group}', rules.setBundle, 'Replaces one bundle.'),
    del('config/placement-rule/{group}', rules.removeBundle, 'Removes one bundle.'),
  ],
  'Region labels': [
    get('config/region-label/rules', labels.all, 'All region label rules.'),
    get(
      'config/region-label/rules/ids',
      labels.byIds,
      'The rules whose ids the body lists. Needs the same trust as a change.',
    ),
    patch('config/region-label/rules', labels.patch, 'Applies `{"sets": [rules], "deletes": [ids]}`.'),
    post(
      'config/region-label/rule',
      labels.set,
      'Sets `{"id", "index", "labels": [{"key", "value", "ttl"}], "rule_type": "key-range", ' +
        '"data": [{"start_key", "end_key"}]}`. `merge_option=deny` stops automatic merges; `schedule=deny` also stops balancing.',
    ),
    get('config/region-label/rule/{id}', labels.one, 'One rule.'),
    del('config/region-label/rule/{id}', labels.remove, 'Removes one rule.'),
    get('region/id/{id}/labels', labels.ofRegion, 'The labels of the rules that contain a region.'),
  ],
  Admin: [
    post(
      'admin/log',
      config.setLogLevel,
      'Sets the log level of this member (`"debug"`) until it restarts or reloads.',
      local,
    ),
    post(
      'admin/reset-ts',
      resetTs,
      'Moves timestamps past `{"tso": "…"}`, by at most 24 h. With `"force-use-larger": true`, a ' +
        'smaller one is no error.',
    ),
    del(
      'admin/cache/region/{id}',
      regions.forget,
      'Drops a region from the cache of PD until its store reports it again.',
    ),
  ],
}

/** Path prefixes that TiKV's PD has and karst lacks, with the reason. They return 404, which TiDB treats as "nothing to do". */
export const absent: Readonly<Record<string, string>> = {
  'stores/remove-tombstone': 'tombstones are kept so that a removed store cannot rejoin; `stores` omits them',
  'admin/unsafe': 'use `karst ctl unsafe-recover`, which needs the cluster secret',
  'admin/base-alloc-id': 'ids cannot be set manually; `karst ctl recover-pd` recovers them from the stores',
  checker: 'set `merge-schedule-limit` or `replica-schedule-limit` to 0, or `halt-scheduling` to true',
  'config/label-property': 'use placement rules, or evict-leader-scheduler',
  'hotspot/regions/history': 'use the heat map of the dashboard for load history',
  'hotspot/buckets': 'regions have no buckets',
  'regions/cpu': 'CPU time is not measured per region; see `regions/readquery`',
}
