/** state.json: what the commands must remember of a cluster. Everything else they read from the hosts and from PD. */
import { join } from 'node:path'
import * as v from 'valibot'
import { parseJsonAs, texts, word, type JsonOf } from '../common/encoding/json-shape.js'
import { isObject } from '../common/encoding/json.js'
import { readFileIfThere } from '../runtime/files/files.js'
import { CommandError, exitCodes } from '../runtime/process/command-error.js'
import type { CertificateFiles } from '../security/certificate-authority.js'
import type { ClusterEvent } from '../wire/event-messages.js'
import type { Addon, Service } from './layout.js'

const hostRecord = v.object({
  address: v.string(),
  services: v.array(word<Service>()),
  /** Absent if the host has none. */
  addons: v.exactOptional(v.array(word<Addon>())),
  disks: texts,
  /** Whether the host's PD member joins an existing group, instead of being one of the founders. */
  joins: v.boolean(),
})
export type HostRecord = JsonOf<typeof hostRecord>

const unrecordedEvent = v.object({
  event: v.custom<ClusterEvent>(isObject),
  /** Set until the host is known to have the file that the event describes. */
  awaits: v.exactOptional(v.object({ address: v.string(), path: v.string(), sha256: v.string() })),
})
export type UnrecordedEvent = JsonOf<typeof unrecordedEvent>

export const stateSchema = v.object({
  format: v.literal(1),
  /** Rises before each change of a host's files, so that an older copy of the folder is noticed. */
  serial: v.exactOptional(v.number()),
  tls: v.boolean(),
  /** Whether PD has served once. From then on, no member may start a new group. */
  isFounded: v.boolean(),
  /** The addresses in `initial-cluster`. PD refuses another list, so it stays as it is when members come and go. */
  founders: texts,
  hosts: v.array(hostRecord),
  /** The instances that still have to restart. They are recorded before their files change, so that no interruption loses one. */
  pendingRestarts: texts,
  /** Whether `karst cluster restart` added them, and so continues with them. */
  isRestarting: v.boolean(),
  /** The certificate names whose grants follow the topology. */
  tenants: v.exactOptional(texts),
  /** The changes of settings that PD's event history does not have yet. */
  unrecorded: v.exactOptional(v.array(unrecordedEvent)),
  /** The host that a command has begun to stop and not yet returned to service, and whether it put the node into maintenance. */
  interrupted: v.nullable(v.object({ address: v.string(), maintenance: v.boolean() })),
})
export type State = JsonOf<typeof stateSchema>

const newerState = v.object({ format: v.pipe(v.number(), v.gtValue(1)) })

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
  if (parseJsonAs(newerState, text).ok) throw refused('was written by a newer karst: use that one')
  const parsed = parseJsonAs(stateSchema, text)
  if (parsed.ok) return parsed.value
  throw refused(`is damaged: ${parsed.error}. Restore it from your copy of the folder`)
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
