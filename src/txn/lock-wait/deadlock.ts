import { compareBytes } from '../../common/bytes.js'
import type { StoreId, Ts } from '../../common/ids.js'
import type { WaitForEntry } from '../../common/key-error.js'

interface Edge extends WaitForEntry { readonly storeId: StoreId }

/** Who waits for whom, and whether one wait more would close a circle. Pure: the owner says who waits, where, and who does not any more. */
export class WaitGraph {
  /** By the one that waits. A transaction may wait for several keys at a time. */
  readonly #edges = new Map<Ts, Edge[]>()
  #count = 0

  /** Waits, not transactions. */
  get size(): number { return this.#count }

  /**
   * `wait.txn` begins to wait.
   * @returns the way from whom it would wait for back to itself; undefined: no circle, and the wait is remembered
   */
  add(wait: WaitForEntry, storeId: StoreId): readonly WaitForEntry[] | undefined {
    const circle = this.#wayTo(wait.waitForTxn, wait.txn)
    if (circle !== undefined) return circle
    const edge: Edge = { ...wait, storeId }
    const waits = this.#edges.get(wait.txn)
    if (waits === undefined) this.#edges.set(wait.txn, [edge])
    else waits.push(edge)
    this.#count++
    return undefined
  }

  remove(wait: WaitForEntry, storeId: StoreId): void {
    const waits = this.#edges.get(wait.txn)
    const at = waits?.findIndex(one => one.waitForTxn === wait.waitForTxn && one.storeId === storeId && isSame(one.key, wait.key)) ?? -1
    if (waits === undefined || at < 0) return
    waits.splice(at, 1)
    this.#count--
    if (waits.length === 0) this.#edges.delete(wait.txn)
  }

  /** All that this store has told of. */
  forget(storeId: StoreId): void {
    for (const [txn, waits] of this.#edges) {
      const left = waits.filter(one => one.storeId !== storeId)
      this.#count -= waits.length - left.length
      if (left.length === 0) this.#edges.delete(txn)
      else if (left.length < waits.length) this.#edges.set(txn, left)
    }
  }

  #wayTo(from: Ts, to: Ts): readonly WaitForEntry[] | undefined {
    if (from === to) return []
    const cameBy = new Map<Ts, Edge | undefined>([[from, undefined]])
    const open = [from]
    for (let txn = open.pop(); txn !== undefined; txn = open.pop()) {
      for (const edge of this.#edges.get(txn) ?? []) {
        if (cameBy.has(edge.waitForTxn)) continue
        cameBy.set(edge.waitForTxn, edge)
        if (edge.waitForTxn === to) return wayBack(cameBy, to)
        open.push(edge.waitForTxn)
      }
    }
    return undefined
  }
}

const isSame = (left: Uint8Array, right: Uint8Array): boolean => compareBytes(left, right) === 0

function wayBack(cameBy: ReadonlyMap<Ts, Edge | undefined>, to: Ts): readonly WaitForEntry[] {
  const way: WaitForEntry[] = []
  for (let edge = cameBy.get(to); edge !== undefined; edge = cameBy.get(edge.txn)) {
    way.unshift({ txn: edge.txn, waitForTxn: edge.waitForTxn, key: edge.key })
  }
  return way
}
