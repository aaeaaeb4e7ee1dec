import { toTxnKey } from '../../src/client/txn/keys.js'
import { compareBytes } from '../../src/common/encoding/bytes.js'
import type { StoreId } from '../../src/common/ids.js'
import { engineKeyOf } from '../../src/rawkv/codec.js'
import { until } from '../harness/processes.js'
import type { NodeCluster } from '../scale-out/node-cluster.js'
import type { Rows } from './rows.js'

/** The rows are cut into this many equal slices, beside the boundaries that the restore has made. */
const slices = 48
/** Region sizes are estimated from this many keys. */
const samples = 4_800
const passes = 5

/**
 * Pauses PD, and gives every store the leaders of an equal share of the rows. PD tolerates a difference of several regions, which
 * matters only in a cluster as small as this one.
 * @returns the largest share that a store leads
 */
export async function spreadLeaders(cluster: NodeCluster, rows: Rows): Promise<number> {
  const { admin } = cluster
  const { connection, keyspace } = admin
  const keyAt = (share: number): Uint8Array => engineKeyOf(toTxnKey(keyspace, rows.key(Math.floor(share * rows.count))))
  await admin.schedule('pause', 'all')
  await until("PD's operators have ended", async () => (await cluster.admin.runningOperators()) === 0)
  for (let at = 1; at < slices; at++) {
    const index = Math.floor((at * rows.count) / slices)
    const key = engineKeyOf(toTxnKey(keyspace, rows.key(index)))
    if (compareBytes((await connection.pd.getRegion(key))!.region.startKey, key) < 0)
      await admin.splitTxns([rows.key(index)])
  }
  const regions = new Map<number, { readonly key: Uint8Array; readonly stores: readonly StoreId[]; share: number }>()
  for (let at = 0, last: { regionId: number; endKey: Uint8Array } | undefined; at < samples; at++) {
    const key = keyAt((at + 0.5) / samples)
    if (last === undefined || (last.endKey.length > 0 && compareBytes(key, last.endKey) >= 0)) {
      await until('PD knows the region', async () => (await connection.pd.getRegion(key)) !== undefined)
      const { region } = (await connection.pd.getRegion(key))!
      last = region
      regions.set(region.regionId, { key, stores: region.peers.map(({ storeId }) => storeId), share: 0 })
    }
    regions.get(last.regionId)!.share += 1 / samples
  }
  const led = new Map<StoreId, number>()
  const shareOf = (storeId: StoreId): number => led.get(storeId) ?? 0
  const leaders = new Map<Uint8Array, StoreId>()
  // Each pass gives every region to the least loaded of its stores, given the choices for all others.
  for (let pass = 0; pass < passes; pass++) {
    for (const { key, stores, share } of [...regions.values()].sort((left, right) => right.share - left.share)) {
      const before = leaders.get(key)
      if (before !== undefined) led.set(before, shareOf(before) - share)
      const chosen = stores.reduce((least, storeId) => (shareOf(storeId) < shareOf(least) ? storeId : least))
      led.set(chosen, shareOf(chosen) + share)
      leaders.set(key, chosen)
    }
  }
  await Promise.all([...leaders].map(([key, storeId]) => admin.moveLeader(key, () => storeId)))
  return Math.max(...led.values())
}
