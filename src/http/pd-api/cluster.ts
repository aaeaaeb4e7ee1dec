import { emptyBytes } from '../../common/encoding/bytes.js'
import { listText } from '../../common/error-text.js'
import { composeTs, physicalOf, type Ts } from '../../common/ids.js'
import { keepsVote } from '../../common/cluster/region.js'
import { tsZero } from '../../common/keys/ts-codec.js'
import { quoted } from '../../pd/core/schedule/scheduler-requests.js'
import { viewStatus } from '../../pd/status-views.js'
import { karstVersion } from '../../runtime/version.js'
import type { Call, Handler } from './call.js'
import { notFound } from '../../common/http/api-error.js'
import { clusterFields } from './first-release.js'
import { secondsOf } from './go-json.js'
import { Input } from '../../common/http/input.js'
import { byStore, liveStores } from './stores.js'

export const ping: Handler = () => null
const versions = (call: Call): object => ({
  version: call.version(karstVersion()),
  ...(call.port === 'standard' && { karst_version: karstVersion() }),
})
export const version: Handler = versions
export const memberStatus: Handler = call => ({
  ...versions(call),
  start_timestamp: secondsOf(call.host.startedAtWallMs),
  ...viewStatus(call.node),
})
export const meta: Handler = call => ({
  id: call.node.clusterId,
  max_peer_count: call.leader.config.maxReplicas,
  ...clusterFields(call),
})

export const status: Handler = ({ tree, leader }) => {
  const voters = tree.byKey(emptyBytes)?.peers().filter(keepsVote).length ?? 0
  return { is_initialized: tree.size > 1 || voters >= leader.placement.rules.at('').voters, replication_status: '' }
}

/**
 * The cluster's minimum resolved timestamp; 0 if a store has not reported one.
 * It is rounded down to a millisecond, so that parsing it as a double cannot round it up.
 */
function resolvedTs({ leader: { liveness }, tree, node }: Call): Ts {
  // Stores without leaders are ignored. A dead store's last report counts until other stores lead its regions.
  const resolvedMs = node.server
    .liveStores()
    .filter(({ storeId }) => tree.countsOf(storeId).leaders > 0)
    .map(({ storeId }) => physicalOf(liveness.statsOf(storeId)?.resolvedTs ?? tsZero))
  return resolvedMs.length === 0 || resolvedMs.includes(0) ? tsZero : composeTs(Math.min(...resolvedMs) - 1, 0)
}

export const minResolvedTs: Handler = call => {
  const scope = call.param('id').or(call.query('scope').value).or('').text()
  const stores = ['', 'cluster'].includes(scope)
    ? liveStores(call)
    : scope.split(',').map(id => call.store(new Input('a store', id)))
  const ofCluster = call.leader.coordinator.unknown() === undefined ? resolvedTs(call) : tsZero
  // A store also has followers of regions led elsewhere, so only the cluster's timestamp is valid for all its data.
  return {
    min_resolved_ts: ofCluster,
    is_real_time: ofCluster !== tsZero,
    persist_interval: '5s',
    stores_min_resolved_ts: scope === '' ? null : byStore(stores, () => ofCluster),
  }
}

export const safePoints: Handler = ({ leader, wallMs }) => {
  const { safePoint, barriers } = leader.gc.status()
  return {
    service_gc_safe_points: barriers.map(({ owner, leftMs, ts }) => ({
      service_id: owner,
      expired_at: secondsOf(wallMs + leftMs),
      safe_point: ts,
    })),
    min_service_gc_safe_point: barriers[0]?.ts,
    gc_safe_point: safePoint,
  }
}

export const removeSafePoint: Handler = async call => {
  const owner = call.param('service').text()
  const owners = call.leader.gc.status().barriers.map(barrier => barrier.owner)
  if (!owners.includes(owner))
    throw notFound(`${quoted(owner)} has no service safe point; services that have one: ${listText(owners)}`)
  await call.rpc('SetGcBarrier', { owner, ts: tsZero, reason: '', ttlMs: 0 })
  return 'The safe point is removed.'
}
