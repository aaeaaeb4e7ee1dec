/** TiKV's ImportSST service, on the store's staged files. See docs/design/ingest.md. */
import { ignore } from '../../common/assert.js'
import type { Env } from '../../common/env.js'
import { heldIngestMsMax, isHeldIngest, isRegionError } from '../../common/errors.js'
import { rawMode } from '../../rawkv/codec.js'
import { ttlSecondsMax } from '../../rawkv/limits.js'
import type * as errorpb from '../../kvproto/generated/errorpb.js'
import type * as pb from '../../kvproto/generated/import_sstpb.js'
import { APIVersion } from '../../kvproto/generated/kvrpcpb.js'
import type * as kvrpcpb from '../../kvproto/generated/kvrpcpb.js'
import type { CallContext, Caller, RequestStream, ResponseStream } from '../grpc/call.js'
import type { GrpcServer } from '../grpc/grpc-server.js'
import type { Sent } from '../../kvproto/proto-codec.js'
import { responseOut } from '../keys/v1-calls.js'
import { reasonOf, refuse, Refused, regionErrorOut } from '../kv/region-errors.js'
import type { StoreCalls } from '../kv/store-calls.js'
import { Applies } from './apply.js'
import { unsupportedIn } from './backup-files.js'
import { Downloads } from './downloads.js'
import { duplicates } from './duplicates.js'
import { filesOf, withFileNames, type IngestedFile } from './file-ids.js'
import { RebuiltIndexes } from './rebuilt-indexes.js'
import { StagedStream } from './staged-stream.js'
import { stagingFailure, stagingOf, type ImportPorts } from './staging.js'
import { decodeBatch, VersionStream } from './version-stream.js'

/** BR gives up after a few ServerIsBusy errors, so the store waits instead. */
const busyMsMax = 60_000

export function addImportService(server: GrpcServer, env: Env, calls: StoreCalls, ports: ImportPorts): void {
  const service = new ImportService(env, calls, ports)
  const downloads = new Downloads(env, calls, ports)
  const applies = new Applies(env, calls, ports.external, new RebuiltIndexes(ports.txnPages, calls.v1Keys))
  // karst has no import mode, and compacts by itself.
  const nothing = (): Promise<object> => Promise.resolve({})
  const onEventLoop =
    ({ call }: RequestStream<unknown>, cfName: string) =>
    (meta: pb.SSTMeta): StagedStream =>
      new StagedStream(calls, meta, cfName, () => service.caller(call))
  server.add<pb.ImportSSTService>(
    'import_sstpb.ImportSST',
    {
      Ingest: ({ context, sst }, caller) => service.ingest(context, sst === undefined ? [] : [sst], caller),
      MultiIngest: ({ context, ssts }, caller) => service.ingest(context, ssts, caller),
      Download: async (request, caller) => {
        calls.checkCluster(request.context)
        const message = unsupportedIn(request)
        return message === undefined ? await downloads.run(request, caller) : { error: { message } }
      },
      SetDownloadSpeedLimit: ({ speedLimit }) => {
        downloads.setSpeedLimit(Number(speedLimit))
        return nothing()
      },
      Apply: (request, caller) =>
        applies.run(request, caller).then(nothing, (error: unknown) => {
          const storeError = service.errorOut(error)
          return { error: { message: storeError.message || 'region error', storeError } }
        }),
      // Apply keeps no files.
      ClearFiles: nothing,
      SwitchMode: nothing,
      GetMode: nothing,
      Compact: nothing,
    },
    {
      Write: stream =>
        ports.isInMemory
          ? service.write(stream, 'write', onEventLoop(stream, 'write'), (staged, batch) =>
              staged.addVersions(decodeBatch(batch)),
            )
          : service.write(
              stream,
              'write',
              meta => new VersionStream(calls, meta, stagingOf(ports)),
              (staged, batch) => staged.add(batch),
            ),
      RawWrite: stream =>
        service.write(stream, 'default', onEventLoop(stream, 'default'), (staged, { pairs, ttl }) =>
          staged.addRaw(pairs, service.expiryOf(ttl)),
        ),
      DuplicateDetect: (request, stream) => service.detect(request, stream),
    },
  )
}

interface StreamRequest<Batch> {
  readonly meta: pb.SSTMeta | undefined
  readonly batch: Batch | undefined
}

class ImportService {
  constructor(
    readonly env: Env,
    readonly calls: StoreCalls,
    readonly ports: ImportPorts,
  ) {}

  get #apiVersion(): number {
    const api = this.calls.v1Keys?.api
    return api === undefined ? APIVersion.V2 : api === '1' ? APIVersion.V1 : APIVersion.V1TTL
  }

  /** Stages the rows of a write stream as a file. Clients send the stream to every replica, and each stages its own copy. */
  async write<Batch, Staged extends StagedStream | VersionStream>(
    stream: RequestStream<StreamRequest<Batch>>,
    cfName: string,
    open: (meta: pb.SSTMeta) => Staged,
    add: (staged: Staged, batch: Batch) => Promise<void>,
  ): Promise<Sent<pb.WriteResponse>> {
    let staged: Staged | undefined
    try {
      for await (const { meta, batch } of stream) {
        staged ??= open(meta ?? refuse('the first message of the stream must be its meta'))
        if (batch !== undefined) await add(staged, batch)
      }
      if (staged === undefined) refuse('the stream is empty: send a meta, then batches')
      await staged.finish()
      const { meta, count, bytes } = staged
      const totals = { length: BigInt(bytes), totalKvs: BigInt(count), totalBytes: BigInt(bytes) }
      return { metas: count === 0 ? [] : [{ ...meta, ...totals, cfName, apiVersion: this.#apiVersion }] }
    } catch (error) {
      await staged?.abandon().catch((cause: unknown) => {
        ignore(cause, 'the unfinished file expires')
      })
      return { error: stagingFailure(error) }
    }
  }

  /** @throws Refused */
  expiryOf(ttl: bigint): number {
    if (ttl === 0n) return 0
    if (this.#apiVersion === APIVersion.V1) refuse('this cluster has no TTL: set storage.enable-ttl when you create it')
    if (ttl > ttlSecondsMax) refuse(`the TTL is ${ttl} s, at most ${ttlSecondsMax}`)
    return stagingOf(this.ports).expiryAfter(Number(ttl))
  }

  /** Ingests staged files. Clients send a request without files to probe for the service. */
  async ingest(
    clientContext: kvrpcpb.Context | undefined,
    metas: readonly pb.SSTMeta[],
    { call }: Caller,
  ): Promise<Sent<pb.IngestResponse>> {
    if (metas.length === 0) return {}
    const startedMs = this.env.clock.monotonicMs()
    for (let untilMs = startedMs + busyMsMax; ;) {
      let files: readonly IngestedFile[] = []
      try {
        for (const meta of metas) this.#checkFormat(meta)
        files = filesOf(metas, clientContext, this.ports.staging())
        const fileIds = files.map(({ id }) => id)
        await this.calls.send(
          'IngestFiles',
          { context: this.calls.contextOf(clientContext), fileIds },
          this.caller(call),
        )
        return {}
      } catch (error) {
        const isBusy = error instanceof Refused && error.refusal.kind === 'ServerIsBusy'
        const nowMs = this.env.clock.monotonicMs()
        if (isBusy && isHeldIngest(error.refusal)) untilMs = Math.min(nowMs, startedMs + heldIngestMsMax) + busyMsMax
        if (!isBusy || call?.isEnded === true || nowMs >= untilMs) {
          const out = this.errorOut(error)
          return { error: out.message === undefined ? out : { ...out, message: withFileNames(out.message, files) } }
        }
        await this.calls.pause(100)
      }
    }
  }

  /** Raw rows have another format in each API version, and BR names a backup's version only here. @throws Refused */
  #checkFormat({ apiVersion, cfName, range }: pb.SSTMeta): void {
    const own = this.#apiVersion
    if (apiVersion === own || cfName !== 'default') return
    const isRaw =
      own === APIVersion.V1TTL ||
      apiVersion === APIVersion.V1TTL ||
      (own === APIVersion.V1 && range?.start[0] === rawMode)
    const names = ['V1', 'V1 with TTL', 'V2']
    if (isRaw) {
      refuse(
        `the file has raw rows of API ${names[apiVersion] ?? apiVersion}, and this port serves API ${names[own]}: use a cluster with ` +
          'the same storage.api-version and storage.enable-ttl',
      )
    }
  }

  async detect(request: pb.DuplicateDetectRequest, stream: ResponseStream<pb.DuplicateDetectResponse>): Promise<void> {
    try {
      for await (const pairs of duplicates(this.calls, request, () => this.caller(stream.call)))
        await stream.send({ pairs })
    } catch (error) {
      const out = this.errorOut(error)
      await stream.send(
        isRegionError((error as Refused).refusal) ? { regionError: out } : { keyError: { message: out.message } },
      )
    }
  }

  caller(call: CallContext | undefined): Caller {
    return { remote: call?.remote ?? '', arrivedAtMs: this.env.clock.monotonicMs(), bytes: 0, ...(call && { call }) }
  }

  /** @throws `error`, unless it is a refusal */
  errorOut(error: unknown): Sent<errorpb.Error> {
    if (!(error instanceof Refused)) throw error
    const { refusal } = error
    if (refusal.kind === 'Undetermined')
      return { message: `the outcome is not known (${refusal.reason}): write the file again` }
    if (!isRegionError(refusal)) return { message: reasonOf(refusal) }
    const { v1Keys } = this.calls
    const regionError = regionErrorOut(refusal)
    return v1Keys === undefined
      ? regionError
      : (responseOut({ regionError }, v1Keys)['regionError'] as Sent<errorpb.Error>)
  }
}
