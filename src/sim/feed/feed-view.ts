/** How a consumer sees the workloads' keys. It shares no code with the gateway's translation. */
import { concatBytes, fromUtf8, utf8 } from '../../common/encoding/bytes.js'
import { ceilDecoded, encodeBytes } from '../../common/encoding/memcomparable.js'
import { sharedSpace } from '../../common/keys/row-kinds.js'
import type { Port } from '../../gateway/keys/key-view.js'

export interface FeedView {
  readonly port: Port
  readonly keyOf: (text: string) => Uint8Array
  readonly textOf: (key: Uint8Array) => string
  readonly engineKeyOf: (text: string) => Uint8Array
  /** The first key at or after a region boundary that lies among this view's keys. */
  readonly textAt: (boundary: Uint8Array) => string
}

/** One character for each byte, so that texts compare like keys, also at a boundary that is not UTF-8. */
const bytesOf = (text: string): Uint8Array => Buffer.from(text, 'latin1')
const textOf = (bytes: Uint8Array): string => Buffer.from(bytes).toString('latin1')
const keyspace = utf8('x\0\0\0')

export const v1View: FeedView = {
  port: 'standard',
  keyOf: bytesOf,
  textOf: fromUtf8,
  engineKeyOf: text => encodeBytes(concatBytes(sharedSpace, encodeBytes(bytesOf(text)))),
  textAt: boundary => textOf(ceilDecoded(ceilDecoded(boundary).subarray(sharedSpace.length))),
}

export const v2View: FeedView = {
  port: 'extra',
  keyOf: text => concatBytes(keyspace, bytesOf(text)),
  textOf: key => fromUtf8(key.subarray(keyspace.length)),
  engineKeyOf: text => encodeBytes(concatBytes(keyspace, bytesOf(text))),
  textAt: boundary => textOf(ceilDecoded(boundary).subarray(keyspace.length)),
}
