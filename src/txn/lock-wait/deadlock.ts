import { compareBytes } from '../../common/encoding/bytes.js'
import type { StoreId, Ts } from '../../common/ids.js'
import type { WaitForEntry } from '../../common/keys/key-error.js'
import { keyspaceIn } from '../../common/tenant.js'

interface Edge extends WaitForEntry {
  readonly storeId: StoreId
}

/**
 * The wait-for graph, which detects whether a new wait would close a cycle. It is pure: the caller adds and removes the waits.
 *
 * A cycle does not cross the edge of a keyspace that has a grant. Transactions are known by their start timestamps, which a client chooses,
 * so a tenant could otherwise add waits on its own keys that make another keyspace's transaction the victim of a deadlock.
 */
export class WaitGraph {
  readonly #isGranted: (key: Uint8Array) => boolean
  /** The edges of the wait-for graph, by waiting transaction. One transaction may wait for several keys at once. */
  readonly #edges = new Map<Ts, Edge[]>()
  #count = 0

  constructor(isGranted: (key: Uint8Array) => boolean) {
    this.#isGranted = isGranted
  }

  /** The number of waits, not of transactions. */
  get size(): number {
    return this.#count
  }

  /**
   * Adds a wait, unless it would cause a deadlock.
   * @returns the path from `wait.waitForTxn` back to `wait.txn`, or undefined if there is no cycle and the wait was added
   */
  add(wait: WaitForEntry, storeId: StoreId): readonly WaitForEntry[] | undefined {
    const circle = this.#wayTo(wait.waitForTxn, wait.txn, this.#tenancyOf(wait.key))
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
    const at =
      waits?.findIndex(
        one => one.waitForTxn === wait.waitForTxn && one.storeId === storeId && isSame(one.key, wait.key),
      ) ?? -1
    if (waits === undefined || at < 0) return
    waits.splice(at, 1)
    this.#count--
    if (waits.length === 0) this.#edges.delete(wait.txn)
  }

  /** Removes all waits that this store reported. */
  forget(storeId: StoreId): void {
    for (const [txn, waits] of this.#edges) {
      const left = waits.filter(one => one.storeId !== storeId)
      this.#count -= waits.length - left.length
      if (left.length === 0) this.#edges.delete(txn)
      else if (left.length < waits.length) this.#edges.set(txn, left)
    }
  }

  #tenancyOf(key: Uint8Array): number | undefined {
    return this.#isGranted(key) ? keyspaceIn('txn', key) : undefined
  }

  #wayTo(from: Ts, to: Ts, keyspace: number | undefined): readonly WaitForEntry[] | undefined {
    if (from === to) return []
    const cameBy = new Map<Ts, Edge | undefined>([[from, undefined]])
    const open = [from]
    for (let txn = open.pop(); txn !== undefined; txn = open.pop()) {
      for (const edge of this.#edges.get(txn) ?? []) {
        if (cameBy.has(edge.waitForTxn) || this.#tenancyOf(edge.key) !== keyspace) continue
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
    way.unshift({ txn: edge.txn, waitForTxn: edge.waitForTxn, key: edge.key, ...(edge.tag && { tag: edge.tag }) })
  }
  return way
}
