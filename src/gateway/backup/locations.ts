/** Decides which clients may name a storage location in a request. */
import { ExternalStorageError } from '../../meta/files/external-storage.js'
import { locationOf } from '../../kvproto/backup/locations.js'
import { isFromLoopback, isProxied } from '../../transport/auth/loopback.js'
import type { StorageBackend } from '../../kvproto/generated/backup.js'
import type { CallContext } from '../grpc/call.js'
import type { ExternalStorage, ExternalStorages } from '../../kvproto/backup/storage.js'

type Client = Pick<CallContext, 'remote' | 'identity' | 'metadata'>

export const hostOfClient = ({ remote }: Client): string =>
  remote.substring(0, remote.lastIndexOf(':')).replace(/^\[|\]$/g, '')

/** Checks that the client may name a location. @throws ExternalStorageError */
export async function admit(external: Pick<ExternalStorages, 'isTidbHost'>, client: Client): Promise<void> {
  const { identity } = client
  const host = hostOfClient(client)
  const hasHeader = (name: string): boolean => client.metadata(name) !== undefined
  if (identity !== undefined) {
    const denial = identity.denial('a call that names a storage location')
    if (denial !== undefined) throw new ExternalStorageError('denied', denial)
  } else if (isProxied(hasHeader)) {
    throw new ExternalStorageError(
      'denied',
      'without TLS, a forwarded call cannot name a storage location: call the store directly',
    )
  } else if (!isFromLoopback(host, hasHeader) && !(await external.isTidbHost(host))) {
    throw new ExternalStorageError(
      'denied',
      `${host} may not name a storage location: list it in security.tidb-hosts on every PD member`,
    )
  }
}

/** Checks that the client may name a location, and opens it. Close the result. @throws ExternalStorageError */
export async function openBackend(
  external: ExternalStorages,
  client: Client,
  backend: StorageBackend | undefined,
): Promise<ExternalStorage> {
  await admit(external, client)
  return await external.open(locationOf(backend))
}
