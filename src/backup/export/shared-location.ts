/** What the requests of `karst backup` that name a location have in common. */
import type { Env } from '../../common/env.js'
import { ExternalStorageError, type StorageLocation } from '../../meta/files/external-storage.js'
import { err, ok } from '../../common/result.js'
import type { ExternalStorage, ExternalStorages } from '../../kvproto/backup/storage.js'
import type { RpcHandler } from '../../transport/api.js'
import type { ExportTarget } from '../../wire/bulk-messages.js'
import type { Requests, Responses, RpcResult } from '../../wire/messages.js'

const tokenBytesMax = 256
/** The time limit of a request that only checks the location. */
const checkMsMax = 5_000
const waitMsMax = 3_600_000
/** Storage gets this share of the request's time, so that its failure is reported before the client gives up. */
const storageTimeShare = 0.8

export interface TimeLimits {
  /** Aborts at the end of the request's time, or when the client cancels it or disconnects. */
  readonly signal: AbortSignal
  /** How long S3 is retried without progress. */
  readonly retryMs: number
}

/**
 * Starts the time limits of a request.
 * @param timeoutMs  that of its context; omitted if it only checks the location
 */
export type StartLimits = (target: ExportTarget | undefined, timeoutMs?: number) => TimeLimits

/** @param nothing  an empty response, to which a failure of the storage is added */
export function storageHandler<N extends 'Export' | 'StageBackup'>(
  env: Env,
  nothing: Responses[N],
  serve: (request: Requests[N], startLimits: StartLimits) => Promise<RpcResult<N>>,
): RpcHandler<N> {
  return (request, respond, { onAbandoned }) => {
    const controller = new AbortController()
    const abort = (): void => {
      controller.abort()
    }
    let timer: NodeJS.Timeout | undefined
    const startLimits: StartLimits = (target, timeoutMs) => {
      const shareOf = (ms: number): number => Math.ceil(storageTimeShare * Math.min(ms, waitMsMax))
      const retryMs = timeoutMs === undefined ? checkMsMax : shareOf(timeoutMs)
      timer = setTimeout(
        abort,
        timeoutMs === undefined ? checkMsMax : Math.max(retryMs, shareOf(target?.waitMs ?? 0)),
      ).unref()
      return { signal: controller.signal, retryMs }
    }
    onAbandoned?.(abort)
    serve(request, startLimits)
      .finally(() => clearTimeout(timer))
      .then(respond, (error: unknown) => {
        if (error instanceof ExternalStorageError) return respond(ok({ ...nothing, failure: error.message }))
        env.log('error', 'backup.failed', {
          reason: error instanceof Error ? (error.stack ?? error.message) : String(error),
        })
        respond(err({ kind: 'OtherFailure', reason: `a bug: ${String(error)}` }))
      })
  }
}

function locationOf({ directory, s3 }: ExportTarget): StorageLocation {
  if (s3 === undefined) return { kind: 'directory', path: directory }
  return { ...s3, kind: 's3', isPathStyle: s3.endpoint !== '', storageClass: '', sse: '', sseKmsKeyId: '', acl: '' }
}

/**
 * Opens a backup location and runs `use`, if the location holds the token that the command wrote.
 * The same path may be another directory on this machine, and a file system may be unmounted at any time.
 */
export async function withStorage(
  external: ExternalStorages,
  target: ExportTarget,
  { signal, retryMs }: TimeLimits,
  use: (storage: ExternalStorage) => Promise<void>,
): Promise<void> {
  const storage = await external.open(locationOf(target), retryMs)
  try {
    const name = `${target.tokenPath}.token`
    if (target.token === '' || String(await storage.read(name, tokenBytesMax, signal)) !== target.token) {
      throw new ExternalStorageError(
        'missing',
        `${storage.describe(name)} does not have the token that the command wrote`,
      )
    }
    await use(storage)
  } finally {
    storage.close()
  }
}
