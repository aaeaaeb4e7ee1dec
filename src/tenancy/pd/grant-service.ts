/**
 * Changes grants, on PD's leader.
 *
 * The role lists are settings of each node, and a node without them takes every certificate for an admin. A grant would then promise a
 * limit that does not hold, so the leader first has every node that it can reach check the names. A withdrawal needs no such check.
 */
import { grantChange, grantKeyspaceMistake, grantLimits, grantNameMistake, isGrantAccess } from '../../meta/grants.js'
import { keyspacesOf } from '../../meta/keyspaces.js'
import type { Registry, RegistryChange } from '../../meta/registry.js'
import type { ServerError } from '../../common/errors.js'
import { err, ok, type Result } from '../../common/result.js'
import type { PdNode } from '../../pd/pd-node.js'
import { withoutScheme } from '../../runtime/network/advertise.js'
import { attemptOf, expecting, memberRef, storeRef, type HandlersOf, type RpcChannel } from '../../transport/api.js'
import type { Requests } from '../../wire/messages.js'
import { checkGrants, tenantRefusal, type GrantPolicy } from '../../security/grant-checks.js'
import type { RegistryPlan, RegistryService } from './registry-service.js'

export interface GrantPorts {
  readonly node: PdNode
  readonly registry: Pick<RegistryService, 'change' | 'guard'>
  /** undefined: this member has no TLS. */
  readonly policy: GrantPolicy | undefined
  readonly open: (address: string) => RpcChannel
}

type Changes = Requests['SetGrants']['changes']

const checkMs = 2_000
const invalid = (reason: string): Result<never, ServerError> => err({ kind: 'InvalidArgument', reason })

/** @returns the entries that differ from the registry's */
function planGrants(registry: Registry, changes: Changes): Result<RegistryChange[], ServerError> {
  const [table, { grantsMax }] = [registry.table('grants'), grantLimits]
  const planned = new Map<string, RegistryChange>()
  for (const { name, keyspace, access } of changes) {
    if (access !== 'none') {
      if (!isGrantAccess(access)) return invalid('the access must be read-only, read-write or none')
      const isRemoved = keyspacesOf(registry).byId(keyspace)?.state === 'removed'
      const mistake = isRemoved ? `keyspace ${keyspace} was removed` : grantKeyspaceMistake(keyspace)
      if (mistake !== undefined) return invalid(mistake)
    }
    const change = grantChange(name, keyspace, access === 'none' ? undefined : access)
    planned.set(change.key, change)
  }
  const needed = [...planned.values()].filter(({ key, value }) => table.get(key) !== value)
  const actual = needed.reduce(
    (size, { key, value }) => size + (value === undefined ? -1 : table.has(key) ? 0 : 1),
    table.size,
  )
  return actual > Math.max(grantsMax, table.size)
    ? err({ kind: 'LimitExceeded', limit: 'grantsMax', actual, max: grantsMax })
    : ok(needed)
}

/** @returns why another node would not treat the names as tenants */
async function otherRefusal({ node, open }: GrantPorts, request: Requests['CheckGrants']): Promise<string | undefined> {
  const others = [
    ...[...node.state.stores.values()]
      .filter(({ state, address }) => state !== 'tombstone' && address !== '')
      .map(({ storeId, address }) => ({ who: `store ${storeId}`, ref: storeRef(storeId), address })),
    ...node
      .members()
      .filter(({ memberId }) => memberId !== node.memberId)
      .flatMap(({ name, memberId, clientUrls }) =>
        clientUrls.slice(0, 1).map(url => ({ who: name, ref: memberRef(memberId), address: withoutScheme(url) })),
      ),
  ]
  const refusals = await Promise.all(
    others.map(async ({ who, ref, address }) => {
      const channel = expecting(ref, open(address))
      const called = await channel.call('CheckGrants', request, { ...attemptOf(checkMs), limitMs: 2 * checkMs })
      channel.close()
      const error = called.answered && !called.result.ok ? called.result.error : undefined
      return error?.kind === 'InvalidArgument' ? `on ${who}, ${error.reason}` : undefined
    }),
  )
  return refusals.find(refusal => refusal !== undefined)
}

export const grantHandlers = (ports: GrantPorts): HandlersOf<'SetGrants' | 'CheckGrants'> => ({
  SetGrants: ({ changes, despiteRoles }, respond) => {
    const names = [...new Set(changes.filter(({ access }) => access !== 'none').map(({ name }) => name))]
    const plan: RegistryPlan = async registry => {
      const mistake = names.map(grantNameMistake).find(Boolean) ?? tenantRefusal(ports.policy, names, { despiteRoles })
      if (mistake !== undefined) return invalid(mistake)
      const planned = planGrants(registry, changes)
      const refusal = planned.ok && names.length > 0 ? await otherRefusal(ports, { names, despiteRoles }) : undefined
      return refusal === undefined ? planned : invalid(refusal)
    }
    const writable = changes.flatMap(({ keyspace, access }) => (access === 'read-write' ? [keyspace] : []))
    void ports.registry
      .guard(writable, plan)
      .then(async refusal => (refusal === undefined ? await ports.registry.change(plan) : err(refusal)))
      .then(respond)
  },
  CheckGrants: checkGrants(ports.policy),
})
