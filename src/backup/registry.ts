/** The names of keyspaces and the grants in a backup. Its manifest has PD's registry as it was when the backup ended. */
import { grantsOf } from '../meta/grants.js'
import { keyspaceChange, keyspaceIdOf, keyspaceOfEntry, keyspacesOf } from '../meta/keyspaces.js'
import { Registry } from '../meta/registry.js'
import type { RegistryChange } from '../meta/registry.js'
import { errorText } from '../common/error-text.js'
import { PdRefusedError } from '../pd/api.js'
import type { ClusterLink } from './cluster-link.js'
import { BackupError } from './errors.js'

async function fetchRegistry(link: ClusterLink): Promise<Registry> {
  try {
    return Registry.decode((await link.callPd('GetRegistry', {})).registry)
  } catch (error) {
    // A release without this request has no registry.
    if (error instanceof PdRefusedError && error.error.kind === 'Unimplemented') return new Registry()
    throw error
  }
}

export const readRegistry = async (link: ClusterLink): Promise<RegistryChange[]> =>
  (await fetchRegistry(link)).entries('isBackedUp')

/** Restores the registry of one backup. Names come before the rows, so that PD gives none of their numbers to a new name meanwhile. */
export class RegistryRestore {
  readonly #link: ClusterLink
  /** The numbers of the keyspaces in which the backup has rows. */
  readonly #used: ReadonlySet<number>
  /** The numbers of which the backup has a record, even that of a removal. */
  readonly #known: ReadonlySet<number>
  readonly #names: readonly RegistryChange[]
  readonly #others: readonly RegistryChange[]

  /** @param spaces  the key prefixes in which the backup has rows */
  constructor(link: ClusterLink, entries: readonly RegistryChange[], spaces: readonly Uint8Array[]) {
    this.#link = link
    this.#used = new Set(spaces.flatMap(prefix => keyspaceIdOf(prefix) ?? []))
    this.#known = new Set(entries.flatMap(({ table, key }) => (table === 'keyspaces' ? [Number(key)] : [])))
    this.#others = entries.filter(({ table }) => table !== 'keyspaces')
    this.#names = entries
      .filter(({ table }) => table === 'keyspaces')
      .flatMap(entry => {
        const keyspace = keyspaceOfEntry(entry.key, entry.value)
        if (keyspace?.state !== 'removed') return [entry]
        // It was removed during the backup, which may have only some of its rows. They stay closed, and can be removed again.
        const leftover = { ...keyspace, name: `removed-${keyspace.id}`, state: 'tombstone' } as const
        return this.#used.has(keyspace.id) ? [keyspaceChange(leftover)] : []
      })
  }

  /**
   * Fails if the target would refuse the names, or if rows without a name would get a number that the target has granted or retired. A
   * retired number can never be named or enabled again. It changes nothing.
   * @param hasLog  a log follows the backup, and may have rows in any keyspace
   */
  async check(hasLog: boolean): Promise<void> {
    await this.#send(this.#names, true)
    const target = await fetchRegistry(this.#link)
    const refuseRows = (id: number, why: string): void => {
      if (this.#known.has(id) || !(hasLog || this.#used.has(id))) return
      const source = this.#used.has(id) ? 'the backup has' : 'the log may have'
      throw new BackupError('TargetMismatch', `${source} rows in keyspace ${id}, which ${why}`)
    }
    // The target may have given a number to a tenant's keyspace, which has nothing to do with the backup's rows of that number.
    for (const { id, name } of keyspacesOf(target).all) {
      if (id === 0 || grantsOf(target).accessTo(id) === undefined) continue
      refuseRows(
        id,
        `is "${name}" in the target, where a tenant could read them. Nothing was written. Remove its grants, or restore into a new cluster`,
      )
    }
    for (const { id, name, state } of keyspacesOf(target).closed.values()) {
      if (state !== 'tombstone' && state !== 'removed') continue
      refuseRows(
        id,
        `the target refuses for good, because it was that of the removed keyspace "${name}". Nothing was written. Restore into a new ` +
          'cluster',
      )
    }
  }

  /** @returns warnings */
  async restoreNames(): Promise<readonly string[]> {
    await this.#send(this.#names, false)
    const target = keyspacesOf(await fetchRegistry(this.#link))
    const named = new Set(this.#names.map(({ key }) => Number(key)))
    return [...this.#used].flatMap(id => {
      const keyspace = id === 0 ? undefined : target.byId(id)
      if (keyspace === undefined || (named.has(id) && keyspace.state === 'enabled')) return []
      return named.has(id)
        ? [`keyspace "${keyspace.name}" is ${keyspace.state}, so clients cannot use its rows`]
        : [`keyspace ${id} has no name in the backup, and is "${keyspace.name}" (${keyspace.state}) in the target`]
    })
  }

  /** @returns warnings */
  restoreGrants(): Promise<readonly string[]> {
    return this.#send(this.#others, false)
  }

  async #send(entries: readonly RegistryChange[], isCheck: boolean): Promise<readonly string[]> {
    if (entries.length === 0) return []
    try {
      const registry = Registry.of(1, entries).encode()
      return (await this.#link.callPd('RestoreRegistry', { registry, isCheck })).warnings
    } catch (cause) {
      if (!(cause instanceof PdRefusedError)) throw cause
      const reason = cause.error.kind === 'Unimplemented' ? 'upgrade every node' : errorText(cause.error)
      throw new BackupError('TargetMismatch', `the target refuses the backup's keyspaces or grants: ${reason}`, {
        cause,
      })
    }
  }
}
