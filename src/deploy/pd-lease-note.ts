/** Tells the operator after an upgrade that PD has kept its lease, which an upgrade never changes. */
import type { LiveCluster } from './live-cluster.js'

const note =
  "PD's leader serves timestamps under its lease, as before the upgrade. If its machine is paused, as for a disk snapshot, transactions " +
  'can lose updates. To prevent that, at the cost of a round trip between PD members for each batch of timestamps, run ' +
  '`karst ctl config set pd leadership.confirm-by=quorum`'

/** @param addresses  of PD's hosts @returns no note if the leader confirms by quorum, or the release has no such setting */
export async function pdLeaseNotes(
  cluster: Pick<LiveCluster, 'metrics'>,
  addresses: readonly string[],
): Promise<string[]> {
  const results = await Promise.allSettled(addresses.map(address => cluster.metrics(address, 'pd')))
  const pages = results.map(result => (result.status === 'fulfilled' ? result.value : '')).join('\n')
  // Every member reports the first metric, and only the leader the second.
  return /^karst_pd_raft_rounds_total/m.test(pages) && !/^karst_pd_confirms_by_quorum\S* 1$/m.test(pages) ? [note] : []
}
