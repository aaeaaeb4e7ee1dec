/** Why one point must precede another. `txn`: a transaction starts before it commits. */
export type Reason = 'txn' | 'ww' | 'wr' | 'rw' | 'time'

interface Edge {
  readonly to: number
  readonly reason: Reason
  readonly key: string
}

/** Each step gives the reason why its point precedes the next one. */
export type Cycle = readonly { readonly at: number; readonly reason: Reason; readonly key: string }[]

/** A graph of ordering constraints between points in time. They can all hold if and only if it has no cycle. */
export class OrderGraph {
  readonly #edges: Edge[][] = []

  point(): number {
    return this.#edges.push([]) - 1
  }
  add(from: number, to: number, reason: Reason, key = ''): void {
    if (from !== to) this.#edges[from]!.push({ to, reason, key })
  }

  /** A short cycle from each strongly connected component, using only edges with these reasons. */
  cycles(reasons: ReadonlySet<Reason>, max: number): readonly Cycle[] {
    return this.#components(reasons)
      .slice(0, max)
      .map(component => this.#shortest(new Set(component), reasons))
  }

  /** Strongly connected components of more than one point (Tarjan), without recursion. */
  #components(reasons: ReadonlySet<Reason>): number[][] {
    const count = this.#edges.length
    const index = new Int32Array(count).fill(-1)
    const low = new Int32Array(count)
    const next = new Int32Array(count)
    const isOpen = new Uint8Array(count)
    const open: number[] = []
    const components: number[][] = []
    let seen = 0
    for (let root = 0; root < count; root++) {
      if (index[root] !== -1) continue
      const way = [root]
      while (way.length > 0) {
        const at = way.at(-1)!
        if (index[at] === -1) {
          index[at] = low[at] = seen++
          open.push(at)
          isOpen[at] = 1
        }
        const edge = this.#edges[at]![next[at]!++]
        if (edge !== undefined) {
          if (!reasons.has(edge.reason)) continue
          if (index[edge.to] === -1) way.push(edge.to)
          else if (isOpen[edge.to] === 1) low[at] = Math.min(low[at]!, index[edge.to]!)
          continue
        }
        way.pop()
        const above = way.at(-1)
        if (above !== undefined) low[above] = Math.min(low[above]!, low[at]!)
        if (low[at] !== index[at]) continue
        const component = open.splice(open.lastIndexOf(at))
        for (const one of component) isOpen[one] = 0
        if (component.length > 1) components.push(component)
      }
    }
    return components
  }

  /** The shortest cycle found by breadth-first searches from some of the component's points. */
  #shortest(component: ReadonlySet<number>, reasons: ReadonlySet<Reason>): Cycle {
    let best: Cycle = []
    for (const start of [...component].slice(0, 50)) {
      const found = this.#wayBack(start, component, reasons)
      if (best.length === 0 || (found.length > 0 && found.length < best.length)) best = found
    }
    return best
  }

  #wayBack(start: number, component: ReadonlySet<number>, reasons: ReadonlySet<Reason>): Cycle {
    const cameBy = new Map<number, { readonly from: number; readonly edge: Edge }>()
    const open = [start]
    for (let at = open.shift(); at !== undefined; at = open.shift()) {
      for (const edge of this.#edges[at]!) {
        if (!reasons.has(edge.reason) || !component.has(edge.to) || cameBy.has(edge.to)) continue
        cameBy.set(edge.to, { from: at, edge })
        if (edge.to !== start) open.push(edge.to)
        else return unwind(cameBy, start)
      }
    }
    return []
  }
}

function unwind(cameBy: ReadonlyMap<number, { readonly from: number; readonly edge: Edge }>, start: number): Cycle {
  const steps: { at: number; reason: Reason; key: string }[] = []
  let at = start
  do {
    const { from, edge } = cameBy.get(at)!
    steps.unshift({ at: from, reason: edge.reason, key: edge.key })
    at = from
  } while (at !== start)
  return steps
}
