import type { LogOptions } from '../process/logging.js'
import type { ConfigValues } from './load.js'

/** The keys that changed when the configuration was reloaded. */
export interface ConfigChanges {
  /** Applied now. */
  readonly changed: readonly string[]
  /** Changed in the file or flags, but applied only by a restart. */
  readonly waiting: readonly string[]
}

/** The effective configuration. Keys marked `isLive` in the schema can change while the node runs. */
export class LiveConfig {
  #values: ConfigValues
  readonly #read: () => Promise<ConfigValues>

  /** @param read  reads the file and flags again, and throws if they are invalid */
  constructor(values: ConfigValues, read: () => Promise<ConfigValues>) {
    this.#values = values
    this.#read = read
  }

  all(): ReturnType<ConfigValues['all']> { return this.#values.all() }

  get values(): ConfigValues { return this.#values }
  get log(): LogOptions { return logOptions(this.#values) }

  /** Overrides the level until the next reload. @returns the new log options */
  withLogLevel(level: LogOptions['level']): LogOptions {
    this.#values = this.#values.with('log.level', level)
    return this.log
  }

  /**
   * @param take  applies the changed options
   * @throws what `read` or `take` throws, in which case nothing has changed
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
