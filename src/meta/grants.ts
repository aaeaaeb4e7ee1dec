/** Grants: the registry's table `grants`. A key is a keyspace's number, a space and a certificate's name. The value is the access. */
import { Tenant, type GrantAccess } from '../common/tenant.js'
import type { Registry, RegistryChange } from './registry.js'

export interface Grant {
  readonly name: string
  readonly keyspace: number
  readonly access: GrantAccess
}

export const grantLimits = {
  grantsMax: 20_000,
  /** X.509's limit on a common name. */
  nameLengthMax: 64,
  /** The two keyspaces above it hold the keys of API V1 and the cluster's own. */
  keyspaceMax: 0xff_fffd,
} as const

export const isGrantAccess = (text: unknown): text is GrantAccess => text === 'read-only' || text === 'read-write'

/** @param access  undefined withdraws the grant */
export const grantChange = (name: string, keyspace: number, access: GrantAccess | undefined): RegistryChange => ({
  table: 'grants',
  key: `${keyspace} ${name}`,
  value: access,
})

/** A tenant's GC barriers are stored as `NAME/OWNER`, so a name must not be able to spell another's. @returns why it cannot have a grant */
export function grantNameMistake(name: string): string | undefined {
  const { nameLengthMax } = grantLimits
  return name.length >= 1 && name.length <= nameLengthMax && !/[\p{Cc}/]|^global:/u.test(name)
    ? undefined
    : `the name ${JSON.stringify(name.substring(0, 2 * nameLengthMax))} cannot have a grant: it needs 1 to ${nameLengthMax} ` +
        'characters, without "/", control characters or the prefix "global:"'
}

export const grantKeyspaceMistake = (keyspace: number): string | undefined =>
  keyspace <= grantLimits.keyspaceMax
    ? undefined
    : `keyspace ${keyspace} is reserved or out of range: the highest that can be granted is ${grantLimits.keyspaceMax}`

/** An index of the table. */
export class Grants {
  /** By name, and then by keyspace. */
  readonly all: readonly Grant[]
  readonly #tenants = new Map<string, Tenant>()
  readonly #widest = new Map<number, GrantAccess>()

  /** An invalid entry, as from a backup that was edited, grants nothing. */
  constructor(table: ReadonlyMap<string, string>) {
    this.all = [...table]
      .flatMap(([key, access]) => {
        const [, number, name = ''] = /^(\d{1,8}) (.*)$/s.exec(key) ?? []
        const keyspace = Number(number)
        const isValid = (grantNameMistake(name) ?? grantKeyspaceMistake(keyspace)) === undefined
        return isValid && isGrantAccess(access) ? [{ name, keyspace, access }] : []
      })
      .sort((left, right) =>
        left.name === right.name ? left.keyspace - right.keyspace : left.name < right.name ? -1 : 1,
      )
    const byName = new Map<string, Map<number, GrantAccess>>()
    for (const { name, keyspace, access } of this.all) {
      byName.set(name, (byName.get(name) ?? new Map<number, GrantAccess>()).set(keyspace, access))
      if (this.#widest.get(keyspace) !== 'read-write') this.#widest.set(keyspace, access)
    }
    for (const [name, keyspaces] of byName) this.#tenants.set(name, new Tenant(name, keyspaces))
  }

  /** @returns undefined if the name has no grant */
  tenant(name: string): Tenant | undefined {
    return this.#tenants.get(name)
  }

  /** The most that any tenant may do in a keyspace; undefined if it has no grant. */
  accessTo(keyspace: number): GrantAccess | undefined {
    return this.#widest.get(keyspace)
  }
}

export const noGrants = new Grants(new Map())

/** Keyed by the registry, so nodes that share a process share no state. */
const indexes = new WeakMap<Registry, { readonly index: Grants; readonly revision: number }>()

export function grantsOf(registry: Registry): Grants {
  const known = indexes.get(registry)
  const revision = registry.revisionOf('grants')
  if (known?.revision === revision) return known.index
  const index = new Grants(registry.table('grants'))
  indexes.set(registry, { index, revision })
  return index
}

/** The names that have a grant for a keyspace. */
export const grantedNames = (registry: Registry, keyspace: number): string[] =>
  grantsOf(registry).all.flatMap(grant => (grant.keyspace === keyspace ? [grant.name] : []))
