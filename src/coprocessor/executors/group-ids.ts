import type { Operand } from '../expr/signature.js'
import { batchRowsMax, type Selection, type Vector } from '../expr/vector.js'
import { hashKeyOf, type HashKey } from '../types/order.js'
import type { HeldValues } from './held-values.js'

/** Numbers distinct keys from 0, in order of first appearance. Pairs of 32-bit integers use open addressing, which beats a `Map`. */
class Dictionary {
  #count = 0
  /** A hash table with three words per slot: the pair, and the id plus one. */
  #slots = new Int32Array(3 * 64)
  /** A lookup table from small integer keys to their id plus one. It is compact enough to stay in the processor's cache. */
  #direct = new Int32Array(16)
  #shift = 32 - 6
  #pairCount = 0
  readonly #others = new Map<HashKey | null, number>()

  constructor(readonly held: HeldValues) {}

  idOfPair(first: number, second: number): number {
    const slots = this.#slots
    for (let at = 3 * (Math.imul(first ^ Math.imul(second, 0x85ebca6b), 0x9e3779b1) >>> this.#shift); ;) {
      const id = slots[at + 2]!
      if (id === 0) return this.#addPair(at, first, second)
      if (slots[at] === first && slots[at + 1] === second) return id - 1
      at += 3
      if (at === slots.length) at = 0
    }
  }

  idOfInt(value: number): number {
    const direct = this.#direct
    if (value < 0 || value >= direct.length) return this.idOfPair(value, 0)
    return (direct[value] ||= this.idOfPair(value, 0) + 1) - 1
  }

  idOf(key: HashKey | null): number {
    if (typeof key === 'number' && (key | 0) === key) return this.idOfInt(key | 0)
    const id = this.#others.get(key)
    if (id !== undefined) return id
    this.held.add(40)
    this.#others.set(this.held.hold(key), this.#count)
    return this.#count++
  }

  #addPair(at: number, first: number, second: number): number {
    this.#slots[at] = first
    this.#slots[at + 1] = second
    this.#slots[at + 2] = this.#count + 1
    if (6 * ++this.#pairCount > this.#slots.length) this.#grow()
    return this.#count++
  }

  #grow(): void {
    const old = this.#slots
    const direct = new Int32Array((2 * old.length) / 3)
    this.held.add(old.byteLength + direct.byteLength - this.#direct.byteLength)
    direct.set(this.#direct)
    this.#direct = direct
    const slots = (this.#slots = new Int32Array(2 * old.length))
    this.#shift--
    for (let from = 0; from < old.length; from += 3) {
      if (old[from + 2] === 0) continue
      let at = 3 * (Math.imul(old[from]! ^ Math.imul(old[from + 1]!, 0x85ebca6b), 0x9e3779b1) >>> this.#shift)
      while (slots[at + 2] !== 0) at = (at + 3) % slots.length
      for (let word = 0; word < 3; word++) slots[at + word] = old[from + word]!
    }
  }
}

/** Used only within one call of `assign`. */
const laterColumnIds = new Int32Array(batchRowsMax)

/** Numbers groups from 0, in order of first appearance. Each key column has its own ids, which are combined pair by pair. */
export class GroupIds {
  readonly #columns: readonly { hashKey: (value: unknown) => HashKey; values: Dictionary; prefixes: Dictionary }[]

  constructor(operands: readonly Operand[], held: HeldValues) {
    this.#columns = operands.map(({ type, kind }) => ({
      hashKey: hashKeyOf(type, kind),
      values: new Dictionary(held),
      prefixes: new Dictionary(held),
    }))
  }

  /** Writes the group of each position in the selection to `ids`. */
  assign(keys: readonly Vector<unknown>[], selection: Selection, ids: Int32Array): void {
    this.#columns.forEach(({ hashKey, values: dictionary, prefixes }, column) => {
      const { values, nulls } = keys[column]!
      const columnIds = column === 0 ? ids : laterColumnIds
      if (values instanceof Float64Array) assignNumbers(dictionary, values, nulls, selection, columnIds)
      else assignValues(dictionary, hashKey, keys[column]!, selection, columnIds)
      if (column > 0) for (let at = 0; at < selection.count; at++) ids[at] = prefixes.idOfPair(ids[at]!, columnIds[at]!)
    })
  }
}

function assignNumbers(
  dictionary: Dictionary,
  values: Float64Array,
  nulls: Uint8Array,
  { rows, count }: Selection,
  ids: Int32Array,
): void {
  for (let at = 0; at < count; at++) {
    const row = rows[at]!
    const value = values[row]!
    if (nulls[row] === 1) ids[at] = dictionary.idOf(null)
    else ids[at] = (value | 0) === value ? dictionary.idOfInt(value | 0) : dictionary.idOf(value)
  }
}

function assignValues(
  dictionary: Dictionary,
  hashKey: (value: unknown) => HashKey,
  { values, nulls }: Vector<unknown>,
  { rows, count }: Selection,
  ids: Int32Array,
): void {
  for (let at = 0; at < count; at++) {
    const row = rows[at]!
    ids[at] = dictionary.idOf(nulls[row] === 1 ? null : hashKey(values[row]))
  }
}
