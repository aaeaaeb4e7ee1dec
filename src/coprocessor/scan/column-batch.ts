import { batchRowsMax, type Selection, type StoredStrings, type Vector } from '../expr/vector.js'
import type { ScanBatch, ScanColumn } from '../plan/scan.js'
import { fspOf } from '../types/calendar.js'
import type { Session } from '../types/context.js'
import { decodeDecimal } from '../types/decimal-codec.js'
import { Decimal } from '../types/decimal.js'
import { Duration } from '../types/duration.js'
import { DecodeError } from '../types/errors.js'
import { kindOf, MysqlType, type FieldType } from '../types/field-type.js'
import { decodeJson } from '../types/json-codec.js'
import { zoneOf } from '../types/time-zone.js'
import { Time } from '../types/time.js'
import type { Bytes, Value } from '../types/values.js'
import type { BatchMemory, ColumnBlock } from './batch-memory.js'
import { readsUnsigned } from './column-list.js'

/** V8 copies a substring up to this length. A longer one would keep the text of the whole batch alive in a sort or a hash table. */
const copiedSubstringMax = 12

interface Column {
  readonly block: ColumnBlock
  /** For an integer or a real column: the block as a vector. */
  readonly numbers: Vector<number> | undefined
  readonly decode: (row: number) => Value
  decoded: Vector<Value> | undefined
}

/** The batch that native code last wrote. Numbers are used in place; other values are built when a row of theirs is selected. */
export class ColumnBatch implements ScanBatch {
  count = 0
  readonly #memory: BatchMemory
  readonly #columns: readonly Column[]
  #heapBytes = 0
  #heapText: Bytes | undefined

  /** @throws PlanError for an unknown time zone */
  constructor(columns: readonly ScanColumn[], memory: BatchMemory, session: Session) {
    this.#memory = memory
    this.#columns = columns.map(({ type }, offset) => {
      const block = memory.column(offset)
      const kind = kindOf(type)
      const numbers = kind === 'int' || kind === 'real' ? { values: block.numbers, nulls: block.nulls } : undefined
      return { block, numbers, decode: this.#decoderOf(type, block, session), decoded: undefined }
    })
  }

  /** Call it after native code has written the memory. */
  reset(count: number, heapBytes: number): void {
    this.count = count
    this.#heapBytes = Math.min(heapBytes, this.#memory.heap.length)
    this.#heapText = undefined
    this.#memory.batchNumber++
  }

  // Hot path: measure changes with bench coprocessor.
  column(offset: number, { rows, count }: Selection): Vector<unknown> {
    const column = this.#columns[offset]!
    const {
      block: { nulls, decodedIn, hasWide },
      decode,
    } = column
    if (column.numbers !== undefined && hasWide[0] === 0) return column.numbers
    const vector = (column.decoded ??= { values: new Array<Value>(batchRowsMax), nulls })
    const { values } = vector
    const { batchNumber } = this.#memory
    for (let at = 0; at < count; at++) {
      const row = rows[at]!
      if (nulls[row] === 1 || decodedIn[row] === batchNumber) continue
      values[row] = decode(row)
      decodedIn[row] = batchNumber
    }
    return vector
  }

  storedStrings(offset: number): StoredStrings {
    const { words, nulls } = this.#columns[offset]!.block
    return { heap: this.#memory.heapView, bounds: words, nulls }
  }

  #decoderOf(type: FieldType, { numbers, words }: ColumnBlock, session: Session): (row: number) => Value {
    const bytes = (row: number): Bytes => this.#text(words[2 * row]!, words[2 * row + 1]!)
    const time = (row: number): Time =>
      Time.fromPackedWords(words[2 * row + 1]!, words[2 * row]!, type.type, type.decimals)
    switch (kindOf(type)) {
      case 'int':
      case 'real':
        return row => {
          if (Number.isSafeInteger(numbers[row])) return numbers[row]!
          return (
            (BigInt(readsUnsigned(type) ? words[2 * row + 1]! : words[2 * row + 1]! | 0) << 32n) |
            BigInt(words[2 * row]!)
          )
        }
      case 'string':
        return bytes
      case 'decimal':
        return row =>
          Number.isNaN(numbers[row])
            ? decodeDecimal(this.#memory.heap, words[2 * row], words[2 * row + 1])
            : new Decimal(BigInt(numbers[row]!), words[2 * row]!)
      case 'time': {
        const zone = type.type === MysqlType.timestamp ? zoneOf(session) : undefined
        return zone === undefined ? time : row => zone.fromUtc(time(row))
      }
      case 'duration':
        return row => new Duration(numbers[row]!, fspOf(type.decimals))
      case 'json':
        return row => decodeJson(bytes(row))
      case 'vector':
        return row => decodeFloats(this.#memory.heap.subarray(words[2 * row], words[2 * row + 1]))
    }
  }

  #text(start: number, end: number): Bytes {
    const { heap } = this.#memory
    if (end - start > copiedSubstringMax) return heap.toString('latin1', start, end)
    return (this.#heapText ??= heap.toString('latin1', 0, this.#heapBytes)).substring(start, end)
  }
}

function decodeFloats(encoded: Buffer): Float32Array {
  if (encoded.length < 4 || encoded.length !== 4 + 4 * encoded.readUInt32LE(0)) {
    throw new DecodeError(`a stored vector of ${encoded.length} bytes does not have the length that its header gives`)
  }
  return new Float32Array(new Uint8Array(encoded.subarray(4)).buffer)
}
