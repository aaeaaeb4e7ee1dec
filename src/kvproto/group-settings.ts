/**
 * Reads the fields of a stored resource group that PD's leader needs. It does not use proto-codec.ts, because every PD member imports this
 * file, and loading the protobuf definitions would add to the start-up time and memory of clusters that have no gRPC client.
 */
import { ByteReader } from '../common/encoding/byte-codec.js'
import { emptyBytes, fromUtf8 } from '../common/encoding/bytes.js'

export const groupKeyPrefix = 'resource_group/settings/'

/** TiDB's `RU_PER_SEC = UNLIMITED`. The negative burst limit, which is also how it stores `BURSTABLE`, switches its rate limiter off. */
export const unlimited = { fillRate: 2n ** 31n - 1n, burstLimit: -1n }

export interface GroupSettings {
  readonly name: string
  readonly fillRate: bigint
  readonly burstLimit: bigint
  /** Undefined for a group without `BACKGROUND` settings. */
  readonly jobTypes: readonly string[] | undefined
}

const wireType = { varint: 0, fixed64: 1, bytes: 2, fixed32: 5 } as const

function varint(reader: ByteReader): bigint {
  let value = 0n
  for (let shift = 0n; shift < 64n; shift += 7n) {
    const byte = reader.u8()
    value |= BigInt(byte & 0x7f) << shift
    if (byte < 0x80) return BigInt.asUintN(64, value)
  }
  throw new RangeError('a varint is longer than 10 bytes')
}

/** The values of one field of a message. @throws if the bytes are no protobuf message */
function valuesOf(message: Uint8Array, field: number): (bigint | Uint8Array)[] {
  const reader = new ByteReader(message, 'a resource group', 'varint')
  const values: (bigint | Uint8Array)[] = []
  while (!reader.isAtEnd) {
    const tag = reader.uint()
    const type = tag & 7
    if (type === wireType.varint || type === wireType.bytes) {
      const value = type === wireType.varint ? varint(reader) : reader.bytes()
      if (tag >>> 3 === field) values.push(value)
    } else if (type === wireType.fixed64) reader.u64()
    else if (type === wireType.fixed32) for (let count = 0; count < 4; count++) reader.u8()
    else throw new RangeError(`there is no wire type ${type}`)
  }
  return values
}

const bytesOf = (message: Uint8Array, field: number): Uint8Array[] =>
  valuesOf(message, field).filter(value => typeof value !== 'bigint')
const numberOf = (message: Uint8Array, field: number): bigint =>
  valuesOf(message, field).findLast(value => typeof value === 'bigint') ?? 0n
const nested = (message: Uint8Array | undefined, field: number): Uint8Array | undefined =>
  message && bytesOf(message, field).at(-1)

/** The field numbers are those of protos/resource_manager.proto. */
function decode(group: Uint8Array): GroupSettings {
  // ru_settings.ru.settings
  const limit = nested(nested(nested(group, 3), 1), 1)
  const background = nested(group, 7)
  return {
    name: fromUtf8(nested(group, 1) ?? emptyBytes),
    ...(limit === undefined
      ? unlimited
      : { fillRate: numberOf(limit, 1), burstLimit: BigInt.asIntN(64, numberOf(limit, 2)) }),
    jobTypes: background && bytesOf(background, 1).map(type => fromUtf8(type)),
  }
}

/** Any etcd client can write these keys. A value that is no group is ignored. */
export function settingsIn(kvs: readonly { readonly value: Uint8Array }[]): GroupSettings[] {
  return kvs.flatMap(({ value }) => {
    try {
      return [decode(value)].filter(({ name }) => name !== '')
    } catch {
      return []
    }
  })
}
