import type { LogOptions } from '../process/logging.js'
import type { ConfigValues } from './load.js'

/** What another look at file and flags brought, by key. */
export interface ConfigChanges {
  /** In force from now on. */
  readonly changed: readonly string[]
  /** Different there and here: a restart would take them. */
  readonly waiting: readonly string[]
}

/** The configuration in force. Parts of it may change while the node runs (`isLive` in the schema). */
export class LiveConfig {
  #values: ConfigValues
  readonly #read: () => Promise<ConfigValues>

  /** @param read  file and flags once more; throws when they are not sound */
  constructor(values: ConfigValues, read: () => Promise<ConfigValues>) {
    this.#values = values
    this.#read = read
  }

  all(): ReturnType<ConfigValues['all']> { return this.#values.all() }

  get values(): ConfigValues { return this.#values }
  get log(): LogOptions { return logOptions(this.#values) }

  /** Until the next reload. @returns how to log from now on */
  withLogLevel(level: LogOptions['level']): LogOptions {
    this.#values = this.#values.with('log.level', level)
    return this.log
  }

  /**
   * @param take  carries out what changed
   * @throws what `read` or `take` throws; nothing has changed then
   */
  async reload(take: (log: LogOptions) => void): Promise<ConfigChanges> {
    const wished = await this.#read()
    const next = this.#values.turnedInto(wished)
    const changed = differences(this.#values, next)
    if (changed.length > 0) take(logOptions(next))
    this.#values = next
    return { changed, waiting: differences(next, wished) }
  }
}

const logOptions = (values: ConfigValues): LogOptions => ({
  level: values.text('log.level') as LogOptions['level'], format: values.text('log.format') as LogOptions['format'],
  file: values.text('log.file.filename'),
})

function differences(left: ConfigValues, right: ConfigValues): string[] {
  const others = right.all()
  return Object.entries(left.all()).filter(([key, value]) => JSON.stringify(value) !== JSON.stringify(others[key])).map(([key]) => key)
}
