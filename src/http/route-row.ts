/** The columns of the table of HTTP routes (route-table.ts). To add one, declare it here: the compiler then lists the rows that lack it. */
import type { Role } from '../common/roles.js'

/** A method and a path. `{name}` matches one segment. */
export type RouteName = `${'GET' | 'POST' | 'PUT' | 'PATCH' | 'DELETE'} ${string}`

/** Who may use a route without TLS (http-trust.ts). */
export type Access =
  | 'anybody'
  /** Anybody, under any Host header: probes and scrapers send whatever name they were given. */
  | 'anyHost'
  /** This machine, or a sender with the status token. The Host header needs no check of its own. */
  | 'token'
  /** This machine, or a TiDB host. These are the changes that TiDB, Lightning and BR make in their ordinary work. */
  | 'tidb'
  /** This machine, or an admin host. */
  | 'loopback'

export interface RouteRow {
  /** `all`: stores, nodes and PD. Within PD's API, a `pdMember` route is served without a leader. A `pdLeader` one is forwarded. */
  readonly server: 'all' | 'store' | 'pd' | 'pdMember' | 'pdLeader'
  /** The role that the client's certificate needs under TLS. */
  readonly role: Role
  readonly access: Access
  /** Whether it changes something. PD logs such a request, and names its sender in the event history. */
  readonly writes: boolean
  /** A `probe` is outside the quota of concurrent pages. `pieces` are made one at a time, as the client reads them. */
  readonly response: 'probe' | 'file' | 'whole' | 'pieces'
  /** Where keys or region boundaries appear. */
  readonly keys: readonly ('path' | 'query' | 'body' | 'response')[]
  readonly doc: string
}

export interface PdRouteRow extends RouteRow {
  readonly server: 'pdMember' | 'pdLeader'
  /** The PD release whose JSON the route follows; `karst` if TiKV's PD has no such path. */
  readonly follows: 'v8.5' | 'karst'
}
