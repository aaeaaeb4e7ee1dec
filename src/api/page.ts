import { createHash } from 'node:crypto'
import { apiLimits } from './limits.js'

/** One page of keys or rows, as JSON. Its end and its digest depend only on the data, so every server computes the same. */
export class Page<Item extends object> {
  readonly items: Item[] = []
  /** Set if there may be another page. */
  cursor: string | undefined
  readonly #hash = createHash('sha256')
  #bytes = 0

  /** @param count  gets the size of each item, and throws to refuse it */
  constructor(
    readonly limit: number = apiLimits.pageRowsDefault,
    readonly count: (bytes: number) => void,
  ) {}

  get isFull(): boolean {
    return this.items.length >= this.limit || this.#bytes >= apiLimits.pageBytes
  }

  add(item: Item): void {
    // Null columns are left out, so that adding a column to a table changes no version.
    const fields = Object.entries(item)
    const text = JSON.stringify(fields.filter(([, value]) => value !== null))
    this.count(fields.reduce((sum, [name, value]) => sum + (value === null ? name.length + 8 : 0), text.length))
    this.#bytes += text.length
    this.#hash.update(text)
    this.items.push(item)
  }

  digest(): string {
    return this.#hash.digest('hex')
  }
}
