/** The rows of a RawWrite stream, or of a Write stream to an in-memory store, on their way into a staged file. */
import { compareBytes, emptyBytes, startsWith, toHex } from '../../common/encoding/bytes.js'
import type { Ts } from '../../common/ids.js'
import { PackedRows, type Row } from '../../common/encoding/rows.js'
import { stagedRowLimits } from '../../meta/files/staged-rows.js'
import { tsZero } from '../../common/keys/ts-codec.js'
import { keyspaceOf, storedValue, wirePrefixBytes } from '../../rawkv/codec.js'
import type { RequestContext } from '../../wire/messages.js'
import type * as pb from '../../kvproto/generated/import_sstpb.js'
import type * as kvrpcpb from '../../kvproto/generated/kvrpcpb.js'
import type { Caller } from '../grpc/call.js'
import { importCodecOf } from '../keys/import-keys.js'
import type { KeyCodec } from '../../common/keys/key-codec.js'
import { refuse } from '../kv/region-errors.js'
import type { StoreCalls } from '../kv/store-calls.js'
import { fileIdOf } from './file-ids.js'

/** The rows per request: few enough that one request does not hold up the store's event loop. */
const rowsMax = 4_096
const bytesMax = 512 << 10

const { keyBytesMax, valueBytesMax } = stagedRowLimits

const shown = (key: Uint8Array): string => toHex(key.subarray(0, 64))

export class StagedStream {
  readonly #calls: StoreCalls
  readonly #caller: () => Caller
  readonly #context: RequestContext
  readonly #fileId: Uint8Array
  #sequence = 0
  #rows: Row[] = []
  #isDelete: number[] = []
  #pendingBytes = 0
  #commitTs = tsZero
  #codec: KeyCodec | undefined
  #rawKeyspace: Uint8Array | undefined
  #last = emptyBytes
  count = 0
  bytes = 0

  /** @throws Refused */
  constructor(
    calls: StoreCalls,
    readonly meta: pb.SSTMeta,
    cfName: string,
    caller: () => Caller,
  ) {
    this.#fileId = fileIdOf(meta, cfName)
    this.#calls = calls
    this.#caller = caller
    this.#context = calls.contextOf({ regionId: meta.regionId, regionEpoch: meta.regionEpoch } as kvrpcpb.Context)
  }

  /** @throws Refused */
  async addVersions({ commitTs, pairs }: pb.WriteBatch): Promise<void> {
    if (pairs.length === 0) return
    if (commitTs === 0n) refuse('commit_ts is 0: get a timestamp from PD')
    if (commitTs !== this.#commitTs && this.#rows.length > 0) await this.#send(false)
    this.#commitTs = commitTs as Ts
    const codec = (this.#codec ??= importCodecOf(this.#calls.v1Keys, pairs[0]!.key))
    for (const pair of pairs) {
      const key = codec.toStored(pair.key)
      if (!codec.contains(key)) refuse(`key ${shown(pair.key)} is not in the keyspace of the stream's first key`)
      if (this.#add(pair, key, pair.value)) await this.#send(false)
    }
  }

  /** @param expirySeconds  0: none @throws Refused */
  async addRaw(pairs: readonly pb.Pair[], expirySeconds: number): Promise<void> {
    const { v1Keys } = this.#calls
    for (const pair of pairs) {
      const key = v1Keys?.raw(pair.key) ?? pair.key
      if (v1Keys === undefined && keyspaceOf(key) === undefined)
        refuse('in API V2 a raw key starts with `r` and a keyspace of 3 bytes')
      if (!startsWith(key, (this.#rawKeyspace ??= key.slice(0, wirePrefixBytes)))) {
        refuse(`key ${shown(pair.key)} is not in the keyspace of the stream's first key`)
      }
      if (this.#add(pair, key, storedValue(pair.value, expirySeconds))) await this.#send(false)
    }
  }

  /** Makes the file durable. @throws Refused */
  finish(): Promise<void> {
    return this.#send(true)
  }

  /** @returns whether the pending rows fill a request */
  #add(pair: pb.Pair, key: Uint8Array, value: Uint8Array): boolean {
    if (pair.op > 1) refuse(`op ${pair.op} is not supported: use Put or Delete`)
    if (pair.value.length > valueBytesMax) refuse(`a value has ${pair.value.length} bytes, at most ${valueBytesMax}`)
    if (key.length > keyBytesMax) refuse(`a key takes ${key.length} bytes when stored, at most ${keyBytesMax}`)
    if (compareBytes(key, this.#last) <= 0)
      refuse(`key ${shown(pair.key)} is not above the key before it: sort the keys`)
    this.#last = key
    this.#rows.push({ key, value: pair.op === 1 ? emptyBytes : value })
    this.#isDelete.push(pair.op)
    this.#pendingBytes += key.length + value.length
    return this.#rows.length >= rowsMax || this.#pendingBytes >= bytesMax
  }

  async #send(isLast: boolean): Promise<void> {
    const request = {
      context: this.#context,
      fileId: this.#fileId,
      sequence: this.#sequence++,
      commitTs: this.#commitTs,
      rows: PackedRows.of(this.#rows),
      isDelete: Uint8Array.from(this.#isDelete),
      isLast,
    }
    this.count += this.#rows.length
    this.bytes += this.#pendingBytes
    this.#rows = []
    this.#isDelete = []
    this.#pendingBytes = 0
    await this.#calls.send('StageRows', request, this.#caller())
  }

  /** Frees what the store has staged of a stream that failed: an empty file replaces it. */
  async abandon(): Promise<void> {
    if (this.#sequence === 0) return
    this.#sequence = 0
    this.#rows = []
    this.#isDelete = []
    await this.#send(true)
  }
}
