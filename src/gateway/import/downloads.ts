/** Download: stages an SST file of a TiKV backup, with its keys rewritten and its rows converted. */
import { emptyBytes } from '../../common/encoding/bytes.js'
import type { Env } from '../../common/env.js'
import { ExternalStorageError } from '../../meta/files/external-storage.js'
import { restoredValueBytesMax, stagedRowLimits } from '../../meta/files/staged-rows.js'
import type { TikvFile } from '../../meta/files/tikv-file.js'
import { TokenBucket } from '../../common/flow/token-bucket.js'
import type { RequestContext } from '../../wire/messages.js'
import { fileCipherOf } from '../../kvproto/backup/cipher.js'
import { openBackend } from '../backup/locations.js'
import type { DownloadOptions, ExternalStorage } from '../../kvproto/backup/storage.js'
import type * as pb from '../../kvproto/generated/import_sstpb.js'
import type * as kvrpcpb from '../../kvproto/generated/kvrpcpb.js'
import { CallError, Status, type Caller } from '../grpc/call.js'
import type { Sent } from '../../kvproto/proto-codec.js'
import { refuse, Refused } from '../kv/region-errors.js'
import type { StoreCalls } from '../kv/store-calls.js'
import { hasSibling } from './backup-files.js'
import { fileIdOf } from './file-ids.js'
import { awaited, exhausted, stagingFailure, stagingOf, type ImportPorts, type Upload } from './staging.js'

const runningMax = 8
/** The limit on waiting downloads. BR sends up to 128 at a time by default. */
const waitingMax = 4_096
/** The size limit of a downloaded file. TiKV closes a backup file at 384 MiB of rows. */
const fileBytesMax = 4 * 2 ** 30
/** DownloadRequestType.Keyspace: the rule and the range hold client keys. */
const keyspaceRequest = 1

export class Downloads {
  readonly #waiting: (() => void)[] = []
  #running = 0
  #bytesPerSecond = 0
  #bucket = new TokenBucket(() => 0)

  constructor(
    readonly env: Env,
    readonly calls: StoreCalls,
    readonly ports: ImportPorts,
  ) {}

  async run(request: pb.DownloadRequest, caller: Caller): Promise<Sent<pb.DownloadResponse>> {
    try {
      const storage = await openBackend(this.ports.external, caller.call!, request.storageBackend)
      try {
        return await this.#inTurn(() => this.#stage(request, storage, caller))
      } finally {
        storage.close()
      }
    } catch (error) {
      if (!(error instanceof ExternalStorageError)) return { error: stagingFailure(error) }
      if (error.code === 'unavailable') throw new CallError(Status.UNAVAILABLE, error.message)
      return { error: { message: error.message } }
    }
  }

  async #inTurn<T>(run: () => Promise<T>): Promise<T> {
    if (this.#waiting.length >= waitingMax)
      throw exhausted(`${waitingMax} downloads are waiting, which is the limit; try again later`)
    if (this.#running < runningMax) this.#running++
    else
      await new Promise<void>(resolve => {
        this.#waiting.push(resolve)
      })
    try {
      return await run()
    } finally {
      const next = this.#waiting.shift()
      if (next === undefined) this.#running--
      else next()
    }
  }

  async #stage(
    request: pb.DownloadRequest,
    storage: ExternalStorage,
    caller: Caller,
  ): Promise<Sent<pb.DownloadResponse>> {
    const { name, sst = refuse('the request has no sst meta') } = request
    const { signal } = caller.call!
    if (signal.aborted) refuse('the call was cancelled')
    const cipher = fileCipherOf(request.cipherInfo, sst.cipherIv)
    const context = this.calls.contextOf({ regionId: sst.regionId, regionEpoch: sst.regionEpoch } as kvrpcpb.Context)
    const file = this.#describe(
      request,
      await this.#formatOf(request, storage, signal),
      await this.#regionEnd(context, caller),
    )
    const opened = stagingOf(this.ports).open(fileIdOf(sst, sst.cfName), {
      regionId: context.regionId,
      version: context.epoch.version,
    })
    if (!opened.ok) throw new Refused(opened.error)
    const upload = opened.value
    const discard = (): void => {
      upload.discard()
    }
    signal.addEventListener('abort', discard)
    try {
      const path =
        upload.scratchPath ??
        refuse('this store keeps its data in memory, and cannot read SST files: give it a data folder')
      const length = await this.#download(upload, sst.length, signal, pace =>
        storage.download(name, path, { signal, bytesMax: fileBytesMax, pace, cipher }),
      )
      if (sst.length > 0n && BigInt(length) !== sst.length)
        refuse(`it has ${length} bytes, and the backup lists ${sst.length}`)
      const range = await awaited<pb.Range>(done => {
        upload.convert(file, done)
      })
      const { bytes } = await awaited<{ readonly bytes: number }>(done => {
        upload.seal(done)
      })
      return bytes === 0 ? { isEmpty: true } : { range, length: BigInt(bytes) }
    } catch (error) {
      if (!(error instanceof Refused && error.refusal.kind === 'InvalidArgument')) throw error
      return refuse(`cannot restore ${storage.describe(name)}: ${error.refusal.reason}`)
    } finally {
      signal.removeEventListener('abort', discard)
      discard()
    }
  }

  /**
   * Runs a download within reserved space and the speed limit.
   * @param listedBytes  0 if the request omits the length. The reservation then grows with the file.
   */
  async #download(
    upload: Upload,
    listedBytes: bigint,
    signal: AbortSignal,
    run: (pace: NonNullable<DownloadOptions['pace']>) => Promise<number>,
  ): Promise<number> {
    const reserve = (bytes: number, offset: number): Promise<undefined> =>
      awaited(done => {
        upload.reserveScratch(Math.max(Math.min(Number(listedBytes), fileBytesMax), offset + bytes), offset, done)
      })
    await reserve(0, 0)
    // A storage backend passes on only its own kind of error.
    let refusal: unknown
    const pace = async (bytes: number, offset: number): Promise<void> => {
      await reserve(bytes, offset).catch((error: unknown) => {
        refusal = error
        throw new ExternalStorageError('failed', 'the store has no space for the file')
      })
      await this.#pace(bytes, upload, signal)
    }
    return await run(pace).catch((error: unknown) => {
      throw refusal instanceof Refused ? refusal : error
    })
  }

  /** Detects a backup file's format. `br restore txn` also marks its files as raw, but only its default-CF files have write-CF siblings. */
  async #formatOf(
    { name, sst, isRawKv }: pb.DownloadRequest,
    storage: ExternalStorage,
    signal: AbortSignal,
  ): Promise<TikvFile['format']> {
    const api = this.calls.v1Keys?.api
    const cf = sst!.cfName
    if (cf !== 'write' && cf !== 'default') refuse(`column family "${cf}" cannot be restored: use default or write`)
    const sibling = name.replace(/default\.sst$/, 'write.sst')
    if (cf === 'default' && isRawKv && (sibling === name || !(await hasSibling(storage, name, sibling, signal)))) {
      return api === undefined ? 'rawV2' : api === '1' ? 'rawV1' : 'rawV1Ttl'
    }
    if (api === '1ttl') refuse('this cluster has TTL (storage.enable-ttl), so it supports raw keys only')
    return cf === 'write' ? 'write' : 'longValues'
  }

  /**
   * The end key of the target region; empty if this store's replica is missing or lags. Its file may then differ from the leader's, which
   * it fetches instead.
   */
  async #regionEnd(context: RequestContext, caller: Caller): Promise<Uint8Array> {
    const { peers } = await this.calls.send('ListPeers', { regionId: context.regionId }, caller)
    return (
      peers.find(({ region }) => region.regionId === context.regionId && region.epoch.version === context.epoch.version)
        ?.region.endKey ?? emptyBytes
    )
  }

  #describe(
    { sst, rewriteRule: rule, requestType }: pb.DownloadRequest,
    format: TikvFile['format'],
    regionEnd: Uint8Array,
  ): TikvFile {
    if ((rule?.ignoreAfterTimestamp ?? 0n) !== 0n || (rule?.ignoreBeforeTimestamp ?? 0n) !== 0n) {
      refuse('the rewrite rule filters by timestamp, which only compacted logs need: karst does not support them')
    }
    const { range, endKeyExclusive } = sst!
    return {
      format,
      regionEnd,
      keyBytesMax: stagedRowLimits.keyBytesMax,
      valueBytesMax: restoredValueBytesMax,
      hasPlainKeys: requestType === keyspaceRequest,
      oldPrefix: rule?.oldKeyPrefix ?? emptyBytes,
      newPrefix: rule?.newKeyPrefix ?? emptyBytes,
      newTs: rule?.newTimestamp ?? 0n,
      start: range?.start ?? emptyBytes,
      end: range?.end ?? emptyBytes,
      isEndExclusive: endKeyExclusive,
      storedPrefix: this.calls.v1Keys?.raw(emptyBytes) ?? emptyBytes,
      reservedPrefix: this.ports.reservedPrefix(),
    }
  }

  /** @param bytesPerSecond  0: unlimited */
  setSpeedLimit(bytesPerSecond: number): void {
    if (bytesPerSecond !== this.#bytesPerSecond) this.#bucket = new TokenBucket(() => bytesPerSecond)
    this.#bytesPerSecond = bytesPerSecond
  }

  /** @throws ExternalStorageError */
  async #pace(bytes: number, upload: Upload, signal: AbortSignal): Promise<void> {
    const { clock } = this.env
    const rate = this.#bytesPerSecond
    const nowMs = clock.monotonicMs()
    this.#bucket.take(bytes, nowMs)
    // Wait in short steps, so that a new limit or a cancellation takes effect.
    for (const untilMs = nowMs + this.#bucket.waitMs(nowMs); ;) {
      const refusal = upload.touch()
      if (refusal !== undefined) throw new ExternalStorageError('unavailable', refusal)
      if (clock.monotonicMs() >= untilMs || this.#bytesPerSecond !== rate || signal.aborted) return
      await this.calls.pause(Math.min(250, Math.ceil(untilMs - clock.monotonicMs())))
    }
  }
}
