/** As much of protobuf's wire format as a request to TiKV's debug service needs. */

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
