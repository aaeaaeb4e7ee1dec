/**
 * The section `[grants]` of the topology. Grants are PD's state, not files on hosts, so `deploy` compares them with the running cluster.
 * That also brings them back after `recover-pd`.
 *
 * The file decides all grants of the names that it has, or that it had at the last deployment. Grants that an operator has made online
 * for other names stay.
 */
import { grantKeyspaceMistake } from '../../common/cluster/grants.js'
import type { GrantAccess } from '../../common/tenant.js'
import { CommandError } from '../output.js'
import type { StepContext } from './executor.js'
import type { Extension, ExtensionInput, ExtensionPlan } from './extension.js'
import type { LiveGrant } from './live-cluster.js'
import { expected, listOf } from './topology-reader.js'
import type { Expected, Reader } from './topology-reader.js'

export interface WantedGrant {
  readonly name: string
  /** A keyspace's name, or its number. */
  readonly keyspace: string | number
  readonly access: GrantAccess
}

const keyspaceText: Expected<string | number> = [
  "a keyspace's name or number",
  (value): value is string | number =>
    typeof value === 'string'
      ? /^\w[\w-]*$/.test(value)
      : Number.isInteger(value) && Number(value) >= 0 && grantKeyspaceMistake(Number(value)) === undefined,
]

/** @param withRoles  the names of the certificates that have a role */
export function readGrants(reader: Reader, withRoles: readonly string[], tls: boolean): WantedGrant[] {
  const names = [...new Set(reader.keysUnder('grants').map(key => key.replace(/\..*/, '')))]
  if (names.length > 0 && !tls) reader.report('[grants] needs tls = true, because a grant is for a certificate')
  return names.flatMap(name => {
    const [about, isName] = expected.client
    if (withRoles.includes(name)) reader.report(`the certificate ${name} has a role, which a grant cannot limit`)
    if (!isName(name)) reader.report(`[grants]: ${String(name)} must be ${about}`)
    const grants = (['read-write', 'read-only'] as const).flatMap(access =>
      (reader.take(`grants.${name}.${access}`, listOf(keyspaceText)) ?? []).map(keyspace => ({
        name,
        keyspace,
        access,
      })),
    )
    if (new Set(grants.map(({ keyspace }) => keyspace)).size < grants.length)
      reader.report(`[grants]: ${name} has a keyspace in both read-write and read-only`)
    return grants
  })
}

export const tenantsOf = (grants: readonly WantedGrant[]): string[] => [...new Set(grants.map(({ name }) => name))]

const isFor = (wanted: WantedGrant, live: LiveGrant): boolean =>
  wanted.name === live.name && (wanted.keyspace === live.keyspace || wanted.keyspace === live.keyspaceName)

/** @param earlier  the names that the last deployment has made grants for */
function differences(wanted: readonly WantedGrant[], earlier: readonly string[], live: readonly LiveGrant[]) {
  const decided = new Set([...earlier, ...tenantsOf(wanted)])
  return {
    removed: live.filter(one => decided.has(one.name) && !wanted.some(grant => isFor(grant, one))),
    added: wanted.filter(grant => !live.some(one => isFor(grant, one) && one.access === grant.access)),
  }
}

async function apply({ world, state, update }: StepContext, wanted: readonly WantedGrant[]): Promise<void> {
  const earlier = state().tenants ?? []
  // Record the names first, so that an interrupted run leaves no grant that a later one would keep.
  update({ tenants: [...new Set([...earlier, ...tenantsOf(wanted)])] })
  const { removed, added } = differences(wanted, earlier, await world.cluster.grants())
  for (const { name, keyspace } of removed) await world.cluster.grant(name, keyspace, undefined)
  for (const { name, keyspace, access } of added) await world.cluster.grant(name, keyspace, access)
  update({ tenants: tenantsOf(wanted) })
}

async function plan({ command, folder, state, world }: ExtensionInput): Promise<ExtensionPlan> {
  const [wanted, earlier] = [folder.topology.grants, state.tenants ?? []]
  if (command !== 'deploy' || wanted.length + earlier.length === 0) return {}
  // The step reads the grants again. A cluster that does not run yet has none.
  const live = await world.cluster.grants().catch((error: unknown) => {
    if (!(error instanceof CommandError)) throw error
    return []
  })
  const { removed, added } = differences(wanted, earlier, live)
  const changes = [
    ...removed.map(({ name, keyspace, keyspaceName }) => `${name}: withdraw keyspace ${keyspaceName ?? keyspace}`),
    ...added.map(({ name, keyspace, access }) => `${name}: ${access} in keyspace ${keyspace}`),
  ]
  if (changes.length === 0 && String(earlier) === String(tenantsOf(wanted))) return {}
  const run = (context: StepContext): Promise<void> => apply(context, wanted)
  return { after: [[{ kind: 'task', host: { address: 'cluster' }, text: 'change the grants', changes, run }]] }
}

export const grantsExtension: Extension = { plan }
