/**
 * Whether a tenant may use each HTTP route: the tenant column of route-table.ts. A route below admin without a rule does not compile, and
 * any other is refused. Pages describe the whole cluster, and many quote keys in free text, so none is filtered: a tenant gets only
 * those by which clients find PD's members and the resolved timestamp.
 */
import type { Identity } from '../common/roles.js'
import type { pageRows, pdRows } from './route-table.js'
import { roleFor, routesAt } from './routes.js'

type BelowAdmin<Rows> = { [Name in keyof Rows]: Rows[Name] extends { role: 'admin' } ? never : Name }[keyof Rows]
type RuledName =
  | BelowAdmin<typeof pageRows>
  | { [Topic in keyof typeof pdRows]: BelowAdmin<(typeof pdRows)[Topic]> }[keyof typeof pdRows]

// biome-ignore format: one line for each route would hide the few that are open
export const tenantRoutes: Readonly<Record<RuledName, boolean>> = {
  'GET /live': true, 'GET ping': true, 'GET version': true, 'GET members': true, 'GET leader': true, 'GET health': true,
  'GET min-resolved-ts': true, 'GET min-resolved-ts/{id}': true,

  'GET /status': false, 'GET /ready': false, 'GET /metrics': false, 'GET /config': false, 'GET /': false, 'GET /regions': false,
  'GET /can-stop': false,
  'GET /region/{id}': false, 'GET /dashboard': false, 'GET /dashboard/': false, 'GET /dashboard/main.js': false,
  'GET /dashboard/style.css': false, 'GET /dashboard/icon.svg': false, 'GET /dashboard/api/overview': false,
  'GET /dashboard/api/series': false, 'GET /dashboard/api/heat': false, 'GET /dashboard/api/regions': false,
  'GET /dashboard/api/explain': false, 'GET /dashboard/api/node': false, 'GET /dashboard/api/locate': false,
  'GET /dashboard/api/events': false, 'GET /dashboard/api/playground': false, 'GET /dashboard/api/member-sample': false,
  'GET status': false, 'GET cluster': false, 'GET cluster/status': false, 'GET gc/safepoint': false, 'GET nodes': false,
  'GET node/{name}': false, 'GET stores': false, 'GET stores/check': false, 'GET stores/progress': false, 'GET stores/limit': false,
  'GET store/{id}': false, 'GET labels': false, 'GET labels/stores': false, 'GET region/id/{id}': false, 'GET region/key/{key}': false,
  'GET region/explain/{id}': false, 'GET regions': false, 'GET regions/count': false, 'GET regions/key': false,
  'GET regions/store/{id}': false, 'GET regions/sibling/{id}': false, 'GET regions/size': false, 'GET regions/keys': false,
  'GET regions/writeflow': false, 'GET regions/readflow': false, 'GET regions/writequery': false, 'GET regions/readquery': false,
  'GET regions/confver': false, 'GET regions/version': false, 'GET regions/check/hist-size': false,
  'GET regions/check/hist-keys': false, 'GET regions/check/{kind}': false, 'GET regions/range-holes': false,
  'GET regions/replicated': false, 'POST regions/split': false, 'POST regions/scatter': false, 'GET stats/region': false,
  'GET hotspot/regions/read': false, 'GET hotspot/regions/write': false, 'GET hotspot/stores': false, 'GET trend': false,
  'GET operators': false, 'GET operators/records': false, 'GET operators/{id}': false, 'GET schedulers': false,
  'GET schedulers/diagnostic/{name}': false, 'GET scheduler-config/{name}/list': false, 'GET explain/{subject}/{name}': false,
  'GET config': false, 'GET config/default': false, 'GET config/schedule': false, 'GET config/replicate': false,
  'GET config/cluster-version': false, 'GET config/replication-mode': false, 'GET config/rules': false,
  'GET config/rules/group/{group}': false, 'GET config/rules/region/{id}': false, 'GET config/rules/key/{key}': false,
  'GET config/rule/{group}/{id}': false, 'GET config/rule_groups': false, 'GET config/rule_group/{group}': false,
  'GET config/placement-rule': false, 'GET config/placement-rule/{group}': false, 'GET config/region-label/rules': false,
  'GET config/region-label/rules/ids': false, 'GET config/region-label/rule/{id}': false, 'GET region/id/{id}/labels': false,
  'GET v2/keyspaces': false, 'GET v2/keyspaces/{name}': false, 'GET v2/keyspaces/id/{id}': false,
}

/** @returns why a client may not use a route, by its role or as a tenant; that is logged */
export function routeDenial(
  identity: Identity,
  request: { readonly method: string; readonly path: string },
): string | undefined {
  const { method, path } = request
  const { tenant } = identity
  if (tenant === undefined) return identity.denial(`${method} ${path}`, roleFor(request))
  const name = routesAt(path).find(route => route.method === method)?.name ?? ''
  const isOpen = (tenantRoutes as Partial<Record<string, boolean>>)[name] === true && tenant.keyspaces.size > 0
  return isOpen ? undefined : identity.tenantDenial(`${method} ${path}`)
}
