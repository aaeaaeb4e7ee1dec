/** Finds the row of an HTTP request in route-table.ts, and types the handlers by their rows. */
import type { Role } from '../common/roles.js'
import type { PdRouteRow, RouteRow } from './route-row.js'
import { pageRows, pdRows } from './route-table.js'

export const pdPrefix = '/pd/api/v1/'

/** The rows of PD's API version 2 have paths that start with `v2/`. */
const apiPrefix = /^\/pd\/api\/(?:v1\/|(?=v2\/))/

export type PageName = keyof typeof pageRows
/** The names of the pages whose rows have these values. */
export type PagesWith<Columns> = {
  [Name in PageName]: (typeof pageRows)[Name] extends Columns ? Name : never
}[PageName]
/** The pages that a kind of node serves itself. The HTTP server serves the probes. */
export type PagesOf<Server> = Exclude<PagesWith<{ server: Server | 'all' }>, PagesWith<{ response: 'probe' }>>
export type PdRouteName = { [Topic in keyof typeof pdRows]: keyof (typeof pdRows)[Topic] }[keyof typeof pdRows]

interface Named<Name> {
  readonly name: Name
  readonly method: string
  readonly path: string
  readonly segments: readonly string[]
}
export type PageRoute = RouteRow & Named<PageName>
export type PdRoute = PdRouteRow & Named<PdRouteName> & { readonly topic: string }

function named<Name extends string>(name: string): Named<Name> {
  const [method = '', path = ''] = name.split(' ')
  return { name: name as Name, method, path, segments: path.split('/') }
}

export const pageRoutes: readonly PageRoute[] = Object.entries(pageRows).map(([name, row]) => ({
  ...row,
  ...named<PageName>(name),
}))
export const pdRoutes: readonly PdRoute[] = Object.entries(pdRows).flatMap(([topic, rows]) =>
  Object.entries<PdRouteRow>(rows).map(([name, row]) => ({ ...row, ...named<PdRouteName>(name), topic })),
)

interface Request {
  readonly method: string
  readonly path: string
}

const matching = <Route extends Named<string>>(routes: readonly Route[], sent: readonly string[]): readonly Route[] =>
  routes.filter(
    ({ segments }) =>
      segments.length === sent.length && segments.every((part, at) => part.startsWith('{') || part === sent[at]),
  )

/** The segments of a path below PD's prefix. A trailing slash is ignored. */
export const pdSegmentsOf = (path: string): readonly string[] =>
  (apiPrefix.test(path) ? path.replace(apiPrefix, '').replace(/\/$/, '') : '').split('/')

/** The routes of PD's API at a path, of any method. */
export const pdRoutesAt = (path: string): readonly PdRoute[] => matching(pdRoutes, pdSegmentsOf(path))

/** All routes at a path, of any method. */
export const routesAt = (path: string): readonly (PageRoute | PdRoute)[] =>
  apiPrefix.test(path) ? pdRoutesAt(path) : matching(pageRoutes, path.split('/'))

export const pageNameOf = ({ method, path }: Request): PageName | undefined =>
  matching(pageRoutes, path.split('/')).find(route => route.method === method)?.name

/** Picks a request's handler from those of a node. undefined: that node has no such page. */
export function pageHandlerOf<Handler>(
  handlers: Readonly<Partial<Record<PageName, Handler>>>,
  request: Request,
): Handler | undefined {
  const name = pageNameOf(request)
  return name && handlers[name]
}

/**
 * The role that a request needs under TLS. One without a row needs admin. The exception is a GET next to others, such as `regions/cpu`:
 * it has no handler, and its 404 tells a reader what there is instead.
 */
export function roleFor({ method, path }: Request): Role {
  const row = routesAt(path).find(route => route.method === method)
  if (row !== undefined) return row.role
  if (method !== 'GET') return 'admin'
  const hasNeighbour = apiPrefix.test(path)
    ? pdRoutes.some(route => route.method === 'GET' && route.segments[0] === pdSegmentsOf(path)[0])
    : pageRoutes.some(({ segments }) => segments.length > 2 && segments[1] === path.split('/')[1])
  return hasNeighbour ? 'read-only' : 'admin'
}

/** Whether a path is exempt from the check of the Host header. */
export const isForAnyHost = (path: string): boolean =>
  routesAt(path).some(({ access }) => access === 'anyHost' || access === 'token')
