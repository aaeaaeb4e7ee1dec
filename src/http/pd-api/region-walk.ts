/** Walks up to a million regions, one slice per event-loop turn, without holding more than one slice in memory. */
import type { PeerRef } from '../../common/cluster/region.js'
import { keyBytes, type TextRange } from '../../pd/core/key-text.js'
import type { RegionRecord } from '../../pd/core/regions/region-record.js'
import { Piece, type Call } from './call.js'
import { mibOf } from './go-json.js'

/** Limits on the regions and response bytes per event-loop iteration. Each amounts to a millisecond or two of work. */
const regionsPerSlice = 1_024
const pieceBytesSoft = 96 << 10

const roles = {
  voter: { role_name: 'Voter', is_learner: false },
  learner: { role: 1, role_name: 'Learner', is_learner: true },
  incomingVoter: { role: 2, role_name: 'IncomingVoter', is_learner: false },
  demotingVoter: { role: 3, role_name: 'DemotingVoter', is_learner: false },
}

export const peerJson = ({ peerId, storeId, role }: PeerRef): object => ({
  id: peerId,
  store_id: storeId,
  ...roles[role],
})

export function regionJson({ keys, leader }: Pick<Call, 'keys' | 'leader'>, region: RegionRecord): object {
  const { down, pending, leaderId } = region
  const peers = region.peers().map(peerJson)
  const peerOf = (id: number): object => peers.find((_peer, at) => region.peerIdAt(at) === id) ?? {}
  const [start, end] = keys.hex(region)
  const { readBytes = 0, writtenBytes = 0 } = leader.flows.ofRegion(region) ?? {}
  return {
    id: region.regionId,
    start_key: start,
    end_key: end,
    epoch: { conf_ver: region.confVer, version: region.version },
    peers,
    leader: peerOf(leaderId),
    term: region.term,
    pending_peers: pending.map(peerOf),
    down_peers: down.map(one => ({ peer: peerOf(one.peerId), down_seconds: one.downSeconds })),
    written_bytes: writtenBytes,
    read_bytes: readBytes,
    approximate_size: mibOf(region.approximateBytes),
    approximate_keys: region.approximateKeys,
  }
}

/** @param visit  returns false to end this turn @returns the key to continue from; undefined at the end of the range */
function slice(call: Call, { start, end }: TextRange, visit: (region: RegionRecord) => boolean): string | undefined {
  const regions = call.tree.scan(keyBytes(start), keyBytes(end), regionsPerSlice)
  const last = regions.find(region => !visit(region)) ?? regions[regionsPerSlice - 1]
  return last?.end || undefined
}

/** Visits the regions of a range without skipping a key. A region that merges during the walk may overlap one that was already visited. */
export async function walk(call: Call, range: TextRange, visit: (region: RegionRecord) => void): Promise<void> {
  for (let start: string | undefined = range.start; start !== undefined; await call.turn()) {
    start = slice(call, { start, end: range.end }, region => {
      visit(region)
      return true
    })
  }
}

interface Listing {
  readonly range?: TextRange
  readonly limit?: number
  readonly isWanted?: (region: RegionRecord) => boolean
  /** A total that is reported as `count`, instead of the number of regions listed. */
  readonly total?: number
}

/** The next piece of `{"regions": […], "count": n}`. The cursor holds the count so far and the next key, so PD keeps no state. */
export function listRegions(
  call: Call,
  { range = call.shown, limit = Infinity, isWanted = () => true, total }: Listing,
): Piece {
  const {
    request: { cursor },
    keys,
    leader,
  } = call
  const [before, start] = cursor === undefined ? [0, range.start] : (JSON.parse(cursor) as [number, string])
  let count = before
  let text = cursor === undefined ? '{"regions":[' : ''
  const next = slice(call, { start, end: range.end }, region => {
    if (isWanted(region)) text += `${count++ === 0 ? '' : ','}${JSON.stringify(regionJson({ keys, leader }, region))}`
    return count < limit && text.length < pieceBytesSoft
  })
  const isDone = next === undefined || count >= limit
  return isDone
    ? new Piece(`${text}],"count":${total ?? count}}\n`, '')
    : new Piece(text, JSON.stringify([count, next]))
}
