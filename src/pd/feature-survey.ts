import type { StoreId } from '../common/ids.js'
import { describeFeatures } from '../wire/features.js'
import type { ClusterState } from './core/cluster-state.js'

/**
 * Decides when to enable the features above the floor. One is enabled once every PD member and every store except tombstones has reported
 * to this leader that it supports it; a silent node blocks it. It is never disabled again, and nodes that lack it are refused.
 */
export class FeatureSurvey {
  readonly #own: bigint
  readonly #stores = new Map<StoreId, bigint>()
  /** Features that this leader has proposed, which may not be applied yet. */
  #proposed = 0n
  #registering = 0

  /** @param own  the features that this build supports */
  constructor(own: bigint) {
    this.#own = own
  }

  onReport(storeId: StoreId, features: bigint): void {
    this.#stores.set(storeId, features)
  }
  forget(storeId: StoreId): void {
    this.#stores.delete(storeId)
  }

  /** Blocks enabling features while a store's registration is in the log. @returns a function to call when it succeeds or fails */
  registers(): () => void {
    this.#registering++
    return () => {
      this.#registering--
    }
  }

  /** @returns why a node with these features is refused, if it is */
  refusal(node: string, features: bigint, state: ClusterState): string | undefined {
    const lacking = (state.features | this.#proposed) & ~features
    return lacking === 0n
      ? undefined
      : `${node} runs a version of karst that is too old for this cluster, which uses ` +
          `${describeFeatures(lacking)} since it was upgraded: start it with the version of the other nodes`
  }

  /**
   * @param members  the features of each PD member, undefined if not reported
   * @returns the features to enable now
   */
  next(state: ClusterState, members: readonly (bigint | undefined)[]): bigint {
    let common = this.#own & ~(state.features | this.#proposed)
    if (common === 0n || !state.isBootstrapped || this.#registering > 0) return 0n
    for (const features of members) common &= features ?? 0n
    for (const { storeId, state: storeState } of state.stores.values()) {
      if (storeState !== 'tombstone') common &= this.#stores.get(storeId) ?? 0n
    }
    this.#proposed |= common
    return common
  }

  /** Records that a proposal to enable features has an unknown outcome, so that `next` returns them again. */
  failed(features: bigint): void {
    this.#proposed &= ~features
  }
}
