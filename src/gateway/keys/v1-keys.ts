import { compareBytes, emptyBytes } from '../../common/encoding/bytes.js'
import { decodeBytes, encodeBytes } from '../../common/encoding/memcomparable.js'
import { ceilWireKey, keyspaceMax, sharedSpace, spaceEnd, wireKey } from '../../rawkv/codec.js'
import type * as metapb from '../../kvproto/generated/metapb.js'
import type { Sent } from '../../kvproto/proto-codec.js'

/** The store label value of a cluster that uses API V1. V2 has no label. With TTL, the cluster has only raw keys. */
export type V1Api = '1' | '1ttl'

/**
 * Translates the keys of API V1. They have no prefix, and the client decides how region boundaries are encoded: raw keys as they
 * are, transactional keys memcomparable. PD is not told which, so both kinds share one space, under a prefix P of karst's own:
 *
 *   client's raw key k              P ‖ k
 *   client's transactional key k    P ‖ memcomparable(k)
 *   client's boundary b             memcomparable(P ‖ b), an engine key like every boundary
 */
export class V1Keys {
  readonly #prefix: Uint8Array
  readonly #behind: Uint8Array
  /** The start and the end of the space, as region boundaries. */
  readonly #first: Uint8Array
  readonly #end: Uint8Array

  constructor(readonly api: V1Api) {
    // With TTL, use a raw keyspace, because only raw keyspaces are searched for expired rows.
    this.#prefix = api === '1' ? sharedSpace : wireKey(keyspaceMax - 1, emptyBytes)
    this.#behind = spaceEnd(this.#prefix)!
    this.#first = encodeBytes(this.#prefix)
    this.#end = encodeBytes(this.#behind)
  }

  /** Translates the range bounds of a request. An empty bound is open, and becomes the edge of the V1 space. */
  start(key: Uint8Array, encode: (key: Uint8Array) => Uint8Array): Uint8Array {
    return key.length === 0 ? this.#prefix : encode(key)
  }
  end(key: Uint8Array, encode: (key: Uint8Array) => Uint8Array): Uint8Array {
    return key.length === 0 ? this.#behind : encode(key)
  }

  /** For a prefix this short, a loop is faster than concatBytes. */
  // Hot path: measure changes with client-go raw get.
  readonly raw = (key: Uint8Array): Uint8Array => {
    const prefix = this.#prefix
    const stored = new Uint8Array(prefix.length + key.length)
    for (let at = 0; at < prefix.length; at++) stored[at] = prefix[at]!
    stored.set(key, prefix.length)
    return stored
  }
  readonly rawOut = (key: Uint8Array): Uint8Array => key.subarray(this.#prefix.length)
  readonly txn = (key: Uint8Array): Uint8Array => this.raw(encodeBytes(key))
  readonly txnOut = (key: Uint8Array): Uint8Array => decodeBytes(this.rawOut(key))?.plain ?? this.rawOut(key)

  readonly boundary = (key: Uint8Array): Uint8Array => encodeBytes(this.raw(key))
  readonly endBoundary = (key: Uint8Array): Uint8Array => (key.length === 0 ? this.#end : this.boundary(key))

  /** The region as the client sees it, or undefined if it lies outside the V1 space. */
  region(region: Sent<metapb.Region>): Sent<metapb.Region> | undefined {
    const { startKey = emptyBytes, endKey = emptyBytes } = region
    const isOutside =
      compareBytes(startKey, this.#end) >= 0 || (endKey.length > 0 && compareBytes(endKey, this.#first) <= 0)
    if (isOutside) return undefined
    return {
      ...region,
      startKey: this.#boundaryOut(startKey),
      endKey: endKey.length === 0 ? endKey : this.#boundaryOut(endKey),
    }
  }

  #boundaryOut(key: Uint8Array): Uint8Array {
    const isInside = compareBytes(key, this.#first) > 0 && compareBytes(key, this.#end) < 0
    return isInside ? this.rawOut(ceilWireKey(key)) : emptyBytes
  }
}
