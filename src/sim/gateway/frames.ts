/** What stands in for HTTP/2 in the simulator: the calls of one connection, as frames on a simulated stream. */
import { concatBytes, emptyBytes } from '../../common/encoding/bytes.js'

const kinds = ['open', 'message', 'halfClose', 'status'] as const
const headerBytes = 9

export interface Frame {
  readonly kind: (typeof kinds)[number]
  readonly callId: number
  /** For `open`: the call's timeout in ms, or 0 for none. For `status`: the status code. */
  readonly number?: number
  /** The method's path with a line `name=value` for each item of metadata, a message, or the text of a status. */
  readonly bytes?: Uint8Array
}

export function encodeFrame({ kind, callId, number = 0, bytes = emptyBytes }: Frame): Uint8Array {
  const header = Buffer.alloc(headerBytes, kinds.indexOf(kind))
  header.writeUInt32LE(callId, 1)
  header.writeUInt32LE(number, 5)
  return concatBytes(header, bytes)
}

/** Copies the frame, because the network only lends it. */
export function decodeFrame(borrowed: Uint8Array): Required<Frame> & { readonly bytes: Buffer } {
  const frame = Buffer.from(borrowed)
  return {
    kind: kinds[frame[0]!]!,
    callId: frame.readUInt32LE(1),
    number: frame.readUInt32LE(5),
    bytes: frame.subarray(headerBytes),
  }
}
