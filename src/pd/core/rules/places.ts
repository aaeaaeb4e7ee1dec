import type { StoreId } from '../../../common/ids.js'
import { placeOf, type Labels } from '../../../meta/labels.js'
import type { StoreView } from '../stores/store-view.js'
import { matches } from './constraints.js'
import type { LabelConstraint } from './rule.js'

interface Node {
  stores: number
  readonly children: Map<string, Node>
}

const emptyNode = (): Node => ({ stores: 0, children: new Map() })

/**
 * The stores that a rule allows, as a tree with one level per location label. It finds the best possible isolation for a replica without
 * visiting every store, because thousands of regions are checked at once and nearly all are already well placed.
 */
export class Places {
  readonly #labels: readonly string[]
  readonly #constraints: readonly LabelConstraint[]
  readonly #root = emptyNode()

  constructor(
    stores: ReadonlyMap<StoreId, StoreView>,
    constraints: readonly LabelConstraint[],
    locationLabels: readonly string[],
  ) {
    this.#labels = locationLabels
    this.#constraints = constraints
    for (const { meta, standing } of stores.values()) {
      if (!standing.isServing || !matches(meta.labels, constraints)) continue
      let node = this.#root
      node.stores++
      for (const value of this.#pathOf(meta.labels)) {
        let next = node.children.get(value)
        if (next === undefined) node.children.set(value, (next = emptyNode()))
        next.stores++
        node = next
      }
    }
  }

  #pathOf(labels: Labels): string[] {
    return this.#labels.map(label => placeOf(labels, label))
  }

  /**
   * The fewest location labels that any free store shares with `others` (sharedLevels). Infinity if no store is free.
   * @param taken  the stores that have a replica, each listed once
   */
  leastShared(others: readonly Labels[], taken: readonly StoreView[]): number {
    const held = taken.filter(({ meta, standing }) => standing.isServing && matches(meta.labels, this.#constraints))
    return this.#least(
      this.#root,
      0,
      others.map(labels => this.#pathOf(labels)),
      held.map(({ meta }) => this.#pathOf(meta.labels)),
    )
  }

  #least(node: Node, depth: number, others: readonly string[][], taken: readonly string[][]): number {
    if (node.stores <= taken.length) return Infinity
    if (depth === this.#labels.length || others.length === 0) return 0
    let least = Infinity
    for (const [value, child] of node.children) {
      const isHere = (path: readonly string[]): boolean => path[depth] === value
      const near = others.filter(isHere)
      const below = this.#least(child, depth + 1, near, taken.filter(isHere))
      least = Math.min(least, below + (value === '' ? 0 : near.length))
      if (least === 0) break
    }
    return least
  }
}
