/** As much of protobuf's wire format as a few requests of etcd need. */

function varint(value: number | bigint): number[] {
  const bytes: number[] = []
  for (let rest = BigInt(value); ; rest /= 128n) {
    if (rest < 128n) return [...bytes, Number(rest)]
    bytes.push(Number(rest % 128n) | 0x80)
  }
}

export const bytesField = (field: number, value: Uint8Array): Uint8Array =>
  Buffer.concat([Buffer.from([...varint(field * 8 + 2), ...varint(value.length)]), value])

export const numberField = (field: number, value: number | bigint): Uint8Array =>
  Buffer.from([...varint(field * 8), ...varint(value)])

export const message = (...fields: readonly Uint8Array[]): Uint8Array => Buffer.concat(fields)

/** A gRPC message: not compressed, length, bytes. */
export function frame(body: Uint8Array): Uint8Array {
  const header = Buffer.alloc(5)
  header.writeUInt32BE(body.length, 1)
  return Buffer.concat([header, body])
}

/** Numbers and byte fields of a message, which is all that etcd's answers have. */
export function* fieldsOf(body: Uint8Array): Generator<readonly [field: number, value: number | Uint8Array]> {
  let at = 0
  const number = (): number => {
    for (let value = 0, scale = 1; ; scale *= 128) {
      const byte = body[at++] ?? 0
      value += (byte & 0x7f) * scale
      if (byte < 0x80) return value
    }
  }
  while (at < body.length) {
    const tag = number()
    if (tag % 8 === 0) yield [tag >>> 3, number()]
    else if (tag % 8 === 2) {
      const length = number()
      yield [tag >>> 3, body.subarray(at, (at += length))]
    } else throw new Error(`protobuf: wire type ${tag % 8}`)
  }
}
