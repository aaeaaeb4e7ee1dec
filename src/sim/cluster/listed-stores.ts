import { conditionTable } from '../../meta/conditions.js'
import type { StoreHost } from './store-host.js'
import type { ClusterWorld } from './world.js'

/** PD must list a store whose syncs or round trips take this long. */
export const listedMs = 900

/**
 * What a store needs in order to notice its degradation. A disk that is never written does not show that it is slow.
 * - `nothing`: it notices by itself
 * - `replica`: a voter of some region
 * - `writes`: about one append of entries a second
 */
export type Evidence = 'nothing' | 'replica' | 'writes'

interface Degraded {
  readonly host: StoreHost
  readonly evidence: Evidence
  /** The disk's count of appends, and the time, at the first poll. */
  since?: { readonly appends: number; readonly atMs: number }
}

/** The degraded stores that PD must list as a problem, and has not listed yet. */
export class ListedStores {
  readonly #world: ClusterWorld
  #unlisted: readonly Degraded[] = []

  constructor(world: ClusterWorld) {
    this.#world = world
  }

  expect(host: StoreHost, evidence: Evidence): void {
    this.#unlisted = [...this.#unlisted, { host, evidence }]
  }

  /** Call it regularly, once the problems that the random faults caused are over. */
  poll(): void {
    if (this.#unlisted.length === 0) return
    const { pdHosts, scheduler } = this.#world
    const listed = pdHosts
      .flatMap(({ node, pd }) => (node.isAlive && pd?.leadership?.health.findings()) || [])
      .filter(({ kind }) => conditionTable[kind].problem !== undefined)
      .map(({ subject }) => subject.storeId)
    for (const one of this.#unlisted) one.since ??= { appends: one.host.disk.entryAppends, atMs: scheduler.now }
    this.#unlisted = this.#unlisted.filter(({ host }) => !listed.includes(host.identity?.storeId))
  }

  /** The name of a store that had the evidence, and that PD never listed. */
  get missing(): string | undefined {
    return this.#unlisted.find(one => this.#hasEvidence(one))?.host.node.name
  }

  #hasEvidence({ host, evidence, since }: Degraded): boolean {
    const world = this.#world
    const storeId = host.identity?.storeId
    const isKnown = world.pdHosts.some(
      ({ pd }) => storeId !== undefined && pd?.isLeader === true && pd.state.stores.get(storeId)?.state === 'up',
    )
    if (!isKnown || since === undefined) return false
    if (evidence === 'writes')
      return host.disk.entryAppends - since.appends >= (world.scheduler.now - since.atMs) / 1_000
    return (
      evidence === 'nothing' ||
      world.leaders().some(({ region }) => region.peers.some(peer => peer.storeId === storeId && peer.role === 'voter'))
    )
  }
}
