import { lazyTable, type CharacterTable } from './character-table.js'
import { PlanError } from './errors.js'
import { encodeGbk } from './gbk.js'
import { gbkChineseWeights, generalWeights, unicode400Weights, unicode900Weights } from './generated/characters.js'
import { codePointAt, mapCharacters, widthAt } from './utf8.js'
import type { Bytes } from './values.js'

/** An order of strings. Text is UTF-8 under every collation, including those of GBK. */
export interface Collation {
  /** Trailing spaces are ignored (PAD SPACE). */
  readonly pads: boolean
  /** The sort key is the string itself, apart from padding. */
  readonly isBytewise: boolean
  /** @returns -1, 0 or 1 */
  readonly compare: (left: Bytes, right: Bytes) => number
  /** Bytes that are equal and ordered as the strings are. They are the bytes that TiDB puts in an index key. */
  readonly sortKey: (text: Bytes) => Bytes
  /** Present if the collation ignores case. LIKE treats two characters as equal if their keys are. */
  readonly characterKey?: (point: number) => Bytes
}

export function trimPadding(text: Bytes): Bytes {
  let end = text.length
  while (end > 0 && text.charCodeAt(end - 1) === 0x20) end--
  return end === text.length ? text : text.slice(0, end)
}

export const compareBytes = (left: Bytes, right: Bytes): number => (left === right ? 0 : left < right ? -1 : 1)

const binary: Collation = { pads: false, isBytewise: true, compare: compareBytes, sortKey: text => text }
const paddedBinary: Collation = {
  pads: true,
  isBytewise: true,
  compare: (left, right) => compareBytes(trimPadding(left), trimPadding(right)),
  sortKey: trimPadding,
}

/** A collation whose sort key is the concatenation of each character's weight. */
function weighted(pads: boolean, weightOf: (point: number) => Bytes): Collation {
  const trim = pads ? trimPadding : binary.sortKey
  return {
    pads,
    isBytewise: false,
    sortKey: text => mapCharacters(trim(text), weightOf),
    compare: (left, right) => (left === right ? 0 : compareWeights(trim(left), trim(right), weightOf)),
  }
}

/** Compares as the sort keys do, but weighs characters only up to the first difference. */
function compareWeights(left: Bytes, right: Bytes, weightOf: (point: number) => Bytes): number {
  let leftAt = 0
  let rightAt = 0
  let leftWeight = ''
  let rightWeight = ''
  for (;;) {
    for (let width; leftWeight === '' && leftAt < left.length; leftAt += width) {
      leftWeight = weightOf(codePointAt(left, leftAt, (width = widthAt(left, leftAt))))
    }
    for (let width; rightWeight === '' && rightAt < right.length; rightAt += width) {
      rightWeight = weightOf(codePointAt(right, rightAt, (width = widthAt(right, rightAt))))
    }
    if (leftWeight === '' || rightWeight === '') return compareBytes(leftWeight, rightWeight)
    const shared = Math.min(leftWeight.length, rightWeight.length)
    const order = compareBytes(leftWeight.slice(0, shared), rightWeight.slice(0, shared))
    if (order !== 0) return order
    leftWeight = leftWeight.slice(shared)
    rightWeight = rightWeight.slice(shared)
  }
}

const twoBytes = (weight: number): Bytes => String.fromCharCode(weight >> 8, weight & 0xff)

/** @param beyond  the weight of a character that is not in the table */
function tabulated(
  table: () => CharacterTable,
  beyond: (point: number) => Bytes,
  encode = twoBytes,
): (point: number) => Bytes {
  const common = new Array<Bytes | undefined>(0x800).fill(undefined)
  const weigh = (point: number): Bytes => {
    const { count, starts, values } = table()
    if (point >= count) return beyond(point)
    let weight = ''
    for (let at = starts[point]!; at < starts[point + 1]!; at++) weight += encode(values[at]!)
    return weight
  }
  return point => (point < common.length ? (common[point] ??= weigh(point)) : weigh(point))
}

const general = tabulated(lazyTable(generalWeights), () => '\xff\xfd')
const unicode400 = tabulated(lazyTable(unicode400Weights), () => '\xff\xfd')
const unicode900 = tabulated(
  lazyTable(unicode900Weights),
  point => twoBytes(0xfbc0 + (point >> 15)) + twoBytes((point & 0x7fff) | 0x8000),
)
const gbkChinese = tabulated(
  lazyTable(gbkChineseWeights),
  () => '?',
  code => (code > 0xff ? twoBytes(code) : String.fromCharCode(code)),
)

const generalCi: Collation = { ...weighted(true, general), characterKey: general }
const unicodeCi: Collation = {
  ...weighted(true, unicode400),
  // In LIKE, a supplementary character or one with more than four weights equals only itself.
  characterKey: point => (point > 0xffff || unicode400(point).length > 8 ? `U+${point}` : unicode400(point)),
}

const collations = new Map<number, Collation>([
  [63, binary],
  [309, binary], // Collations binary and utf8mb4_0900_bin.
  [46, paddedBinary],
  [83, paddedBinary],
  [65, paddedBinary],
  [47, paddedBinary], // utf8mb4_bin, utf8_bin, ascii_bin, latin1_bin
  [45, generalCi],
  [33, generalCi],
  [224, unicodeCi],
  [192, unicodeCi], // general_ci and unicode_ci, each for utf8mb4 and utf8
  [255, { ...weighted(false, unicode900), characterKey: unicode900 }], // utf8mb4_0900_ai_ci
  [87, weighted(true, point => encodeGbk(point) ?? '?')], // gbk_bin
  [28, { ...weighted(true, gbkChinese), characterKey: gbkChinese }], // gbk_chinese_ci
])

/** @param id  as in `FieldType.collation` @throws PlanError */
export function collationOf(id: number): Collation {
  const collation = id >= 0 ? binary : collations.get(-id)
  if (collation === undefined) throw new PlanError(`the collation with id ${-id} is not supported`)
  return collation
}
