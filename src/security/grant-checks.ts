/** Whether a node's settings let a certificate's name be a tenant. PD has every node check that before it accepts a grant. */
import { err, ok } from '../common/result.js'
import type { RpcHandler } from '../transport/api.js'

export interface GrantOptions {
  /** The name may still have a role. It then becomes a tenant on each node at the moment that it loses the role there. */
  readonly despiteRoles?: boolean | undefined
}

export interface GrantPolicy {
  /** @returns why a grant would not limit this name, or not admit it */
  grantRefusal(name: string, options?: GrantOptions): string | undefined
}

/** @param policy  undefined: the node has no TLS */
export function tenantRefusal(
  policy: GrantPolicy | undefined,
  names: readonly string[],
  options?: GrantOptions,
): string | undefined {
  for (const name of names) {
    const refusal =
      policy === undefined ? 'grants need TLS: see docs/deploy/tls.md' : policy.grantRefusal(name, options)
    if (refusal !== undefined) return refusal
  }
  return undefined
}

export const checkGrants =
  (policy: GrantPolicy | undefined): RpcHandler<'CheckGrants'> =>
  ({ names, despiteRoles }, respond) => {
    const reason = tenantRefusal(policy, names, { despiteRoles })
    respond(reason === undefined ? ok({}) : err({ kind: 'InvalidArgument', reason }))
  }
