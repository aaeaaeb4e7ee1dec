import { compareBytes, concatBytes, emptyBytes } from '../common/bytes.js'
import { decodeBytes, encodeBytes } from '../common/memcomparable.js'
import { ceilWireKey, keyspaceMax, sharedSpace, spaceEnd, wireKey } from '../rawkv/codec.js'
import type * as metapb from './generated/metapb.js'
import type { Sent } from './grpc/proto-codec.js'

/** What a cluster of API version 1 calls itself (label of its stores); of version 2 there is no word. With TTL it has raw keys only. */
export type BareApi = '1' | '1ttl'

/**
 * Keys of API version 1 have no prefix, and region boundaries are what the client makes of them: raw keys as they are, those of
 * transactions memcomparable. PD is not told which. So both are one space, and here it is a part of karst's own:
 *
 *   client's raw key k              P ‖ k
 *   client's transactional key k    P ‖ memcomparable(k)
 *   client's boundary b             memcomparable(P ‖ b), an engine key as all boundaries are
 */
export class BareKeys {
  readonly #prefix: Uint8Array
  readonly #behind: Uint8Array
  /** The same as boundaries. */
  readonly #first: Uint8Array
  readonly #end: Uint8Array

  constructor(readonly api: BareApi) {
    // Rows that expire are looked for among raw keys.
    this.#prefix = api === '1' ? sharedSpace : wireKey(keyspaceMax - 1, emptyBytes)
    this.#behind = spaceEnd(this.#prefix)!
    this.#first = encodeBytes(this.#prefix)
    this.#end = encodeBytes(this.#behind)
  }

  /** Bounds of ranges, for requests that take client's keys: an empty one is none. */
  start(key: Uint8Array, encode: (key: Uint8Array) => Uint8Array): Uint8Array { return key.length === 0 ? this.#prefix : encode(key) }
  end(key: Uint8Array, encode: (key: Uint8Array) => Uint8Array): Uint8Array { return key.length === 0 ? this.#behind : encode(key) }

  readonly raw = (key: Uint8Array): Uint8Array => concatBytes(this.#prefix, key)
  readonly rawOut = (key: Uint8Array): Uint8Array => key.subarray(this.#prefix.length)
  readonly txn = (key: Uint8Array): Uint8Array => this.raw(encodeBytes(key))
  readonly txnOut = (key: Uint8Array): Uint8Array => decodeBytes(this.rawOut(key))?.plain ?? this.rawOut(key)

  readonly boundary = (key: Uint8Array): Uint8Array => encodeBytes(this.raw(key))
  readonly endBoundary = (key: Uint8Array): Uint8Array => key.length === 0 ? this.#end : this.boundary(key)

  /** As the client sees it; undefined: nothing of it is there. */
  region(region: Sent<metapb.Region>): Sent<metapb.Region> | undefined {
    const { startKey = emptyBytes, endKey = emptyBytes } = region
    const isOutside = compareBytes(startKey, this.#end) >= 0 || (endKey.length > 0 && compareBytes(endKey, this.#first) <= 0)
    if (isOutside) return undefined
    return { ...region, startKey: this.#boundaryOut(startKey), endKey: endKey.length === 0 ? endKey : this.#boundaryOut(endKey) }
  }

  #boundaryOut(key: Uint8Array): Uint8Array {
    const isInside = compareBytes(key, this.#first) > 0 && compareBytes(key, this.#end) < 0
    return isInside ? this.rawOut(ceilWireKey(key)) : emptyBytes
  }
}
