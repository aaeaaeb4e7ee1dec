/** TiKV's ImportSST service, as far as TiDB's ADD INDEX uses it. See docs/design/ingest.md. */
import { compareBytes, emptyBytes, toHex } from '../../common/bytes.js'
import { isRegionError } from '../../common/errors.js'
import type { KeyCodec } from '../../common/key-codec.js'
import { limits } from '../../common/limits.js'
import { PackedRows } from '../../common/rows.js'
import { tsZero } from '../../common/ts-codec.js'
import type { RequestContext } from '../../wire/messages.js'
import { answerOut } from '../keys/v1-calls.js'
import type * as errorpb from '../generated/errorpb.js'
import type * as pb from '../generated/import_sstpb.js'
import type * as kvrpcpb from '../generated/kvrpcpb.js'
import type { CallContext, Caller, RequestStream, ResponseStream } from '../grpc/call.js'
import type { GrpcServer } from '../grpc/grpc-server.js'
import type { Sent } from '../grpc/proto-codec.js'
import { reasonOf, refuse, Refused, regionErrorOut } from '../kv/region-errors.js'
import type { StoreCalls } from '../kv/store-calls.js'
import { ChunkWriter, readChunk } from './chunks.js'
import { duplicates } from './duplicates.js'
import { importCodecOf } from '../keys/import-keys.js'
import type { Upload, Uploads } from './uploads.js'

const uuidBytes = 16
const keyBytesMax = limits.keyBytesMax + 4
/** Leaves space for the key, which a long value's entry holds twice. */
const valueBytesMax = limits.entryBytesMax - (32 << 10)

export function addImportService(server: GrpcServer, calls: StoreCalls, uploads: Uploads): void {
  const service = new ImportService(calls, uploads)
  // karst has no import mode, and compacts by itself.
  const nothing = (): Promise<object> => Promise.resolve({})
  server.add<pb.ImportSSTService>('import_sstpb.ImportSST', {
    Ingest: ({ context, sst }, caller) => service.ingest(context, sst === undefined ? [] : [sst], caller),
    MultiIngest: ({ context, ssts }, caller) => service.ingest(context, ssts, caller),
    SwitchMode: nothing, GetMode: nothing, Compact: nothing,
  }, {
    Write: stream => service.write(stream),
    DuplicateDetect: (request, stream) => service.detect(request, stream),
  })
}

class ImportService {
  constructor(readonly calls: StoreCalls, readonly uploads: Uploads) {}

  /** Clients send the stream to every replica. Only the leader keeps it: the others get the rows through Raft. */
  async write(stream: RequestStream<pb.WriteRequest>): Promise<Sent<pb.WriteResponse>> {
    const chunks = new ChunkWriter()
    const keys = new AscendingKeys(this.calls)
    let meta: pb.SSTMeta | undefined
    let upload: Upload | undefined
    try {
      for await (const request of stream) {
        if (meta === undefined) {
          meta = request.meta ?? refuse('the first message of a Write stream must be its meta')
          upload = await this.#begin(meta, stream.call)
        }
        const { commitTs = 0n, pairs = [] } = request.batch ?? {}
        for (const { key, value, op } of upload === undefined ? [] : pairs) {
          if (commitTs === 0n) refuse('commit_ts is 0: get a timestamp from PD')
          if (op > 1) refuse(`op ${op} is not supported: use Put or Delete`)
          if (value.length > valueBytesMax) refuse(`a value has ${value.length} bytes, at most ${valueBytesMax}`)
          const chunk = chunks.add({ key: keys.stored(key), value }, op === 1, commitTs)
          if (chunk !== undefined) await this.uploads.append(upload!, chunk)
        }
      }
      if (meta === undefined) refuse('the Write stream is empty: send a meta, then batches')
      const last = chunks.finish()
      if (upload !== undefined) {
        if (last !== undefined) await this.uploads.append(upload, last)
        upload.isComplete = true
      }
      return { metas: [{ ...meta, cfName: 'write', length: BigInt(upload?.bytes ?? 0), totalKvs: BigInt(keys.count) }] }
    } catch (error) {
      if (upload !== undefined) this.uploads.drop(upload)
      return { error: { message: this.#errorOut(error).message } }
    }
  }

  /** @returns undefined if this store does not lead the region in that epoch */
  async #begin({ uuid, regionId, regionEpoch }: pb.SSTMeta, call: CallContext): Promise<Upload | undefined> {
    if (uuid.length !== uuidBytes) refuse(`uuid has ${uuid.length} bytes, and needs ${uuidBytes}`)
    const context = this.calls.contextOf({ regionId, regionEpoch } as kvrpcpb.Context)
    try {
      await this.#checkLeader(context, call)
    } catch (error) {
      if (!(error instanceof Refused)) throw error
      return undefined
    }
    return this.uploads.create(toHex(uuid), context.regionId)
  }

  async #checkLeader(context: RequestContext, call: CallContext | undefined): Promise<void> {
    await this.calls.ask('KvIngest', { context, commitTs: tsZero, rows: PackedRows.of([]), deletes: [] }, this.#caller(call))
  }

  /** Without uploads this is the client's probe for the service. */
  async ingest(asked: kvrpcpb.Context | undefined, metas: readonly pb.SSTMeta[], { call }: Caller): Promise<Sent<pb.IngestResponse>> {
    if (metas.length === 0) return {}
    const taken = metas.map(({ uuid }) => this.uploads.take(toHex(uuid)))
    let isKept = false
    try {
      const context = this.calls.contextOf(asked)
      await this.#checkLeader(context, call)
      if (taken.some(upload => upload?.regionId !== context.regionId)) {
        refuse('this store has no such upload for the region: it expired, was ingested, or the leader changed; write it again')
      }
      for (const upload of taken) {
        for await (const chunk of upload!.chunks()) {
          if (call?.isEnded === true) refuse('the call was cancelled')
          const { errors: [error] } = await this.calls.ask('KvIngest', { context, ...readChunk(chunk) }, this.#caller(call))
          if (error !== undefined) refuse(error.kind === 'Abort' ? error.detail : error.kind)
        }
      }
      return {}
    } catch (error) {
      // After any other error the client writes a new upload.
      isKept = error instanceof Refused && error.refusal.kind === 'ServerIsBusy'
      return { error: this.#errorOut(error) }
    } finally {
      for (const upload of taken.filter(one => one !== undefined)) {
        if (isKept) this.uploads.keep(upload)
        else this.uploads.drop(upload)
      }
    }
  }

  async detect(request: pb.DuplicateDetectRequest, stream: ResponseStream<pb.DuplicateDetectResponse>): Promise<void> {
    try {
      for await (const pairs of duplicates(this.calls, request, () => this.#caller(stream.call))) await stream.send({ pairs })
    } catch (error) {
      const out = this.#errorOut(error)
      await stream.send(isRegionError((error as Refused).refusal) ? { regionError: out } : { keyError: { message: out.message } })
    }
  }

  #caller(call: CallContext | undefined): Caller {
    return { remote: call?.remote ?? '', arrivedAtMs: this.uploads.env.clock.monotonicMs(), bytes: 0, ...(call && { call }) }
  }

  /** @throws `error`, unless it is a refusal */
  #errorOut(error: unknown): Sent<errorpb.Error> {
    if (!(error instanceof Refused)) throw error
    const { refusal } = error
    if (refusal.kind === 'Undetermined') return { message: `the outcome is not known (${refusal.reason}): write the upload again` }
    if (!isRegionError(refusal)) return { message: reasonOf(refusal) }
    const { bareKeys } = this.calls
    const regionError = regionErrorOut(refusal)
    return bareKeys === undefined ? regionError : answerOut({ regionError }, bareKeys)['regionError'] as Sent<errorpb.Error>
  }
}

/** Checks and translates the keys of one stream. */
class AscendingKeys {
  count = 0
  #codec: KeyCodec | undefined
  #last = emptyBytes

  constructor(readonly calls: StoreCalls) {}

  /** @throws Refused */
  stored(key: Uint8Array): Uint8Array {
    const codec = this.#codec ??= importCodecOf(this.calls.bareKeys, key)
    const stored = codec.toStored(key)
    if (stored.length > keyBytesMax) refuse(`a key takes ${stored.length} bytes when stored, at most ${keyBytesMax}`)
    if (!codec.contains(stored)) refuse(`key ${toHex(key.subarray(0, 64))} is not in the keyspace of the stream's first key`)
    if (compareBytes(stored, this.#last) <= 0) refuse(`key ${toHex(key.subarray(0, 64))} is not above the key before it: sort the keys`)
    this.count++
    return this.#last = stored
  }
}
