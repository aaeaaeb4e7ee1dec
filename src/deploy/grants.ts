/**
 * Applies the topology's `[grants]`. Grants are PD's state, not files on hosts, so `deploy` compares them with the running cluster.
 * That also brings them back after `recover-pd`.
 *
 * The file decides all grants of the names that it has, or that it had at the last deployment. Grants that an operator has made online
 * for other names stay.
 */
import { listText } from '../common/error-text.js'
import { roles } from '../common/roles.js'
import { readToml } from '../config/toml.js'
import { defaultKeyspace } from '../meta/keyspaces.js'
import { CommandError } from '../runtime/process/command-error.js'
import type { StepContext } from './executor.js'
import type { Extension, ExtensionInput, ExtensionPlan, ServiceStatus, StatusInput } from './extension.js'
import { configPathOf } from './layout.js'
import type { LiveGrant } from './live-cluster.js'
import type { Survey } from './steps.js'
import { tenantsOf, type WantedGrant } from './topology-grants.js'
import { clusterTask } from './trust-steps.js'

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
  const live = await world.cluster.grants()
  const { removed, added } = differences(wanted, earlier, live)
  for (const { name, keyspace } of removed) await world.cluster.grant(name, keyspace, undefined)
  // A read-write grant can be refused while a store is down. That must not leave another name with a right that the file has taken away.
  // Grants by number come next, so that PD gives none of those numbers to a new name.
  const rankOf = (grant: WantedGrant): number => {
    if (grant.access === 'read-only' && live.some(one => isFor(grant, one))) return 0
    return (typeof grant.keyspace === 'number' ? 1 : 3) + Number(grant.access === 'read-write')
  }
  const ordered = added.toSorted((left, right) => rankOf(left) - rankOf(right))
  for (const { name, keyspace, access } of ordered) await world.cluster.grant(name, keyspace, access)
  update({ tenants: tenantsOf(wanted) })
}

/** For a cluster that does not serve, or not yet. */
function unknown(error: unknown): undefined {
  if (!(error instanceof CommandError)) throw error
  return undefined
}

const grantText = ({ name, keyspace, access }: WantedGrant): string => `${name}: ${access} in keyspace ${keyspace}`
const withdrawalText = ({ name, keyspace, keyspaceName }: LiveGrant): string =>
  `${name}: withdraw keyspace ${keyspaceName ?? keyspace}`

/** The names in the role lists of the hosts' present files. */
function namesWithRoles({ hosts }: Survey): Set<unknown> {
  const keys = roles.map(role => `security.${role}-cn`)
  return new Set(
    hosts
      .flatMap(({ host, facts }) =>
        host.services.map(service => facts.texts.get(configPathOf(host.address, service)) ?? ''),
      )
      .flatMap(text => readToml(text).entries)
      .flatMap(({ path, value }) => (keys.includes(path.join('.')) ? value : [])),
  )
}

/** A name that moves from `[certificates]` gets its grants before any service loses its role, so that every node admits it throughout. */
function earlyGrants({ survey }: ExtensionInput, added: readonly WantedGrant[]): readonly WantedGrant[] {
  const withRoles = namesWithRoles(survey)
  return survey.live === undefined ? [] : added.filter(({ name }) => withRoles.has(name))
}

async function plan(input: ExtensionInput): Promise<ExtensionPlan> {
  const { command, folder, state, world } = input
  const wanted = folder.topology.grants
  const earlier = state.tenants ?? []
  // `reload` also writes the role lists, which the next restart applies.
  if ((command !== 'deploy' && command !== 'reload') || wanted.length + earlier.length === 0) return {}
  // The step reads the grants again.
  const { removed, added } = differences(wanted, earlier, (await world.cluster.grants().catch(unknown)) ?? [])
  const existing = new Set((await world.cluster.keyspaceNames().catch(unknown)) ?? [defaultKeyspace.name])
  const linesOf = (grant: WantedGrant): string[] => {
    const { keyspace } = grant
    if (typeof keyspace === 'number' || existing.has(keyspace)) return [grantText(grant)]
    existing.add(keyspace)
    return [`create the empty keyspace ${keyspace}`, grantText(grant)]
  }
  const early = earlyGrants(input, added)
  const grantEarly = clusterTask('add the grants of the clients that lose their role', async context => {
    context.update({ tenants: [...new Set([...earlier, ...tenantsOf(early)])] })
    for (const { name, keyspace, access } of early)
      await context.world.cluster.grant(name, keyspace, access, { despiteRole: true })
  })
  const before = early.length === 0 ? [] : [[{ ...grantEarly, changes: early.flatMap(linesOf) }]]
  const changes = [...removed.map(withdrawalText), ...added.filter(grant => !early.includes(grant)).flatMap(linesOf)]
  if (command === 'reload' || (changes.length === 0 && String(earlier) === String(tenantsOf(wanted)))) return { before }
  return { before, after: [[{ ...clusterTask('change the grants', context => apply(context, wanted)), changes }]] }
}

async function status({ folder, state, world, found }: StatusInput): Promise<ServiceStatus[]> {
  const wanted = folder.topology.grants
  const earlier = state.tenants ?? []
  const live = wanted.length + earlier.length === 0 ? undefined : await world.cluster.grants().catch(unknown)
  if (live === undefined) return []
  const { removed, added } = differences(wanted, earlier, live)
  const changes = [...removed.map(withdrawalText), ...added.map(grantText)]
  if (changes.length > 0)
    found.problems.push(
      `the grants differ from the topology. Run \`karst cluster deploy\` for these changes: ${listText(changes)}`,
    )
  return []
}

export const grantsExtension: Extension = { plan, status }
