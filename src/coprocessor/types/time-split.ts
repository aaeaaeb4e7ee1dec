// The lexical half of reading a date: any punctuation separates fields, and a fraction or a zone offset may follow them.
import { trimSpace } from './convert.js'
import type { Bytes } from './values.js'

export interface ZoneSuffix {
  readonly at: number
  /** The sign of the zone offset; empty for `Z`. */
  readonly sign: string
  readonly hours: string
  readonly minutes: string
  readonly hasColon: boolean
}

export interface DateText {
  readonly fields: string[]
  readonly fraction: string
  readonly zone: ZoneSuffix | undefined
  /** Something other than digits follows the fraction's point. */
  readonly hasTail: boolean
}

const isDigit = (code: number): boolean => code >= 0x30 && code <= 0x39
const isLetter = (code: number): boolean => (code | 0x20) >= 0x61 && (code | 0x20) <= 0x7a
const isPunctuation = (code: number): boolean => code > 0x20 && code < 0x7f && !isDigit(code) && !isLetter(code)

function isSeparator(code: number, fieldsBefore: number): boolean {
  if (fieldsBefore > 4) return !isDigit(code)
  return isPunctuation(code) || (fieldsBefore === 2 && (code === 0x54 || code === 0x20 || (code >= 9 && code <= 13)))
}

/** The most fields that are parsed: one more than a DATETIME has, which is enough to detect too many. */
const fieldsMax = 7

/**
 * Splits a date into its fields; none if it is malformed. TiDB does not examine the last character, so the last field may be empty or end
 * in any character.
 */
export function fieldsOf(input: Bytes): string[] {
  const text = trimSpace(input)
  if (!isDigit(text.charCodeAt(0))) return []
  const fields: string[] = []
  let start = 0
  for (let at = 1; at < text.length - 1; at++) {
    if (isDigit(text.charCodeAt(at))) continue
    const before = fields.length
    if (!isSeparator(text.charCodeAt(at), before)) return []
    if (before < fieldsMax) fields.push(text.slice(start, at))
    while (at + 1 < text.length && isSeparator(text.charCodeAt(at + 1), before)) at++
    start = at + 1
  }
  fields.push(text.slice(start))
  return fields
}

function zoneSuffix(text: Bytes): ZoneSuffix | undefined {
  const letterAt = text.lastIndexOf('Z')
  if (text.endsWith('Z')) return { at: letterAt, sign: '', hours: '', minutes: '', hasColon: false }
  const match = /([+-])(\d\d)(?:(:?)(\d\d))?$/.exec(text.slice(-6))
  if (match === null) return undefined
  const [whole, sign = '', hours = '', colon, minutes = ''] = match
  return { at: letterAt >= 0 ? letterAt : text.length - whole.length, sign, hours, minutes, hasColon: colon === ':' }
}

/** The position of the last punctuation before the zone, signs aside, if it is a point. Otherwise -1. */
function pointOf(text: Bytes): number {
  for (let at = (zoneSuffix(text)?.at ?? text.length) - 1; at >= 0; at--) {
    if (isPunctuation(text.charCodeAt(at)) && text[at] !== '+' && text[at] !== '-') return text[at] === '.' ? at : -1
  }
  return -1
}

/** The fractional-second precision of a time string: the number of characters after its point, at most 6. */
export function fspOfText(text: Bytes): number {
  const point = pointOf(text)
  return point < 0 ? 0 : Math.min(text.length - point - 1, 6)
}

function cutBefore(text: Bytes, position: number): Bytes {
  let end = position
  while (end > 0 && isPunctuation(text.charCodeAt(end - 1))) end--
  return text.slice(0, end)
}

export function splitDateText(input: Bytes): DateText {
  const suffix = zoneSuffix(input)
  let zone = suffix !== undefined && suffix.at > 0 ? suffix : undefined
  const text = zone === undefined ? input : cutBefore(input, zone.at)
  const point = pointOf(text)
  let fraction = point > 0 ? /^\d*/.exec(text.slice(point + 1))![0] : ''
  const hasTail = point > 0 && point + 1 + fraction.length < text.length
  const fields = fieldsOf(point > 0 ? cutBefore(text, point) : text)

  // Until the fields are complete, what looks like a fraction or an offset is more fields: 2020.01.02 and 2020-01-02.
  const isComplete = (): boolean => fields.length > 5 || (fields.length === 1 && fields[0]!.length > 4)
  if (fraction !== '' && !isComplete()) {
    fields.push(fraction)
    fraction = ''
  }
  if (zone !== undefined && zone.sign !== '' && !isComplete() && (zone.minutes === '' || zone.hasColon)) {
    fields.push(zone.hours)
    if (zone.hasColon) fields.push(zone.minutes)
    zone = undefined
  }
  return { fields, fraction, zone, hasTail }
}
