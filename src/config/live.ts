import type { LogOptions } from '../runtime/process/logging.js'
import type { Value } from './fields.js'
import type { ConfigValues } from './load.js'
import { mustFit, OnlineSettings, parseChanges, type OnlineFile } from './online.js'
import { describeChanges } from './setting-changes.js'

/** The result of reading the file and the flags again, by key. */
export interface ConfigChanges {
  /** The changed keys that are in effect from now on. */
  readonly changed: readonly string[]
  /** The keys that differ from the running values, and need a restart. */
  readonly waiting: readonly string[]
}

/** The configuration in effect: the file and the flags, and over them what was set online. Keys marked `isLive` can change. */
export class LiveConfig {
  #base: ConfigValues
  #online = new OnlineSettings()
  /** Online values that are not saved, and last until the next reload or restart. */
  #temporary: Readonly<Record<string, Value>> = {}
  #values: ConfigValues
  readonly #read: () => Promise<ConfigValues>
  #file: OnlineFile | undefined
  /** Receives a description of each setting that was set online, or changed by a reload. */
  onEdit: (changes: readonly string[], by: string) => void = () => {}
  /** Applies new log settings. Absent: another program owns the logger. */
  onLogChange: ((log: LogOptions) => void) | undefined
  /** Applies changed settings other than those of the log. */
  onChange: (values: ConfigValues) => void = () => {}
  /** Runs after each reload, even if no value has changed, because a file that a setting names may have. */
  onReload: (values: ConfigValues) => Promise<void> | undefined = () => undefined

  /** @param read  reads the file and the flags again; throws if they are invalid */
  constructor(values: ConfigValues, read = (): Promise<ConfigValues> => Promise.resolve(values)) {
    this.#base = this.#values = values
    this.#read = read
  }

  all(): ReturnType<ConfigValues['all']> {
    return this.#values.all()
  }

  get values(): ConfigValues {
    return this.#values
  }
  get log(): LogOptions {
    return logOptions(this.#values)
  }
  get logLevel(): LogOptions['level'] {
    return this.#values.text('log.level') as LogOptions['level']
  }
  /** The node's log file; '' if it logs to standard error, or to another program's logger. */
  get ownLogFile(): string {
    return this.onLogChange === undefined ? '' : this.log.file
  }
  /** The keys that were set online. */
  get onlineKeys(): readonly string[] {
    return Object.keys({ ...this.#online.values, ...this.#temporary })
  }

  /** Overrides the log level until the next reload. @param level  undefined: the configured one */
  setLogLevel(level: LogOptions['level'] | undefined): void {
    this.#adopt(this.#base, this.#online, level === undefined ? {} : { 'log.level': level })
  }

  /**
   * Applies what an earlier run saved, and saves to `file` from now on. Saved settings never keep a node from starting.
   * @returns warnings about those that were dropped
   */
  restore(file: OnlineFile): readonly string[] {
    const { settings, warnings } = OnlineSettings.load(file, this.#base)
    this.#adopt(this.#base, settings, {})
    this.#file = file
    return warnings
  }

  /**
   * Changes all of the keys or none.
   * @param changes  as in a file; null removes an online value
   * @param isSaved  false: until the next reload or restart
   * @param by  who makes the change
   * @throws ApiError
   */
  set(changes: Readonly<Record<string, unknown>>, isSaved = true, by = ''): void {
    const parsed = parseChanges(changes, this.#base.schema, this.onLogChange !== undefined)
    const online = isSaved ? this.#online.with(parsed, this.#base) : this.#online
    const temporary = Object.fromEntries(
      Object.entries({ ...this.#temporary, ...parsed }).filter(
        (entry): entry is [string, Value] => entry[1] !== null && !(isSaved && entry[0] in parsed),
      ),
    )
    mustFit(this.#base.withAll(online.values))
    mustFit(this.#base.withAll({ ...online.values, ...temporary }))
    const before = this.#values
    this.#adopt(this.#base, online, temporary)
    this.onEdit(describeChanges(before, this.#values), by)
  }

  /**
   * @param take  applies new log settings
   * @throws what `read` or `take` throws, or ApiError; nothing has changed then
   */
  async reload(take = this.onLogChange): Promise<ConfigChanges> {
    const wanted = await this.#read()
    const before = this.#values
    const base = this.#base.turnedInto(wanted)
    const online = this.#online.stillValidOver(base)
    mustFit(base.withAll(online.values))
    this.#adopt(base, online, {}, take)
    const changes = { changed: differences(before, this.#values), waiting: differences(base, wanted) }
    await this.onReload(this.#values)
    return changes
  }

  /** Switches to a new configuration. The steps that can fail come first, so that a failure changes nothing. */
  #adopt(
    base: ConfigValues,
    online: OnlineSettings,
    temporary: Readonly<Record<string, Value>>,
    take = this.onLogChange,
  ): void {
    const next = base.withAll({ ...online.values, ...temporary })
    const isNewLog = JSON.stringify(logOptions(next)) !== JSON.stringify(this.log)
    if (isNewLog) take?.(logOptions(next))
    try {
      if (online !== this.#online) this.#file?.write(online.text)
    } catch (error) {
      if (isNewLog) take?.(this.log)
      throw error
    }
    if (base !== this.#base) this.onEdit(describeChanges(this.#base, base), 'a reload of its configuration')
    this.#base = base
    this.#online = online
    this.#temporary = temporary
    this.#values = next
    this.onChange(next)
  }
}

const tikvLogMib = 300

function rotationOf(values: ConfigValues): Pick<LogOptions, 'rotation'> {
  const daysMax = values.number('log.file.max-days')
  const copiesMax = values.number('log.file.max-backups')
  // A file from TiKV that limits only the copies relies on TiKV's default size.
  const isImplied = daysMax + copiesMax > 0 && !values.isGiven('log.file.max-size')
  const rotation = {
    bytesMax: (isImplied ? tikvLogMib : values.number('log.file.max-size')) * 2 ** 20,
    daysMax,
    copiesMax,
  }
  return Object.values(rotation).some(Boolean) ? { rotation } : {}
}

const logOptions = (values: ConfigValues): LogOptions => ({
  ...rotationOf(values),
  level: values.text('log.level') as LogOptions['level'],
  format: values.text('log.format') as LogOptions['format'],
  file: values.text('log.file.filename'),
  ...(values.boolean('security.redact-info-log') && { isRedacted: true }),
})

function differences(left: ConfigValues, right: ConfigValues): string[] {
  const others = right.all()
  return Object.entries(left.all())
    .filter(([key, value]) => JSON.stringify(value) !== JSON.stringify(others[key]))
    .map(([key]) => key)
}
