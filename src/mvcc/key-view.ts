import type { Ts } from '../common/ids.js'
import { readTs, tsMax, tsZero } from '../common/keys/ts-codec.js'
import type { Row } from '../engine/api.js'
import { changeAt, noChange, type LastChange } from './last-change.js'
import { decodeLock, type Lock } from './lock.js'
import type { KeyMemory, KeyRead, KeyVersions } from './prefetch.js'
import { missingValue } from './reader.js'
import { decodeWrite, isBehindFence, isData, WriteType, type Write } from './write.js'

export interface Version {
  readonly commitTs: Ts
  readonly write: Write
}

/** A transaction's outcome according to the commit records of one key. */
export type CommitRecord =
  { readonly kind: 'committed'; readonly commitTs: Ts } | { readonly kind: 'rolledBack' } | NoRecord

/** `overlapped`: another transaction's commit record at the position of this one's rollback. `gcFence`: the next newer change. */
export interface NoRecord {
  readonly kind: 'none'
  readonly overlapped: Version | undefined
  readonly gcFence: Ts
}

const rolledBack: CommitRecord = { kind: 'rolledBack' }
const noRecord: CommitRecord = { kind: 'none', overlapped: undefined, gcFence: tsZero }

/** Thrown when a command needs records that were not prefetched. `decide` catches it and reports what to fetch. */
export class Unread {
  /** @param what  the key's versions, or the long value with this start timestamp */
  constructor(
    readonly view: KeyView,
    readonly what: 'versions' | Ts,
  ) {}
}

/** One key's lock and versions as a transactional command sees them. All methods use prefetched records and do no I/O. */
export class KeyView {
  readonly key: Uint8Array
  readonly engineKey: Uint8Array
  readonly lock: Lock | undefined
  readonly #read: KeyRead
  readonly #memory: KeyMemory

  /** @param floors  the region's raised floors, by start timestamp. `lock` has its own floor or that one, whichever is later */
  constructor(read: KeyRead, memory: KeyMemory, floors?: ReadonlyMap<Ts, Ts>) {
    this.key = read.key
    this.engineKey = read.engineKey
    const lock = memory.lock && decodeLock(memory.lock)
    const raisedTs = lock?.floorTs === undefined ? undefined : floors?.get(lock.startTs)
    this.lock = raisedTs !== undefined && raisedTs > lock!.floorTs! ? { ...lock!, floorTs: raisedTs } : lock
    this.#read = read
    this.#memory = memory
  }

  get newest(): Version | undefined {
    return this.#decode(this.#versions.newest)
  }
  /** The commit timestamp of the newest record, or 0. */
  get newestTs(): Ts {
    return this.#commitTsOf(this.#versions.newest)
  }
  /** The commit timestamp of the newest record that is not a Rollback, or 0. */
  get newestCommitTs(): Ts {
    return this.#commitTsOf(this.#versions.newestCommit)
  }
  /** The newest record at or below the transaction's start. */
  get atStart(): Version | undefined {
    return this.#decode(this.#versions.atStart)
  }

  /** The newest Put or Delete. */
  get data(): Version | undefined {
    const version = this.#decode(this.#versions.data)
    return version === undefined || isBehindFence(version.write, tsMax) ? undefined : version
  }

  /** The key's current committed value, or undefined if the key does not exist. */
  get put(): Version | undefined {
    const version = this.data
    return version?.write.type === WriteType.Put ? version : undefined
  }

  commitRecord(): CommitRecord {
    const { own, atStart, dataAfterStart } = this.#versions
    if (own !== undefined)
      return own.value[0] === WriteType.Rollback ? rolledBack : { kind: 'committed', commitTs: this.#commitTsOf(own) }
    if (this.#commitTsOf(atStart) !== this.#read.startTs) return noRecord
    const overlapped = this.#decode(atStart)!
    return overlapped.write.hasOverlappedRollback
      ? rolledBack
      : { kind: 'none', overlapped, gcFence: this.#commitTsOf(dataAfterStart) }
  }

  /** The `lastChange` for a new Lock record that is newer than all existing records. */
  lastChange(): LastChange {
    const { newest } = this
    if (newest === undefined) return noChange
    if (isData(newest.write)) return changeAt(newest.commitTs, 1)
    const { lastChange } = newest.write
    if (lastChange.versions > 0)
      return lastChange.ts === tsZero ? noChange : changeAt(lastChange.ts, lastChange.versions + 1)
    const { data } = this
    return data === undefined ? noChange : changeAt(data.commitTs, this.#versions.versionsToData)
  }

  /** The value of one of this key's Put records. @returns borrowed bytes */
  valueOf(put: Write): Uint8Array {
    if (put.shortValue !== undefined) return put.shortValue
    const { value } = this.#memory
    if (value !== undefined && readTs(value.key, this.engineKey.length) === put.startTs) return value.value
    if (this.#read.value === put.startTs) throw missingValue(this.engineKey, put.startTs)
    throw new Unread(this, put.startTs)
  }

  get #versions(): KeyVersions {
    const { versions } = this.#memory
    if (versions === undefined) throw new Unread(this, 'versions')
    return versions
  }

  #commitTsOf(row: Row | undefined): Ts {
    return row === undefined ? tsZero : readTs(row.key, this.engineKey.length)
  }

  #decode(row: Row | undefined): Version | undefined {
    return row && { commitTs: readTs(row.key, this.engineKey.length), write: decodeWrite(row.value) }
  }
}
