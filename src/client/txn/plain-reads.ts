/**
 * Keeps a write from hiding a change since the transaction's last read of that key.
 *
 * A prewrite checks its key from the snapshot on. A pessimistic lock, which `add` takes too, moves that check to the key's latest version.
 * So a key that was read from the snapshot, and then written without another read under its lock, needs a check of its own. The reads of
 * a serializable transaction are all checked anyway, and only its snapshot reads are recorded here.
 */
import { textKey } from '../../common/encoding/bytes.js'
import type { Row } from '../../common/encoding/rows.js'
import type { Ts } from '../../common/ids.js'
import { wirePrefixBytes } from '../../rawkv/codec.js'
import type { OwnScan } from './own-writes.js'
import { ReadSet } from './read-set.js'
import type { WriteBuffer } from './write-buffer.js'

/** All keys are wire keys. The transaction's write buffer bounds the collections beside the read set. */
export class PlainReads {
  readonly #reads = new ReadSet()
  /** The keys whose locks came with their values, each with its position in the order of locking. */
  readonly #locked = new Map<string, number>()
  /** The keys that the program has not read from the snapshot, or has read again since: under a lock, or as its own write. */
  readonly #current = new Set<string>()
  /** The keys that were written when their last read was from the snapshot. */
  readonly #derived = new Set<string>()

  get hasLocks(): boolean {
    return this.#locked.size > 0
  }

  onRead(key: Uint8Array): void {
    this.#reads.addKey(key)
  }

  onRangeRead(start: Uint8Array, end: Uint8Array): void {
    this.#reads.addRange(start, end)
  }

  /** The program has read the value that came with the key's lock, or its own write. */
  onLockedRead(key: Uint8Array): void {
    this.#current.add(textKey(key))
  }

  /** The key's lock came with its value, which reads return from now on. */
  onLock(key: Uint8Array): void {
    const name = textKey(key)
    this.#locked.set(name, this.#locked.size)
    if (!this.#reads.has(name)) this.#current.add(name)
  }

  /** The program asks for a write. A table calls it before its own read of the row, which the program does not see. */
  onWrite(key: Uint8Array): void {
    const name = textKey(key)
    if (!this.#current.has(name) && this.#reads.has(name)) this.#derived.add(name)
  }

  /** The write is buffered, so reads return it from now on. */
  onWritten(key: Uint8Array): void {
    this.onWrite(key)
    this.onLockedRead(key)
  }

  /** Begins a scan or a query, which shows the locks taken so far, and no later ones. @returns a function to call with each row's key */
  beginScan(): (name: string) => void {
    const count = this.#locked.size
    return name => {
      const position = this.#locked.get(name)
      if (position === undefined) return
      if (position < count) this.#current.add(name)
      else this.#current.delete(name)
    }
  }

  /** Records a scan. @param onRow  from `beginScan` */
  async *scanning(
    pages: AsyncIterable<Row[]>,
    scan: OwnScan,
    onRow: (name: string) => void,
  ): AsyncGenerator<Row[], void, undefined> {
    const prefix = textKey(scan.start.subarray(0, wirePrefixBytes))
    let left = scan.limit
    for await (const rows of this.#reads.scanning(pages, scan)) {
      if (this.hasLocks) for (const { key } of rows.slice(0, left)) onRow(prefix + textKey(key))
      left -= rows.length
      yield rows
    }
  }

  /** The keys that were written when their last read was from the snapshot, and that were locked after it. */
  unprotected(buffer: WriteBuffer, readTs: Ts): Uint8Array[] {
    if (this.#derived.size === 0) return []
    return buffer
      .all()
      .filter(({ op = 'Lock', forUpdateTs = readTs }) => op !== 'Lock' && forUpdateTs > readTs)
      .map(({ key }) => key)
      .filter(key => this.#derived.has(textKey(key)))
  }
}
