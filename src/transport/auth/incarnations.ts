import type { Hello } from '../../wire/messages.js'

/** A node's newest authenticated incarnation, and the callbacks that close its connections. */
interface Instance {
  incarnation: number
  readonly ends: Set<() => void>
}

/**
 * Ensures that only one process at a time owns a node id. Each start of a node has a higher incarnation than all earlier ones,
 * so connections to and from older incarnations are closed and refused. It tracks only nodes of this node's role: stores on a
 * store, PD members on a PD member.
 */
export class Incarnations {
  /** The map is bounded by the number of nodes, because only connections that proved the cluster secret are recorded. */
  readonly #nodes = new Map<number, Instance>()

  /** @returns the id's current incarnation if `theirs` is older */
  newerThan({ nodeId, incarnation }: Hello): number | undefined {
    const newest = this.#nodes.get(nodeId)?.incarnation ?? 0
    return incarnation !== undefined && newest > incarnation ? newest : undefined
  }

  /**
   * Registers an authenticated connection whose incarnation is not outdated, and closes those of older incarnations.
   * @param end  runs at most once, when a newer incarnation connects; possibly inside that one's `enter`
   * @returns a function to call when the connection closes
   */
  enter({ nodeId, incarnation }: Hello, end: () => void): () => void {
    // A node that is still starting has no incarnation.
    if (incarnation === undefined) return () => {}
    const known = this.#nodes.get(nodeId)
    const instance = known?.incarnation === incarnation ? known : { incarnation, ends: new Set<() => void>() }
    instance.ends.add(end)
    if (instance !== known) {
      this.#nodes.set(nodeId, instance)
      for (const endOlder of known?.ends ?? []) endOlder()
    }
    return () => {
      instance.ends.delete(end)
    }
  }
}
