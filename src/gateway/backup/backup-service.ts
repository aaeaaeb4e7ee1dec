/** TiKV's Backup service. BR sends its ranges to every store, and then repeats the request for whatever no response has covered. */
import { assert } from '../../common/assert.js'
import { compareBytes, emptyBytes, equalBytes, toHex } from '../../common/encoding/bytes.js'
import type { Env } from '../../common/env.js'
import { isRegionError, type ServerError } from '../../common/errors.js'
import { type KeyRange, isBeforeEnd } from '../../common/keys/key-range.js'
import { ExternalStorageError } from '../../meta/files/external-storage.js'
import type { StoreId, Ts } from '../../common/ids.js'
import type { KeyError } from '../../common/keys/key-error.js'
import { endWithin } from '../../common/cluster/region.js'
import { tsMax } from '../../common/keys/ts-codec.js'
import { TokenBucket } from '../../common/flow/token-bucket.js'
import type { FileFormat } from '../../engine/sst-export.js'
import { noExtras } from '../../wire/context.js'
import type { PeerInfo } from '../../wire/messages.js'
import { CompressionType } from '../../kvproto/generated/backup.js'
import type * as pb from '../../kvproto/generated/backup.js'
import type { ResponseStream } from '../grpc/call.js'
import type { GrpcServer } from '../grpc/grpc-server.js'
import type { Sent } from '../../kvproto/proto-codec.js'
import type { V1Keys } from '../keys/v1-keys.js'
import { lockOut } from '../kv/key-errors.js'
import { reasonOf, refuse, Refused, regionErrorOut } from '../kv/region-errors.js'
import type { ExportedSet, Exports } from './api.js'
import { backupKeysOf, type BackupKeys, type ClientRange } from './backup-keys.js'
import { cipherKeyOf } from '../../kvproto/backup/cipher.js'
import { openBackend } from './locations.js'
import type { ExternalStorage, ExternalStorages } from '../../kvproto/backup/storage.js'

export interface BackupServiceOptions {
  readonly env: Env
  readonly storeId: () => StoreId | 0
  readonly clusterId: () => bigint
  readonly v1Keys?: V1Keys | undefined
  /** On a port with the V2 view: the V1 view, if this port must not reach its keys. */
  readonly hiddenKeys?: () => V1Keys | undefined
  /** The store's exporter. Without it, every backup is refused. */
  readonly exports?: Exports | undefined
  /** The store's external storage. Without it, calls that name a storage location are refused. */
  readonly external?: ExternalStorages | undefined
}

type Stream = ResponseStream<pb.BackupResponse>

/** The part of a requested range that lies in one region. */
interface Piece {
  readonly peer: PeerInfo
  readonly range: KeyRange
  readonly requested: ClientRange
  readonly requestedRange: KeyRange
  /** The piece lies in a hidden key view, and is reported as empty. */
  readonly isHidden: boolean
}

/** The concurrent exports of one call. While one uploads its files, the other builds the next. */
const workersPerCall = 2
/** BR retries forever unless a store sends more than 10 errors of a kind that it does not know in one round. */
const errorsToGiveUp = 11
const compressions = {
  [CompressionType.UNKNOWN]: 'zstd',
  [CompressionType.ZSTD]: 'zstd',
  [CompressionType.LZ4]: 'lz4',
  [CompressionType.SNAPPY]: 'snappy',
} as const

export function addBackupService(server: GrpcServer, options: BackupServiceOptions): void {
  server.add<pb.BackupService>(
    'backup.Backup',
    {},
    {
      backup: (request, stream) =>
        serve(options, request, stream).catch((error: unknown) => fail(options.env, stream, error)),
    },
  )
}

async function serve(options: BackupServiceOptions, request: pb.BackupRequest, stream: Stream): Promise<void> {
  const { exports, external, clusterId } = options
  if (exports === undefined || external === undefined) refuse('this server has no store that could take a backup')
  if (request.clusterId !== 0n && request.clusterId !== clusterId()) {
    return await stream.send({ error: { clusterIdError: { current: clusterId(), request: request.clusterId } } })
  }
  const storage = await openBackend(external, stream.call, request.storageBackend)
  try {
    await new BackupCall(options, exports, request, stream, storage).run()
  } finally {
    storage.close()
  }
}

/**
 * Logs a failure and sends it to BR. BR decides what to do by the words in an error, and reports only its own text, so the real reason
 * has to go to the logs.
 */
async function fail(env: Env, stream: Stream, error: unknown): Promise<void> {
  if (!(error instanceof Refused || error instanceof ExternalStorageError)) throw error
  if (stream.call.isEnded) return
  const reason = error instanceof Refused ? finalReason(error.refusal) : error.message
  env.log('warn', 'backup.failed', { remote: stream.call.remote, reason })
  // BR logs a message that has the words "server closed".
  await stream.send({ error: { msg: `${reason} (so the server closed this backup request)` } })
  const code = error instanceof ExternalStorageError ? error.code : undefined
  const msg =
    code === 'denied' ? `Io(PermissionDenied): ${reason}` : code === 'missing' ? `Io(NotFound): ${reason}` : reason
  for (let sent = 0; sent < errorsToGiveUp; sent++) await stream.send({ error: { msg } })
}

function finalReason(error: ServerError): string {
  if (error.kind !== 'BelowSafePoint')
    return isRegionError(error) || error.kind === 'Undetermined' ? error.kind : reasonOf(error)
  return `GC has passed a timestamp of the backup (the safe point is ${error.safeTs}): take a full backup at a later one`
}

/** @throws Refused, ExternalStorageError */
function formatOf(request: pb.BackupRequest, { layout }: BackupKeys): FileFormat {
  const { mode, isRawKv, startVersion, endVersion, compressionType, compressionLevel } = request
  if (mode !== 0) refuse('karst does not support file-copy backups: use the scan mode')
  if (!isRawKv && (endVersion === 0n || endVersion === tsMax || startVersion > endVersion)) {
    refuse(
      `cannot back up from timestamp ${startVersion} to ${endVersion}: get end_version from PD, and keep start_version below it`,
    )
  }
  const compression =
    (compressions as Partial<Record<number, FileFormat['compression']>>)[compressionType] ??
    refuse(`compression type ${compressionType} is not supported: use zstd, lz4 or snappy`)
  return {
    layout,
    compression,
    level: compression === 'zstd' ? Math.max(-100, Math.min(compressionLevel, 22)) : 0,
    isNative: false,
  }
}

class BackupCall {
  readonly #keys: BackupKeys
  readonly #format: FileFormat
  readonly #cipherKey: Uint8Array | undefined
  readonly #bucket = new TokenBucket(() => Number(this.request.rateLimit), 0)
  #hasFailed = false

  constructor(
    readonly options: BackupServiceOptions,
    readonly exports: Exports,
    readonly request: pb.BackupRequest,
    readonly stream: Stream,
    readonly storage: ExternalStorage,
  ) {
    this.#keys = backupKeysOf(options.v1Keys, request)
    this.#cipherKey = cipherKeyOf(request.cipherInfo)
    this.#format = formatOf(request, this.#keys)
  }

  get #isOver(): boolean {
    return this.#hasFailed || this.stream.call.isEnded
  }

  async run(): Promise<void> {
    const pieces = this.#pieces()
    const work = async (): Promise<void> => {
      for (let next; !this.#isOver && (next = pieces.next()).done !== true;) await this.#backUp(next.value)
    }
    const outcomes = await Promise.allSettled(
      Array.from({ length: workersPerCall }, () =>
        work().catch((error: unknown) => {
          this.#hasFailed = true
          throw error
        }),
      ),
    )
    for (const outcome of outcomes) if (outcome.status === 'rejected') throw outcome.reason
  }

  /** A region that changes meanwhile gets a region error, and BR asks for it again. */
  *#pieces(): Generator<Piece, void> {
    const { subRanges, replicaRead, isRawKv } = this.request
    const peers = this.exports
      .peers()
      .filter(
        ({ peerId, leaderId, region }) => region.peers.length > 0 && (peerId === leaderId || (replicaRead && !isRawKv)),
      )
      .sort((left, right) => compareBytes(left.region.startKey, right.region.startKey))
    const v1 = this.options.hiddenKeys?.()
    const hidden = v1 === undefined ? [] : [v1.boundary(emptyBytes), v1.endBoundary(emptyBytes)]
    for (const requested of subRanges.length > 0 ? subRanges : [this.request]) {
      const requestedRange = this.#keys.engineRange(requested)
      for (let at = firstEndingAfter(peers, requestedRange.start); at < peers.length; at++) {
        const peer = peers[at]!
        const start =
          compareBytes(peer.region.startKey, requestedRange.start) > 0 ? peer.region.startKey : requestedRange.start
        const end = endWithin(requestedRange.end, peer.region)
        if (!isBeforeEnd(start, end)) break
        const starts = [start, ...hidden.filter(cut => compareBytes(start, cut) < 0 && isBeforeEnd(cut, end))]
        for (const [index, from] of starts.entries()) {
          const isHidden = hidden.filter(cut => compareBytes(cut, from) <= 0).length === 1
          yield { peer, range: { start: from, end: starts[index + 1] ?? end }, requested, requestedRange, isHidden }
        }
      }
    }
  }

  async #backUp(piece: Piece): Promise<void> {
    const {
      peer: { region, peerId, leaderId },
      range: { start, end },
      isHidden,
    } = piece
    if (isHidden) return await this.#respond(this.#clientRange(piece, piece.range), [])
    const { endVersion, startVersion, context: requested } = this.request
    const extras = { ...noExtras, priority: 'low', readMode: peerId === leaderId ? 'leader' : 'replica' } as const
    const common = {
      context: { regionId: region.regionId, epoch: region.epoch, peerId, timeoutMs: 0, extras },
      format: this.#format,
      ts: endVersion as Ts,
      sinceTs: startVersion as Ts,
      resolvedLocks: (requested?.resolvedLocks ?? []) as readonly Ts[],
      signal: this.stream.call.signal,
    }
    for (let from: Uint8Array | undefined = start; from !== undefined && !this.#isOver;) {
      const range: KeyRange = { start: from, end }
      const outcome = await this.exports.exportFiles({ ...common, range }, set => this.#save(piece, range, set))
      if (!outcome.ok) return await this.#retryOrThrow(outcome.error)
      if ('errors' in outcome.value) return await this.#sendLocks(outcome.value.errors)
      const { covered, files, resume } = outcome.value.saved
      await this.#respond(covered, files)
      await this.#pace(files.reduce((sum, { size = 0n }) => sum + Number(size), 0))
      from = resume
    }
  }

  /** Converts an engine range to the client's keys. @returns undefined if no client key lies in the range */
  #clientRange({ requested, requestedRange }: Piece, { start, end }: KeyRange): ClientRange | undefined {
    const startKey = equalBytes(start, requestedRange.start) ? requested.startKey : this.#keys.clientBound(start)
    const isLast = equalBytes(end, requestedRange.end)
    const endKey = isLast ? requested.endKey : this.#keys.clientBound(end)
    return (isLast && endKey.length === 0) || compareBytes(startKey, endKey) < 0 ? { startKey, endKey } : undefined
  }

  async #save(piece: Piece, { start, end }: KeyRange, { files, resume }: ExportedSet): Promise<Saved> {
    const { env, storeId } = this.options
    const { isRawKv, startVersion, endVersion } = this.request
    const covered = this.#clientRange(piece, { start, end: resume ?? end })
    if (covered === undefined || files.length === 0) return { covered, files: [], resume }
    const { regionId, epoch } = piece.peer.region
    const hash = toHex(await this.exports.sha256(covered.startKey))
    const stem = `${storeId()}/${regionId}_${epoch.version}_${hash}_${Math.floor(env.clock.wallMs())}`
    const saved: Sent<pb.File>[] = []
    for (const { part: cf, bytes, sha256, crc64Xor, rows, rowBytes } of files) {
      const name = `${stem}_${cf}.sst`
      assert(
        saved.every(file => file.name !== name),
        'no file of a set overwrites another',
      )
      const encrypted = this.#cipherKey && (await this.exports.encrypt(this.#cipherKey, bytes))
      await this.storage.write(name, encrypted?.bytes ?? bytes, this.stream.call.signal)
      saved.push({
        name,
        cf,
        sha256: encrypted === undefined ? sha256 : await this.exports.sha256(encrypted.bytes),
        ...(encrypted && { cipherIv: encrypted.iv }),
        crc64xor: crc64Xor,
        totalKvs: BigInt(rows),
        totalBytes: BigInt(rowBytes),
        size: BigInt(bytes.length),
        ...this.#keys.fileRange(covered),
        ...(!isRawKv && { startVersion, endVersion }),
      })
    }
    return { covered, files: saved, resume }
  }

  async #respond(covered: ClientRange | undefined, files: readonly Sent<pb.File>[]): Promise<void> {
    if (covered !== undefined) await this.stream.send({ ...covered, files, apiVersion: this.request.dstApiVersion })
  }

  /** @throws Refused if a retry cannot succeed */
  #retryOrThrow(error: ServerError): Promise<void> {
    if (isRegionError(error))
      return this.stream.send({ error: { regionError: { message: regionErrorOut(error).message } } })
    if (error.kind === 'DeadlineExceeded')
      return this.stream.send({ error: { regionError: { message: 'the read timed out' } } })
    throw new Refused(error)
  }

  /** A response holds one lock. BR resolves all of them at the end of its round. */
  async #sendLocks(errors: readonly KeyError[]): Promise<void> {
    for (const error of errors) {
      if (error.kind !== 'Locked')
        refuse(`cannot read at timestamp ${this.request.endVersion}: get end_version from PD`)
      await this.stream.send({ error: { kvError: { locked: lockOut(this.#keys.clientLock(error.lock)) } } })
    }
  }

  /** As in TiKV, the request's rate counts the bytes of the files. */
  async #pace(bytes: number): Promise<void> {
    const { env } = this.options
    const nowMs = env.clock.monotonicMs()
    this.#bucket.take(bytes, nowMs)
    for (const untilMs = nowMs + this.#bucket.waitMs(nowMs); !this.#isOver && env.clock.monotonicMs() < untilMs;) {
      await new Promise<void>(resolve => {
        env.setTimer(Math.min(1_000, untilMs - env.clock.monotonicMs()), resolve)
      })
    }
  }
}

interface Saved {
  readonly covered: ClientRange | undefined
  readonly files: readonly Sent<pb.File>[]
  readonly resume: Uint8Array | undefined
}

/** @param peers  in key order */
function firstEndingAfter(peers: readonly PeerInfo[], key: Uint8Array): number {
  let low = 0
  let high = peers.length
  while (low < high) {
    const middle = (low + high) >> 1
    if (isBeforeEnd(key, peers[middle]!.region.endKey)) high = middle
    else low = middle + 1
  }
  return low
}
