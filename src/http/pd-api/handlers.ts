/** The handler of every route of PD's HTTP API. ../route-table.ts has their rows. */
import type { PdRouteName } from '../routes.js'
import type { Handler } from './call.js'
import * as cluster from './cluster.js'
import * as config from './config.js'
import { explainRegion } from './first-release.js'
import { mibOf } from './go-json.js'
import * as hotspots from './hotspots.js'
import * as keyspaces from './keyspaces.js'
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

export const handlers: Readonly<Record<PdRouteName, Handler>> = {
  'GET ping': cluster.ping,
  'GET version': cluster.version,
  'GET status': cluster.memberStatus,
  'GET cluster': cluster.meta,
  'GET cluster/status': cluster.status,
  'GET members': members.list,
  'POST members/name/{name}': members.setProperties,
  'DELETE members/name/{name}': members.remove,
  'DELETE members/id/{id}': members.remove,
  'GET health': members.health,
  'GET leader': members.leader,
  'POST leader/resign': members.resign,
  'POST leader/transfer/{name}': members.transfer,
  'GET min-resolved-ts': cluster.minResolvedTs,
  'GET min-resolved-ts/{id}': cluster.minResolvedTs,
  'GET gc/safepoint': cluster.safePoints,
  'DELETE gc/safepoint/{service}': cluster.removeSafePoint,

  'GET nodes': nodes.list,
  'GET node/{name}': nodes.one,
  'DELETE node/{name}': nodes.remove,
  'POST node/{name}/maintenance': nodes.beginMaintenance,
  'DELETE node/{name}/maintenance': nodes.endMaintenance,

  'GET stores': stores.list,
  'GET stores/check': stores.check,
  'GET stores/progress': stores.progress,
  'GET stores/limit': stores.limits,
  'POST stores/limit': stores.setLimits,
  'GET store/{id}': stores.one,
  'DELETE store/{id}': stores.remove,
  'POST store/{id}/state': stores.setState,
  'POST store/{id}/label': stores.setLabels,
  'DELETE store/{id}/label': stores.removeLabel,
  'POST store/{id}/weight': stores.setWeights,
  'POST store/{id}/limit': stores.setLimit,
  'GET labels': stores.labels,
  'GET labels/stores': stores.withLabel,

  'GET region/id/{id}': regions.byId,
  'GET region/key/{key}': regions.byKey,
  'GET region/explain/{id}': explainRegion,
  'GET regions': regions.all,
  'GET regions/count': regions.count,
  'GET regions/key': regions.scan,
  'GET regions/store/{id}': regions.ofStore,
  'GET regions/sibling/{id}': regions.siblings,
  'GET regions/size': regions.top(region => region.approximateBytes),
  'GET regions/keys': regions.top(region => region.approximateKeys),
  'GET regions/writeflow': regions.top((region, { flows }) => flows.ofRegion(region)?.writtenBytes),
  'GET regions/readflow': regions.top((region, { flows }) => flows.ofRegion(region)?.readBytes),
  'GET regions/writequery': regions.top((region, { flows }) => flows.ofRegion(region)?.writes),
  'GET regions/readquery': regions.top((region, { flows }) => flows.ofRegion(region)?.reads),
  'GET regions/confver': regions.top(region => region.confVer),
  'GET regions/version': regions.top(region => region.version),
  'GET regions/check/hist-size': regions.histogram(region => mibOf(region.approximateBytes), 10),
  'GET regions/check/hist-keys': regions.histogram(region => region.approximateKeys, 10_000),
  'GET regions/check/{kind}': regions.check,
  'GET regions/range-holes': regions.holes,
  'GET regions/replicated': regions.replicated,
  'POST regions/split': splits.split,
  'POST regions/scatter': splits.scatter,
  'GET stats/region': regions.stats,

  'GET hotspot/regions/read': hotspots.regions('read'),
  'GET hotspot/regions/write': hotspots.regions('write'),
  'GET hotspot/stores': hotspots.stores,
  'GET trend': hotspots.trend,

  'GET operators': operators.list,
  'POST operators': operators.add,
  'DELETE operators': operators.cancelAll,
  'GET operators/records': operators.records,
  'GET operators/{id}': operators.ofRegion,
  'DELETE operators/{id}': operators.cancel,
  'GET schedulers': schedulers.list,
  'POST schedulers': schedulers.add,
  'POST schedulers/{name}': schedulers.pause,
  'DELETE schedulers/{name}': schedulers.remove,
  'GET schedulers/diagnostic/{name}': schedulers.diagnostic,
  'GET scheduler-config/{name}/list': schedulers.config,
  'POST scheduler-config/{name}/config': schedulers.addStore,
  'DELETE scheduler-config/{name}/delete/{id}': schedulers.remove,
  'GET explain/{subject}/{name}': schedulers.explain,

  'GET config': config.all,
  'POST config': config.set,
  'GET config/default': config.defaults,
  'GET config/schedule': config.schedule,
  'POST config/schedule': config.set,
  'GET config/replicate': config.replication,
  'POST config/replicate': config.set,
  'GET config/cluster-version': config.clusterVersion,
  'GET config/replication-mode': config.replicationMode,

  'GET config/rules': rules.all,
  'POST config/rules': rules.setMany,
  'POST config/rules/batch': rules.batch,
  'GET config/rules/group/{group}': rules.ofGroup,
  'GET config/rules/region/{id}': rules.ofRegion,
  'GET config/rules/key/{key}': rules.ofKey,
  'POST config/rule': rules.set,
  'GET config/rule/{group}/{id}': rules.one,
  'DELETE config/rule/{group}/{id}': rules.remove,
  'GET config/rule_groups': rules.groups,
  'POST config/rule_group': rules.setGroup,
  'GET config/rule_group/{group}': rules.group,
  'DELETE config/rule_group/{group}': rules.resetGroup,
  'GET config/placement-rule': rules.bundles,
  'POST config/placement-rule': rules.setBundles,
  'GET config/placement-rule/{group}': rules.bundle,
  'POST config/placement-rule/{group}': rules.setBundle,
  'DELETE config/placement-rule/{group}': rules.removeBundle,

  'GET config/region-label/rules': labels.all,
  'GET config/region-label/rules/ids': labels.byIds,
  'PATCH config/region-label/rules': labels.patch,
  'POST config/region-label/rule': labels.set,
  'GET config/region-label/rule/{id}': labels.one,
  'DELETE config/region-label/rule/{id}': labels.remove,
  'GET region/id/{id}/labels': labels.ofRegion,

  'POST v2/keyspaces': keyspaces.create,
  'GET v2/keyspaces': keyspaces.list,
  'GET v2/keyspaces/{name}': keyspaces.one,
  'GET v2/keyspaces/id/{id}': keyspaces.byId,
  'PATCH v2/keyspaces/{name}/config': keyspaces.configure,
  'PUT v2/keyspaces/{name}/state': keyspaces.setState,

  'POST admin/log': config.setLogLevel,
  'POST admin/reset-ts': resetTs,
  'DELETE admin/cache/region/{id}': regions.forget,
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
