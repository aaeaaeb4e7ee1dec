/** Decides which stores a new count adds, drains or takes back. */
import type { StoreRecord } from './record.js'

export interface Resize {
  /** The existing stores whose state changes, by number. */
  readonly states: ReadonlyMap<number, 'draining' | 'returning'>
  /** The disk of each new store. */
  readonly added: readonly string[]
}

/** Whether a store is part of the node's count. */
export const isCounted = ({ state }: StoreRecord): boolean => state === 'active' || state === 'returning'

/** Keeps the disks even. Stores that are draining return before new ones are added, and the newest are drained first. */
export function planResize(stores: readonly StoreRecord[], count: number, disks: readonly string[]): Resize {
  const counted = stores.filter(isCounted)
  const states = new Map<number, 'draining' | 'returning'>()
  const added: string[] = []
  const load = (disk: string): number =>
    [...counted.map(store => store.disk), ...added].filter(one => one === disk).length
  while (counted.length > count) {
    const last = counted
      .toSorted((left, right) => load(left.disk) - load(right.disk) || left.number - right.number)
      .at(-1)!
    counted.splice(counted.indexOf(last), 1)
    states.set(last.number, 'draining')
  }
  if (states.size > 0) return { states, added }
  for (const store of stores.filter(({ state }) => state === 'draining').slice(0, count - counted.length)) {
    states.set(store.number, 'returning')
    counted.push(store)
  }
  while (counted.length + added.length < count)
    added.push(disks.reduce((best, disk) => (load(disk) < load(best) ? disk : best)))
  return { states, added }
}
