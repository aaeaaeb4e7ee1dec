/** Routes and fields that the first release served and TiKV's PD does not have. They are kept for the programs that read them. */
import { toHex } from '../../common/encoding/bytes.js'
import { keyText } from '../../pd/core/key-text.js'
import type { Operator } from '../../wire/messages.js'
import type { Call, Handler, Piece } from './call.js'
import { allKeys } from './keys.js'
import { listRegions, peerJson, regionJson } from './region-walk.js'

export const clusterFields = ({ node, regionCount }: Call): object => ({
  is_bootstrapped: node.state.isBootstrapped,
  region_count: regionCount,
  store_count: node.state.stores.size,
})

function operatorJson(operator: Operator): object {
  const { kind, regionId, epoch } = operator
  return {
    kind,
    region_id: regionId,
    epoch: { conf_ver: epoch.confVer, version: epoch.version },
    ...('peer' in operator && { peer: peerJson(operator.peer) }),
    ...('peers' in operator && { peers: operator.peers.map(peerJson) }),
    ...('keys' in operator && { keys: operator.keys.map(key => toHex(key).toUpperCase()) }),
    ...('target' in operator && { target_region_id: operator.target }),
  }
}

export const explainRegion: Handler = call => {
  const [region, { operators, scheduler }] = [call.region(call.param('id'), allKeys), call.leader]
  const operator = operators.of(region.regionId)
  return {
    region: regionJson(call, region),
    replicas: scheduler.explain(region),
    operator: operator ? operatorJson(operator) : null,
  }
}

/** `regions?key=HEX&limit=N`. `count` is the number of all regions, not of those on the page. */
export function regionsPage(call: Call): Piece {
  const start = keyText(call.keys.engineKey(call.query('key').or('').hex()))
  const limit = call.query('limit').or(0).integer(-1)
  return listRegions(call, {
    range: { start, end: call.shown.end },
    limit: limit > 0 ? limit : Infinity,
    total: call.regionCount,
  })
}
