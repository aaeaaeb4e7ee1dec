/** The request Export, with which `karst backup` has a store write the files of a range. */
import { copyBytes, toHex, utf8 } from '../../common/encoding/bytes.js'
import type { Env } from '../../common/env.js'
import type { StoreId } from '../../common/ids.js'
import { err, ok } from '../../common/result.js'
import { tsZero } from '../../common/keys/ts-codec.js'
import type { ExportedFile, ExportedSet, Exports } from '../../gateway/backup/api.js'
import type { ExternalStorage, ExternalStorages } from '../../kvproto/backup/storage.js'
import { storeLimits } from '../../store/config.js'
import type { RpcHandler } from '../../transport/api.js'
import type { ExportRange, ExportTarget } from '../../wire/bulk-messages.js'
import type { Requests, Responses, RpcResult } from '../../wire/messages.js'
import { inMemoryReason } from './exporter.js'
import { storageHandler, withStorage, type StartLimits } from './shared-location.js'

export interface ExportHandlerOptions {
  readonly env: Env
  readonly exports: Exports
  readonly external: ExternalStorages
  readonly storeId: () => StoreId | 0
  readonly isInMemory: boolean
}

const nothing: Responses['Export'] = { errors: [], files: [], digests: [], resume: undefined, failure: '' }
/** A request ends its files after this long, so that a slow scan or a low rate cannot make it time out. */
const scanMsMax = 2_000

export const exportHandler = (options: ExportHandlerOptions): RpcHandler<'Export'> =>
  storageHandler<'Export'>(options.env, nothing, (request, startLimits) => serve(options, request, startLimits))

async function serve(
  options: ExportHandlerOptions,
  { target, range }: Requests['Export'],
  startLimits: StartLimits,
): Promise<RpcResult<'Export'>> {
  if (options.isInMemory) return ok({ ...nothing, failure: inMemoryReason })
  if (range !== undefined) return await exportRange(options, target, range, startLimits)
  if (target === undefined) return ok(nothing)
  const limits = startLimits(target)
  const receipt = `${target.tokenPath}-${options.storeId()}.token`
  await withStorage(options.external, target, limits, storage =>
    storage.write(receipt, utf8(target.token), limits.signal),
  )
  return ok(nothing)
}

async function exportRange(
  options: ExportHandlerOptions,
  target: ExportTarget | undefined,
  range: ExportRange,
  startLimits: StartLimits,
): Promise<RpcResult<'Export'>> {
  const { context, isRaw, ts, sinceTs, resolvedLocks, fileBytes, commitTs } = range
  if (fileBytes === 0 || sinceTs > ts)
    return err({ kind: 'InvalidArgument', reason: 'file_bytes is 0, or since_ts is above ts' })
  const timeoutMs = Math.min(context.timeoutMs || storeLimits.requestTimeoutMs, storeLimits.pinMsMax)
  const limits = startLimits(target, timeoutMs)
  const { signal } = limits
  const save = async (set: ExportedSet): Promise<Responses['Export']> => {
    const writeAll = async (storage: ExternalStorage): Promise<void> => {
      for (const { sha256, bytes } of set.files)
        await storage.write(`${target!.folder}/${toHex(sha256)}.sst`, bytes, signal)
    }
    if (set.files.length > 0) await withStorage(options.external, target!, limits, writeAll)
    return { ...nothing, files: set.files.map(describe), digests: set.digests, resume: set.resume }
  }
  const outcome = await options.exports.exportFiles(
    {
      context,
      ts,
      sinceTs: isRaw ? tsZero : sinceTs,
      resolvedLocks,
      signal,
      bytesMax: fileBytes,
      scanMs: Math.min(scanMsMax, timeoutMs / 4),
      digestTs: target === undefined ? commitTs : undefined,
      digestKeyspace: range.asKeyspace,
      // Copy the range, because the request's keys are views of a buffer that is reused.
      range: { start: copyBytes(range.start), end: copyBytes(range.end) },
      format: { layout: isRaw ? 'raw' : 'txn', compression: 'zstd', level: 1, isNative: true },
    },
    save,
  )
  if (!outcome.ok) return outcome
  return ok('errors' in outcome.value ? { ...nothing, errors: outcome.value.errors } : outcome.value.saved)
}

const describe = ({
  part,
  sha256,
  bytes,
  rows,
  rowBytes,
  firstKey,
}: ExportedFile): Responses['Export']['files'][number] => ({
  part,
  sha256,
  storedBytes: bytes.length,
  rows,
  rowBytes,
  firstKey,
})
