/**
 * Copysets: the small groups of stores within which PD keeps a region's voters. A store then exchanges Raft messages with few other
 * stores, so one frame carries many regions' messages, and fewer pairs of failed stores cost a quorum.
 *
 * A fixed list of groups could not balance nodes with different numbers of stores. Instead, each node divides the same line among its
 * stores, and a copyset is a stretch of the line between two borders, with the stores that cover it:
 *
 *   node a   |     a1    |     a2    |
 *   node b   |   b1  |   b2  |   b3  |
 *   copyset  |   1   | 2 | 3 |   4   |
 *
 * If regions are spread evenly along the line, every node's stores are even too. Nothing is stored, so every PD leader derives the same
 * copysets. Stores are ordered by port, which the replacement of a store inherits. A store that is lost or nearly full keeps its place
 * as a *vacancy*, which any store of its node may fill. Otherwise all borders of the node would shift, and much of its data with them.
 *
 * If the stores of a node serve different placement rules, those of each rule divide the whole line, so that every copyset serves all
 * rules.
 */
import { labelOf } from '../../../meta/labels.js'
import { nodeLabel } from '../../../meta/nodes.js'
import { keepsVote } from '../../../common/cluster/region.js'
import type { StoreId } from '../../../common/ids.js'
import type { NodeView } from '../stores/nodes.js'
import type { RegionRecord } from '../regions/region-record.js'
import type { StoreView } from '../stores/store-view.js'
import { allows } from './constraints.js'
import type { KeyRules } from './layout.js'
import { isVoting } from './rule.js'

export interface CopysetConfig {
  /** `copyset-width`: how many stores of one node are in a copyset. */
  readonly copysetWidth: number
  readonly highSpaceRatio: number
}

/** A set of copysets, with one bit for each. */
type Mask = bigint
const everywhere: Mask = -1n
/** Positions are integers, so that equal fractions of different nodes give the same border. */
const lineLength = 2 ** 30
const weightMin = 0.001
/** A vacancy opens this far below high-space-ratio, so that copysets never bring back what balancing has moved away for lack of space. */
const spaceMargin = 0.05
/** Tombstones are never deleted, so a node that gives up more than this share of its stores divides the line anew. */
const removedShareMax = 0.25

/** The stores of one node that share a stretch of the line. */
interface Stretch {
  readonly start: number
  readonly end: number
  readonly stores: readonly StoreView[]
  readonly isVacant: boolean
}

/** A peer in a joint change counts with its new role. */
export const voterStoresOf = (region: RegionRecord): readonly StoreId[] =>
  region
    .peers()
    .filter(keepsVote)
    .map(peer => peer.storeId)

interface Masks {
  /** The copysets that a store is a member of. */
  readonly own: Mask
  /** Those together with the vacancies of its line. */
  readonly open: Mask
  readonly line?: readonly Stretch[]
}
const unbound: Masks = { own: everywhere, open: everywhere }

/** The copysets of the stores that one set of rules allows. They are numbered from 0. Immutable. */
export class Copysets {
  readonly count: number
  readonly #masks = new Map<StoreId, Masks>()

  /** @param barred  the stores that the rules do not allow. A store in neither list is alone on its node, and in every copyset. */
  constructor(lines: readonly (readonly Stretch[])[], barred: readonly StoreView[]) {
    for (const { meta } of barred) this.#masks.set(meta.storeId, { own: 0n, open: 0n })
    const borders = [...new Set([0, ...lines.flat().map(({ end }) => end)])].sort((left, right) => left - right)
    const bits = new Map(borders.map((border, at) => [border, 1n << BigInt(at)]))
    const maskOf = ({ start, end }: Stretch): Mask => bits.get(end)! - bits.get(start)!
    this.count = borders.length - 1
    for (const line of lines) {
      const vacant = line.reduce((mask, one) => (one.isVacant ? mask | maskOf(one) : mask), 0n)
      for (const stretch of line) {
        const own = maskOf(stretch)
        for (const { meta } of stretch.stores) this.#masks.set(meta.storeId, { own, open: own | vacant, line })
      }
    }
  }

  /**
   * Whether voters on these stores are within one copyset. At least one store must be a member, because a copyset that is vacant on every
   * node would otherwise hold any placement.
   */
  holds(stores: readonly StoreId[]): boolean {
    const { own, open } = this.#joined(stores)
    return (own & open) !== 0n
  }

  /**
   * `holds` for these stores and one more. It is cheap enough to test every store of the cluster. If the stores are all members of a
   * copyset, only that one counts. Vacancies close when space is freed, and these voters would then have to follow the new one.
   */
  holdsWith(stores: readonly StoreId[]): (store: StoreId) => boolean {
    const home = this.#homeOf(stores)
    const kept = stores.length > 0 && home !== 0n ? { own: home, open: home } : this.#joined(stores)
    return store => {
      const { own, open } = this.#of(store)
      return ((kept.own | own) & kept.open & open) !== 0n
    }
  }

  /** Whether the stores are all members of one copyset, so that none fills a vacancy. */
  areMembers(stores: readonly StoreId[]): boolean {
    return this.#homeOf(stores) !== 0n
  }

  #homeOf(stores: readonly StoreId[]): Mask {
    return stores.reduce((mask, store) => mask & this.#of(store).own, everywhere)
  }

  /** The copysets that the store is a member of. */
  of(store: StoreId): readonly number[] {
    return Array.from({ length: this.count }, (_, at) => at).filter(at => this.isMember(store, at))
  }

  isMember(store: StoreId, copyset: number): boolean {
    return has(this.#of(store).own, copyset)
  }

  /** Whether a voter of the copyset may be on the store: as a member, or in a vacancy of its node. */
  admits(store: StoreId, copyset: number): boolean {
    return has(this.#of(store).open, copyset)
  }

  /** Whether the stores are on one node and serve the same rules, so that either can take the other's voter. */
  areAlike(left: StoreId, right: StoreId): boolean {
    return this.#of(left).line === this.#of(right).line
  }

  #of(store: StoreId): Masks {
    return this.#masks.get(store) ?? unbound
  }

  /** The copysets that any of the stores is a member of, and those that admit all of them. */
  #joined(stores: readonly StoreId[]): Masks {
    let own = 0n
    let open = everywhere
    for (const store of stores) {
      const masks = this.#of(store)
      own |= masks.own
      open &= masks.open
    }
    return { own, open }
  }
}

const has = (mask: Mask, at: number): boolean => ((mask >> BigInt(at)) & 1n) === 1n

/** The copysets of one snapshot of the stores, for each set of rules. */
export class CopysetMap {
  readonly #nodes: readonly (readonly StoreView[])[]
  readonly #config: CopysetConfig
  readonly #weightOf: (store: StoreId) => number
  readonly #byRules = new Map<KeyRules, Copysets | undefined>()
  readonly #byConstraints = new Map<string, Copysets | undefined>()

  /** @param weightOf  a store's region weight, which sets the length of its stretch */
  constructor(views: Iterable<StoreView>, config: CopysetConfig, weightOf: (store: StoreId) => number) {
    this.#nodes = byNode([...views])
    this.#config = config
    this.#weightOf = weightOf
  }

  /** False if there is only one copyset under any rules, so that no placement is better than another. */
  get isDivided(): boolean {
    return this.#nodes.some(stores => stores.length > this.#config.copysetWidth)
  }

  /** @returns undefined if all stores that the rules allow are in one copyset */
  under(rules: KeyRules): Copysets | undefined {
    if (this.#byRules.has(rules)) return this.#byRules.get(rules)
    const voting = rules.rules.filter(isVoting)
    const key = JSON.stringify(voting.map(rule => rule.constraints))
    if (!this.#byConstraints.has(key)) {
      const servedBy = ({ meta }: StoreView): string =>
        voting.flatMap((rule, at) => (allows(rule, meta.labels) ? at : [])).join()
      const kinds = this.#nodes.flatMap(stores => [...groupBy(stores, servedBy)])
      const copysets = new Copysets(
        kinds.flatMap(([served, stores]) => (served === '' ? [] : [this.#stretchesOf(stores)])),
        kinds.flatMap(([served, stores]) => (served === '' ? stores : [])),
      )
      this.#byConstraints.set(key, copysets.count > 1 ? copysets : undefined)
    }
    this.#byRules.set(rules, this.#byConstraints.get(key))
    return this.#byRules.get(rules)
  }

  #stretchesOf(stores: readonly StoreView[]): readonly Stretch[] {
    const { copysetWidth: width, highSpaceRatio } = this.#config
    const all = placesOf(stores)
    // A store that is being removed counts as gone, so that its replicas move straight to their final stores.
    const kept = all.filter(there => there.some(({ meta }) => meta.state === 'up'))
    const places = kept.length >= (1 - removedShareMax) * all.length ? all : kept
    const ends = [0]
    for (const there of places)
      ends.push(ends.at(-1)! + Math.max(weightMin, this.#weightOf(there.at(-1)!.meta.storeId)))
    const borderAt = (at: number): number => Math.round((lineLength * (ends[at] ?? ends.at(-1)!)) / ends.at(-1)!)
    // A silent store is a vacancy before it counts as down, because a new PD leader cannot tell the two apart.
    const isUsable = ({ standing, space, node }: StoreView): boolean =>
      standing.isServing &&
      // A move within one disk frees no space.
      ((space.storesOnDisk ?? 1) >= (node?.stores.length ?? 0) ||
        space.availableBytes >= (1 - highSpaceRatio + spaceMargin) * space.capacityBytes)
    return Array.from({ length: Math.ceil(places.length / width) }, (_, at): Stretch => {
      const own = places.slice(at * width, (at + 1) * width)
      const isVacant = !own.every(there => there.some(isUsable))
      return { start: borderAt(at * width), end: borderAt((at + 1) * width), stores: own.flat(), isVacant }
    })
  }
}

function groupBy(stores: readonly StoreView[], keyOf: (store: StoreView) => string): Map<string, StoreView[]> {
  const groups = new Map<string, StoreView[]>()
  for (const store of stores) {
    const key = keyOf(store)
    if (groups.get(key)?.push(store) === undefined) groups.set(key, [store])
  }
  return groups
}

/**
 * Orders a node's stores, each together with those that it has replaced. The host is ignored where the ports suffice, because tombstones
 * keep their address when the node gets another.
 */
function placesOf(stores: readonly StoreView[]): readonly (readonly StoreView[])[] {
  const portOf = ({ meta: { address } }: StoreView): string => address.slice(address.lastIndexOf(':') + 1)
  const live = stores.filter(({ meta }) => meta.state !== 'tombstone')
  const keyOf = new Set(live.map(portOf)).size === live.length ? portOf : ({ meta }: StoreView): string => meta.address
  // The shorter key first, so that port 9999 precedes port 10000.
  return [...groupBy(stores, keyOf)]
    .sort(([left], [right]) => left.length - right.length || (left < right ? -1 : 1))
    .map(([, there]) => there)
}

/** The stores of each node that takes one voter, oldest first, with its tombstones. Other nodes have no copysets. */
function byNode(views: readonly StoreView[]): readonly (readonly StoreView[])[] {
  const idOf = ({ meta }: StoreView): string => labelOf(meta.labels, nodeLabel)
  const ofId = new Map(
    views.flatMap(view => (view.node && idOf(view) !== '' ? [[idOf(view), view.node] as const] : [])),
  )
  const nodes = new Map<NodeView, StoreView[]>()
  for (const view of views.toSorted((left, right) => left.meta.storeId - right.meta.storeId)) {
    const node = view.node ?? ofId.get(idOf(view))
    if (node?.takesOneVoter === true && nodes.get(node)?.push(view) === undefined) nodes.set(node, [view])
  }
  // A node with one store has nothing to divide: that store is in every copyset.
  return [...nodes].flatMap(([node, stores]) => (node.stores.length > 1 ? [stores] : []))
}
