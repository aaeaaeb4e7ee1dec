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

/** Connects the iterator of a scan or query with its recording. The iterator calls `onTake` as the program takes each row. */
export interface RowCursor {
  onTake?: () => void
}

/** An open scan or query. It shows the locks that were taken before it began, and the snapshot's version of keys that were locked later. */
export interface OpenScan {
  /** It has returned a row. @param isWhole  with all of its value, so that it can replace an earlier read */
  onRow(name: string, isWhole: boolean): void
  /** It has shown the keys that `isShown` accepts, present or absent. It may show those that `isAhead` accepts later. */
  onKeys(isShown: (name: string) => boolean, isAhead?: (name: string) => boolean): void
  /** It returns a page. The program can lock a key before it takes that key's row, so `onTake` is called as it takes each. */
  onPage(onTake: (at: number) => void): void
}

/** All keys are wire keys. The transaction's write buffer bounds the collections beside the read set. */
export class PlainReads {
  readonly #reads = new ReadSet()
  /** The keys whose locks came with their values, each with its position in the order of locking. */
  readonly #locked = new Map<string, number>()
  readonly #lockOrder: string[] = []
  /** The keys that the program has not read from the snapshot, or has read again since: under a lock, or as its own write. */
  readonly #current = new Set<string>()
  /** The keys that were written when their last read was from the snapshot. */
  readonly #derived = new Set<string>()

  get hasLocks(): boolean {
    return this.#locked.size > 0
  }

  /** Whether a recorded read covers the key. */
  has(name: string): boolean {
    return this.#reads.has(name)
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
    this.#locked.set(name, this.#lockOrder.push(name) - 1)
    if (this.#reads.has(name)) this.#current.delete(name)
    else this.#current.add(name)
  }

  /** Whether the program's last read of the key was from the snapshot. */
  isStale(key: Uint8Array): boolean {
    const name = textKey(key)
    return !this.#current.has(name) && this.#reads.has(name)
  }

  /** Takes back `onLockedRead`, for a value that the client has read and the program has not seen. */
  onUnseen(key: Uint8Array): void {
    this.#current.delete(textKey(key))
  }

  /** The program asks for a write. A table calls it before its own read of the row, which the program does not see. */
  onWrite(key: Uint8Array): void {
    if (this.isStale(key)) this.#derived.add(textKey(key))
  }

  /** The write is buffered, so reads return it from now on. */
  onWritten(key: Uint8Array): void {
    this.onWrite(key)
    this.onLockedRead(key)
  }

  /** Call it when the scan or query takes its copy of the write buffer. */
  beginScan(cursor: RowCursor): OpenScan {
    const count = this.#lockOrder.length
    let next = count
    let late: string[] = []
    return {
      onRow: (name, isWhole) => {
        const position = this.#locked.get(name)
        if (position === undefined) return
        if (position >= count) this.#current.delete(name)
        else if (isWhole) this.#current.add(name)
      },
      onKeys: (isShown, isAhead = () => false) => {
        while (next < this.#lockOrder.length) late.push(this.#lockOrder[next++]!)
        for (const name of late) if (isShown(name)) this.#current.delete(name)
        late = late.filter(isAhead)
      },
      onPage: onTake => {
        let taken = 0
        cursor.onTake = () => {
          if (this.#lockOrder.length > count) onTake(taken)
          taken++
        }
      },
    }
  }

  /** Records a scan. */
  async *scanning(pages: AsyncIterable<Row[]>, scan: OwnScan, open: OpenScan): AsyncGenerator<Row[], void, undefined> {
    const prefix = textKey(scan.start.subarray(0, wirePrefixBytes))
    const start = textKey(scan.start)
    const end = textKey(scan.end)
    const isBeyond = (name: string, row: string): boolean => (scan.isReverse ? name < row : name > row)
    /** The keys of the range after one row, up to and including another. Undefined stands for an end of the range. */
    const between =
      (from: string | undefined, to?: string) =>
      (name: string): boolean =>
        start <= name &&
        name < end &&
        (from === undefined || isBeyond(name, from)) &&
        (to === undefined || !isBeyond(name, to))
    let last: string | undefined
    let left = scan.limit
    for await (const rows of this.#reads.scanning(pages, scan)) {
      const before = last
      const nameAt = (at: number): string => prefix + textKey(rows[at]!.key)
      last = nameAt(Math.min(left, rows.length) - 1)
      if (this.hasLocks) {
        open.onKeys(between(before, last), between(before))
        for (const { key } of rows.slice(0, left)) open.onRow(prefix + textKey(key), !scan.keysOnly)
      }
      open.onPage(at => open.onKeys(between(at === 0 ? before : nameAt(at - 1), nameAt(at)), between(nameAt(at))))
      left -= rows.length
      yield rows
    }
    if (left > 0) open.onKeys(between(last))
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
