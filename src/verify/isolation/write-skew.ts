import type { HistoryOrder } from '../linearizability/operations.js'
import { callsOf, type TxnLine } from './history.js'

interface Written {
  readonly own: string
  readonly sawAbsent: ReadonlySet<string>
}

/**
 * Counts pairs of transactions that each read the other's key as absent, in a workload that writes each key once. Snapshot
 * isolation allows such write skew. If a run has none, too few transactions overlapped for it to prove anything.
 */
export function countWriteSkews(lines: readonly TxnLine[], order: HistoryOrder = 'byTime'): number {
  const writers = new Map<string, Written>()
  for (const { f, type, answered } of callsOf(lines, order)) {
    if (f !== 'txn' || type !== 'ok') continue
    const micros = answered as readonly (readonly [string, string, unknown])[]
    const own = micros.find(([what]) => what === 'append')?.[1]
    const absent = micros.filter(([what, , list]) => what !== 'append' && Array.isArray(list) && list.length === 0)
    if (own !== undefined) writers.set(own, { own, sawAbsent: new Set(absent.map(([, key]) => key)) })
  }
  let pairs = 0
  for (const { own, sawAbsent } of writers.values()) {
    for (const key of sawAbsent) if (key < own && writers.get(key)?.sawAbsent.has(own) === true) pairs++
  }
  return pairs
}
