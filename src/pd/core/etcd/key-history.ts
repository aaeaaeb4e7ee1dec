import type { ByteReader, ByteWriter } from '../../../common/encoding/byte-codec.js'
import { emptyBytes } from '../../../common/encoding/bytes.js'
import { afterAllKeys, keyText } from '../key-text.js'
import { etcdLimits, type KeyRange, type KeyValue } from './types.js'

/** A version of a key, which is also the event that wrote it. */
export interface Version {
  /** The key as text (key-text.ts). */
  readonly name: string
  readonly kv: KeyValue
  /** The key's previous version; undefined if there was none, or it is compacted. */
  previous: Version | undefined
}

/** The keys from `start` up to, but not including, `end`, as text. */
export interface Span {
  readonly start: string
  readonly end: string
}

export function spanOf({ key, rangeEnd }: KeyRange): Span {
  const start = keyText(key)
  const end = keyText(rangeEnd)
  return { start, end: end === '' ? `${start}\0` : end === '\0' ? afterAllKeys : end }
}

export const isInSpan = ({ start, end }: Span, name: string): boolean => name >= start && name < end
export const liveOf = (version: Version | undefined): KeyValue | undefined =>
  version?.kv.version === 0n ? undefined : version?.kv
export const sizeOf = (kv: Pick<KeyValue, 'key' | 'value'> | undefined): number =>
  kv === undefined ? 0 : kv.key.length + kv.value.length + etcdLimits.versionOverheadBytes
export const eventSize = ({ kv, previous }: Version): number =>
  Math.max(sizeOf(liveOf(previous)), kv.key.length + etcdLimits.versionOverheadBytes)

/** The first index in [0, length) at which `isBefore` is false. */
function partition(length: number, isBefore: (index: number) => boolean): number {
  let low = 0
  let high = length
  while (low < high) {
    const middle = (low + high) >>> 1
    if (isBefore(middle)) low = middle + 1
    else high = middle
  }
  return low
}

/** All versions of all keys from the compacted revision on, ordered by key for reads and by revision for watchers. */
export class KeyHistory {
  #revision = 1n
  #compactRevision = 0n
  #liveBytes = 0
  #liveKeys = 0
  #historyBytes = 0
  readonly #latest = new Map<string, Version>()
  /** All keys, sorted. A deleted key stays until its deletion is compacted. */
  #names: string[] = []
  /** The versions that were written at `#compactRevision` or later, in the order of writing. */
  #events: Version[] = []

  get revision(): bigint {
    return this.#revision
  }
  /** The oldest revision that can be read or watched. */
  get compactRevision(): bigint {
    return this.#compactRevision
  }
  get liveBytes(): number {
    return this.#liveBytes
  }
  get liveKeys(): number {
    return this.#liveKeys
  }
  get historyBytes(): number {
    return this.#historyBytes
  }

  get(name: string): KeyValue | undefined {
    return liveOf(this.#latest.get(name))
  }

  /** How many keys a read of `span` visits. */
  width({ start, end }: Span): number {
    return Math.max(0, this.#position(end) - this.#position(start))
  }

  range({ start, end }: Span, revision = this.#revision): KeyValue[] {
    const found: KeyValue[] = []
    for (let at = this.#position(start), last = this.#position(end); at < last; at++) {
      let version = this.#latest.get(this.#names[at]!)
      while (version !== undefined && version.kv.modRevision > revision) version = version.previous
      const kv = liveOf(version)
      if (kv !== undefined) found.push(kv)
    }
    return found
  }

  /** The events from `revision` on, oldest first. The history must not change during the iteration. */
  *eventsFrom(revision: bigint): Generator<Version> {
    for (let at = this.#eventPosition(revision); at < this.#events.length; at++) yield this.#events[at]!
  }

  #position(name: string): number {
    return partition(this.#names.length, at => this.#names[at]! < name)
  }
  #eventPosition(revision: bigint): number {
    return partition(this.#events.length, at => this.#events[at]!.kv.modRevision < revision)
  }

  /** @param kv  owns its bytes; its `modRevision` becomes the current revision */
  append(kv: KeyValue): void {
    const version = this.#link(kv)
    this.#events.push(version)
    this.#historyBytes += eventSize(version)
    this.#revision = kv.modRevision
  }

  delete(key: Uint8Array, modRevision: bigint): void {
    this.append({ key, value: emptyBytes, createRevision: 0n, modRevision, version: 0n, lease: 0n })
  }

  /** Adds a key that has no version yet, without an event. */
  seed(kv: KeyValue): void {
    if (!this.#latest.has(keyText(kv.key))) this.#link(kv)
  }

  #link(kv: KeyValue): Version {
    const name = keyText(kv.key)
    const previous = this.#latest.get(name)
    if (previous === undefined) this.#names.splice(this.#position(name), 0, name)
    const version = { name: previous?.name ?? name, kv, previous }
    this.#latest.set(name, version)
    this.#liveBytes += sizeOf(liveOf(version)) - sizeOf(liveOf(previous))
    this.#liveKeys += Number(kv.version !== 0n) - Number(liveOf(previous) !== undefined)
    return version
  }

  /**
   * Drops what neither a read at `revision` nor a watch from it needs. A revision in the future becomes the current one.
   * @param keepsPrevious  the events of `revision` itself keep their previous values, which etcd's Compact drops
   */
  compact(revision: bigint, keepsPrevious = false): void {
    if (revision <= this.#compactRevision) return
    this.#compactRevision = revision
    if (revision > this.#revision) this.#revision = revision
    for (const version of this.#events.slice(0, this.#eventPosition(keepsPrevious ? revision : revision + 1n))) {
      this.#historyBytes -= eventSize(version)
      version.previous = undefined
      if (version.kv.modRevision === revision) this.#historyBytes += eventSize(version)
      else if (version.kv.version === 0n && this.#latest.get(version.name) === version)
        this.#latest.delete(version.name)
    }
    this.#events = this.#events.slice(this.#eventPosition(revision))
    if (this.#names.length > this.#latest.size) this.#names = this.#names.filter(name => this.#latest.has(name))
  }

  /** Compacts a history that is over its limit down to three quarters of it. The latest revision stays, however large. */
  trim(): void {
    if (this.#historyBytes <= etcdLimits.historyBytesMax) return
    let excess = this.#historyBytes - (etcdLimits.historyBytesMax * 3) / 4
    let last = 0n
    for (const version of this.#events) {
      if (excess <= 0 || version.kv.modRevision === this.#revision) break
      excess -= eventSize(version)
      last = version.kv.modRevision
    }
    if (last > 0n) this.compact(last + 1n, true)
  }

  /** Each key is written once, with its version from before the first event. Events refer to keys by index. */
  write(writer: ByteWriter): void {
    writer.u64(this.#revision).u64(this.#compactRevision).uint(this.#names.length)
    const writeVersion = ({ value, createRevision, modRevision, version, lease }: KeyValue): void => {
      writer.u64(modRevision).uint(Number(version))
      if (version !== 0n) writer.u64(createRevision).u64(lease).bytes(value)
    }
    const firstEventRevision = this.#events[0]?.kv.modRevision ?? this.#revision + 1n
    for (const name of this.#names) {
      let base = this.#latest.get(name)
      writer.bytes(base!.kv.key)
      while (base !== undefined && base.kv.modRevision >= firstEventRevision) base = base.previous
      const kv = liveOf(base)
      writer.u8(Number(kv !== undefined))
      if (kv !== undefined) writeVersion(kv)
    }
    writer.uint(this.#events.length)
    for (const { name, kv } of this.#events) {
      writer.uint(this.#position(name))
      writeVersion(kv)
    }
  }

  /** @throws StorageError('corruption') */
  read(reader: ByteReader): void {
    const revision = reader.u64()
    const compactRevision = reader.u64()
    const readVersion = (key: Uint8Array): KeyValue => {
      const modRevision = reader.u64()
      const version = BigInt(reader.uint())
      if (version === 0n) return { key, value: emptyBytes, createRevision: 0n, modRevision, version, lease: 0n }
      const createRevision = reader.u64()
      const lease = BigInt.asIntN(64, reader.u64())
      return { key, value: reader.bytes(), createRevision, modRevision, version, lease }
    }
    const keys: Uint8Array[] = []
    for (let left = reader.uint(); left > 0; left--) {
      keys.push(reader.bytes())
      if (reader.u8() === 1) this.#link(readVersion(keys.at(-1)!))
    }
    for (let left = reader.uint(); left > 0; left--) this.append(readVersion(keys[reader.uint()]!))
    this.#revision = revision
    this.#compactRevision = compactRevision
  }
}
