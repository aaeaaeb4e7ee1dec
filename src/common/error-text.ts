import { toHex } from './encoding/bytes.js'
import type { ServerError } from './errors.js'
import type { Region } from './cluster/region.js'

const namedMax = 20

/** Lists the existing items, for an error message about a missing one. */
export const listText = (all: readonly (string | number)[]): string =>
  all.length === 0 ? 'none' : `${all.slice(0, namedMax).join(', ')}${all.length > namedMax ? ', …' : ''}`

export const noStoreText = (
  id: number,
  stores: Iterable<{ readonly storeId: number; readonly state: string }>,
): string =>
  `there is no store ${id}; there are ${listText([...stores].filter(one => one.state !== 'tombstone').map(one => one.storeId))}`

export const noReplicaText = ({ regionId, peers }: Region, store: number): string =>
  `region ${regionId} has no replica on store ${store}; it has them on ${listText(peers.map(peer => peer.storeId))}`

export const noRegionText = (id: number): string => `PD knows no region ${id}; \`karst ctl region\` lists them`

/** Formats the error of an administrative request as a sentence. */
export function errorText(error: ServerError): string {
  if ('reason' in error) return error.reason
  if (error.kind === 'LimitExceeded') return `${error.limit} is ${error.max}, and this request has ${error.actual}`
  if (error.kind === 'Unimplemented') return `not supported: ${error.what}`
  if (error.kind === 'RegionNotFound') return noRegionText(error.regionId)
  if (error.kind === 'EpochNotMatch') return 'the region has changed (EpochNotMatch): fetch it again and retry'
  if (error.kind !== 'KeyNotInRegion') return error.kind
  const [key, start, end] = [error.key, error.startKey, error.endKey].map(bytes => `x'${toHex(bytes.subarray(0, 64))}'`)
  return `${key} is not in region ${error.regionId}, whose keys are [${start}, ${end})`
}
