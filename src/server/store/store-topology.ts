import { ignore } from '../../common/assert.js'
import type { StoreId } from '../../common/ids.js'
import { labelOf } from '../../meta/labels.js'
import { groupByNode, nodeLabel, zoneNames } from '../../meta/nodes.js'
import type { PeerRef } from '../../common/cluster/region.js'
import type { PdClient } from '../../pd/api.js'
import { keyText } from '../../pd/core/key-text.js'
import { leaderPenalties } from '../../pd/core/placement.js'
import { Layout } from '../../pd/core/rules/layout.js'
import { parsePlacement, placementDigest } from '../../pd/core/rules/placement-json.js'
import { noSpaceKnown } from '../../pd/core/stores/store-space.js'
import { standingOf } from '../../pd/core/stores/store-verdict.js'
import type { StoreView } from '../../pd/core/stores/store-view.js'
import type { Topology } from '../../store/api.js'
import type { PeerPaths } from '../../transport/peers/peer-paths.js'
import type { Responses } from '../../wire/messages.js'

/**
 * A store's copy of what decides where leaders belong: the stores' labels and the placement rules. A store that shuts down or loses
 * its leader cannot wait for PD. Heartbeat responses carry a digest of the rules, which are fetched only when it changes.
 */
export class StoreTopology implements Topology {
  readonly #pd: Pick<PdClient, 'getPlacement'>
  readonly #paths: PeerPaths
  #stores: ReadonlyMap<StoreId, StoreView> = new Map()
  #nodes: ReadonlyMap<StoreId, object> = new Map()
  #zones: ReadonlyMap<StoreId, string> = new Map()
  #barred: readonly StoreId[] = []
  #down: readonly StoreId[] = []
  #rules: { readonly digest: number; readonly layout: Layout | undefined } | undefined
  #isFetching = false
  /**
   * A cache of leader penalties, cleared at each heartbeat. Most regions share their rules and stores, and a lost connection queries all
   * of them.
   */
  readonly #penalties = new Map<string, ReadonlyMap<StoreId, number>>()

  constructor(pd: Pick<PdClient, 'getPlacement'>, paths: PeerPaths) {
    this.#pd = pd
    this.#paths = paths
  }

  learn({
    stores,
    hostParents = [],
    barredStoreIds = [],
    downStoreIds = [],
    placementDigest: digest = 0,
  }: Responses['StoreHeartbeat']): void {
    this.#stores = new Map(
      stores.map(meta => {
        const standing = standingOf({ meta, liveness: 'up', isLowSpace: false })
        return [meta.storeId, { meta, standing, isBusy: false, regions: 0, space: noSpaceKnown }]
      }),
    )
    this.#nodes = new Map(
      groupByNode(stores, hostParents).flatMap(node => node.stores.map(({ storeId }) => [storeId, node])),
    )
    this.#zones = zoneNames(stores, hostParents)
    this.#barred = barredStoreIds
    this.#down = downStoreIds
    this.#penalties.clear()
    if (digest === 0) this.#rules = undefined
    else if (digest !== this.#rules?.digest && !this.#isFetching) this.#fetch()
  }

  /** Gives the transport the zones of the last heartbeat, so that it treats the same links as distant. */
  locatePaths(ownId: StoreId): void {
    const located = ({ meta }: StoreView): StoreView['meta'] => ({
      ...meta,
      labels: { ...meta.labels, zone: this.zoneOf(meta.storeId) },
    })
    this.#paths.learn(ownId, [...this.#stores.values()].map(located))
  }

  #fetch(): void {
    this.#isFetching = true
    void this.#pd
      .getPlacement()
      .then(
        text => {
          this.#rules = { digest: placementDigest(text), layout: layoutOf(text) }
          this.#penalties.clear()
        },
        (error: unknown) => {
          ignore(error, 'the next heartbeat fetches them again')
        },
      )
      .finally(() => {
        this.#isFetching = false
      })
  }

  zoneOf(id: StoreId): string {
    return this.#zones.get(id) ?? ''
  }
  pathTo(id: StoreId): ReturnType<Topology['pathTo']> {
    return this.#paths.to(id)
  }
  isBarred(id: StoreId): boolean {
    return this.#barred.includes(id) || this.#stores.get(id)?.meta.state === 'offline'
  }
  isDown(id: StoreId): boolean {
    return this.#down.includes(id)
  }

  isSameNode(left: StoreId, right: StoreId): boolean {
    return left !== right && this.#nodes.has(left) && this.#nodes.get(left) === this.#nodes.get(right)
  }

  stopsWith(left: StoreId, right: StoreId): boolean {
    const [one, other] = [left, right].map(id => labelOf(this.#stores.get(id)?.meta.labels ?? {}, nodeLabel))
    return one !== '' && one === other
  }

  leaderPenalties(startKey: Uint8Array, peers: readonly PeerRef[]): ReadonlyMap<StoreId, number> | undefined {
    const rules = this.#rules?.layout?.at(keyText(startKey))
    if (rules?.caresWhoLeads !== true) return undefined
    const key = `${peers.map(({ storeId, role }) => `${storeId}${role}`).join()} ${rules.start}`
    let penalties = this.#penalties.get(key)
    if (penalties === undefined) this.#penalties.set(key, (penalties = leaderPenalties(peers, rules, this.#stores)))
    return penalties
  }
}

/** @returns undefined for rules that only a newer version can read */
function layoutOf(text: string): Layout | undefined {
  const parsed = parsePlacement(text)
  if (!parsed.ok) return undefined
  const groups = new Map(
    parsed.value.flatMap(change => (change.kind === 'putGroup' ? [[change.group.id, change.group] as const] : [])),
  )
  const layout = Layout.of(
    parsed.value.flatMap(change => (change.kind === 'putRule' ? [change.rule] : [])),
    groups,
  )
  return layout.ok ? layout.value : undefined
}
