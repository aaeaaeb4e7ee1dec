/** state.json: what the commands must remember of a cluster. Everything else they read from the hosts and from PD. */
import { join } from 'node:path'
import { isObject, parseJson } from '../common/encoding/json.js'
import { readFileIfThere } from '../runtime/files/files.js'
import { CommandError, exitCodes } from '../runtime/process/command-error.js'
import type { CertificateFiles } from '../security/certificate-authority.js'
import type { ClusterEvent } from '../wire/event-messages.js'
import type { Addon, Service } from './layout.js'

export interface HostRecord {
  readonly address: string
  readonly services: readonly Service[]
  /** Absent if the host has none. */
  readonly addons?: readonly Addon[]
  readonly disks: readonly string[]
  /** Whether the host's PD member joins an existing group, instead of being one of the founders. */
  readonly joins: boolean
}

export interface UnrecordedEvent {
  readonly event: ClusterEvent
  /** Set until the host is known to have the file that the event describes. */
  readonly awaits?: { readonly address: string; readonly path: string; readonly sha256: string }
}

export interface State {
  readonly format: 1
  /** Rises before each change of a host's files, so that an older copy of the folder is noticed. */
  readonly serial?: number
  readonly tls: boolean
  /** Whether PD has served once. From then on, no member may start a new group. */
  readonly isFounded: boolean
  /** The addresses in `initial-cluster`. PD refuses another list, so it stays as it is when members come and go. */
  readonly founders: readonly string[]
  readonly hosts: readonly HostRecord[]
  /** The instances that still have to restart. They are recorded before their files change, so that no interruption loses one. */
  readonly pendingRestarts: readonly string[]
  /** Whether `karst cluster restart` added them, and so continues with them. */
  readonly isRestarting: boolean
  /** The certificate names whose grants follow the topology. */
  readonly tenants?: readonly string[]
  /** The changes of settings that PD's event history does not have yet. */
  readonly unrecorded?: readonly UnrecordedEvent[]
  /** The host that a command has begun to stop and not yet returned to service, and whether it put the node into maintenance. */
  readonly interrupted: { readonly address: string; readonly maintenance: boolean } | null
}

export const statePath = (folder: string): string => join(folder, 'state.json')
export const secretPath = (folder: string): string => join(folder, 'cluster-secret')
export const tlsFolder = (folder: string): string => join(folder, 'tls')
export const adminFiles = (folder: string): CertificateFiles => ({
  caPath: join(tlsFolder(folder), 'ca.pem'),
  certPath: join(tlsFolder(folder), 'admin.pem'),
  keyPath: join(tlsFolder(folder), 'admin-key.pem'),
})

/** @returns undefined before the first deployment @throws CommandError */
export function readState(folder: string): State | undefined {
  const path = statePath(folder)
  const refused = (reason: string): CommandError => new CommandError('config', `${path} ${reason}`, exitCodes.usage)
  let text: string | undefined
  try {
    text = readFileIfThere(path)
  } catch (error) {
    throw refused(`cannot be read: ${(error as Error).message}`)
  }
  if (text === undefined) return undefined
  const parsed = parseJson(text)
  const state = parsed.ok ? parsed.value : undefined
  if (isObject(state) && Number(state['format']) > 1) throw refused('was written by a newer karst: use that one')
  if (!isObject(state) || !['founders', 'hosts', 'pendingRestarts'].every(key => Array.isArray(state[key])))
    throw refused('is damaged: restore it from your copy of the folder')
  return state as unknown as State
}

/** @throws CommandError */
export function mustState(folder: string): State {
  const state = readState(folder)
  if (state !== undefined) return state
  const message = `${folder} has no deployed cluster: check --cluster and KARST_CLUSTER, or run \`karst cluster deploy\` first`
  throw new CommandError('config', message, exitCodes.usage)
}

export const addressesOf = (
  { hosts }: { readonly hosts: readonly Pick<HostRecord, 'address' | 'services'>[] },
  service: Service,
): string[] => hosts.filter(host => host.services.includes(service)).map(host => host.address)
