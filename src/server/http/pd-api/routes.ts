/** Every path of PD's HTTP API. docs/HTTP.md is generated from this file. */
import type { Handler } from './call.js'
import * as cluster from './cluster.js'
import * as config from './config.js'
import { explainRegion } from './first-release.js'
import { mibOf } from './go-json.js'
import * as hotspots from './hotspots.js'
import * as members from './members.js'
import * as operators from './operators.js'
import * as regions from './regions.js'
import * as rules from './rules.js'
import * as schedulers from './schedulers.js'
import * as splits from './splits.js'
import * as stores from './stores.js'

export interface Route {
  readonly method: 'GET' | 'POST' | 'DELETE'
  /** Under /pd/api/v1/. `{name}` stands for one segment. The first route that matches answers. */
  readonly path: string
  readonly handler: Handler
  /** Until there are roles, whoever is on loopback is `admin`. */
  readonly role: 'anybody' | 'admin'
  /** The release of PD whose JSON it has; `karst`: PD has no such path. */
  readonly follows: 'v8.5' | 'karst'
  /** Answered by the member that is asked, also without a leader. */
  readonly isLocal?: true
  readonly doc: string
}

const routeOf = (method: Route['method'], role: Route['role']) =>
  (path: string, handler: Handler, doc: string, more: Partial<Route> = {}): Route =>
    ({ method, path, handler, role, follows: 'v8.5', doc, ...more })
const [get, post, del] = [routeOf('GET', 'anybody'), routeOf('POST', 'admin'), routeOf('DELETE', 'admin')]
const local = { isLocal: true } as const

export const routes: Readonly<Record<string, readonly Route[]>> = {
  'Cluster and members': [
    get('ping', cluster.ping, 'Does this member answer?', local),
    get('version', cluster.version, 'The version of karst on this member.', local),
    get('status', cluster.memberStatus, 'Version, start time, Raft state and timestamp state of this member.', local),
    get('cluster', cluster.meta, 'The id of the cluster, `max-replicas`, and the numbers of regions and stores.'),
    get('cluster/status', cluster.status, 'Has the first region got its replicas?'),
    get('members', members.list, 'The members and their leader, as this member knows them.', local),
    del('members/name/{name}', members.remove, 'Removes a member for good, unless that costs the majority.'),
    del('members/id/{id}', members.remove, 'The same by id.'),
    get('health', members.health, 'Which members answer the leader.'),
    get('leader', members.leader, 'The member that leads.'),
    post('leader/resign', members.resign, 'Hands leadership to another member.'),
    post('leader/transfer/{name}', members.transfer, 'Answers when that member leads.'),
    get('min-resolved-ts', cluster.minResolvedTs, 'Nothing commits at or below it any more; 0: not known. `?scope=cluster` or `1,4`.'),
    get('min-resolved-ts/{id}', cluster.minResolvedTs, 'The same for a store, which has the value of the cluster.'),
    get('gc/safepoint', cluster.safePoints, 'The safe point, and the services that hold it back.'),
    del('gc/safepoint/{service}', cluster.removeSafePoint, 'Ends the hold of a service.'),
  ],
  'Stores': [
    get('stores', stores.list, 'All but tombstones, or `?state=` 0 (up), 1 (offline), 2 (tombstone).'),
    get('stores/check', stores.check, '`?state=` up, disconnected, down, offline or tombstone.'),
    get('stores/progress', stores.progress, 'How far filling or emptying is: `?id=`, or `?action=` preparing or removing.'),
    get('stores/limit', stores.limits, 'Regions a minute that each store gets and gives away.'),
    post('stores/limit', stores.setLimits, '`{"rate"}` for all stores, later ones too, or for those with `"labels": {…}`.'),
    get('store/{id}', stores.one, 'One store.'),
    del('store/{id}', stores.remove, 'Empties and then buries it. Refused if that cannot be done, unless `?force=true`.'),
    post('store/{id}/state', stores.setState, '`?state=Up` takes an offline store back; `Offline` is as DELETE.'),
    post('store/{id}/label', stores.setLabels, '`{"zone": "a"}`; with `?force=true` its other labels go.'),
    del('store/{id}/label', stores.removeLabel, 'The body is the name: `"zone"`.'),
    post('store/{id}/weight', stores.setWeights, '`{"leader", "region"}`, each 0.01 to 100: its share in balance.'),
    post('store/{id}/limit', stores.setLimit, '`{"rate"}` in regions a minute, for both directions.'),
    get('labels', stores.labels, 'All labels in use.'),
    get('labels/stores', stores.withLabel, 'Stores with a label that contains `?name=` and `?value=`.'),
  ],
  'Regions': [
    get('region/id/{id}', regions.byId, 'One region.'),
    get('region/key/{key}', regions.byKey, 'The region of a key.'),
    get('region/explain/{id}', explainRegion, 'A region, its operator, and why it has or lacks one.', { follows: 'karst' }),
    get('regions', regions.all, 'All regions, in key order. `?key=` (hex) and `?limit=` select a page; `count` stays the total.'),
    get('regions/count', regions.count, 'How many there are.'),
    get('regions/key', regions.scan, 'A page: `?key=&end_key=&limit=` (16; -1: all).'),
    get('regions/store/{id}', regions.ofStore, 'Those on a store; `?type=` all, leader, follower, learner or pending.'),
    get('regions/sibling/{id}', regions.siblings, 'The neighbours of a region.'),
    get('regions/size', regions.top(region => region.approximateBytes), 'The largest; `?limit=` (16, at most 1024).'),
    get('regions/keys', regions.top(region => region.approximateKeys), 'The same by keys.'),
    get('regions/writeflow', regions.top((region, { flows }) => flows.ofRegion(region)?.writtenBytes), 'By bytes written.'),
    get('regions/readflow', regions.top((region, { flows }) => flows.ofRegion(region)?.readBytes), 'By bytes read.'),
    get('regions/writequery', regions.top((region, { flows }) => flows.ofRegion(region)?.writes), 'By writes.'),
    get('regions/readquery', regions.top((region, { flows }) => flows.ofRegion(region)?.reads), 'By reads.'),
    get('regions/confver', regions.top(region => region.confVer), 'By changes of members.'),
    get('regions/version', regions.top(region => region.version), 'By splits and merges.'),
    get('regions/check/hist-size', regions.histogram(region => mibOf(region.approximateBytes), 10), 'Counts in steps of `?bound=` MiB.'),
    get('regions/check/hist-keys', regions.histogram(region => region.approximateKeys, 10_000), 'Counts in steps of `?bound=` keys.'),
    get('regions/check/{kind}', regions.check,
      'miss-peer, extra-peer, pending-peer, down-peer, learner-peer, offline-peer, empty-region, oversized-region, undersized-region.'),
    get('regions/range-holes', regions.holes, 'Ranges for which PD knows no region; the first 1024.'),
    get('regions/replicated', regions.replicated, 'Do the rules hold in `?startKey=&endKey=` (hex)? REPLICATED, INPROGRESS or PENDING.'),
    post('regions/split', splits.split, '`{"split_keys": [hex]}`; tells the regions that begin there.'),
    post('regions/scatter', splits.scatter, '`{"regions_id": […]}` or `{"start_key", "end_key"}` (hex), and `"group"`.'),
    get('stats/region', regions.stats, 'Sums over `?start_key=&end_key=`, in all and by store.'),
  ],
  'Load': [
    get('hotspot/regions/read', hotspots.regions('read'), 'The regions that are read most, by store; `?store_id=`.'),
    get('hotspot/regions/write', hotspots.regions('write'), 'The same for writes.'),
    get('hotspot/stores', hotspots.stores, 'Bytes and requests a second that each store serves.'),
    get('trend', hotspots.trend, 'Stores with their load, and the last 4096 moves between them; `?from=` in Unix seconds.'),
  ],
  'Operators and schedulers': [
    get('operators', operators.list, 'Those under way; `?kind=` admin, leader, region or waiting.'),
    post('operators', operators.add, '`{"name", "region_id", …}`: transfer-leader, transfer-region, transfer-peer, add-peer, add-learner, '
      + 'remove-peer, merge-region, split-region, scatter-region.'),
    del('operators', operators.cancelAll, 'Withdraws all. A step that a store has begun still ends.'),
    get('operators/records', operators.records, 'Those that have ended; `?from=` in Unix seconds.'),
    get('operators/{id}', operators.ofRegion, 'The operator of a region, or its last.'),
    del('operators/{id}', operators.cancel, 'Withdraws it.'),
    get('schedulers', schedulers.list, 'Their names; `?status=paused`.'),
    post('schedulers', schedulers.add, '`{"name"}`, with `"store_id"` or `"range_name", "start_key", "end_key"` where it needs them.'),
    post('schedulers/{name}', schedulers.pause, 'Pauses it, or `all`, for `{"delay"}` seconds; 0 resumes.'),
    del('schedulers/{name}', schedulers.remove, 'Removes it.'),
    get('schedulers/diagnostic/{name}', schedulers.diagnostic, 'What it concluded last.'),
    get('scheduler-config/{name}/list', schedulers.config, 'Its stores, or its range.'),
    post('scheduler-config/{name}/config', schedulers.addStore, 'One more `{"store_id"}` for evict-leader or grant-leader.'),
    del('scheduler-config/{name}/delete/{id}', schedulers.remove, 'One store less.'),
    get('explain/{subject}/{name}', schedulers.explain, 'As `karst ctl explain`: of a region, store or scheduler.', { follows: 'karst' }),
  ],
  'Configuration': [
    get('config', config.all, 'The settings of the cluster that are in force.'),
    post('config', config.set, '`{"max-replicas": 5}`; see Settings.'),
    get('config/default', config.defaults, 'Their defaults.', local),
    get('config/schedule', config.schedule, 'One section.'),
    post('config/schedule', config.set, 'As POST config.'),
    get('config/replicate', config.replication, 'One section.'),
    post('config/replicate', config.set, 'As POST config.'),
    get('config/cluster-version', config.clusterVersion, 'The lowest version among the stores.'),
    get('config/replication-mode', config.replicationMode, 'Always `majority`.'),
  ],
  'Placement rules': [
    get('config/rules', rules.all, 'All rules.'),
    post('config/rules', rules.setMany, 'Sets a list of rules.'),
    post('config/rules/batch', rules.batch, 'A list of rules, each with `"action"` add or del; all or none.'),
    get('config/rules/group/{group}', rules.ofGroup, 'Those of a group.'),
    get('config/rules/region/{id}', rules.ofRegion, 'Those that hold for a region.'),
    get('config/rules/key/{key}', rules.ofKey, 'Those that hold for a key (hex).'),
    post('config/rule', rules.set, 'Sets one rule.'),
    get('config/rule/{group}/{id}', rules.one, 'One rule.'),
    del('config/rule/{group}/{id}', rules.remove, 'Removes it.'),
    get('config/rule_groups', rules.groups, 'All groups.'),
    post('config/rule_group', rules.setGroup, '`{"id", "index", "override"}`.'),
    get('config/rule_group/{group}', rules.group, 'One group.'),
    del('config/rule_group/{group}', rules.resetGroup, 'Resets index and override; its rules stay.'),
    get('config/placement-rule', rules.bundles, 'All bundles: groups with their rules.'),
    post('config/placement-rule', rules.setBundles, 'Replaces all bundles; with `?partial=true` only those given.'),
    get('config/placement-rule/{group}', rules.bundle, 'One bundle.'),
    post('config/placement-rule/{group}', rules.setBundle, 'Replaces it.'),
    del('config/placement-rule/{group}', rules.removeBundle, 'Removes it.'),
  ],
  'Admin': [
    post('admin/log', config.setLogLevel, 'The log level of this member until it restarts or reloads: `"debug"`.', local),
    del('admin/cache/region/{id}', regions.forget, 'The leader forgets a region; its store reports it again.'),
  ],
}

/** Beginnings of paths that PD has and karst has not, and why. They answer 404, which TiDB takes for "nothing to do". */
export const absent: Readonly<Record<string, string>> = {
  'stores/remove-tombstone': 'tombstones are kept so that a buried store cannot return; `stores` leaves them out',
  'admin/unsafe': 'use `karst ctl unsafe-recover`, which needs the cluster secret',
  'admin/reset-ts': 'timestamps are never set by hand; `karst ctl recover-pd` finds them in the stores',
  'admin/base-alloc-id': 'ids are never set by hand; `karst ctl recover-pd` finds them in the stores',
  'checker': 'set `merge-schedule-limit` or `replica-schedule-limit` to 0, or `halt-scheduling` to true',
  'config/region-label': 'regions have no labels',
  'config/label-property': 'use placement rules, or evict-leader-scheduler',
  'hotspot/regions/history': 'the history of load is the heat map of the dashboard',
  'hotspot/buckets': 'regions have no buckets',
  'regions/cpu': 'CPU time is not measured by region; see `regions/readquery`',
}
