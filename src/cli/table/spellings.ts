/** Reads the values that people and spreadsheets write: it brings local spellings into the text forms, and refuses ambiguous ones. */
import { TextFormError, valueOfJson, valueOfText, type TextOptions } from '../../client/table/text-forms.js'
import { describe, type ColumnType, type Value } from '../../client/table/values.js'
import { usageError } from '../../runtime/process/command-error.js'
import { temporal } from '../temporal.js'

export interface SpellingOptions {
  readonly allowRounding?: true
  readonly timeZone?: string
  readonly dateOrder?: 'dmy' | 'mdy'
  readonly decimal?: 'point' | 'comma'
  readonly delimiter?: string
}

const remedies: Readonly<Record<keyof TextOptions, string>> = {
  allowsRounding: 'pass --allow-rounding to accept that',
  localTime: 'add one, or pass --time-zone UTC or a name such as Europe/Berlin',
}

const localDate = /^(\d\d?|\d{4})[./-](\d\d?)[./-](\d\d?|\d{4})(?:,? (\d\d?)(:[\d:.,]+)(?:\s?([ap])m)?)?$/i

export class Spellings {
  readonly #given: SpellingOptions
  readonly #options: TextOptions

  /** @throws CommandError */
  constructor(given: SpellingOptions) {
    this.#given = given
    this.#options = {
      allowsRounding: given.allowRounding === true,
      ...(given.timeZone !== undefined && { localTime: localTimeIn(given.timeZone) }),
    }
  }

  /** @throws TextFormError */
  ofText(type: ColumnType, text: string): Value {
    return withRemedy(() => valueOfText(type, this.#standard(type, text), this.#options))
  }

  /** @throws TextFormError */
  ofJson(type: ColumnType, data: unknown): Value {
    if (typeof data === 'string' && type !== 'json') return this.ofText(type, data)
    return withRemedy(() => valueOfJson(type, data, this.#options))
  }

  #standard(type: ColumnType, text: string): string {
    if (type === 'timestamp') return this.#standardDate(text.trim())
    if (type !== 'double' && type !== 'integer' && type !== 'bigint') return text
    // Some locales write the minus sign U+2212.
    return this.#standardNumber(text.trim().replace('\u2212', '-'))
  }

  #standardNumber(text: string): string {
    const { decimal, delimiter } = this.#given
    if (decimal === 'comma') {
      if (!text.includes('.')) return text.replace(',', '.')
      throw new TextFormError(`${describe(text)} has a point, despite --decimal comma: remove thousands separators`)
    }
    if (decimal === undefined && /^[-+]?\d+,\d+$/.test(text))
      throw new TextFormError(`${describe(text)} has a comma: pass --decimal comma, or remove thousands separators`)
    // Spreadsheets write semicolons in the countries where 1.234 is an integer.
    if (decimal === undefined && delimiter === ';' && /^[-+]?[1-9]\d{0,2}\.\d{3}$/.test(text))
      throw new TextFormError(`${describe(text)} is ambiguous: pass --decimal point, or remove thousands separators`)
    return text
  }

  #standardDate(text: string): string {
    const [, first, second = '', third = '', hour, rest = '', half] = localDate.exec(text) ?? []
    if (first === undefined) return text
    const order = first.length === 4 ? 'ymd' : this.#given.dateOrder
    if (order !== 'ymd' && third.length < 4) throw new TextFormError(`${describe(text)} needs a year of four digits`)
    if (order === undefined)
      throw new TextFormError(`${describe(text)} does not begin with the year: pass --date-order dmy or mdy`)
    const date = ['y', 'm', 'd'].map(part => [first, second, third][order.indexOf(part)]!.padStart(2, '0')).join('-')
    if (hour === undefined) return date
    if (half === undefined) return `${date} ${hour}${rest}`
    if (Number(hour) > 12) throw new TextFormError(`${describe(text)} is not a valid date and time`)
    return `${date} ${(Number(hour) % 12) + (half.toLowerCase() === 'p' ? 12 : 0)}${rest}`
  }
}

function withRemedy(parse: () => Value): Value {
  try {
    return parse()
  } catch (error) {
    if (!(error instanceof TextFormError) || error.remedy === undefined) throw error
    throw new TextFormError(`${error.message}: ${remedies[error.remedy]}`)
  }
}

function localTimeIn(zone: string): (asUtcMs: number) => number {
  if (zone === 'UTC') return asUtcMs => asUtcMs
  const { Instant, Now } = temporal()
  try {
    Now.zonedDateTimeISO(zone)
  } catch {
    throw usageError(
      `--time-zone ${zone} is unknown: pass UTC, an offset such as +01:00, or a name such as Europe/Berlin`,
    )
  }
  return asUtcMs => {
    const local = Instant.fromEpochMilliseconds(asUtcMs).toZonedDateTimeISO('UTC').toPlainDateTime()
    try {
      return local.toZonedDateTime(zone, { disambiguation: 'reject' }).epochMilliseconds
    } catch {
      throw new TextFormError(`${local.toString()} occurs twice or never in ${zone}: add its offset, such as +01:00`)
    }
  }
}
