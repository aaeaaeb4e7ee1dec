/** What `karst ctl grant` and `karst cluster` share to read and change grants. */
import { keyspacesOf } from '../meta/keyspaces.js'
import { Registry } from '../meta/registry.js'
import type { PdClient } from '../pd/api.js'
import { CommandError } from '../runtime/process/command-error.js'

export const readRegistry = async (pd: Pick<PdClient, 'getRegistry'>): Promise<Registry> =>
  Registry.decode(await pd.getRegistry())

/** @param text  a keyspace's name, or else its number @throws CommandError NotFound */
export function keyspaceNumber(registry: Registry, text: string): number {
  const id = keyspacesOf(registry).byName(text)?.id ?? (/^\d{1,8}$/.test(text) ? Number(text) : undefined)
  if (id !== undefined) return id
  throw new CommandError('NotFound', `there is no keyspace "${text}": create it with \`karst ctl keyspace create\``)
}

export const unconfirmedText = (storeIds: readonly number[]): string =>
  `store ${storeIds.join(', ')} has not confirmed the change. If it is running, it keeps the earlier grants until it reaches PD`
