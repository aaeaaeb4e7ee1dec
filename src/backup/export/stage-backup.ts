/** The request StageBackup, with which `karst backup restore` has a store download a file and stage its rows. */
import { copyBytes, toHex } from '../../common/encoding/bytes.js'
import type { Env } from '../../common/env.js'
import type { ServerError } from '../../common/errors.js'
import { ExternalStorageError } from '../../meta/files/external-storage.js'
import { keyspaceIdMax } from '../../meta/keyspaces.js'
import { err, ok, type Result } from '../../common/result.js'
import type { ExternalStorages } from '../../kvproto/backup/storage.js'
import { storeLimits } from '../../store/config.js'
import type { Done, FileUpload, StoreIngests } from '../../store/ingest-api.js'
import type { RpcHandler } from '../../transport/api.js'
import type { BackupRange, ExportTarget } from '../../wire/bulk-messages.js'
import type { Requests, Responses, RpcResult } from '../../wire/messages.js'
import { storageHandler, withStorage, type StartLimits, type TimeLimits } from './shared-location.js'

export interface StageBackupOptions {
  readonly env: Env
  readonly external: ExternalStorages
  /** The store's ingest service; undefined until the store serves. */
  readonly ingests: () => StoreIngests | undefined
  readonly isInMemory: boolean
}

const nothing: Responses['StageBackup'] = { isEmpty: true, resume: undefined, failure: '' }
/** The size limit of a downloaded file: twice the largest `backup.sst-max-size`. */
const fileBytesMax = 2 ** 30

const invalid = (reason: string): Result<never, ServerError> => err({ kind: 'InvalidArgument', reason })
const awaited = <T>(start: (done: Done<T>) => void): Promise<Result<T, ServerError>> => new Promise(start)

/** The store's limit on the files that are being staged also bounds the downloads. */
export const stageBackupHandler = (options: StageBackupOptions): RpcHandler<'StageBackup'> =>
  storageHandler<'StageBackup'>(options.env, nothing, (request, startLimits) => serve(options, request, startLimits))

async function serve(
  options: StageBackupOptions,
  { target, range }: Requests['StageBackup'],
  startLimits: StartLimits,
): Promise<RpcResult<'StageBackup'>> {
  if (options.isInMemory)
    return ok({ ...nothing, failure: 'this store keeps its data in memory, and cannot read SST files' })
  if (target === undefined) return range === undefined ? ok(nothing) : invalid('a range needs a target')
  if (range === undefined) {
    await withStorage(options.external, target, startLimits(target), () => Promise.resolve())
    return ok(nothing)
  }
  const {
    context: {
      regionId,
      epoch: { version },
    },
    files,
  } = range
  if (
    files.length < 1 ||
    files.length > 2 ||
    files.some(({ sha256, storedBytes }) => sha256.length !== 32 || storedBytes > fileBytesMax)
  ) {
    return invalid(`a range takes one or two files, each with a SHA-256 and at most ${fileBytesMax} bytes`)
  }
  if ((range.toKeyspace ?? 0) > keyspaceIdMax) return invalid(`to_keyspace must be at most ${keyspaceIdMax}`)
  const opened =
    options.ingests()?.open(range.fileId, { regionId, version }) ??
    err<ServerError>({ kind: 'ServerIsBusy', reason: 'the store is starting', backoffMs: 200 })
  if (!opened.ok) return opened
  const limits = startLimits(target, range.context.timeoutMs || storeLimits.requestTimeoutMs)
  return await stage(options.external, target, range, opened.value, limits).finally(() => {
    opened.value.discard()
  })
}

async function stage(
  external: ExternalStorages,
  target: ExportTarget,
  range: BackupRange,
  upload: FileUpload,
  limits: TimeLimits,
): Promise<RpcResult<'StageBackup'>> {
  // Copy the request's bytes, which are views of a buffer that is reused.
  const files = range.files.map(file => ({ ...file, sha256: copyBytes(file.sha256) }))
  const file = {
    hasValues: files.length > 1,
    commitTs: range.commitTs,
    start: copyBytes(range.start),
    end: copyBytes(range.end),
    toKeyspace: range.toKeyspace,
  }
  const { signal } = limits
  const totalBytes = files.reduce((sum, { storedBytes }) => sum + storedBytes, 0)
  const reserve = (writtenBytes: number): Promise<Result<undefined, ServerError>> =>
    awaited(done => {
      upload.reserveScratch(totalBytes, writtenBytes, done)
    })
  const reserved = await reserve(0)
  if (!reserved.ok) return reserved
  let writtenBytes = 0
  const pace = async (_bytes: number, offset: number): Promise<void> => {
    await reserve(writtenBytes + offset)
    const refusal = upload.touch()
    if (refusal !== undefined) throw new ExternalStorageError('unavailable', refusal)
  }
  await withStorage(external, target, limits, async storage => {
    for (const [at, { sha256, storedBytes: bytesMax }] of files.entries()) {
      const path = at === 0 ? upload.scratchPath : upload.valuesScratchPath
      writtenBytes += await storage.download(`${target.folder}/${toHex(sha256)}.sst`, path!, {
        signal,
        bytesMax,
        sha256,
        pace,
      })
    }
  })
  const added = await awaited<Uint8Array | undefined>(done => {
    upload.addBackup(file, done)
  })
  if (!added.ok) return added
  const sealed = await awaited<{ readonly bytes: number }>(done => {
    upload.seal(done)
  })
  return sealed.ok ? ok({ ...nothing, isEmpty: sealed.value.bytes === 0, resume: added.value }) : sealed
}
