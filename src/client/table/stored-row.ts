import { InvalidArgumentError } from '../errors.js'
import { orderedDouble, readOrderedDouble } from './keys.js'
import type { Column } from './schema.js'
import { isString, latin1Of, narrowed, toValue, type Cell, type Value } from './values.js'

const version = 0x80
const headerBytes = 6
const word = Buffer.alloc(8)

/** A row in TiDB's row format 2. A null column is absent. Columns that this program does not declare are kept. */
export class StoredRow {
  /** The ids of the columns that are not null, in ascending order, and their encoded values. */
  readonly #ids: number[] = []
  readonly #values: string[] = []

  /** @throws InvalidArgumentError */
  static decode(stored: Uint8Array): StoredRow {
    const bytes = Buffer.from(stored.buffer, stored.byteOffset, stored.length)
    const foreign = (): never => {
      throw new InvalidArgumentError('a key of the table holds a value that is not one of its rows')
    }
    if (bytes.length < headerBytes || bytes[0] !== version) foreign()
    const [idBytes, endBytes] = (bytes[1]! & 1) === 1 ? [4, 4] : [1, 2]
    const count = bytes.readUInt16LE(2)
    const endsAt = headerBytes + (count + bytes.readUInt16LE(4)) * idBytes
    if (endsAt + count * endBytes > bytes.length) foreign()
    const data = latin1Of(bytes.subarray(endsAt + count * endBytes))
    const row = new StoredRow()
    for (let at = 0, start = 0; at < count; at++) {
      const end = bytes.readUIntLE(endsAt + at * endBytes, endBytes)
      if (end < start || end > data.length) foreign()
      row.#put(bytes.readUIntLE(headerBytes + at * idBytes, idBytes), data.slice(start, (start = end)))
    }
    return row
  }

  readonly get = ({ id, type }: Column): Cell => {
    const at = this.#placeOf(id)
    const encoded = this.#ids[at] === id ? this.#values[at] : undefined
    if (encoded === undefined || isString(type)) return encoded ?? null
    if (type === 'double') return readOrderedDouble(encoded)
    return readCompactInteger(encoded)
  }

  set({ id, type }: Column, cell: Cell): void {
    if (typeof cell === 'string') return this.#put(id, cell)
    if (cell !== null) return this.#put(id, type === 'double' ? orderedDouble(cell as number) : compactInteger(cell))
    const at = this.#placeOf(id)
    if (this.#ids[at] !== id) return
    this.#ids.splice(at, 1)
    this.#values.splice(at, 1)
  }

  #put(id: number, encoded: string): void {
    const at = this.#placeOf(id)
    if (at === this.#ids.length) {
      this.#ids.push(id)
      this.#values.push(encoded)
    } else if (this.#ids[at] === id) this.#values[at] = encoded
    else {
      this.#ids.splice(at, 0, id)
      this.#values.splice(at, 0, encoded)
    }
  }

  /** The position of the first id that is not below this one. */
  #placeOf(id: number): number {
    let low = 0
    let high = this.#ids.length
    if (high === 0 || this.#ids[high - 1]! < id) return high
    while (low < high) {
      const middle = (low + high) >>> 1
      if (this.#ids[middle]! < id) low = middle + 1
      else high = middle
    }
    return low
  }

  encode(): Uint8Array {
    const ids = this.#ids
    const values = this.#values
    const data = values.join('')
    const isLarge = data.length > 0xffff || ids.at(-1)! > 0xff
    const [idBytes, endBytes] = isLarge ? [4, 4] : [1, 2]
    const bytes = Buffer.allocUnsafe(headerBytes + ids.length * (idBytes + endBytes) + data.length)
    let at = writeLittle(bytes, 0, isLarge ? 0x100 | version : version, 2)
    at = writeLittle(bytes, at, ids.length, 4)
    let end = 0
    for (const id of ids) at = writeLittle(bytes, at, id, idBytes)
    for (const value of values) at = writeLittle(bytes, at, (end += value.length), endBytes)
    bytes.write(data, at, 'latin1')
    return bytes
  }
}

/** The program's object for some columns of a row or a key. */
export const namedValues = (columns: readonly Column[], cellOf: (column: Column) => Cell): Record<string, Value> =>
  Object.fromEntries(columns.map(column => [column.name, toValue(column.type, cellOf(column), column.name)]))

/** Writes a little-endian integer of up to four bytes. @returns the position after it */
function writeLittle(bytes: Uint8Array, at: number, value: number, count: number): number {
  for (let done = 0; done < count; done++) bytes[at + done] = value >>> (8 * done)
  return at + count
}

function readCompactInteger(encoded: string): number | bigint {
  let value = (encoded.charCodeAt(encoded.length - 1) << 24) >> 24
  for (let at = encoded.length - 2; at >= 0; at--) value = value * 256 + encoded.charCodeAt(at)
  if (Number.isSafeInteger(value)) return value
  word.write(encoded, 'latin1')
  return narrowed(word.readBigInt64LE())
}

function compactInteger(value: number | bigint): string {
  if (typeof value === 'number' && (value | 0) === value) {
    const magnitude = value < 0 ? ~value : value
    if (magnitude < 2 ** 7) return String.fromCharCode(value & 255)
    if (magnitude < 2 ** 15) return String.fromCharCode(value & 255, (value >>> 8) & 255)
    return String.fromCharCode(value & 255, (value >>> 8) & 255, (value >>> 16) & 255, value >>> 24)
  }
  word.writeBigInt64LE(BigInt(value))
  return word.toString('latin1')
}
