/** What Download needs to know about a request and the backup's other files before it stages one. */
import { ExternalStorageError } from '../../meta/files/external-storage.js'
import type { ExternalStorage } from '../../kvproto/backup/storage.js'
import type { DownloadRequest } from '../../kvproto/generated/import_sstpb.js'

/** @returns why the store cannot honour a request; undefined if it can */
export function unsupportedIn({ ssts, resolvedTs, requestType }: DownloadRequest): string | undefined {
  if (ssts.length > 0 || resolvedTs !== 0n)
    return 'karst does not merge files in a download: leave out ssts and resolved_ts, and send one file in sst'
  return requestType > 1 ? `request type ${requestType} is not supported: use Legacy or Keyspace` : undefined
}

/**
 * Whether a backup has the file `sibling` beside the file `name`. It needs no permission but to read objects.
 *
 * S3 denies access to a missing object, instead of reporting it as missing, if the client may not list the bucket. So a
 * denial means that the sibling is missing only if it persists after a successful read of `name` with the same
 * credentials.
 * @throws ExternalStorageError
 */
export async function hasSibling(
  storage: ExternalStorage,
  name: string,
  sibling: string,
  signal: AbortSignal,
): Promise<boolean> {
  const failure = await readFailure(storage, sibling, signal)
  if (failure?.mayBeMissing !== true) return isPresent(failure)
  const own = await readFailure(storage, name, signal)
  if (own !== undefined) throw own
  const again = await readFailure(storage, sibling, signal)
  return again?.mayBeMissing !== true && isPresent(again)
}

function isPresent(failure: ExternalStorageError | undefined): boolean {
  if (failure !== undefined && failure.code !== 'missing') throw failure
  return failure === undefined
}

/** With a size limit of 0, the read of a file that exists fails as `invalid` after one chunk at most. */
const readFailure = (
  storage: ExternalStorage,
  name: string,
  signal: AbortSignal,
): Promise<ExternalStorageError | undefined> =>
  storage.read(name, 0, signal).then(
    () => undefined,
    (error: unknown) => {
      if (!(error instanceof ExternalStorageError)) throw error
      return error.code === 'invalid' ? undefined : error
    },
  )
