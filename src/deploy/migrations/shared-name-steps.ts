/** The step that ends the shared certificate name of a cluster of 0.5.0, and what the commands say until then. See shared-name.ts. */
import type { StepContext } from '../executor.js'
import type { Extension } from '../extension.js'
import type { ClusterFolder } from '../folder.js'
import type { Host } from '../topology.js'
import { clusterTask, publish, reissue, withdrawPending } from '../trust-steps.js'
import { isMigrated, sharedName, sharedNameWithdrawal } from './shared-name.js'

const isDue = ({ topology, certificates }: ClusterFolder): boolean => topology.tls && !isMigrated(certificates.trust)

const stillValid = `the hosts' shared name "${sharedName}" is still valid: run \`karst cluster deploy\` without --skip`

/** Why a host's certificates cannot be withdrawn yet. */
export const sharedNameProblems = (folder: ClusterFolder): string[] => (isDue(folder) ? [stillValid] : [])

/** Each phase is recorded after the hosts have confirmed the previous one, so the step can be repeated. */
async function migrate(context: StepContext, folder: ClusterFolder, hosts: readonly Host[]): Promise<void> {
  const { certificates } = folder
  if (certificates.trust.sharesName) {
    await publish(context, folder, hosts)
    certificates.update({ sharesName: false })
  }
  await reissue(context, folder, hosts)
  const { withdrawn, pending } = certificates.trust
  certificates.update({
    withdrawn: { ...withdrawn, ...sharedNameWithdrawal },
    pending: { ...pending, ...sharedNameWithdrawal },
  })
  await withdrawPending(context, folder, hosts)
}

export const sharedNameExtension: Extension = {
  plan: ({ command, folder, state, survey, found }) => {
    if ((command !== 'deploy' && command !== 'upgrade') || !isDue(folder)) return {}
    const hosts = survey.hosts.map(({ host }) => host)
    // A skipped host may still need the name.
    if (!state.hosts.every(({ address }) => hosts.some(host => host.address === address))) {
      found.warnings.push(stillValid)
      return {}
    }
    const text = `give each host a certificate of its own name, and withdraw the shared name "${sharedName}"`
    return { after: [[clusterTask(text, context => migrate(context, folder, hosts))]] }
  },
  status: ({ folder, found }) => {
    if (isDue(folder)) found.warnings.push(stillValid)
    return Promise.resolve([])
  },
}
