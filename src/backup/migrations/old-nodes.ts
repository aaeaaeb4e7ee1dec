/** Nodes of release 0.8.0 neither close keyspaces for the restore of a cluster, nor keep a keyspace's present raw rows. */
import { addressOf } from '../../client/pd-leader.js'
import type { ClusterLink } from '../cluster-link.js'
import { BackupError } from '../errors.js'

const oldRelease = '0.8.0'

export interface Releases {
  /** Describes the nodes of 0.8.0. */
  readonly old: readonly string[]
  readonly hasNew: boolean
}

/** A PD member that does not respond is left out. Stores count with the release that they ran last. */
export async function releasesOf(link: ClusterLink): Promise<Releases> {
  const stores = (await link.pd.getStores())
    .filter(({ state }) => state !== 'tombstone')
    .map(({ storeId, version }) => ({ name: `store ${storeId}`, isOld: version === oldRelease }))
  const probe = { action: 'probe', id: 0, restore: '', config: {} }
  const members = await Promise.all(
    (await link.pd.getMembers()).map(async ({ name, clientUrls: [url] }) => {
      const result = url === undefined ? undefined : await link.callMember(addressOf(url), 'RestoreKeyspace', probe)
      const isOld = result?.ok === false && result.error.kind === 'InvalidArgument'
      return isOld || result?.ok === true ? [{ name: `PD member ${name}`, isOld }] : []
    }),
  )
  const nodes = [...members.flat(), ...stores]
  return { old: nodes.flatMap(({ name, isOld }) => (isOld ? name : [])), hasNew: nodes.some(({ isOld }) => !isOld) }
}

/** @param lack  what those nodes cannot do */
export const oldNodesError = ({ old }: Releases, lack: string): BackupError =>
  new BackupError(
    'TargetMismatch',
    `release ${oldRelease} runs on ${old.join(', ')}, and ${lack}. Nothing was written. Finish the upgrade, and run the command again`,
  )

export const unclosedWarning = `release ${oldRelease} runs on all nodes, so the keyspaces were open to clients during the restore`
