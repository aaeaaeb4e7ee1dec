import { compareBytes } from '../common/encoding/bytes.js'
import { isBeforeEnd } from '../common/keys/key-range.js'
import { Cf, wholeValue, type Row } from '../engine/api.js'
import { afterVersions, engineKeyOfVersion } from './keys.js'
import type { RecordSource } from './source.js'

const pageRows = 32
const pageBytes = 1 << 20

/** A key that has a lock, versions or both. */
export interface WalkedKey {
  readonly engineKey: Uint8Array
  /** The key's encoded lock record. */
  readonly lock: Uint8Array | undefined
  readonly hasVersions: boolean
}

interface Range {
  readonly start: Uint8Array
  readonly end: Uint8Array
  readonly isReverse: boolean
}

/** Iterates over the rows of one column family in one direction, reading a page at a time. */
class Cursor {
  #rows: readonly Row[] = []
  #at = 0
  #more = true

  constructor(
    readonly source: RecordSource,
    readonly cf: Cf,
    readonly range: Range,
  ) {}

  /** The next row at or above `position`, or below it in a reverse scan. */
  seek(position: Uint8Array): Row | undefined {
    for (;;) {
      for (; this.#at < this.#rows.length; this.#at++) {
        const row = this.#rows[this.#at]!
        if (this.range.isReverse ? isBeforeEnd(row.key, position) : compareBytes(row.key, position) >= 0) return row
      }
      if (!this.#more) return undefined
      const { start, end, isReverse } = this.range
      const page = this.source.scan({
        cf: this.cf,
        start: isReverse ? start : position,
        end: isReverse ? position : end,
        reverse: isReverse,
        rowsMax: pageRows,
        bytesMax: pageBytes,
        valueTailBytes: this.cf === Cf.Write ? 0 : wholeValue,
      })
      this.#rows = page.rows
      this.#more = page.more
      this.#at = 0
    }
  }
}

/** Iterates over the keys of a range, once each however many versions they have, by merging CF lock and CF write. */
export class KeyWalk {
  readonly #locks: Cursor | undefined
  readonly #versions: Cursor
  #position: Uint8Array

  constructor(
    source: RecordSource,
    readonly range: Range,
    withLocks: boolean,
  ) {
    this.#locks = withLocks ? new Cursor(source, Cf.Lock, range) : undefined
    this.#versions = new Cursor(source, Cf.Write, range)
    this.#position = range.isReverse ? range.end : range.start
  }

  /** The resume position: the next walk's start, or its end for a reverse walk. */
  get position(): Uint8Array {
    return this.#position
  }

  next(): WalkedKey | undefined {
    const { start, end, isReverse } = this.range
    if (isReverse ? !isBeforeEnd(start, this.#position) : !isBeforeEnd(this.#position, end)) return undefined
    const lock = this.#locks?.seek(this.#position)
    const version = this.#versions.seek(this.#position)
    if (lock === undefined && version === undefined) return undefined
    const versionOf = version && engineKeyOfVersion(version.key)
    const order =
      lock === undefined ? 1 : versionOf === undefined ? -1 : compareBytes(lock.key, versionOf) * (isReverse ? -1 : 1)
    const engineKey = order <= 0 ? lock!.key : versionOf!
    this.#position = isReverse ? engineKey : afterVersions(engineKey)
    return { engineKey, lock: order <= 0 ? lock!.value : undefined, hasVersions: order >= 0 }
  }
}
