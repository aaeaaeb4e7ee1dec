/** The batches of a Write stream, on their way to the native thread that decodes, checks and stages their rows. */
import type { KeyCodec } from '../../common/keys/key-codec.js'
import type { WrittenRows } from '../../meta/files/staged-rows.js'
import type * as pb from '../../kvproto/generated/import_sstpb.js'
import type * as kvrpcpb from '../../kvproto/generated/kvrpcpb.js'
import { codecOf } from '../../kvproto/proto-codec.js'
import { importCodecOf } from '../keys/import-keys.js'
import { refuse, Refused } from '../kv/region-errors.js'
import type { StoreCalls } from '../kv/store-calls.js'
import { fileIdOf } from './file-ids.js'
import { awaited, type Staging, type Upload } from './staging.js'

/** The size of one job for the native thread. Lightning sends batches of 16 KiB. */
const bytesMax = 512 << 10
const batchesMax = 1_024

const batchCodec = codecOf<pb.WriteBatch>('import_sstpb.WriteBatch')

/** @throws Refused */
export function decodeBatch(batch: Uint8Array): pb.WriteBatch {
  try {
    return batchCodec.decode(batch)
  } catch {
    return refuse('a batch is not a valid WriteBatch message')
  }
}

export class VersionStream {
  readonly #calls: StoreCalls
  readonly #upload: Upload
  #batches: Uint8Array[] = []
  #pendingBytes = 0
  #codec: KeyCodec | undefined
  count = 0
  bytes = 0

  /** @throws Refused */
  constructor(
    calls: StoreCalls,
    readonly meta: pb.SSTMeta,
    staging: Staging,
  ) {
    const {
      regionId,
      epoch: { version },
    } = calls.contextOf({ regionId: meta.regionId, regionEpoch: meta.regionEpoch } as kvrpcpb.Context)
    const opened = staging.open(fileIdOf(meta, 'write'), { regionId, version })
    if (!opened.ok) throw new Refused(opened.error)
    this.#calls = calls
    this.#upload = opened.value
  }

  /** @param batch  an encoded WriteBatch @throws Refused */
  async add(batch: Uint8Array): Promise<void> {
    this.#upload.touch()
    if (this.#codec === undefined) {
      const [first] = decodeBatch(batch).pairs
      if (first === undefined) return
      this.#codec = importCodecOf(this.#calls.v1Keys, first.key)
    }
    this.#pendingBytes += batch.length
    if (this.#batches.push(batch) >= batchesMax || this.#pendingBytes >= bytesMax) await this.#send()
  }

  /** Makes the file durable. @throws Refused */
  async finish(): Promise<void> {
    if (this.#batches.length > 0) await this.#send()
    await awaited(done => {
      this.#upload.seal(done)
    })
  }

  abandon(): Promise<void> {
    return Promise.resolve(this.#upload.discard())
  }

  async #send(): Promise<void> {
    const input = { batches: this.#batches, layout: this.#codec!.layout }
    this.#batches = []
    this.#pendingBytes = 0
    const { rows, bytes } = await awaited<WrittenRows>(done => {
      this.#upload.addBatches(input, done)
    })
    this.count += rows
    this.bytes += bytes
  }
}
