/** The copy of the topology that `deploy` and `reload` leave on the PD hosts, for `recover`. It has no key of the CA or of a client. */
import * as v from 'valibot'
import type { JsonOf } from '../common/encoding/json-shape.js'
import { readTomlText } from '../config/toml.js'
import { sha256Of } from './checks.js'
import { forAll } from './executor.js'
import type { Extension } from './extension.js'
import { topologyPath } from './folder.js'
import { stateSchema } from './state.js'
import { tenantsOf } from './topology-grants.js'
import { clusterTask } from './trust-steps.js'

export const copyPaths = {
  /** Private, because the topology may have S3 keys. */
  content: '/etc/karst/cluster-copy.json',
  /** `State.serial` when the copy was written. The highest marks the newest copy. */
  serial: '/etc/karst/cluster-copy-serial',
} as const

export const hostCopy = v.object({
  topology: v.string(),
  ...v.pick(stateSchema, ['founders', 'hosts', 'tenants']).entries,
})
export type HostCopy = JsonOf<typeof hostCopy>

export const copyExtension: Extension = {
  probe: () => `sha256sum ${copyPaths.content} | each hash`,
  plan: ({ command, folder, state: { founders, hosts, tenants: earlier = [] }, survey }) => {
    if (command !== 'deploy' && command !== 'reload') return {}
    // Without a member `joins` means nothing, and must not make the copy look outdated.
    const records = hosts.map(host => ({ ...host, joins: host.joins && host.services.includes('pd') }))
    // `reload` does not change grants, so a name that has left the topology still has them.
    const tenants = command === 'deploy' ? tenantsOf(folder.topology.grants) : earlier
    const topology = readTomlText(topologyPath(folder.path))
    const copy: HostCopy = { topology, founders, hosts: records, ...(tenants.length > 0 && { tenants }) }
    const text = `${JSON.stringify(copy)}\n`
    const outdated = survey.hosts.filter(
      ({ host, facts }) => host.services.includes('pd') && facts.hashes.get(copyPaths.content) !== sha256Of(text),
    )
    const task = clusterTask('keep a copy of the topology on the PD hosts', async context => {
      const serial = { path: copyPaths.serial, text: `${context.state().serial ?? 0}\n` }
      await forAll(outdated, ({ host }) =>
        context.configure(host, [serial, { path: copyPaths.content, text, isPrivate: true }]),
      )
    })
    return outdated.length === 0 ? {} : { after: [[task]] }
  },
}
