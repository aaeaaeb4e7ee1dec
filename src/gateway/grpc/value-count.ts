/** Decoding makes an object of every value, so a request above 16 MiB is accepted only if it consists of few, large values. */
import protobuf from 'protobufjs/light.js'
import { limits } from '../../common/flow/limits.js'
import { definitions } from '../../kvproto/generated/definitions.js'

export const valuesMax = 1 << 20

let root: protobuf.Namespace | undefined

/** Counts the values in an encoded message, and stops once over the limit. Each byte of a packed list counts as a value. */
function countValues(type: protobuf.Type, reader: protobuf.Reader, end: number, before: number): number {
  let count = before
  while (reader.pos < end && count++ < valuesMax) {
    const tag = reader.uint32()
    const field = type.fieldsById[tag >>> 3]
    // Check the wire type here, because the decoder would skip the field.
    const isDelimited =
      field?.resolvedType instanceof protobuf.Type || field?.type === 'bytes' || field?.type === 'string'
    if (isDelimited && (tag & 7) !== 2)
      throw new Error(`field ${tag >>> 3} of ${type.name} has the wire type ${tag & 7}`)
    const start = reader.pos
    if (field?.resolvedType instanceof protobuf.Type)
      count = countValues(field.resolvedType, reader, reader.uint32() + reader.pos, count)
    else {
      reader.skipType(tag & 7)
      if (field === undefined || isDelimited || (tag & 7) === 0) continue
      if (!field.repeated || (tag & 7) !== 2)
        throw new Error(`field ${tag >>> 3} of ${type.name} has the wire type ${tag & 7}`)
      count += reader.pos - start
    }
  }
  return count
}

/** A decoder that first counts the values of an oversized message. @param name  of its type, with the package */
export function counting<Message>(
  name: string,
  codec: { decode(bytes: Uint8Array): Message },
): { decode(bytes: Uint8Array): Message } {
  return {
    decode: bytes => {
      if (bytes.length <= limits.frameBytesMax) return codec.decode(bytes)
      root ??= protobuf.Root.fromJSON(definitions as protobuf.INamespace).resolveAll()
      if (countValues(root.lookupType(name), new protobuf.Reader(bytes), bytes.length, 0) <= valuesMax)
        return codec.decode(bytes)
      throw new Error(
        `it has ${bytes.length} bytes in more than ${valuesMax} values: send fewer keys or ranges at a time`,
      )
    },
  }
}
