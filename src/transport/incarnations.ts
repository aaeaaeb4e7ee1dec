import type { Hello } from '../wire/messages.js'

/** Of one node: the newest life that has proved itself here, and how its connections are ended. */
interface Bearer {
  incarnation: number
  readonly ends: Set<() => void>
}

/**
 * Who bears an id: one life of a node at a time. Each start of a node has a higher incarnation than all before it, so the
 * highest that was proved to us is the newest, and older ones are not listened to any more, nor spoken to. Lives of nodes of our
 * own role: stores among stores, members of PD among members.
 */
export class Incarnations {
  /** As many as there are nodes: only what was proved with the cluster's secret comes in here. */
  readonly #nodes = new Map<number, Bearer>()

  /** @returns the life that bears the id now, when `theirs` is an older one */
  newerThan({ nodeId, incarnation }: Hello): number | undefined {
    const newest = this.#nodes.get(nodeId)?.incarnation ?? 0
    return incarnation !== undefined && newest > incarnation ? newest : undefined
  }

  /**
   * A connection with a node that has proved itself, and is not older than what we know. It ends those of older lives.
   * @param end  runs once at most, when a newer life shows up; perhaps within the `enter` of that one
   * @returns to be called when the connection is over
   */
  enter({ nodeId, incarnation }: Hello, end: () => void): () => void {
    // Who does not tell its life is of an older version of karst.
    if (incarnation === undefined) return () => {}
    const known = this.#nodes.get(nodeId)
    const bearer = known?.incarnation === incarnation ? known : { incarnation, ends: new Set<() => void>() }
    bearer.ends.add(end)
    if (bearer !== known) {
      this.#nodes.set(nodeId, bearer)
      for (const endOlder of known?.ends ?? []) endOlder()
    }
    return () => { bearer.ends.delete(end) }
  }
}
