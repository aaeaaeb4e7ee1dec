import type { Env } from '../../common/env.js'
import type { ClusterState } from '../../pd/core/cluster-state.js'
import type { PdMember } from '../../pd/config.js'
import { withoutScheme } from '../../runtime/network/advertise.js'
import { StartupError } from '../../runtime/process/startup-error.js'
import type { ClusterSecret } from '../../transport/auth/handshake.js'
import { probe } from '../../transport/auth/identity-probe.js'
import { floorRelease, hasFloor, ownFeatures, spoken } from '../../wire/features.js'
import type { Hello } from '../../wire/messages.js'

export interface StartingMember {
  readonly env: Env
  readonly secret: ClusterSecret
  readonly memberId: number
  /** According to the folder and the configuration. */
  readonly members: readonly PdMember[]
  readonly state: ClusterState
}

/**
 * Keeps a member from starting in a running cluster that has nodes below the floor. As the leader it would enable the floor, which
 * locks those nodes out and cannot be undone. Once the state has the floor, an old node is only refused, and stops nobody.
 * @throws StartupError('clusterTooOld')
 */
export async function refuseOldNodes({ env, secret, memberId, members, state }: StartingMember): Promise<void> {
  if (hasFloor(state.features)) return
  const others = [...members, ...state.members.values()].filter(
    member => member.memberId !== memberId && !state.retiredMembers.has(member.memberId),
  )
  const stores = [...state.stores.values()].filter(
    store => store.state !== 'tombstone' && store.address !== '' && store.version !== floorRelease,
  )
  const addresses = new Set([
    ...others.flatMap(member => member.peerUrls).map(withoutScheme),
    ...stores.map(store => store.address),
  ])
  const { clusterId } = state
  const hello = (): Hello => ({ ...spoken, features: ownFeatures, clusterId, role: 'pd', nodeId: 0 })
  const refusals = await Promise.all(
    [...addresses].map(async address => {
      const found = await probe({ env, address, secret, hello })
      return !found.ok && found.error.refusal === 'TooOld' ? [`at ${address}, ${found.error.reason}`] : []
    }),
  )
  const [first] = refusals.flat()
  if (first !== undefined) throw new StartupError('clusterTooOld', first)
}
