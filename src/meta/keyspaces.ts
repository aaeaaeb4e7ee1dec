/** Named keyspaces: the registry's table `keyspaces`, which holds a JSON record under each keyspace's number. */
import { compareBytes, prefixEnd } from '../common/encoding/bytes.js'
import { isObject, parseJson } from '../common/encoding/json.js'
import { encodeBytes } from '../common/encoding/memcomparable.js'
import { type KeyRange, isBeforeEnd } from '../common/keys/key-range.js'
import type { Registry, RegistryChange } from './registry.js'

/** PD's four states, in the order of their numbers in its protocol, and `removed`: the data is gone, and the name is free again. */
export const keyspaceStates = ['enabled', 'disabled', 'archived', 'tombstone', 'removed'] as const
export type KeyspaceState = (typeof keyspaceStates)[number]

export interface Keyspace {
  readonly id: number
  readonly name: string
  readonly state: KeyspaceState
  /** Unix times in seconds, as in PD. */
  readonly createdAt: number
  readonly stateChangedAt: number
  /** Settings that PD keeps for clients. karst does not interpret them. */
  readonly config: Readonly<Record<string, string>>
}

/** It exists without a record, and cannot be changed. */
export const defaultKeyspace: Keyspace = {
  id: 0,
  name: 'DEFAULT',
  state: 'enabled',
  createdAt: 0,
  stateChangedAt: 0,
  config: {},
}

/** The highest number that can have a name. The two above it hold the keys of API V1 and the cluster's own records. */
export const keyspaceIdMax = 0xff_fffd

export const noKeyspaceText = (name: string): string =>
  `keyspace does not exist: ${JSON.stringify(name.substring(0, 80))}`

const rawMode = 0x72
const txnMode = 0x78

function rangeOf(mode: number, id: number): KeyRange {
  const prefix = Uint8Array.of(mode, id >>> 16, id >>> 8, id)
  const next = id < 0xff_ffff ? Uint8Array.of(mode, (id + 1) >>> 16, (id + 1) >>> 8, id + 1) : prefixEnd(prefix)
  return { start: encodeBytes(prefix), end: encodeBytes(next) }
}

/** The engine keys of a keyspace. */
export const keyspaceRanges = (id: number): readonly [raw: KeyRange, txn: KeyRange] => [
  rangeOf(rawMode, id),
  rangeOf(txnMode, id),
]

/**
 * The keyspaces that a range of engine keys touches. An empty end is unbounded.
 * @returns `only` if the range lies within one, `includes` if it may touch several, and neither if it touches none
 */
export function keyspacesOverlapping(
  start: Uint8Array,
  end: Uint8Array,
): { readonly only?: number; readonly includes?: (id: number) => boolean } {
  const only = keyspaceIdOf(start)
  if (end.length > 0) {
    const isSameMode = start[0] === end[0]
    if (only === undefined && isSameMode && start[0] !== rawMode && start[0] !== txnMode) return {}
    if (only !== undefined && isSameMode && keyspaceIdOf(end) === only) return { only }
    if (only !== undefined && compareBytes(end, rangeOf(start[0]!, only).end) <= 0) return { only }
  }
  const touches = (range: KeyRange): boolean => compareBytes(start, range.end) < 0 && isBeforeEnd(range.start, end)
  return { includes: id => keyspaceRanges(id).some(touches) }
}

/** The keyspace of a raw or transactional key. It also takes an engine key, whose first eight bytes are those of its wire key. */
export const keyspaceIdOf = (key: Uint8Array): number | undefined =>
  key.length >= 4 && (key[0] === rawMode || key[0] === txnMode) ? (key[1]! << 16) | (key[2]! << 8) | key[3]! : undefined

/** A copy of a wire key or an engine key, with another keyspace. */
export function inKeyspace(key: Uint8Array, id: number): Uint8Array {
  const moved = Uint8Array.from(key)
  moved.set([id >>> 16, id >>> 8, id], 1)
  return moved
}

export const keyspaceChange = ({ id, name, state, createdAt, stateChangedAt, config }: Keyspace): RegistryChange => ({
  table: 'keyspaces',
  key: String(id),
  value: JSON.stringify([name, keyspaceStates.indexOf(state), createdAt, stateChangedAt, config]),
})

/** @returns undefined if the entry is not a keyspace's record */
export function keyspaceOfEntry(key: string, value: string | undefined): Keyspace | undefined {
  const parsed = parseJson(value ?? '')
  if (!parsed.ok || !Array.isArray(parsed.value) || !/^[1-9]\d{0,7}$/.test(key)) return undefined
  const [name, number, createdAt, stateChangedAt, config] = parsed.value as unknown[]
  const state = typeof number === 'number' ? keyspaceStates[number] : undefined
  const isValid =
    Number(key) <= keyspaceIdMax &&
    typeof name === 'string' &&
    [createdAt, stateChangedAt].every(time => Number.isSafeInteger(time) && Number(time) >= 0) &&
    isObject(config) &&
    Object.values(config).every(setting => typeof setting === 'string')
  return isValid && state !== undefined
    ? ({ id: Number(key), name, state, createdAt, stateChangedAt, config } as Keyspace)
    : undefined
}

/** An index of the table, which follows the registry's changes. */
export class Keyspaces {
  readonly #byId = new Map<number, Keyspace>([[defaultKeyspace.id, defaultKeyspace]])
  readonly #byName = new Map<string, Keyspace>([[defaultKeyspace.name, defaultKeyspace]])
  readonly #closed = new Map<number, Keyspace>()
  #sorted: readonly Keyspace[] | undefined

  /** Also finds a removed keyspace. */
  byId(id: number): Keyspace | undefined {
    return this.#byId.get(id)
  }
  byName(name: string): Keyspace | undefined {
    return this.#byName.get(name)
  }
  /** The keyspaces that stores refuse: all that are not enabled, by number. */
  get closed(): ReadonlyMap<number, Keyspace> {
    return this.#closed
  }
  /** All except the removed ones, in the order of their numbers. */
  get all(): readonly Keyspace[] {
    return (this.#sorted ??= [...this.#byName.values()].sort((left, right) => left.id - right.id))
  }

  put(key: string, value: string | undefined): void {
    const before = this.#byId.get(Number(key))
    const after = keyspaceOfEntry(key, value)
    if (after === undefined && (value !== undefined || before === defaultKeyspace)) return
    this.#sorted = undefined
    if (before !== undefined && this.#byName.get(before.name) === before) this.#byName.delete(before.name)
    // Only a restore deletes a record, for rows without a name. That of a removed keyspace keeps its number from being used again.
    if (after === undefined) {
      this.#byId.delete(Number(key))
      this.#closed.delete(Number(key))
      return
    }
    this.#byId.set(after.id, after)
    if (after.state !== 'removed') this.#byName.set(after.name, after)
    if (after.state === 'enabled') this.#closed.delete(after.id)
    else this.#closed.set(after.id, after)
  }
}

/** Keyed by the registry, so nodes that share a process share no state. */
const indexes = new WeakMap<Registry, { readonly index: Keyspaces; readonly revision: number }>()

/** The registry's current keyspaces. The cost is that of the changes since the last call. */
export function keyspacesOf(registry: Registry): Keyspaces {
  const known = indexes.get(registry)
  if (known?.revision === registry.revision) return known.index
  const changes = known && registry.since(known.revision)
  const index = changes === undefined ? new Keyspaces() : known!.index
  if (changes === undefined) for (const [key, value] of registry.table('keyspaces')) index.put(key, value)
  else for (const { table, key, value } of changes) if (table === 'keyspaces') index.put(key, value)
  indexes.set(registry, { index, revision: registry.revision })
  return index
}
