/**
 * The roles of certificates under TLS. The role that each request needs is a column of its table: wire/requests.ts, gateway/methods.ts or
 * server/http/route-table.ts.
 */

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
  readonly role: Role
  readonly route: string
  readonly needs: Role
}

/** A client whose certificate was verified. */
export class Identity {
  readonly #onDenied: (denial: Denial) => void

  constructor(
    readonly commonName: string,
    readonly role: Role,
    onDenied: (denial: Denial) => void,
  ) {
    this.#onDenied = onDenied
  }

  allows(needs: Role): boolean {
    return this.role === 'admin' || includesRole(this.role, needs)
  }

  /** @param needs  the role in the route's row. Without a row it needs admin. @returns why the client may not use it; that is logged */
  denial(requested: string, needs: Role = 'admin'): string | undefined {
    if (this.allows(needs)) return undefined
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

  /** The identity for a forwarded call: the original client's if the forwarder is an admin, and otherwise the forwarder's own. */
  actingFor(commonName: string, role: Role): Identity {
    return this.role === 'admin' ? new Identity(commonName, role, this.#onDenied) : this
  }
}

/** The TLS listener sets `identity` on each socket that it admits. undefined: the port has no TLS. */
export const identityOf = (socket: object): Identity | undefined =>
  (socket as { readonly identity?: Identity }).identity
