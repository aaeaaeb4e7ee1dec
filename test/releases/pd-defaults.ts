/** Reads the settings whose `auto` depended on a cluster's age in earlier releases. */
import type { Cluster } from '../../src/index.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { isSince, type ReleaseName } from './releases.js'

/** Whether PD's leader confirms its leadership with a quorum round. @param statusAddresses  of all members */
export function confirmsByQuorum(statusAddresses: readonly string[]): Promise<boolean> {
  const read = async (): Promise<boolean | undefined> => {
    for (const address of statusAddresses) {
      const metrics = await (await fetch(`http://${address}/metrics`)).text()
      if (/^karst_pd_is_leader\S* 1$/m.test(metrics)) return /^karst_pd_confirms_by_quorum\S* 1$/m.test(metrics)
    }
    return undefined
  }
  return waitFor("PD's leader", patienceMs, read, 100)
}

const onceOff = ['replication.copysets', 'resource-control.enforce']

/** The values of the settings whose `auto` was once off, and whether each is set online. */
export async function onceOffSettings(cluster: Cluster): Promise<string[]> {
  const { values, online } = await cluster.connection({ timeoutMs: patienceMs }).pd.configure('{}')
  const all = JSON.parse(values) as Record<string, string>
  return onceOff.map(key => `${all[key]}${online.split(',').includes(key) ? ' online' : ''}`)
}

/** What `onceOffSettings` must be after an upgrade. The first release enabled no features, so its cluster has always counted as new. */
export const upgradedSettings = (release: ReleaseName): string[] =>
  onceOff.map(() => (release === 'e87673d' || isSince(release, '41f8f037') ? 'auto' : 'off online'))
