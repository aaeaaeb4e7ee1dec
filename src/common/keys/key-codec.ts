import { compareBytes, emptyBytes, startsWith } from '../encoding/bytes.js'
import type { LockInfo } from './key-error.js'
import { ceilDecoded, decodeBytes, encodeBehind, encodeBytes } from '../encoding/memcomparable.js'
import type { KeyRange } from './key-range.js'
import { sharedSpace } from './row-kinds.js'

/**
 * Where a TiKV client's transactional keys are stored. Plain data: it can be sent to a worker thread or to native code.
 *
 *   layout       client key           stored key                       engine key
 *   unprefixed   k                    k                                memcomparable(stored key)
 *   keyspace     `x` ‖ keyspace ‖ k   the client key                   memcomparable(stored key)
 *   v1           k                    prefix ‖ memcomparable(k)        memcomparable(stored key)
 *
 * `k` is the logical key, such as TiDB's `t…`. In every layout it is the stored key without `prefix`, decoded if `isEncoded`.
 */
export interface KeyLayout {
  readonly kind: 'unprefixed' | 'keyspace' | 'v1'
  readonly prefix: Uint8Array
  readonly isEncoded: boolean
}

const txnMode = 0x78
/** Unprefixed keys start with `m` or `t`. */
const unprefixedSpace = [Uint8Array.of(0x6d), Uint8Array.of(0x75)] as const

/** The first key above all keys that start with a prefix of four bytes. */
export function prefixEnd(prefix: Uint8Array): Uint8Array {
  const end = new Uint8Array(prefix.length)
  new DataView(end.buffer).setUint32(0, new DataView(prefix.buffer, prefix.byteOffset).getUint32(0) + 1)
  return end
}

/** Translates transactional keys between a client and the store. Every translation preserves order. Results may be views. */
export class KeyCodec {
  static readonly unprefixed = new KeyCodec({ kind: 'unprefixed', prefix: emptyBytes, isEncoded: false })
  static readonly v1 = new KeyCodec({ kind: 'v1', prefix: sharedSpace, isEncoded: true })
  /** @param id  0 to 0xffffff */
  static keyspace(id: number): KeyCodec {
    return new KeyCodec({ kind: 'keyspace', prefix: Uint8Array.of(txnMode, id >>> 16, id >>> 8, id), isEncoded: false })
  }

  /** All keys of the layout. */
  readonly space: KeyRange

  constructor(readonly layout: KeyLayout) {
    const [start, end] = layout.kind === 'unprefixed' ? unprefixedSpace : [layout.prefix, prefixEnd(layout.prefix)]
    this.space = { start: encodeBytes(start), end: encodeBytes(end) }
  }

  toStored(clientKey: Uint8Array): Uint8Array {
    return this.layout.isEncoded ? encodeBehind(this.layout.prefix, clientKey) : clientKey
  }

  toClient(storedKey: Uint8Array): Uint8Array {
    return this.layout.isEncoded ? this.toLogical(storedKey) : storedKey
  }

  toEngine(clientKey: Uint8Array): Uint8Array {
    return encodeBytes(this.toStored(clientKey))
  }

  /** The key that TiDB's table codec reads. */
  toLogical(storedKey: Uint8Array): Uint8Array {
    const rest = storedKey.subarray(this.layout.prefix.length)
    return this.layout.isEncoded ? (decodeBytes(rest)?.plain ?? rest) : rest
  }

  /** Whether a stored key belongs to this layout. */
  contains(storedKey: Uint8Array): boolean {
    const { kind, prefix } = this.layout
    return kind === 'unprefixed' ? storedKey[0] === 0x6d || storedKey[0] === 0x74 : startsWith(storedKey, prefix)
  }

  /**
   * A client's range, in which an empty bound is open. The result never leaves `space`, so a scan cannot reach other data. Neither of
   * its bounds is empty, and it holds nothing if `start` is not below `end`.
   */
  engineRange(clientStart: Uint8Array, clientEnd: Uint8Array): KeyRange {
    return {
      start: clientStart.length === 0 ? this.space.start : this.#clamped(this.toEngine(clientStart)),
      end: clientEnd.length === 0 ? this.space.end : this.#clamped(this.toEngine(clientEnd)),
    }
  }

  /**
   * The smallest client key whose engine key is not below `position`, which may be a region boundary or a scan's resume point.
   * In the v1 layout both ends of `space` become the empty key, which is an open bound.
   * @param position  any bytes; empty is the start of all keys
   */
  clientBound(position: Uint8Array): Uint8Array {
    const clamped = this.#clamped(position)
    if (!this.layout.isEncoded) return ceilDecoded(clamped)
    return compareBytes(clamped, this.space.end) === 0
      ? emptyBytes
      : ceilDecoded(ceilDecoded(clamped).subarray(this.layout.prefix.length))
  }

  /** Converts the keys in a lock from their stored form to the client's. */
  clientLock(lock: LockInfo): LockInfo {
    if (!this.layout.isEncoded) return lock
    const secondaries = lock.secondaries.map(key => this.toClient(key))
    return { ...lock, key: this.toClient(lock.key), primaryLock: this.toClient(lock.primaryLock), secondaries }
  }

  #clamped(position: Uint8Array): Uint8Array {
    const { start, end } = this.space
    return compareBytes(position, start) < 0 ? start : compareBytes(position, end) > 0 ? end : position
  }
}
