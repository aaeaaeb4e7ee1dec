import { textKey } from '../common/encoding/bytes.js'
import type { Ts } from '../common/ids.js'
import { readU64, tsBytes, writeU64 } from '../common/keys/ts-codec.js'
import { afterAll, changeBytes, isAfter, neededTs, type Change, type Cursor, type Part } from './changes.js'
import type { NewerPage, NewerScan } from './packed-changes.js'

/** Memory of a string and its array slot, without the characters. */
const entryOverheadBytes = 32
/** The size of an entry's tail, which follows the key: the start timestamp, then the inline value's length, `deleted` or `longValue`. */
const tailBytes = tsBytes + 2
const deleted = 0xffff
const longValue = 0xfffe

/**
 * A change without its value, one character per byte: commit timestamp, engine key, tail. Entries sort like changes, because no engine
 * key is a prefix of another, and take far less memory than objects.
 */
type Entry = string

function entryOf({ commitTs, engineKey, startTs, value, isDelete }: Change): Entry {
  const bytes = new Uint8Array(tsBytes + engineKey.length + tailBytes)
  bytes.set(engineKey, writeU64(bytes, 0, commitTs))
  const at = writeU64(bytes, tsBytes + engineKey.length, startTs)
  const size = isDelete ? deleted : (value?.length ?? longValue)
  bytes[at] = size >>> 8
  bytes[at + 1] = size & 0xff
  return textKey(bytes)
}

function changeAt(entry: Entry): Change {
  const bytes = new Uint8Array(entry.length)
  for (let at = 0; at < entry.length; at++) bytes[at] = entry.charCodeAt(at)
  const size = (bytes.at(-2)! << 8) | bytes.at(-1)!
  return {
    commitTs: readU64(bytes, 0) as Ts,
    engineKey: bytes.subarray(tsBytes, -tailBytes),
    startTs: readU64(bytes, bytes.length - tailBytes) as Ts,
    isDelete: size === deleted,
    value: size === deleted ? bytes.subarray(0, 0) : undefined,
    ...(size < longValue && { shortValueBytes: size }),
    // Watches do not deliver these two.
    txnSource: 0n,
    isRewritten: false,
  }
}

const cursorAt = ({ commitTs, engineKey }: Change): Cursor => ({ ts: commitTs, key: engineKey })
const bytesOf = (entries: readonly Entry[]): number =>
  entries.reduce((sum, entry) => sum + entryOverheadBytes + entry.length, 0)

/** The leading entries that fit into `bytesMax`, and at least one. */
function firstOf(entries: Entry[], bytesMax: number): Entry[] {
  let count = 0
  for (let bytes = 0; count < entries.length && (count === 0 || bytes < bytesMax); count++) {
    bytes += entryOverheadBytes + entries[count]!.length
  }
  return count === entries.length ? entries : entries.slice(0, count)
}

/** The changes of a key range between two cursors, in commit order and without values. One scan builds it, many responses use it. */
export class Backlog {
  readonly #from: Cursor
  #to: Cursor
  #entries: Entry[]
  #bytes: number

  constructor(from: Cursor, to: Cursor, entries: Entry[]) {
    this.#from = from
    this.#to = to
    this.#entries = entries
    this.#bytes = bytesOf(entries)
  }

  get bytes(): number {
    return this.#bytes
  }

  /** Whether `after` can advance this cursor. */
  covers(cursor: Cursor): boolean {
    return !isLater(this.#from, cursor) && isLater(this.#to, cursor)
  }

  /** Drops the later half of the changes, to save memory. */
  halve(): void {
    const kept = firstOf(this.#entries, this.#bytes / 2)
    if (kept === this.#entries) return
    this.#entries = kept
    this.#bytes = bytesOf(kept)
    this.#to = cursorAt(changeAt(kept.at(-1)!))
  }

  /** The next changes after a cursor that `covers` accepts. The values of puts remain to be read. */
  after(cursor: Cursor, bytesMax: number): Part {
    const entries = this.#entries
    let at = 0
    for (let high = entries.length; at < high;) {
      const middle = (at + high) >>> 1
      if (isAfter(changeAt(entries[middle]!), cursor)) high = middle
      else at = middle + 1
    }
    const changes: Change[] = []
    for (let bytes = 0; at < entries.length && bytes < bytesMax; at++) {
      const change = changeAt(entries[at]!)
      changes.push(change)
      bytes += changeBytes(change) + (change.shortValueBytes ?? 0)
    }
    return { changes, next: at === entries.length ? this.#to : cursorAt(changes.at(-1)!) }
  }
}

const isLater = (left: Cursor, right: Cursor): boolean =>
  left.ts === right.ts && left.key.length === 0
    ? right.key.length > 0
    : isAfter({ commitTs: left.ts, engineKey: left.key }, right)

/**
 * Builds a Backlog from the stored versions of a range. They are ordered by key, so all later changes are read. If its changes exceed
 * `bytesMax`, the earliest are kept.
 */
export class PastChanges {
  readonly #cursor: Cursor
  readonly #upTo: Ts
  readonly #end: Uint8Array
  readonly #bytesMax: number
  #start: Uint8Array | undefined
  /** Sorted runs of changes, each at most half as long as the one before, so that no single step has to sort everything. */
  readonly #runs: Entry[][] = []
  /** The last entry that is kept, once the size limit has dropped later ones. */
  #last: Entry | undefined

  /** @param upTo  a resolved timestamp: no transaction can still commit at or below it */
  constructor(cursor: Cursor, upTo: Ts, start: Uint8Array, end: Uint8Array, bytesMax: number) {
    this.#cursor = cursor
    this.#upTo = upTo
    this.#start = start
    this.#end = end
    this.#bytesMax = bytesMax
  }

  get isDone(): boolean {
    return this.#start === undefined
  }

  /** The next page to read. Pass the result to `take`. */
  nextScan(rowsMax: number): NewerScan {
    return { start: this.#start!, end: this.#end, afterTs: neededTs(this.#cursor), rowsMax }
  }

  take({ changes, resume }: NewerPage): void {
    this.#start = resume
    const found = changes.filter(change => change.commitTs <= this.#upTo && isAfter(change, this.#cursor))
    let run = this.#bounded(found.map(entryOf).sort())
    while (this.#runs.length > 0 && (this.isDone || this.#runs.at(-1)!.length < 2 * run.length)) {
      // V8's sort merges two sorted runs in linear time.
      run = this.#bounded(this.#runs.pop()!.concat(run).sort())
    }
    if (run.length > 0) this.#runs.push(run)
  }

  #bounded(sorted: Entry[]): Entry[] {
    const last = this.#last
    const wanted = last === undefined ? sorted : sorted.filter(entry => entry <= last)
    const kept = firstOf(wanted, this.#bytesMax)
    if (kept !== wanted) this.#last = kept.at(-1)
    return kept
  }

  /** The backlog, which is valid once the scan is done. */
  get result(): Backlog {
    return new Backlog(
      this.#cursor,
      this.#last === undefined ? afterAll(this.#upTo) : cursorAt(changeAt(this.#last)),
      this.#runs[0] ?? [],
    )
  }
}
