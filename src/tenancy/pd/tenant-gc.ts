/** All keyspaces share one GC safe point. These rules bound how long a tenant can hold it back, by a barrier or by a lock. */
import { grantsOf } from '../../meta/grants.js'
import { physicalOf } from '../../common/ids.js'
import type { LockInfo } from '../../common/keys/key-error.js'
import { err } from '../../common/result.js'
import { tenantLimits } from '../../common/tenant.js'
import type { PdNode } from '../../pd/pd-node.js'
import type { RpcHandler } from '../../transport/api.js'

/** The tenant that a barrier belongs to. The gateway sets barriers with the member's own certificate, so only the owner tells. */
export function tenantOfBarrier(node: PdNode, owner: string): string | undefined {
  const name = owner.substring(0, Math.max(0, owner.indexOf('/')))
  return grantsOf(node.registry).tenant(name)?.name
}

/** A barrier's TTL is limited, but it could be renewed for ever. So a tenant cannot set or renew one whose timestamp is too old. */
export const withBarrierAge =
  (node: PdNode, handler: RpcHandler<'SetGcBarrier'>): RpcHandler<'SetGcBarrier'> =>
  (request, respond, context) => {
    const { owner, ts, ttlMs } = request
    const now = ttlMs > 0 && tenantOfBarrier(node, owner) !== undefined ? node.leadership?.gc.status().now : undefined
    const ageMs = now === undefined ? 0 : physicalOf(now) - physicalOf(ts)
    if (ageMs <= tenantLimits.barrierAgeMsMax) return handler(request, respond, context)
    const [hours, hoursMax] = [ageMs, tenantLimits.barrierAgeMsMax].map(ms => Math.ceil(ms / 3_600_000))
    const reason =
      `permission denied: the timestamp of the GC barrier is ${hours!} h old, and a certificate that is limited to keyspaces can ` +
      `hold back GC to at most ${hoursMax!} h ago: use a later timestamp`
    respond(err({ kind: 'PermissionDenied', reason }))
  }

/**
 * Whether GC may roll back a lock that cannot be resolved: a tenant may have written it, and it has outlived a tenant's longest TTL. The
 * lock itself says so, because the grant may be gone by now.
 */
export const isDiscardable =
  (node: PdNode) =>
  ({ isGuarded, lockVersion }: LockInfo): boolean => {
    const now = node.leadership?.gc.status().now
    return (
      now !== undefined && isGuarded === true && physicalOf(now) - physicalOf(lockVersion) > tenantLimits.lockTtlMsMax
    )
  }
