import type { StoreId } from '../common/ids.js'
import { describeFeatures, hasFeature } from '../wire/features.js'
import type { ClusterState } from './core/cluster-state.js'

/**
 * Which features the cluster may use. One is turned on once every node that may meet what it stands for has told this leader
 * that it knows it: all stores but the buried, all members of PD. Silence is no answer. It stays on for ever, and who lacks it
 * is not let in any more.
 */
export class FeatureSurvey {
  readonly #own: bigint
  readonly #stores = new Map<StoreId, bigint>()
  /** Turned on by this leader, perhaps not applied yet. */
  #asked = 0n
  #registering = 0

  /** @param own  what this program understands */
  constructor(own: bigint) { this.#own = own }

  heard(storeId: StoreId, features: bigint): void { this.#stores.set(storeId, features) }
  forget(storeId: StoreId): void { this.#stores.delete(storeId) }

  /** Nothing is turned on while a store is on its way into the state. @returns to be called when it has got there, or not */
  registers(): () => void {
    this.#registering++
    return () => { this.#registering-- }
  }

  /** @returns why a node with these features is not let in */
  refusal(node: string, features: bigint, state: ClusterState): string | undefined {
    const lacking = (state.features | this.#asked) & ~features
    return lacking === 0n ? undefined : `${node} runs a version of karst that is too old for this cluster, which uses `
      + `${describeFeatures(lacking)} since it was upgraded: start it with the version of the other nodes`
  }

  /** @param members  features of the other members of PD; undefined: not heard @returns bits to turn on now */
  next(state: ClusterState, members: readonly (bigint | undefined)[]): bigint {
    const on = state.features | this.#asked
    let common = this.#own & ~on
    if (common === 0n || !state.isBootstrapped || this.#registering > 0) return 0n
    for (const features of members) common &= features ?? 0n
    for (const { storeId, state: life } of state.stores.values()) {
      if (life !== 'tombstone') common &= this.#stores.get(storeId) ?? 0n
    }
    if (!hasFeature(on | common, 'clusterFeatures')) return 0n
    this.#asked |= common
    return common
  }

  /** Nobody knows whether it was carried out: it is asked for again. */
  failed(features: bigint): void { this.#asked &= ~features }
}
