/**
 * Applies the topology's `[grants]`. Grants are PD's state, not files on hosts, so `deploy` compares them with the running cluster.
 * That also brings them back after `recover-pd`.
 *
 * The file decides all grants of the names that it has, or that it had at the last deployment. Grants that an operator has made online
 * for other names stay.
 */
import { CommandError } from '../runtime/process/command-error.js'
import type { StepContext } from './executor.js'
import type { Extension, ExtensionInput, ExtensionPlan } from './extension.js'
import type { LiveGrant } from './live-cluster.js'
import { tenantsOf } from './topology-grants.js'
import type { WantedGrant } from './topology-grants.js'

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
  // A read-write grant can be refused while a store is down. That must not leave another name with a right that the file has taken away.
  const ordered = added.toSorted(
    (left, right) => Number(left.access === 'read-write') - Number(right.access === 'read-write'),
  )
  for (const { name, keyspace, access } of ordered) await world.cluster.grant(name, keyspace, access)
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
