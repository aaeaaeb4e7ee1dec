import protobuf from 'protobufjs/light.js'
import { emptyBytes } from '../../common/bytes.js'
import { definitions } from '../generated/definitions.js'

/**
 * protobufjs with 64-bit fields as bigint: a timestamp is no number, and the library has neither in mind. What a message
 * leaves out is 0, '', no bytes or undefined.
 */
type Wide = ReturnType<typeof protobuf.Reader.prototype.uint64>

const lowBits = 0xffff_ffffn
const bitsOf = (value: unknown): Wide => {
  const whole = BigInt.asUintN(64, value as bigint)
  return { low: Number(whole & lowBits), high: Number(whole >> 32n), unsigned: true } as unknown as Wide
}

export class WideReader extends protobuf.Reader {
  override uint64(): Wide {
    const { low, high } = super.uint64()
    return (BigInt(high >>> 0) << 32n | BigInt(low >>> 0)) as unknown as Wide
  }
  override int64(): Wide { return BigInt.asIntN(64, this.uint64() as unknown as bigint) as unknown as Wide }
}

class WideWriter extends protobuf.BufferWriter {
  override uint64(value: Wide): protobuf.Writer { return super.uint64(bitsOf(value)) }
  override int64(value: Wide): protobuf.Writer { return super.int64(bitsOf(value)) }
}

/** A message that we send: what it leaves out is the default. */
export type Sent<Message> =
  Message extends Uint8Array | string | number | bigint | boolean | undefined ? Message
    : Message extends readonly (infer Item)[] ? readonly Sent<Item>[]
      : { readonly [Name in keyof Message]?: Sent<Message[Name]> | undefined }

export interface Codec<Message> {
  /** @returns bytes that share the memory of `bytes` @throws Error when they are no such message */
  decode(bytes: Uint8Array): Message
  encode(message: Sent<Message>): Buffer
}

export interface Method {
  readonly name: string
  readonly path: string
  readonly request: Codec<unknown>
  readonly response: Codec<unknown>
  readonly isStream: boolean
}

const root = protobuf.Root.fromJSON(definitions as protobuf.INamespace)
root.resolveAll()
for (const type of typesOf(root)) setDefaults(type)

function typesOf(namespace: protobuf.NamespaceBase): protobuf.Type[] {
  return namespace.nestedArray.flatMap(item =>
    item instanceof protobuf.Type ? [item, ...typesOf(item)] : item instanceof protobuf.Namespace ? typesOf(item) : [])
}

function setDefaults({ ctor, fieldsArray }: protobuf.Type): void {
  const prototype = ctor.prototype as unknown as Record<string, unknown>
  for (const { name, type, repeated, resolvedType } of fieldsArray) {
    if (repeated) continue
    if (type === 'uint64' || type === 'int64') prototype[name] = 0n
    else if (type === 'bytes') prototype[name] = emptyBytes
    else if (resolvedType instanceof protobuf.Type) prototype[name] = undefined
  }
}

function codec<Message>(type: protobuf.Type): Codec<Message> {
  return {
    decode: bytes => type.decode(new WideReader(bytes)) as unknown as Message,
    encode: message => type.encode(message as Record<string, unknown>, new WideWriter()).finish() as Buffer,
  }
}

/** @param name  with its package, such as `kvrpcpb.GetRequest` */
export const codecOf = <Message>(name: string): Codec<Message> => codec(root.lookupType(name))

/** The name of the field that a message starts with, without parsing the rest. undefined: empty, or an unknown field. */
export function firstFieldOf(name: string, bytes: Uint8Array): string | undefined {
  return bytes.length === 0 ? undefined : root.lookupType(name).fieldsById[new WideReader(bytes).uint32() >>> 3]?.name
}

export function methodsOf(service: string): readonly Method[] {
  return root.lookupService(service).methodsArray.map(({ name, requestType, responseType, requestStream }) => ({
    name, path: `/${service}/${name}`, request: codecOf(requestType), response: codecOf(responseType), isStream: requestStream === true,
  }))
}
