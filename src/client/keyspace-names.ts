/** Finds keyspaces by name. Only a restore or a rewind can give a name's number to another keyspace. */
import { noKeyspaceText } from '../meta/keyspaces.js'
import type { KeyspaceInfo, PdClient } from '../pd/api.js'
import { InvalidArgumentError, KarstError, KeyspaceReplacedError, PdUnreachableError } from './errors.js'
import { pdDenial } from './routing/region-call.js'

/** Rejects with InvalidArgumentError if there is no such keyspace, and with the errors of PdClient. */
export async function findKeyspace(pd: PdClient, name: string): Promise<KeyspaceInfo> {
  const { keyspaces } = await pd.listKeyspaces({ name })
  const [found] = keyspaces
  if (found !== undefined) return found
  const advice = /^\d+$/.test(name)
    ? 'Pass a number without quotes'
    : '`karst ctl keyspace` lists and creates keyspaces'
  throw new InvalidArgumentError(`${noKeyspaceText(name)}. ${advice}`)
}

const lookUpError = (name: string, cause: unknown): KarstError =>
  cause instanceof KarstError
    ? cause
    : (pdDenial(cause) ??
      new PdUnreachableError(`cannot look up keyspace "${name}": ${(cause as Error).message}`, { cause }))

/** @throws InvalidArgumentError unless the keyspace is enabled */
export function enabledNumber({ id, name, state }: KeyspaceInfo): number {
  if (state !== 'enabled') throw new InvalidArgumentError(`keyspace "${name}" is ${state}`)
  return id
}

/** The number of an enabled keyspace. Rejects with a KarstError. */
export const keyspaceNumber = (pd: PdClient, name: string): Promise<number> =>
  findKeyspace(pd, name).then(enabledNumber, (cause: unknown) => Promise.reject(lookUpError(name, cause)))

/** Rejects with a KarstError unless the name still has the number. */
export async function checkKeyspaceNumber(pd: PdClient, name: string, id: number): Promise<void> {
  const { keyspaces } = await pd.listKeyspaces({ name }).catch((cause: unknown) => {
    throw lookUpError(name, cause)
  })
  if (keyspaces[0]?.id === id) return
  throw new KeyspaceReplacedError(
    `keyspace "${name}" no longer has the number ${id} for this client, as after a restore, a rewind or its removal: connect again`,
  )
}

/** All keyspaces from a number on, page by page. */
export async function* keyspacePages(pd: PdClient, startId = 0): AsyncGenerator<readonly KeyspaceInfo[], void> {
  for (let next: number | undefined = startId; next !== undefined;) {
    const page = await pd.listKeyspaces({ startId: next })
    yield page.keyspaces
    next = page.nextId
  }
}
