/**
 * The registry: the small tables that PD replicates and that every store needs, such as the names of keyspaces.
 *
 * Stores decide on requests by these tables, so each keeps a whole copy. One revision covers all tables: a store reports it in its
 * heartbeat, and PD responds with the changes since. Keys and values are text, which each table's own module interprets. Replication,
 * delivery, backup and PD's recovery therefore work for a new table without a new format.
 */
import { ByteReader, ByteWriter } from '../common/encoding/byte-codec.js'

export const registryTables = {
  keyspaces: { isBackedUp: true, survivesRebuild: true },
  /** A store's copy may lack a withdrawal, so a rebuilt PD has no grants. */
  grants: { isBackedUp: true, survivesRebuild: false },
  /** Its timestamps say something about this cluster's stores alone. */
  guards: { isBackedUp: false, survivesRebuild: true },
  /** Where restores have begun new histories (histories.ts). */
  histories: { isBackedUp: false, survivesRebuild: true },
  /** The restores of single keyspaces (keyspace-restores.ts). */
  restores: { isBackedUp: false, survivesRebuild: true },
  /** The keys that the restore of the cluster has closed (closure.ts). */
  closure: { isBackedUp: false, survivesRebuild: true },
  /** The changes that a continuous backup has yet to store (registry-journal.ts). */
  journal: { isBackedUp: false, survivesRebuild: false },
} as const satisfies Readonly<Record<string, { readonly isBackedUp: boolean; readonly survivesRebuild: boolean }>>
export type RegistryTable = keyof typeof registryTables

/** The limit on the length of all keys and values. The whole registry must fit into one response. */
export const registryLengthMax = 4 << 20
/** How many changes are kept in memory for copies that are behind. A copy that is further behind gets the whole registry. */
const recentMax = 1_024
const version = 1

export interface RegistryChange {
  readonly table: RegistryTable
  readonly key: string
  /** undefined deletes the key. */
  readonly value: string | undefined
}

/** A PD member or a store. `registry` may be replaced by another object. */
export interface RegistrySource {
  /** Only a store's copy has it. False until PD has responded to this process. */
  readonly isCurrent?: boolean
  /** Only a store's copy has it. False if the table `closure` may have outlasted its restore, as under a PD leader of 0.8.0. */
  readonly isClosureKept?: boolean
  readonly registry: Registry
  /** @returns a function that removes the listener */
  onRegistryChange(listener: () => void): () => void
}

export function writeChanges(writer: ByteWriter, changes: readonly RegistryChange[]): void {
  writer.uint(changes.length)
  for (const { table, key, value } of changes) {
    writer.text(table).text(key)
    if (value === undefined) writer.u8(0)
    else writer.u8(1).text(value)
  }
}

export function readChanges(reader: ByteReader): RegistryChange[] {
  const changes: RegistryChange[] = []
  for (let left = reader.uint(); left > 0; left--) {
    const table = reader.text() as RegistryTable
    const key = reader.text()
    changes.push({ table, key, value: reader.u8() === 0 ? undefined : reader.text() })
  }
  return changes
}

const noRows: ReadonlyMap<string, string> = new Map()
const lengthOf = (key: string, value: string | undefined): number =>
  value === undefined ? 0 : key.length + value.length

export class Registry {
  #revision = 0
  #length = 0
  readonly #tables = new Map<RegistryTable, { readonly rows: Map<string, string>; revision: number }>()
  /** The latest steps, oldest first. Each leads from the revision `from` to that of the next. */
  readonly #recent: { readonly from: number; readonly changes: readonly RegistryChange[] }[] = []
  #recentCount = 0

  static of(revision: number, entries: readonly RegistryChange[]): Registry {
    const registry = new Registry()
    registry.#put(revision, entries)
    return registry
  }

  /** 0 until the first change. */
  get revision(): number {
    return this.#revision
  }

  table(name: RegistryTable): ReadonlyMap<string, string> {
    return this.#tables.get(name)?.rows ?? noRows
  }

  /** Changes whenever the table does. */
  revisionOf(name: RegistryTable): number {
    return this.#tables.get(name)?.revision ?? 0
  }

  /** @param flag  only the tables that have this flag in `registryTables` */
  entries(flag?: keyof (typeof registryTables)[RegistryTable]): RegistryChange[] {
    const flags: Partial<typeof registryTables> = registryTables
    return [...this.#tables.keys()]
      .filter(table => flag === undefined || flags[table]?.[flag] === true)
      .sort()
      .flatMap(table => [...this.table(table)].map(([key, value]) => ({ table, key, value })))
  }

  /** @returns the length that the registry would have after the changes, if they make it grow beyond its limit */
  excessOf(changes: readonly RegistryChange[]): number | undefined {
    let length = this.#length
    for (const { table, key, value } of changes)
      length += lengthOf(key, value) - lengthOf(key, this.table(table).get(key))
    return length > Math.max(registryLengthMax, this.#length) ? length : undefined
  }

  apply(changes: readonly RegistryChange[], revision = this.#revision + 1): void {
    this.#recent.push({ from: this.#revision, changes })
    this.#recentCount += changes.length
    while (this.#recentCount > recentMax) this.#recentCount -= this.#recent.shift()!.changes.length
    this.#put(revision, changes)
  }

  #put(revision: number, changes: readonly RegistryChange[]): void {
    this.#revision = revision
    for (const { table: name, key, value } of changes) {
      const table = this.#tables.get(name) ?? { rows: new Map<string, string>(), revision }
      this.#tables.set(name, table)
      table.revision = revision
      // The journal has a limit of its own, so that a stalled backup cannot block a change.
      if (name !== 'journal') this.#length += lengthOf(key, value) - lengthOf(key, table.rows.get(key))
      if (value === undefined) table.rows.delete(key)
      else table.rows.set(key, value)
    }
  }

  /** @returns the changes after a revision, in order; undefined if they are not known any more */
  since(revision: number): readonly RegistryChange[] | undefined {
    if (revision === this.#revision) return []
    const at = this.#recent.findLastIndex(({ from }) => from === revision)
    return at < 0 ? undefined : this.#recent.slice(at).flatMap(({ changes }) => changes)
  }

  /** Encodes an update for a copy at the revision `known`: the changes since, or else the whole registry. */
  encode(known?: number): Uint8Array {
    const changes = known === undefined ? undefined : this.since(known)
    const writer = new ByteWriter('varint').u8(version).uint(this.#revision)
    if (changes === undefined) writer.u8(0)
    else writer.u8(1).uint(known!)
    writeChanges(writer, changes ?? this.entries())
    return writer.finish()
  }

  /**
   * Applies what `encode` returned. Changes since another revision than this one are ignored.
   * @returns this object, or a new one if the update is a whole registry
   * @throws StorageError('corruption')
   */
  updated(update: Uint8Array): Registry {
    const reader = new ByteReader(update, 'registry', 'varint')
    reader.version(version)
    const revision = reader.uint()
    const from = reader.u8() === 0 ? undefined : reader.uint()
    const changes = readChanges(reader)
    reader.end()
    if (from === undefined) return Registry.of(revision, changes)
    if (from === this.#revision && revision !== from) this.apply(changes, revision)
    return this
  }

  /** @throws StorageError('corruption') */
  static decode(bytes: Uint8Array): Registry {
    return new Registry().updated(bytes)
  }
}
