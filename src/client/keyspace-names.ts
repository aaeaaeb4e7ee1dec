/** Finds keyspaces by name. A name is looked up once: its number is never given to another keyspace. */
import { noKeyspaceText } from '../meta/keyspaces.js'
import { PdRefusedError } from '../pd/api.js'
import type { KeyspaceInfo, PdClient } from '../pd/api.js'
import { InvalidArgumentError } from './errors.js'

/** Rejects with InvalidArgumentError if there is no such keyspace, and with the errors of PdClient. */
export async function findKeyspace(pd: PdClient, name: string): Promise<KeyspaceInfo> {
  const { keyspaces } = await pd.listKeyspaces({ name }).catch((cause: unknown) => {
    if (!(cause instanceof PdRefusedError)) throw cause
    const isOld = cause.error.kind === 'Unimplemented'
    throw isOld ? new InvalidArgumentError('this cluster has no named keyspaces: upgrade it, or use a number') : cause
  })
  const [found] = keyspaces
  if (found !== undefined) return found
  const advice = /^\d+$/.test(name)
    ? 'Pass a number without quotes'
    : '`karst ctl keyspace` lists and creates keyspaces'
  throw new InvalidArgumentError(`${noKeyspaceText(name)}. ${advice}`)
}

/** All keyspaces from a number on, page by page. */
export async function* keyspacePages(pd: PdClient, startId = 0): AsyncGenerator<readonly KeyspaceInfo[], void> {
  for (let next: number | undefined = startId; next !== undefined; ) {
    const page = await pd.listKeyspaces({ startId: next })
    yield page.keyspaces
    next = page.nextId
  }
}
