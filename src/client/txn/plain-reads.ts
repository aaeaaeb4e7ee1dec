/**
 * The keys that a pessimistic transaction has read without a lock.
 *
 * A pessimistic lock is taken at a key's latest version, so the commit does not notice that the key has changed since an earlier plain
 * read. A write that is computed from such a read can overwrite another transaction's update, which the optimistic mode prevents.
 * Released programs do this, so it causes a warning and not an error. Once the client has warned, it records nothing more.
 */
import { textKey } from '../../common/encoding/bytes.js'
import type { Row } from '../../common/encoding/rows.js'
import { wireKey } from '../../rawkv/codec.js'
import type { Warnings } from '../warnings.js'
import { inTxnMode } from './keys.js'

/** Beyond these limits, reads are recorded as a range that covers them. That can only cause a needless warning. */
const keyBytesMax = 1 << 20
const rangesMax = 64

const warning =
  'a pessimistic transaction wrote a key or a row that it had read without a lock, which can lose the update of another ' +
  'transaction: read it with getForUpdate, or use the default optimistic mode'

/** All keys are wire keys. */
export class PlainReads {
  readonly #warnings: Warnings
  readonly #isOwn: (key: Uint8Array) => boolean
  readonly #keys = new Set<string>()
  #keyBytes = 0
  readonly #ranges: { start: string; end: string }[] = []
  /** Keys within the ranges whose latest value the program knows. The transaction's write buffer bounds them. */
  readonly #current = new Set<string>()

  /** @param isOwn  whether the transaction has written or locked the key, so that no read of it is stale */
  constructor(warnings: Warnings, isOwn: (key: Uint8Array) => boolean) {
    this.#warnings = warnings
    this.#isOwn = isOwn
  }

  onRead(key: Uint8Array): void {
    if (this.#isOwn(key)) return
    const name = textKey(key)
    if (this.#keys.has(name)) return
    if (this.#keyBytes >= keyBytesMax) return this.#addRange(name, `${name}\0`)
    this.#keys.add(name)
    this.#keyBytes += name.length
  }

  /** Records the first `limit` rows of a scan, whose keys are the program's own. */
  async *recording(pages: AsyncIterable<Row[]>, keyspace: number, limit: number): AsyncGenerator<Row[], void> {
    for await (const rows of pages) {
      for (const { key } of rows.slice(0, limit)) this.onRead(inTxnMode(wireKey(keyspace, key)))
      limit -= rows.length
      yield rows
    }
  }

  /** Records a read of unknown keys of a range. @param own  the keys that it took from the transaction's write buffer */
  onRangeRead(start: Uint8Array, end: Uint8Array, own: readonly { readonly key: Uint8Array }[]): void {
    for (const { key } of own) if (!this.#has(textKey(key))) this.#current.add(textKey(key))
    this.#addRange(textKey(start), textKey(end))
  }

  /** The program has read the key again, under a lock. */
  onLockedRead(key: Uint8Array): void {
    if (this.#keys.size > 0) this.#keys.delete(textKey(key))
    if (this.#ranges.length > 0) this.#current.add(textKey(key))
  }

  onWrite(key: Uint8Array): void {
    if (this.#keys.size + this.#ranges.length > 0 && this.#has(textKey(key)))
      this.#warnings.warn('KARST_LOST_UPDATE', warning)
  }

  #has(name: string): boolean {
    if (this.#keys.has(name)) return true
    return !this.#current.has(name) && this.#ranges.some(({ start, end }) => start <= name && name < end)
  }

  #addRange(start: string, end: string): void {
    const last = this.#ranges[rangesMax - 1]
    if (last === undefined) return void this.#ranges.push({ start, end })
    if (start < last.start) last.start = start
    if (end > last.end) last.end = end
  }
}
