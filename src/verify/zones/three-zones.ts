import { ZoneNetwork } from './zone-network.js'

/** Two zones in one city, and a distant third. */
export const threeZones = ['a', 'b', 'c'] as const
export type Zone = (typeof threeZones)[number]

export const nearRttMs = 2
export const farRttMs = 70

/** Gives the links their usual delays, and unlimited rates. */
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
export const zoneRule = (zone: string, role: 'leader' | 'voter' | 'follower' | 'learner'): object =>
  ({ group_id: 'pd', id: zone, role, count: 1, label_constraints: [{ key: 'zone', op: 'in', values: [zone] }] })

/** Leaders in a, or in b while a is unavailable. The replica in c votes, but is not made leader. */
export const twoCitiesPlacement = JSON.stringify([
  { group_id: 'pd', rules: [zoneRule('a', 'leader'), zoneRule('b', 'voter'), zoneRule('c', 'follower')] }])
