/**
 * Encodes any message of the .proto files with the fast path's writer, following proto3: a field with its default value is omitted, unless
 * it is `optional` or in a `oneof`. protobufjs's encoder writes defaults, and Go tells the two apart: client-go takes only a nil `end_key`,
 * not an empty one, for the end of all keys.
 */
import { Buffer } from 'node:buffer'
import protobuf from 'protobufjs/light.js'
import { BackwardWriter } from './backward-writer.js'

type Message = Readonly<Record<string, unknown>>

interface Field {
  readonly name: string
  readonly id: number
  readonly kind: 'varint' | 'double' | 'bytes' | 'string' | 'message'
  readonly isRepeated: boolean
  readonly isPacked: boolean
  readonly hasPresence: boolean
  /** The fields of a nested message. */
  readonly nested: readonly Field[]
}

const kinds: Readonly<Record<string, Field['kind']>> = {
  bool: 'varint',
  int32: 'varint',
  uint32: 'varint',
  int64: 'varint',
  uint64: 'varint',
  double: 'double',
  bytes: 'bytes',
  string: 'string',
}
const layouts = new Map<protobuf.Type, Field[]>()
const double = Buffer.alloc(8)

/** The fields of a type, last first, which is the order in which they are written. */
function layoutOf(type: protobuf.Type): readonly Field[] {
  let fields = layouts.get(type)
  if (fields !== undefined) return fields
  // Cache the field list before filling it, because a type may contain itself.
  layouts.set(type, (fields = []))
  for (const field of type.fieldsArray.toSorted((left, right) => right.id - left.id)) {
    const { name, id, repeated, resolvedType } = field
    const isMessage = resolvedType instanceof protobuf.Type
    const kind = field.map ? undefined : isMessage ? 'message' : resolvedType === null ? kinds[field.type] : 'varint'
    if (kind === undefined) throw new Error(`cannot encode ${type.name}.${name}: add its type to message-encoder.ts`)
    fields.push({
      name,
      id,
      kind,
      isRepeated: repeated,
      isPacked: repeated && field.packed && (kind === 'varint' || kind === 'double'),
      hasPresence: isMessage || field.partOf !== null,
      nested: isMessage ? layoutOf(resolvedType) : [],
    })
  }
  return fields
}

/** Whether a defined value is written. A decoded message inherits the defaults of its absent fields, and those stay absent. */
function isWritten(message: Message, field: Field, value: unknown): boolean {
  if (field.isRepeated) return (value as readonly unknown[]).length > 0
  if (field.hasPresence) return Object.hasOwn(message, field.name)
  return field.kind === 'bytes' ? (value as Uint8Array).length > 0 : Boolean(value) || Number.isNaN(value)
}

/** An upper bound of a varint's size, which is exact for small numbers. */
const varintBytes = (value: number): number =>
  value < 0 || value >= 1 << 28 ? 10 : value < 0x80 ? 1 : value < 0x4000 ? 2 : 4

function valueBytes({ kind, nested }: Field, value: unknown): number {
  if (kind === 'varint') return typeof value === 'bigint' ? 10 : varintBytes(Number(value))
  if (kind === 'double') return double.length
  const length =
    kind === 'message'
      ? messageBytes(nested, value as Message)
      : kind === 'bytes'
        ? (value as Uint8Array).length
        : Buffer.byteLength(value as string)
  return varintBytes(length) + length
}

/** An upper bound of the encoded size. */
function messageBytes(fields: readonly Field[], message: Message): number {
  let bytes = 0
  for (const field of fields) {
    const value = message[field.name]
    if (value === undefined || value === null || !isWritten(message, field, value)) continue
    const tagBytes = varintBytes(field.id * 8)
    if (!field.isRepeated) bytes += tagBytes + valueBytes(field, value)
    else for (const item of value as readonly unknown[]) bytes += tagBytes + valueBytes(field, item)
    if (field.isPacked) bytes += varintBytes(bytes)
  }
  return bytes
}

function writeValue(writer: BackwardWriter, { id, kind, isPacked, nested }: Field, value: unknown): void {
  if (kind === 'bytes') return writer.item(id, value as Uint8Array)
  if (kind === 'string') return writer.item(id, Buffer.from(value as string))
  if (kind === 'message') {
    const end = writer.at
    writeMessage(writer, nested, value as Message)
    return writer.wrap(id, end)
  }
  if (kind === 'double') {
    double.writeDoubleLE(value as number)
    writer.encoded(double)
  } else {
    // A negative int32 or enum is sign-extended to 64 bits.
    writer.varint(
      typeof value === 'bigint' ? value : Number(value) < 0 ? BigInt(Math.trunc(Number(value))) : Number(value) >>> 0,
    )
  }
  if (!isPacked) writer.varint(id * 8 + (kind === 'double' ? 1 : 0))
}

function writeMessage(writer: BackwardWriter, fields: readonly Field[], message: Message): void {
  for (const field of fields) {
    const value = message[field.name]
    if (value === undefined || value === null || !isWritten(message, field, value)) continue
    if (!field.isRepeated) {
      writeValue(writer, field, value)
      continue
    }
    const items = value as readonly unknown[]
    const end = writer.at
    for (let at = items.length - 1; at >= 0; at--) writeValue(writer, field, items[at])
    if (field.isPacked) writer.wrap(field.id, end)
  }
}

/** @throws Error if the type, or one that it contains, has a map or a field type that `kinds` lacks */
export function encoderOf(type: protobuf.Type): (message: object) => Buffer {
  const fields = layoutOf(type)
  return message => {
    const writer = new BackwardWriter(messageBytes(fields, message as Message))
    writeMessage(writer, fields, message as Message)
    const { buffer, byteOffset, length } = writer.written
    return Buffer.from(buffer, byteOffset, length)
  }
}
