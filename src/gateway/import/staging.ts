/** What ImportSST needs of a store beside its request handlers. */
import { isRegionError, type ServerError } from '../../common/errors.js'
import type { RegionId } from '../../common/ids.js'
import type { Result } from '../../common/result.js'
import type { WriteBatches, WrittenRows } from '../../meta/files/staged-rows.js'
import type { TikvFile, TikvRange } from '../../meta/files/tikv-file.js'
import type { ExternalStorages } from '../../kvproto/backup/storage.js'
import type { TxnPages } from '../../logbackup/store/tidb-meta.js'
import { CallError, Status } from '../grpc/call.js'
import { reasonOf, Refused } from '../kv/region-errors.js'

export type Done<T> = (result: Result<T, ServerError>) => void

/** A file that is being staged. FileUpload in store/ingest-api.ts documents the methods. */
export interface Upload {
  readonly scratchPath: string | undefined
  reserveScratch(bytes: number, writtenBytes: number, done: Done<undefined>): void
  addBatches(input: WriteBatches, done: Done<WrittenRows>): void
  convert(file: TikvFile, done: Done<TikvRange>): void
  seal(done: Done<{ readonly bytes: number }>): void
  touch(): string | undefined
  discard(): void
}

export interface Staging {
  open(
    fileId: Uint8Array,
    target: { readonly regionId: RegionId; readonly version: number },
  ): Result<Upload, ServerError>
  countOf(fileId: Uint8Array): number
  expiryAfter(ttlSeconds: number): number
}

export interface ImportPorts {
  /** Returns the store's staging area for files to ingest; undefined while the store is starting. */
  readonly staging: () => Staging | undefined
  readonly external: ExternalStorages
  /** Scans the rows of the whole cluster, for TiDB's schema. */
  readonly txnPages: TxnPages
  /** The store has no native threads to convert rows. */
  readonly isInMemory: boolean
  /** On a port with the V2 view: the prefix of the V1 view, if clients may not write there. Otherwise empty. */
  readonly reservedPrefix: () => Uint8Array
}

/** @throws Refused */
export const awaited = <T>(start: (done: Done<T>) => void): Promise<T> =>
  new Promise((resolve, reject) => {
    start(result => {
      if (result.ok) resolve(result.value)
      else reject(new Refused(result.error))
    })
  })

/** A RESOURCE_EXHAUSTED error, which clients retry. */
export const exhausted = (reason: string): CallError => new CallError(Status.RESOURCE_EXHAUSTED, reason)

/** @throws CallError */
export function stagingOf(ports: ImportPorts): Staging {
  const staging = ports.staging()
  if (staging === undefined) throw new CallError(Status.UNAVAILABLE, 'the store is starting')
  return staging
}

/** The error in the response of a call that stages a file. @throws CallError if the client should retry; `error` unless it is a refusal */
export function stagingFailure(error: unknown): { readonly message: string } {
  if (!(error instanceof Refused)) throw error
  const { refusal } = error
  if (refusal.kind === 'ServerIsBusy' || refusal.kind === 'DiskFull') throw exhausted(refusal.reason)
  if (refusal.kind === 'Undetermined') throw exhausted(refusal.reason)
  return { message: isRegionError(refusal) ? refusal.kind : reasonOf(refusal) }
}
