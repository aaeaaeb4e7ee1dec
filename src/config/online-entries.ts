import type { Value } from './fields.js'

interface Entry {
  readonly value: Value
  /** What the file or a flag said when the value was set; null: nothing. */
  readonly stated: Value | null
}

/** The online settings by key, as they are saved in a store's folder. */
export type OnlineEntries = Readonly<Record<string, Entry>>
