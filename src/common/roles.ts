/**
 * The roles of certificates under TLS. The role that each request needs is a column of its table: wire/requests.ts, gateway/methods.ts or
 * http/route-table.ts.
 */
import { withoutGrants, type Tenant, type TenantOf } from './tenant.js'

/** The roles in ascending order: each includes the ones before it. */
export const roles = ['read-only', 'read-write', 'admin'] as const
export type Role = (typeof roles)[number]

export const isRole = (text: string): text is Role => (roles as readonly string[]).includes(text)
export const includesRole = (held: Role, needed: Role): boolean => roles.indexOf(held) >= roles.indexOf(needed)

/** The longest TTL of a GC barrier that a non-admin client may set. */
export const barrierTtlMsMax = 24 * 3_600_000

const loggedRouteLengthMax = 256

export interface Denial {
  readonly commonName: string
  readonly role: Role | 'tenant'
  readonly route: string
  /** The role that would be enough, or what a tenant lacks. */
  readonly needs: string
}

/** A client whose certificate was verified. */
export class Identity {
  /** A tenant counts as read-only for quotas, but no role check admits it: only a tenant rule does. */
  readonly role: Role
  readonly #onDenied: (denial: Denial) => void
  readonly #tenantOf: TenantOf

  /** @param standing  its role, or that it is a tenant. A node that forwards its calls passes this on. */
  constructor(
    readonly commonName: string,
    readonly standing: Role | 'tenant',
    onDenied: (denial: Denial) => void,
    tenantOf: TenantOf = withoutGrants,
  ) {
    this.role = standing === 'tenant' ? 'read-only' : standing
    this.#onDenied = onDenied
    this.#tenantOf = tenantOf
  }

  /** Its grants as they are now; undefined if it has a role. */
  get tenant(): Tenant | undefined {
    return this.standing === 'tenant' ? this.#tenantOf(this.commonName) : undefined
  }

  allows(needs: Role): boolean {
    return this.role === 'admin' || (this.standing !== 'tenant' && includesRole(this.role, needs))
  }

  /** Logs that a tenant was refused. @param why  absent: the request is not for tenants @returns the message */
  tenantDenial(requested: string, why?: string): string {
    const { commonName } = this
    const route = requested.substring(0, loggedRouteLengthMax)
    const needs =
      why ?? (this.tenant?.keyspaces.size === 0 ? 'it has no grant' : 'this needs a certificate with a role')
    this.#onDenied({ commonName, role: 'tenant', route, needs })
    return `permission denied: ${route}: the certificate "${commonName}" is limited to keyspaces, and ${needs}. See karst ctl grant`
  }

  /** @param needs  the role in the route's row. Without a row it needs admin. @returns why the client may not use it; that is logged */
  denial(requested: string, needs: Role = 'admin'): string | undefined {
    if (this.allows(needs)) return undefined
    if (this.standing === 'tenant') return this.tenantDenial(requested)
    const { commonName, role } = this
    const route = requested.substring(0, loggedRouteLengthMax)
    this.#onDenied({ commonName, role, route, needs })
    return (
      `permission denied: ${route} needs the role ${needs}, and the certificate "${commonName}" has ${role}. ` +
      `Use a certificate that security.${needs}-cn lists`
    )
  }

  barrierDenial(ttlMs: number): string | undefined {
    return ttlMs <= barrierTtlMsMax
      ? undefined
      : this.denial(`a GC barrier of more than ${barrierTtlMsMax / 3_600_000} h`)
  }

  /** Gives each non-admin certificate its own namespace of GC barriers, so that it cannot move or drop another service's barrier. */
  barrierOwner(owner: string): string {
    return this.role === 'admin' ? owner : `${this.commonName}/${owner}`
  }

  /**
   * The identity for a forwarded call: the original client's if the forwarder is an admin, and otherwise the forwarder's own.
   * @param claimed  the client's `standing`
   */
  actingFor(commonName: string, claimed: string): Identity {
    const standing = claimed === 'tenant' || isRole(claimed) ? claimed : 'read-only'
    return this.role === 'admin' ? new Identity(commonName, standing, this.#onDenied, this.#tenantOf) : this
  }
}

/** The TLS listener sets `identity` on each socket that it admits. undefined: the port has no TLS. */
export const identityOf = (socket: object): Identity | undefined =>
  (socket as { readonly identity?: Identity }).identity
