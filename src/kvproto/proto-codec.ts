import protobuf from 'protobufjs/light.js'
import { emptyBytes } from '../common/encoding/bytes.js'
import { definitions } from './generated/definitions.js'
import { encoderOf } from './message-encoder.js'

/**
 * Adapts protobufjs's decoder to use bigint for 64-bit fields, because a timestamp does not fit a number.
 * An omitted field reads as 0, '', empty bytes or undefined.
 */
type Wide = ReturnType<typeof protobuf.Reader.prototype.uint64>

const unsignedOf = ({ low, high }: Wide): bigint =>
  high === 0 ? BigInt(low >>> 0) : (BigInt(high >>> 0) << 32n) | BigInt(low >>> 0)
const signedOf = (bits: Wide): bigint => BigInt.asIntN(64, unsignedOf(bits))

const word = new BigUint64Array(1)
const halves = new Uint32Array(word.buffer)

/**
 * Reads a 64-bit varint and moves `pos` behind it. It allocates one bigint, where the library's method needs four.
 * @returns undefined if the varint is cut off, or longer than 10 bytes
 */
export function readUint64(reader: {
  readonly buf: Uint8Array
  readonly len: number
  pos: number
}): bigint | undefined {
  const { buf, len } = reader
  let low = 0
  let high = 0
  for (let at = reader.pos, shift = 0; at < len && shift < 64; shift += 7) {
    const byte = buf[at++]!
    if (shift < 32) low |= (byte & 0x7f) << shift
    if (shift >= 28) high |= shift === 28 ? (byte & 0x7f) >> 4 : (byte & 0x7f) << (shift - 32)
    if (byte >= 0x80) continue
    reader.pos = at
    halves[0] = low
    halves[1] = high
    return word[0]
  }
  return undefined
}

export class WideReader extends protobuf.Reader {
  override uint64(): Wide {
    const value = readUint64(this)
    if (value === undefined) throw new RangeError(`the varint at byte ${this.pos} is cut off, or longer than 10 bytes`)
    return value as unknown as Wide
  }

  /** Go's clients put any bytes into a string. */
  override stringVerify(): string {
    return this.string()
  }

  override int64(): Wide {
    return signedOf(super.int64()) as unknown as Wide
  }
  override sint64(): Wide {
    return signedOf(super.sint64()) as unknown as Wide
  }
  override fixed64(): Wide {
    return unsignedOf(super.fixed64()) as unknown as Wide
  }
  override sfixed64(): Wide {
    return signedOf(super.sfixed64()) as unknown as Wide
  }

  /** A uint64, without a bigint for the usual small number. */
  wide(): number | bigint {
    const { buf, pos, len } = this
    for (let at = pos, small = 0; at < len && at < pos + 4; at++) {
      small |= (buf[at]! & 0x7f) << (7 * (at - pos))
      if (buf[at]! >= 0x80) continue
      this.pos = at + 1
      return small
    }
    return this.uint64() as unknown as bigint
  }
}

/** An outgoing message. An omitted field has its default value. */
export type Sent<Message> = Message extends Uint8Array | string | number | bigint | boolean | undefined
  ? Message
  : Message extends readonly (infer Item)[]
    ? readonly Sent<Item>[]
    : { readonly [Name in keyof Message]?: Sent<Message[Name]> | undefined }

export interface Codec<Message> {
  /** @returns bytes that share the memory of `bytes` @throws Error when they are no such message */
  decode(bytes: Uint8Array): Message
  encode(message: Sent<Message>): Buffer
}

export type MethodKind = 'unary' | 'serverStream' | 'clientStream' | 'bidiStream'

export interface Method {
  readonly name: string
  readonly path: string
  /** The name of the request's message, with its package. */
  readonly requestType: string
  readonly request: Codec<unknown>
  readonly response: Codec<unknown>
  readonly kind: MethodKind
  readonly isStream: boolean
}

const root = protobuf.Root.fromJSON(definitions as protobuf.INamespace)
root.resolveAll()
for (const type of typesOf(root)) setDefaults(type)

function typesOf(namespace: protobuf.NamespaceBase): protobuf.Type[] {
  return namespace.nestedArray.flatMap(item =>
    item instanceof protobuf.Type ? [item, ...typesOf(item)] : item instanceof protobuf.Namespace ? typesOf(item) : [],
  )
}

function setDefaults({ ctor, fieldsArray }: protobuf.Type): void {
  const prototype = ctor.prototype as unknown as Record<string, unknown>
  for (const { name, type, repeated, map, resolvedType, typeDefault } of fieldsArray) {
    if (repeated || map) continue
    if (type in protobuf.types.long) prototype[name] = BigInt(String(typeDefault ?? 0))
    else if (type === 'bytes') prototype[name] = emptyBytes
    else if (resolvedType instanceof protobuf.Type) prototype[name] = undefined
    else prototype[name] ??= resolvedType === null ? (protobuf.types.defaults as Record<string, unknown>)[type] : 0
  }
}

function codec<Message>(type: protobuf.Type): Codec<Message> {
  return {
    decode: bytes => type.decode(new WideReader(bytes)) as unknown as Message,
    encode: encoderOf(type) as Codec<Message>['encode'],
  }
}

/** @param name  with its package, such as `kvrpcpb.GetRequest` */
export const codecOf = <Message>(name: string): Codec<Message> => codec(root.lookupType(name))

/** The name of the field that a message starts with, without parsing the rest. undefined: none, or an unknown one. */
export function firstFieldOf(name: string, bytes: Uint8Array): string | undefined {
  try {
    return root.lookupType(name).fieldsById[new WideReader(bytes).uint32() >>> 3]?.name
  } catch {
    return undefined
  }
}

export function methodsOf(service: string): readonly Method[] {
  const { methodsArray } = root.lookupService(service)
  return methodsArray.map(({ name, resolvedRequestType, resolvedResponseType, requestStream, responseStream }) => {
    const kind =
      requestStream === true
        ? responseStream === true
          ? 'bidiStream'
          : 'clientStream'
        : responseStream === true
          ? 'serverStream'
          : 'unary'
    const request = codec(resolvedRequestType!)
    const response = codec(resolvedResponseType!)
    return {
      name,
      path: `/${service}/${name}`,
      requestType: resolvedRequestType!.fullName.slice(1),
      request,
      response,
      kind,
      isStream: kind !== 'unary',
    }
  })
}
