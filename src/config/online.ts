/** Settings that are changed while a store runs, and saved in its data folder. */
import { isDeepStrictEqual } from 'node:util'
import { invalid } from '../common/http/api-error.js'
import { isObject } from '../common/encoding/json.js'
import { ConfigReader } from './config-reader.js'
import { isOnline, type Schema, type Value } from './fields.js'
import { type ConfigValues, written } from './load.js'
import { migrateOnlineSettings } from './migrations/online-settings.js'
import type { OnlineEntries } from './online-entries.js'
import { isListed, unusedKeys } from './upstream.js'

export interface OnlineFile {
  /** Reads the saved settings. @returns undefined if none were saved */
  read(): string | undefined
  /** Replaces the file's text, atomically and durably. */
  write(text: string): void
}

/** Online changes of settings, by key. null removes a key's online value. */
export type Changes = Readonly<Record<string, Value | null>>

const changesMax = 256
const keyLengthMax = 128

/** `{"split": {"qps-threshold": 1}}` is the same as `{"split.qps-threshold": 1}`. TiKV also takes `_` for `-`. */
const flatten = (table: Readonly<Record<string, unknown>>, prefix = ''): (readonly [string, unknown])[] =>
  Object.entries(table).flatMap(([name, raw]) => {
    const key = prefix + name.replaceAll('_', '-')
    return isObject(raw) && key !== 'server.labels' ? flatten(raw, `${key}.`) : [[key, raw] as const]
  })

/** @param ownsLog  the node can change its logger @throws ApiError that lists every mistake */
export function parseChanges(changes: Readonly<Record<string, unknown>>, schema: Schema, ownsLog: boolean): Changes {
  const reader = new ConfigReader(schema)
  const entries = flatten(changes)
  const mistakes = [] as string[]
  if (entries.length > changesMax)
    throw invalid(`the request has ${entries.length} keys, and the limit is ${changesMax}`)
  const parsed: Record<string, Value | null> = {}
  for (const [long, raw] of entries) {
    const name = long.substring(0, keyLengthMax)
    const key = Object.hasOwn(schema.upstream.aliases, name) ? schema.upstream.aliases[name]! : name
    const refusal = refusalOf(schema, key, ownsLog)
    if (refusal !== undefined) mistakes.push(refusal)
    else if (raw !== null || !schema.fields.some(field => field.key === key)) reader.take(key, raw, key)
    parsed[key] = reader.given.get(key)?.value ?? null
  }
  mistakes.push(...reader.mistakes.map(({ text }) => text))
  if (mistakes.length > 0) throw invalid(mistakes.join('; '))
  return parsed
}

function refusalOf({ fields, upstream }: Schema, key: string, ownsLog: boolean): string | undefined {
  const field = fields.find(one => one.key === key)
  if (field === undefined) {
    const isForeign = Object.hasOwn(upstream.fixed, key) || isListed(unusedKeys(upstream), key)
    return isForeign ? `${key} is a setting of ${upstream.name} that karst does not have` : undefined
  }
  if (key.startsWith('log.') && !ownsLog)
    return `${key} cannot be changed: this node is embedded in a program that owns the logger`
  if (isOnline(field)) return undefined
  return `${key} cannot be changed online: set it in the configuration file, and ${field.isLive ? 'send SIGHUP to' : 'restart'} the node`
}

/** @throws ApiError if keys that can change contradict others */
export function mustFit(values: ConfigValues): void {
  const { rules, fields } = values.schema
  const mistakes = rules
    .filter(({ keys }) => fields.some(field => field.isLive && keys.includes(field.key)))
    .flatMap(rule => rule.check(values) ?? [])
  if (mistakes.length > 0) throw invalid(mistakes.join('; '))
}

const dropWarning = (keys: readonly string[], reason: string): string[] =>
  keys.length === 0 ? [] : [`the online values of ${keys.join(', ')} are dropped: ${reason}`]

/** The latest change wins: an online value overrides the file and the flags until they give its key a new value. Immutable. */
export class OnlineSettings {
  readonly #entries: OnlineEntries

  constructor(entries: OnlineEntries = {}) {
    this.#entries = entries
  }

  /** Loads the saved settings. Never throws: what cannot be used is dropped with a warning. */
  static load(
    file: OnlineFile,
    base: ConfigValues,
  ): { readonly settings: OnlineSettings; readonly warnings: readonly string[] } {
    let settings = new OnlineSettings()
    try {
      const { entries, retiredKeys, isChanged } = migrateOnlineSettings(file.read() ?? '{}', base)
      const checked = Object.entries(entries).map(([key, { value, stated }]) => {
        const raw = written(base.schema.fields.find(field => field.key === key)!, value)
        return [key, { value: parseChanges({ [key]: raw }, base.schema, true)[key]!, stated }] as const
      })
      const valid = new OnlineSettings(Object.fromEntries(checked)).stillValidOver(base)
      mustFit(base.withAll(valid.values))
      settings = valid
      const outdatedKeys = Object.keys(entries).filter(key => !Object.hasOwn(valid.values, key))
      if (isChanged || outdatedKeys.length > 0) file.write(settings.text)
      const warnings = [
        ...dropWarning(retiredKeys, 'these keys can no longer be set online'),
        ...dropWarning(outdatedKeys, 'the file or the flags have newer ones'),
      ]
      return { settings, warnings }
    } catch (error) {
      return {
        settings,
        warnings: [`the saved online settings cannot be restored: ${(error as Error).message}. Set them again`],
      }
    }
  }

  get values(): Readonly<Record<string, Value>> {
    return Object.fromEntries(Object.entries(this.#entries).map(([key, { value }]) => [key, value]))
  }

  get text(): string {
    return `${JSON.stringify(this.#entries, undefined, 2)}\n`
  }

  with(changes: Changes, base: ConfigValues): OnlineSettings {
    const kept = Object.entries(this.#entries).filter(([key]) => !(key in changes))
    const added = Object.entries(changes).flatMap(([key, value]) =>
      value === null ? [] : [[key, { value, stated: base.stated(key) }] as const],
    )
    return new OnlineSettings(Object.fromEntries([...kept, ...added]))
  }

  /** @returns this object if nothing is dropped */
  stillValidOver(base: ConfigValues): OnlineSettings {
    const kept = Object.entries(this.#entries).filter(
      ([key, { stated }]) => base.stated(key) === null || isDeepStrictEqual(base.stated(key), stated),
    )
    return kept.length === Object.keys(this.#entries).length ? this : new OnlineSettings(Object.fromEntries(kept))
  }
}
