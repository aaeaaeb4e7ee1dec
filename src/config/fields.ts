import { isAddress, withoutScheme } from '../runtime/network/advertise.js'
import { parseBytes, parseDurationMs } from './units.js'
import type { Upstream } from './upstream.js'

/** A configuration value in internal units: durations in ms, sizes in bytes. */
export type Value = string | number | boolean | readonly string[] | Readonly<Record<string, string>>

export type FieldKind =
  | 'duration'
  | 'size'
  | 'integer'
  | 'ratio'
  | 'boolean'
  | 'text'
  | 'choice'
  | 'address'
  | 'addresses'
  | 'urls'
  | 'labels'
  | 'list'

/** One documented setting. `key` is its public name including the table, and matches TiKV's where the meaning is the same. */
export interface Field {
  readonly key: string
  readonly kind: FieldKind
  readonly default: Value
  /** An invalid value is only a warning for a server that has data, which may always have run with it. */
  readonly wasIgnored?: true
  /** A choice may be written in upper case too. */
  readonly ignoresCase?: true
  /** A default that depends on other settings. `default` is its value if those have theirs. */
  readonly defaultOf?: (values: Values) => Value
  /** The setting's documentation: its meaning, its trade-off, and what zero or empty means. */
  readonly doc: string
  /** The inclusive minimum, in ms, bytes or units. */
  readonly min?: number
  readonly max?: number
  /** 0 is accepted although it is below `min`, because it has a special meaning. */
  readonly mayBeZero?: true
  readonly choices?: readonly string[]
  /** The long flag that sets this key, without its dashes. */
  readonly flag?: string
  /** For a list: the flag is given once for each element. */
  readonly isRepeated?: true
  /** The setting can change without a restart. `'file'`: only by SIGHUP, and not online. */
  readonly isLive?: true | 'file'
  /** A cache may take at most this share of a cgroup's memory limit. A larger value is lowered, with a warning. */
  readonly memoryShareMax?: number
}

export const isOnline = (field: Field): boolean => field.isLive === true

/** The effective values, by key. */
export interface Values {
  number(key: string): number
  text(key: string): string
  list(key: string): readonly string[]
  isGiven(key: string): boolean
}

/** A constraint between fields. It is checked only if each of its fields is valid. */
export interface Rule {
  readonly keys: readonly string[]
  /** @returns the error message, or undefined */
  readonly check: (values: Values) => string | undefined
  /** A node that already has data may always have broken this constraint, so it only gets a warning. */
  readonly isForNewData?: true
}

export interface Schema {
  readonly program: string
  readonly fields: readonly Field[]
  readonly rules: readonly Rule[]
  readonly upstream: Upstream
  /**
   * The defaults that follow from the program's memory, by key.
   * @param usableBytes  the memory of the host or the cgroup
   * @param ownsProcess  false for a server that is embedded in another program
   */
  readonly memoryDefaults?: (values: Values, usableBytes: number, ownsProcess: boolean) => Record<string, number>
  /** The file whose existence shows that the node has data. */
  readonly identityFile: (values: Values) => string
}

export type Parsed = { readonly value: Value } | { readonly mistake: string }
/** A timer with a longer delay fires at once. */
const timerMsMax = 2 ** 31 - 1
const mistake = (text: string): Parsed => ({ mistake: text })

const splitList = (text: string): string[] =>
  text
    .split(',')
    .map(part => part.trim())
    .filter(part => part !== '')

/** Parses a flag or TOML value. `raw` is a string, number, boolean, array of strings or table of strings. */
export function parseField(field: Field, raw: unknown): Parsed {
  switch (field.kind) {
    case 'duration':
      return bounded(field, raw, parseDurationMs, 'a duration such as "100ms", "10s" or "5m"')
    case 'size':
      return bounded(field, raw, parseBytes, 'a size such as "64KiB" or "96MiB"')
    case 'integer':
      return bounded(field, raw, wholeNumber, 'a whole number')
    case 'ratio':
      return bounded(field, raw, fraction, 'a number such as 0.8')
    case 'boolean':
      return parseBoolean(raw)
    case 'choice': {
      const value = field.ignoresCase && typeof raw === 'string' ? raw.toLowerCase() : raw
      return typeof value === 'string' && (field.choices ?? []).includes(value)
        ? { value }
        : mistake(`must be one of ${(field.choices ?? []).join(', ')}, not ${show(raw)}`)
    }
    case 'text':
      return typeof raw === 'string' ? { value: raw } : mistake(`must be a string, not ${show(raw)}`)
    case 'address':
      if (typeof raw === 'string' && (raw === '' || isAddress(withoutScheme(raw)))) return { value: withoutScheme(raw) }
      return mistake(`must be an address host:port, not ${show(raw)}`)
    case 'addresses':
    case 'urls':
      return parseAddresses(field.kind, raw)
    case 'list':
      return parseList(raw)
    case 'labels':
      return parseLabels(raw)
  }
}

export const show = (raw: unknown): string => (raw === undefined ? 'nothing' : JSON.stringify(raw))

function wholeNumber(raw: unknown): number | undefined {
  if (typeof raw === 'number') return Number.isSafeInteger(raw) ? raw : undefined
  return typeof raw === 'string' && /^-?\d{1,15}$/.test(raw) ? Number(raw) : undefined
}

function fraction(raw: unknown): number | undefined {
  if (typeof raw === 'number') return Number.isFinite(raw) ? raw : undefined
  return typeof raw === 'string' && /^\d{1,6}(\.\d{1,6})?$/.test(raw) ? Number(raw) : undefined
}

function bounded(field: Field, raw: unknown, parse: (raw: unknown) => number | undefined, wanted: string): Parsed {
  const value = parse(raw)
  if (value === undefined) return mistake(`must be ${wanted}, not ${show(raw)}`)
  const unit = field.kind === 'duration' ? ' ms' : field.kind === 'size' ? ' bytes' : ''
  const max = field.max ?? (field.kind === 'duration' ? timerMsMax : Number.MAX_SAFE_INTEGER)
  const isTaken = value === 0 && field.mayBeZero
  if (field.min !== undefined && value < field.min && !isTaken)
    return mistake(`must be at least ${field.min}${unit}, is ${value}${unit}`)
  if (value > max) return mistake(`must be at most ${max}${unit}, is ${value}${unit}`)
  return { value }
}

function parseBoolean(raw: unknown): Parsed {
  if (typeof raw === 'boolean') return { value: raw }
  if (raw === 'true') return { value: true }
  if (raw === 'false') return { value: false }
  return mistake(`must be true or false, not ${show(raw)}`)
}

function parseList(raw: unknown): Parsed {
  if (typeof raw === 'string') return { value: splitList(raw) }
  if (Array.isArray(raw) && raw.every(one => typeof one === 'string')) return { value: raw as string[] }
  return mistake(`must be a list of strings, not ${show(raw)}`)
}

function parseAddresses(kind: 'addresses' | 'urls', raw: unknown): Parsed {
  const list = parseList(raw)
  if (!('value' in list)) return mistake(`must be a list of addresses host:port, not ${show(raw)}`)
  const all = list.value as readonly string[]
  const bad = all.find(one => !isAddress(withoutScheme(one)))
  const wanted = kind === 'urls' ? 'a URL http://host:port' : 'an address host:port'
  if (bad !== undefined) return mistake(`has ${show(bad)}, which is not ${wanted}`)
  return { value: kind === 'urls' ? all.map(one => `http://${withoutScheme(one)}`) : all.map(withoutScheme) }
}

const labelPattern = /^[A-Za-z0-9]([A-Za-z0-9_./-]*[A-Za-z0-9])?$/

function parseLabels(raw: unknown): Parsed {
  const pairs: [string, unknown][] = []
  if (typeof raw === 'string') {
    for (const part of splitList(raw)) {
      const at = part.indexOf('=')
      if (at < 0) return mistake(`has ${show(part)}, which is not name=value`)
      pairs.push([part.substring(0, at).trim(), part.substring(at + 1).trim()])
    }
  } else if (typeof raw === 'object' && raw !== null && !Array.isArray(raw)) {
    pairs.push(...Object.entries(raw))
  } else {
    return mistake(`must be labels such as zone=a,host=b, not ${show(raw)}`)
  }
  for (const [name, value] of pairs) {
    if (!labelPattern.test(name))
      return mistake(`has the label name ${show(name)}; letters, digits and _ . / - are allowed`)
    if (typeof value !== 'string' || !labelPattern.test(value)) {
      return mistake(
        `has the invalid label value ${show(value)} for ${name}; use ASCII letters and digits, with _ . / - inside`,
      )
    }
  }
  return { value: Object.fromEntries(pairs) as Record<string, string> }
}
