import { totalmem } from 'node:os'
import { cgroupMemoryLimit } from '../runtime/process/memory-limit.js'
import { nearest } from '../common/did-you-mean.js'
import { parseField, show, type Field, type Schema, type Value } from './fields.js'
import type { Place, TomlEntry, TomlFile } from './toml.js'
import { formatBytes } from './units.js'
import { isListed, safeguardRefusal, unusedKeys } from './upstream.js'

export interface ConfigMistake {
  /** Where the mistake is: `karst.toml:12:3`, `--addr`, or a key if only default values are involved. */
  readonly where: string
  readonly text: string
}

export interface Given {
  readonly value: Value
  readonly where: string
  /** What the operator wrote, if a node has derived `value` for its store; null: nothing. */
  readonly stated?: Value | null
  /** The value is a default that follows from the memory. */
  readonly isDefault?: true
}

export interface Machine {
  readonly memoryBytes: number
  /** The cgroup's limit; Infinity if there is none. */
  readonly memoryLimitBytes: number
}

const own = <T>(table: Readonly<Record<string, T>>, key: string): T | undefined =>
  Object.hasOwn(table, key) ? table[key] : undefined

const hasAddresses = ({ kind, key }: Field): boolean =>
  ['address', 'addresses', 'urls'].includes(kind) || key === 'initial-cluster'

/** Collects the values of one configuration, key by key. A later value replaces an earlier one. */
export class ConfigReader {
  readonly given = new Map<string, Given>()
  /** Keys whose last value was invalid. */
  readonly broken = new Set<string>()
  readonly mistakes: ConfigMistake[] = []
  /** Mistakes that are errors for a node without data, but only warnings for one that has data. */
  readonly newDataMistakes: ConfigMistake[] = []
  readonly #schema: Schema
  readonly #machine: Machine
  readonly #unusedNames: readonly string[]
  readonly #unused = new Set<string>()
  /** The keys whose value has an `https` address. */
  readonly #httpsKeys = new Set<string>()
  /** The warnings, by key, or by place in the file. */
  readonly #warnings = new Map<string, string>()

  constructor(schema: Schema, machine: Machine = { memoryBytes: totalmem(), memoryLimitBytes: cgroupMemoryLimit() }) {
    this.#schema = schema
    this.#machine = machine
    this.#unusedNames = unusedKeys(schema.upstream)
  }

  /** The memory of the host, or less where a cgroup limits it. */
  get usableBytes(): number {
    return Math.min(this.#machine.memoryBytes, this.#machine.memoryLimitBytes)
  }

  takeFile(path: string, toml: TomlFile): void {
    const whereOf = ({ line, column }: Place): string => `${path}:${line}:${column}`
    for (const { place, text } of toml.mistakes)
      this.mistakes.push({ where: whereOf(place), text: `not TOML: ${text}` })
    for (const { place, text, isInValue } of toml.garbled ?? []) {
      const where = whereOf(place)
      if (toml.mistakes.some(one => one.place.line === place.line)) this.mistakes.push({ where, text })
      else if (isInValue) this.newDataMistakes.push({ where, text })
      else if (!this.#warnings.has(path)) this.#warnings.set(path, `${where}: ${text}`)
    }
    for (const entry of toml.entries.flatMap(one => flatten(this.#schema, one))) {
      const key = entry.path.join('.')
      this.take(key, entry.value, whereOf(entry.place), key, this.given.get(key)?.value)
    }
  }

  /**
   * @param subject  the name of the key in messages
   * @param before  labels that earlier lines of the same table have set
   */
  take(name: string, raw: unknown, where: string, subject = where, before?: Value): void {
    const { fields, upstream } = this.#schema
    const key = own(upstream.aliases, name) ?? name
    const field = fields.find(one => one.key === key)
    if (field === undefined) return this.#takeForeign(key, raw, where)
    const translated = own(upstream.translations, key)?.(raw, this.usableBytes) ?? { raw }
    for (const earlier of [this.broken, this.#warnings, this.#unused, this.#httpsKeys]) earlier.delete(key)
    if (typeof translated === 'string') {
      this.given.delete(key)
      if (translated === 'unused') this.#unused.add(key)
      return
    }
    const parsed = parseField(field, translated.raw)
    if ('mistake' in parsed) {
      const mistakes = field.wasIgnored ? this.newDataMistakes : this.mistakes
      mistakes.push({ where, text: `${subject} ${parsed.mistake}` })
      this.broken.add(key)
      return
    }
    if (hasAddresses(field) && String(raw).includes('https://')) this.#httpsKeys.add(key)
    if (translated.warning !== undefined) this.#warnings.set(key, `${key}: ${translated.warning}`)
    this.given.set(key, { value: mergeLabels(before, this.#withinMemory(field, parsed.value)), where })
  }

  warnings(): string[] {
    const unused = `these ${this.#schema.upstream.name} settings have no effect in karst: ${[...this.#unused].join(', ')}`
    return [...(this.#unused.size > 0 ? [unused] : []), ...this.#warnings.values()]
  }

  /** An `https` address does not turn TLS on, and must not be served or dialled in plaintext. Call this after the last value. */
  httpsMistakes(): ConfigMistake[] {
    if (this.given.get('security.cert-path')?.value || this.broken.has('security.cert-path')) return []
    return [...this.#httpsKeys].map(key => ({
      where: this.given.get(key)!.where,
      text: `${key} has an https address, but TLS is off. Set security.ca-path, security.cert-path and security.key-path, or write http`,
    }))
  }

  #withinMemory({ key, memoryShareMax }: Field, value: Value): Value {
    const { memoryLimitBytes } = this.#machine
    if (memoryShareMax === undefined || typeof value !== 'number' || value <= memoryLimitBytes * memoryShareMax)
      return value
    const lowered = Math.max(1, Math.floor((memoryLimitBytes * memoryShareMax) / 2 ** 20)) * 2 ** 20
    this.#warnings.set(
      key,
      `${key} is lowered from ${formatBytes(value)} to ${formatBytes(lowered)}, because the memory limit of this ` +
        `process's cgroup is ${formatBytes(memoryLimitBytes)}`,
    )
    return lowered
  }

  /** Handles a key that is not in the schema. */
  #takeForeign(key: string, raw: unknown, where: string): void {
    const fixed = own(this.#schema.upstream.fixed, key)
    if (fixed === undefined) {
      const refusal = safeguardRefusal(this.#schema.upstream, key, raw)
      if (refusal !== undefined) this.mistakes.push({ where, text: refusal })
      else if (isListed(this.#unusedNames, key)) this.#unused.add(key)
      else this.mistakes.push({ where, text: this.#unknownKey(key) })
    } else if (!fixed.accepted.some(one => String(one).toLowerCase() === String(raw).toLowerCase())) {
      this.mistakes.push({
        where,
        text: fixed.isSecret
          ? `${key} is not supported: ${fixed.advice}`
          : `${key} = ${show(raw)} is not supported, only ${show(fixed.accepted[0])} is: ${fixed.advice}`,
      })
    }
  }

  #unknownKey(key: string): string {
    const known = this.#schema.fields.map(field => field.key)
    const last = key.substring(key.lastIndexOf('.') + 1)
    const elsewhere = known.filter(one => one.endsWith(`.${last}`) || one === last)
    const foreign = [
      ...Object.keys(this.#schema.upstream.fixed),
      ...this.#unusedNames.filter(name => !name.endsWith('*')),
    ]
    const meant = elsewhere.length === 1 ? elsewhere[0] : nearest(key, [...known, ...foreign])
    return `unknown key ${key}${meant === undefined ? '' : `; did you mean ${meant}?`}`
  }
}

/** Expands inline tables into separate keys, except for labels: `server.labels.zone = "a"` belongs to the field `server.labels`. */
function flatten(schema: Schema, entry: TomlEntry): TomlEntry[] {
  const labels = schema.fields.find(field => field.kind === 'labels' && isPrefix(field.key.split('.'), entry.path))
  if (labels !== undefined) return [entry.path.length === labels.key.split('.').length ? entry : wrap(entry, labels)]
  if (!isTable(entry.value)) return [entry]
  return Object.entries(entry.value).flatMap(([name, value]) =>
    flatten(schema, { path: [...entry.path, name], value, place: entry.place }),
  )
}

const isTable = (value: unknown): value is object =>
  typeof value === 'object' && value !== null && !Array.isArray(value) && !(value instanceof Date)

const isPrefix = (prefix: readonly string[], path: readonly string[]): boolean =>
  prefix.length <= path.length && prefix.every((part, at) => path[at] === part)

function wrap(entry: TomlEntry, field: Field): TomlEntry {
  const depth = field.key.split('.').length
  return {
    path: entry.path.slice(0, depth),
    value: { [entry.path.slice(depth).join('.')]: entry.value },
    place: entry.place,
  }
}

/** Merges the label entries of one table into one value. */
const mergeLabels = (left: Value | undefined, right: Value): Value =>
  isTable(left) && isTable(right) ? ({ ...left, ...right } as Value) : right
