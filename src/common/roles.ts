/** The role that each route needs under TLS: one table for the binary protocol, gRPC and HTTP. docs/security.md summarises it. */

/** The roles in ascending order: each includes the ones before it. */
export const roles = ['read-only', 'read-write', 'admin'] as const
export type Role = (typeof roles)[number]

export const isRole = (text: string): text is Role => (roles as readonly string[]).includes(text)
export const includesRole = (held: Role, needed: Role): boolean => roles.indexOf(held) >= roles.indexOf(needed)

interface Routes {
  /** Paths, by method. A path that ends in `*` also covers everything below it. The longest match counts. */
  readonly http: Readonly<Record<string, string>>
}

const underPd = (paths: string): string => paths.replace(/\S+/g, '/pd/api/v1/$&')

/** The routes that need each role, as lists of names separated by white space. */
const table: Readonly<Record<Role, Routes>> = {
  // Readers resolve the locks that they meet, and watches hold GC with expiring barriers.
  'read-only': {
    http: {
      GET: `/ /status /live /ready /metrics /config /regions /region* /dashboard* ${underPd(`ping version status cluster* members* health
        leader min-resolved-ts* gc* nodes node* stores* store* labels* region* regions* stats* hotspot* trend operators* schedulers*
        scheduler-config* explain* config*`)}`,
    },
  },
  'read-write': {
    http: { POST: underPd('regions/split regions/scatter') },
  },
  admin: {
    http: {
      POST: `/config /dashboard/api/playground
        ${underPd('leader* members* node* stores* store* operators* schedulers* scheduler-config* config* admin*')}`,
      PATCH: underPd('config*'),
      DELETE: underPd('members* gc* node* store* operators* schedulers* scheduler-config* config* admin*'),
    },
  },
}

const words = (text: string): readonly string[] => text.trim().split(/\s+/)

/** Every entry of the table. A route is written `RawGet`, `/tikvpb.Tikv/RawGet` or `GET /status`. */
export const routeEntries: readonly (readonly [route: string, role: Role])[] = roles.flatMap(role => {
  const { http } = table[role]
  return [...Object.entries(http).flatMap(([method, paths]) => words(paths).map(path => `${method} ${path}`))].map(
    route => [route, role] as const,
  )
})

const byRoute: ReadonlyMap<string, Role> = new Map(routeEntries)
const prefixes = routeEntries
  .flatMap(([route, role]) => (route.endsWith('*') ? [[route.slice(0, -1), role] as const] : []))
  .sort(([left], [right]) => right.length - left.length)

/** The role that a route requires; undefined if the table does not list the route. */
export const listedRole = (route: string): Role | undefined =>
  byRoute.get(route) ?? prefixes.find(([prefix]) => route === prefix || route.startsWith(`${prefix}/`))?.[1]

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

  /** A route that the table does not list needs admin. @returns why the client may not use the route; the denial is logged */
  denial(requested: string, needs: Role = listedRole(requested) ?? 'admin'): string | undefined {
    if (this.role === 'admin') return undefined
    const { commonName, role } = this
    if (includesRole(role, needs)) return undefined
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
