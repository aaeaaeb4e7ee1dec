/** Resource groups in a scripted cluster, which has no gRPC server. */
import { utf8 } from '../../src/common/encoding/bytes.js'
import { groupKeyPrefix } from '../../src/kvproto/group-settings.js'
import { defaultGroup, groupCodec } from '../../src/kvproto/resource-groups.js'
import { putKey } from '../../src/pd/api.js'
import type { Setting } from '../../src/pd/core/schedule/tuning.js'
import type { PdNode } from '../../src/pd/pd-node.js'
import type { Cluster } from './cluster-kit.js'

export const leaderOf = (c: Cluster): PdNode => [...c.members.values()].find(node => node.leadership !== undefined)!

export async function putGroup(
  c: Cluster,
  name: string,
  rate: number,
  { burstLimit = BigInt(rate), jobTypes }: { readonly burstLimit?: bigint; readonly jobTypes?: string[] } = {},
): Promise<void> {
  const ruSettings = { ru: { settings: { fillRate: BigInt(rate), burstLimit } } }
  const value = groupCodec.encode({ ...defaultGroup, name, ruSettings, backgroundSettings: jobTypes && { jobTypes } })
  const { etcd } = leaderOf(c)
  if (!etcd.state.isImported) await etcd.propose({ kind: 'import', keys: [], revision: 0n, isLast: true })
  await putKey(etcd, { key: utf8(groupKeyPrefix + name), value })
}

export const configure = (c: Cluster, settings: Readonly<Record<string, Setting | null>>): Promise<unknown> =>
  new Promise(resolve => {
    leaderOf(c).leadership!.coordinator.change({ kind: 'configure', settings }, resolve)
  })
