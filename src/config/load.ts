import { StartupError } from '../runtime/process/startup-error.js'
import { ConfigReader, type ConfigMistake, type Given, type Machine } from './config-reader.js'
import type { Field, Schema, Value } from './fields.js'
import type { TomlFile } from './toml.js'
import { formatBytes, formatDuration } from './units.js'

export type { ConfigMistake }

export interface ConfigInput {
  /** The configuration files, of which a later one overrides an earlier one. Parsed, so that config/toml is loaded only for a file. */
  readonly files?: readonly { readonly path: string; readonly toml: TomlFile }[]
  /** The flags that were given more than once, with different values. `flags` has the last value. */
  readonly repeatedFlags?: readonly string[]
  /** The given flags, by long name without dashes. They override the file. */
  readonly flags: Readonly<Record<string, unknown>>
  /** Values from an embedding program, by key. They override the file and the flags. */
  readonly keys?: Readonly<Record<string, unknown>>
  /** Tests whether a file exists. If absent, the node is assumed to have data. */
  readonly exists?: (path: string) => boolean
  readonly machine?: Machine
  /** The server has a process of its own, so its defaults must fit the machine's memory. */
  readonly ownsProcess?: boolean
}

/** The values of a schema, with typed accessors. */
export class ConfigValues {
  readonly #fields: ReadonlyMap<string, Field>
  readonly #given: ReadonlyMap<string, Given>
  /** What the node should log when it starts. */
  readonly warnings: readonly string[]

  /** @param files  the paths of the configuration files */
  constructor(
    readonly schema: Schema,
    given: ReadonlyMap<string, Given>,
    warnings: readonly string[] = [],
    readonly files: readonly string[] = [],
  ) {
    this.warnings = warnings
    this.#fields = new Map(schema.fields.map(field => [field.key, field]))
    this.#given = given
  }

  /** The effective value. An unknown key is a bug, and throws. */
  value(key: string): Value {
    const given = this.#given.get(key)
    if (given !== undefined) return given.value
    const field = this.#fields.get(key)
    if (field === undefined) throw new Error(`configuration key ${key} is not in the schema`)
    return field.defaultOf?.(this) ?? field.default
  }

  number(key: string): number {
    return this.value(key) as number
  }
  text(key: string): string {
    return this.value(key) as string
  }
  boolean(key: string): boolean {
    return this.value(key) as boolean
  }
  list(key: string): readonly string[] {
    return this.value(key) as readonly string[]
  }
  labels(key: string): Readonly<Record<string, string>> {
    return this.value(key) as Readonly<Record<string, string>>
  }
  isGiven(key: string): boolean {
    return this.#given.has(key) && this.#given.get(key)?.isDefault !== true
  }

  /** What the operator wrote for a key; null: nothing. It differs from `value` if a node has derived that for its store. */
  stated(key: string): Value | null {
    const given = this.#given.get(key)
    return given?.stated === undefined ? (given?.value ?? null) : given.stated
  }

  /** The values that a node passes to a store. @param stated  the node's own file and flags */
  static derived(
    schema: Schema,
    values: Readonly<Record<string, Value>>,
    stated: Readonly<Record<string, Value>>,
    files: readonly string[],
  ): ConfigValues {
    const given = Object.entries(values).map(
      ([key, value]) => [key, { value, where: key, stated: stated[key] ?? null }] as const,
    )
    return new ConfigValues(schema, new Map(given), [], files)
  }

  withAll(values: Readonly<Record<string, Value>>): ConfigValues {
    const added = Object.entries(values).map(([key, value]) => [key, { value, where: key }] as const)
    return new ConfigValues(this.schema, new Map([...this.#given, ...added]), [], this.files)
  }

  /** These values, with the live keys taken from `next`. Both must have the same schema. */
  turnedInto(next: ConfigValues): ConfigValues {
    const isLive = (key: string): boolean => this.#fields.get(key)?.isLive !== undefined
    const given = [...this.#given].filter(([key]) => !isLive(key))
    return new ConfigValues(
      this.schema,
      new Map([...given, ...[...next.#given].filter(([key]) => isLive(key))]),
      [],
      this.files,
    )
  }

  /** All effective values by key, formatted as in a file, for /config. */
  all(): Record<string, Value> {
    return Object.fromEntries([...this.#fields].map(([key, field]) => [key, written(field, this.value(key))]))
  }
}

export type Loaded =
  | { readonly ok: true; readonly values: ConfigValues }
  | { readonly ok: false; readonly mistakes: readonly ConfigMistake[] }

/** Reads the files and then the flags, validates all keys, values and rules, and reports all mistakes together. */
export function loadConfig(schema: Schema, input: ConfigInput): Loaded {
  const reader = new ConfigReader(schema, input.machine)
  const { files = [], repeatedFlags = [] } = input
  for (const { path, toml } of files) reader.takeFile(path, toml)
  const flagWarnings = repeatedFlags.map(
    flag => `${flagText(flag)} is given more than once, and only its last value counts`,
  )
  const flagOfKey = new Map<string, string>()
  const ownFlags = schema.fields.flatMap(({ flag, key }) => (flag === undefined ? [] : [[flag, key] as const]))
  for (const [flag, key] of new Map([...Object.entries(schema.upstream.flags), ...ownFlags])) {
    if (input.flags[flag] === undefined) continue
    reader.take(key, input.flags[flag], flagText(flag))
    const other = flagOfKey.get(key)
    if (other !== undefined)
      flagWarnings.push(`${flagText(other)} and ${flagText(flag)} both set ${key}, and only ${flagText(flag)} counts`)
    flagOfKey.set(key, flag)
  }
  for (const [key, raw] of Object.entries(input.keys ?? {})) reader.take(key, raw, key)
  const { given, mistakes, newDataMistakes } = reader
  mistakes.push(...reader.httpsMistakes())
  const values = new ConfigValues(schema, given)
  for (const rule of schema.rules) {
    const text = rule.keys.some(key => reader.broken.has(key)) ? undefined : rule.check(values)
    const where = rule.keys.flatMap(key => given.get(key)?.where ?? [])[0] ?? rule.keys[0] ?? ''
    if (text !== undefined) (rule.isForNewData ? newDataMistakes : mistakes).push({ where, text })
  }
  // Look only if it matters, because the disk may hang.
  const hasData = newDataMistakes.length === 0 || (input.exists?.(schema.identityFile(values)) ?? true)
  if (!hasData) mistakes.push(...newDataMistakes)
  if (mistakes.length > 0) return { ok: false, mistakes: mistakes.sort((left, right) => lineOf(left) - lineOf(right)) }
  const defaults = schema.memoryDefaults?.(values, reader.usableBytes, input.ownsProcess === true) ?? {}
  for (const [key, value] of Object.entries(defaults))
    given.set(key, { value, where: key, stated: values.stated(key), isDefault: true })
  const warnings = [...reader.warnings(), ...flagWarnings, ...newDataMistakes.map(mistakeText)]
  return {
    ok: true,
    values: new ConfigValues(
      schema,
      given,
      warnings,
      files.map(({ path }) => path),
    ),
  }
}

export const flagText = (flag: string): string => (flag.length === 1 ? `-${flag}` : `--${flag}`)
export const mistakeText = ({ where, text }: ConfigMistake): string =>
  text.startsWith(where) ? text : `${where}: ${text}`
const lineOf = (mistake: ConfigMistake): number => Number(/:(\d+):\d+$/.exec(mistake.where)?.[1] ?? 0)

/** `20000` → `20s`, `1048576` → `1MiB`. */
export function written(field: Field, value: Value): Value {
  if (field.kind === 'duration') return formatDuration(Number(value))
  return field.kind === 'size' ? formatBytes(Number(value)) : value
}

/** Loads the configuration for embedding programs. @throws StartupError('config') with all mistakes, one per line */
export function mustLoadConfig(schema: Schema, input: ConfigInput): ConfigValues {
  const loaded = loadConfig(schema, input)
  if (loaded.ok) return loaded.values
  throw new StartupError('config', loaded.mistakes.map(mistake => mistake.text).join('\n'))
}

/** The schema as `--config-info json` prints it. */
export function describeSchema(schema: Schema): readonly Record<string, unknown>[] {
  return schema.fields.map(field => ({
    name: field.key,
    type: field.kind,
    default: written(field, field.default),
    description: field.doc,
    ...(field.min === undefined ? {} : { min: field.min }),
    ...(field.max === undefined ? {} : { max: field.max }),
    ...(field.mayBeZero && { mayBeZero: true }),
    ...(field.choices === undefined ? {} : { choices: field.choices }),
    ...(field.flag === undefined ? {} : { flag: `--${field.flag}` }),
    ...(field.isLive && { changesWithoutRestart: true }),
  }))
}
