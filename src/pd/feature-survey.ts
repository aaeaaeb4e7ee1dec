import type { StoreId } from '../common/ids.js'
import { describeFeatures, features as featureBits, hasFeature, onDemandFeatures } from '../wire/features.js'
import type { ClusterState } from './core/cluster-state.js'

/**
 * Decides when to enable cluster features. A feature is enabled once every PD member and every store except tombstones has reported to this
 * leader that it supports it; a silent node blocks it. It is never disabled again, and nodes that lack it are refused.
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

  /** @returns the nodes that have not reported support for these features */
  lacking(wanted: bigint, state: ClusterState, members: readonly (bigint | undefined)[]): readonly string[] {
    const lacks = (features = 0n): boolean => (wanted & ~features) !== 0n
    return [
      ...([this.#own, ...members].some(features => lacks(features)) ? ['a PD member'] : []),
      ...[...state.stores.values()]
        .filter(store => store.state !== 'tombstone' && lacks(this.#stores.get(store.storeId)))
        .map(({ storeId }) => `store ${storeId}`),
    ]
  }

  /**
   * @param members  the features of each PD member, undefined if not reported
   * @param demanded  those of `onDemandFeatures` that are needed now
   * @returns the features to enable now
   */
  next(state: ClusterState, members: readonly (bigint | undefined)[], demanded = 0n): bigint {
    const on = state.features | this.#proposed
    // A registry that is in use is logged as soon as every node can do that.
    const implied = hasFeature(on | demanded, 'registry') ? featureBits.registryLog : 0n
    const forTenants = state.registry.table('guards').size > 0 ? featureBits.raisedFloors : 0n
    let common = this.#own & ~on & (~onDemandFeatures | demanded | implied | forTenants)
    if (common === 0n || !state.isBootstrapped || this.#registering > 0) return 0n
    for (const features of members) common &= features ?? 0n
    for (const { storeId, state: storeState } of state.stores.values()) {
      if (storeState !== 'tombstone') common &= this.#stores.get(storeId) ?? 0n
    }
    if (!hasFeature(on | common, 'clusterFeatures')) return 0n
    this.#proposed |= common
    return common
  }

  /** Records that a proposal to enable features has an unknown outcome, so that `next` returns them again. */
  failed(features: bigint): void {
    this.#proposed &= ~features
  }
}
