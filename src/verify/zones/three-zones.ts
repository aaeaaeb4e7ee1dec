import { emptyBytes } from '../../common/encoding/bytes.js'
import type { PdClient } from '../../pd/api.js'
import type { RegionRoute } from '../../wire/messages.js'
import { waitFor } from '../waiting.js'
import { ZoneNetwork } from './zone-network.js'

/** Two zones in one city, and a distant third. */
export const threeZones = ['a', 'b', 'c'] as const
export type Zone = (typeof threeZones)[number]

export const nearRttMs = 2
export const farRttMs = 70

/** Gives the links their usual delays. */
export function shapeTwoCities(network: ZoneNetwork): void {
  network.shape('a', 'b', { rttMs: nearRttMs })
  network.shape('a', 'c', { rttMs: farRttMs })
  network.shape('b', 'c', { rttMs: farRttMs })
}

export function twoCitiesNetwork(): ZoneNetwork {
  const network = new ZoneNetwork(threeZones)
  shapeTwoCities(network)
  return network
}

/** A placement rule for one replica in a zone, in PD's JSON format. */
const zoneRule = (zone: string, role: 'leader' | 'voter' | 'follower'): object => ({
  group_id: 'pd',
  id: zone,
  role,
  count: 1,
  label_constraints: [{ key: 'zone', op: 'in', values: [zone] }],
})

/** Leaders in a, or in b while a is unavailable. The replica in c votes, but is not made leader. */
const twoCitiesPlacement = JSON.stringify([
  { group_id: 'pd', rules: [zoneRule('a', 'leader'), zoneRule('b', 'voter'), zoneRule('c', 'follower')] },
])

const pollMs = 200

/** Sets the priority of zone a's PD member, and the placement rules. A new cluster refuses both until PD has enabled its features. */
export async function preferZoneA(pd: PdClient, member: string, timeoutMs: number): Promise<void> {
  await waitFor(
    'PD accepts the leader priority and the placement rules',
    timeoutMs,
    async () => {
      const preferred = (await pd.getMembers()).find(({ name }) => name === member)
      if (preferred === undefined) return undefined
      await pd.setLeaderPriority(preferred.memberId, 1)
      await pd.setPlacement(twoCitiesPlacement)
      return true
    },
    pollMs,
  )
}

/** Makes `member` PD's leader, and waits until every region has a voter in each zone and its leader in a. */
export async function untilLedFromZoneA(pd: PdClient, member: string, timeoutMs: number): Promise<void> {
  await waitFor(
    'all leaders are in zone a',
    timeoutMs,
    async () => {
      const preferred = (await pd.getMembers()).find(({ name }) => name === member)
      if (preferred === undefined) return undefined
      if (!preferred.isLeader) await pd.transferPdLeader(preferred.memberId)
      const zones = new Map((await pd.getStores()).map(store => [store.storeId, store.labels['zone']]))
      const isPlaced = ({ region: { peers }, leader }: RegionRoute): boolean =>
        leader !== undefined &&
        zones.get(leader.storeId) === 'a' &&
        peers
          .map(peer => (peer.role === 'voter' ? zones.get(peer.storeId) : ''))
          .sort()
          .join() === threeZones.join()
      const routes = await pd.scanRegions(emptyBytes, emptyBytes, 0)
      return (routes.length > 0 && routes.every(isPlaced)) || undefined
    },
    pollMs,
  )
}
