/** Whether a node's settings let a certificate's name be a tenant. PD has every node check that before it accepts a grant. */
import { err, ok } from '../common/result.js'
import type { RpcHandler } from '../transport/api.js'

export interface GrantPolicy {
  /** @returns why a grant would not limit this name, or not admit it */
  grantRefusal(name: string): string | undefined
}

/** @param policy  undefined: the node has no TLS */
export function tenantRefusal(policy: GrantPolicy | undefined, names: readonly string[]): string | undefined {
  for (const name of names) {
    const refusal = policy === undefined ? 'grants need TLS: see docs/deploy/tls.md' : policy.grantRefusal(name)
    if (refusal !== undefined) return refusal
  }
  return undefined
}

export const checkGrants =
  (policy: GrantPolicy | undefined): RpcHandler<'CheckGrants'> =>
  ({ names }, respond) => {
    const reason = tenantRefusal(policy, names)
    respond(reason === undefined ? ok({}) : err({ kind: 'InvalidArgument', reason }))
  }
