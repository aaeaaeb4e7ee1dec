import { MysqlType, type FieldType } from './field-type.js'
import type { Bytes, Int } from './values.js'

/** An ENUM or SET as its member names, or a BIT as big-endian bytes. */
export function hybridText(value: Int, { type, members, length }: FieldType): Bytes {
  if (type === MysqlType.enum) return members[Number(value) - 1] ?? ''
  const bits = BigInt(value)
  if (type === MysqlType.set) return members.filter((_, at) => ((bits >> BigInt(at)) & 1n) === 1n).join(',')
  const bytes = length > 0 && length <= 64 ? Math.ceil(length / 8) : Math.ceil(bits.toString(16).length / 2)
  return String.fromCharCode(
    ...Array.from({ length: bytes }, (_, at) => Number((bits >> BigInt(8 * (bytes - 1 - at))) & 0xffn)),
  )
}
