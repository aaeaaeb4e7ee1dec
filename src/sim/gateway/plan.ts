import type { ClusterPlan, GatewayPlan } from '../cluster/plan.js'
import type { SimRandom } from '../random.js'

/** The share of seeds whose clients speak kvproto. */
const gatewayShare = 0.4

export function withGateway(plan: ClusterPlan, random: SimRandom): ClusterPlan {
  if (!random.chance(gatewayShare)) return plan
  const gateway: GatewayPlan = {
    v1: plan.transactions.clients > 0 ? 'txn' : random.pick(['raw', 'raw', 'rawTtl'] as const)!,
    batchShare: random.pick([1, 0.8, 0.8, 0.2])!,
    memoryBytes: random.chance(0.15) ? 24 << 10 : 256 << 20,
  }
  return { ...plan, gateway }
}

export const describeGateway = ({ gateway }: ClusterPlan): string =>
  gateway === undefined ? '' : `; kvproto v1=${gateway.v1} batched=${gateway.batchShare} memory=${gateway.memoryBytes}B`
