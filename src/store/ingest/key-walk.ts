import { compareBytes, concatBytes, emptyBytes } from '../../common/encoding/bytes.js'
import type { StorageError } from '../../common/errors.js'
import type { Ts } from '../../common/ids.js'
import { afterKey } from '../../common/keys/key-range.js'
import { isTxnValueKey } from '../../common/keys/row-kinds.js'
import { readTs, tsBytes, tsZero } from '../../common/keys/ts-codec.js'
import { ok, type Result } from '../../common/result.js'
import { Cf, type Engine, type ScanPage, type StagedFile } from '../../engine/api.js'
import { readBatch } from '../../engine/batch-writer.js'
import type { ExistingRow, Visit, WalkDone } from '../ingest-api.js'
import { ingestLimits } from './limits.js'
import type { Guard } from '../context/guard.js'

export interface WalkPorts extends Guard {
  readonly engine: Pick<Engine, 'scanLater' | 'ingestFiles'>
}

/**
 * Visits what CF write or CF lock has for the transactional keys of staged files: file by file, and in key order within a file. It seeks
 * from key to key, so its cost follows the files and not the rows between their keys. A file whose range is empty is not read at all.
 */
export function walkKeys(ports: WalkPorts, files: readonly StagedFile[], cf: Cf, visit: Visit, done: WalkDone): void {
  const walk = (at: number): void => {
    const file = files[at]
    if (file === undefined) return done(undefined)
    new FileWalk(ports, file, cf, visit, error => (error === undefined ? walk(at + 1) : done(error))).start()
  }
  walk(0)
}

/** Reads staged files until they have a version of a key that matches. */
export function findKey(
  ports: WalkPorts,
  files: readonly StagedFile[],
  matches: (engineKey: Uint8Array) => boolean,
  done: (isFound: Result<boolean, StorageError>) => void,
): void {
  const withVersions = files.filter(({ newestTs }) => newestTs !== tsZero)
  const read = (at: number, position: Uint8Array): void => {
    const file = withVersions[at]
    if (file === undefined) return done(ok(false))
    ports.engine.ingestFiles.read(file, position, ingestLimits.pageBytes, page => {
      ports.guarded(() => {
        if (!page.ok) return done(page)
        const { records, next } = page.value
        for (const { cf, key } of readBatch(records))
          if (cf === Cf.Write && matches(withoutTs(key))) return done(ok(true))
        read(next === undefined ? at + 1 : at, next ?? emptyBytes)
      })
    })
  }
  read(0, emptyBytes)
}

export const tsOf = (version: Uint8Array): Ts => readTs(version, version.length - tsBytes)
const withoutTs = (key: Uint8Array): Uint8Array => (isTxnValueKey(key.length) ? key.subarray(0, -tsBytes) : key)
const aboveAllVersions = new Uint8Array(tsBytes + 1).fill(0xff)

/** The range of engine keys that has all versions of the file's keys. */
export const spanOf = ({
  smallest,
  largest,
}: StagedFile): { readonly start: Uint8Array; readonly end: Uint8Array } => ({
  start: withoutTs(smallest),
  end: concatBytes(withoutTs(largest), aboveAllVersions),
})

/** 0 if `position` is the key or one of its versions. No memcomparable key is a prefix of another. */
const compareToPosition = (key: Uint8Array, position: Uint8Array): number =>
  compareBytes(key, position.subarray(0, key.length))

class FileWalk {
  readonly #end: Uint8Array
  /** The keys that were read from the file, of which those from `#at` on are still to come. */
  #keys: { readonly engineKey: Uint8Array; ingestedTs: Ts }[] = []
  #at = 0
  /** The file's next page; undefined after its last. */
  #position: Uint8Array | undefined = emptyBytes

  constructor(
    readonly ports: WalkPorts,
    readonly file: StagedFile,
    readonly cf: Cf,
    readonly visit: Visit,
    readonly done: WalkDone,
  ) {
    this.#end = spanOf(file).end
  }

  start(): void {
    this.#scan(withoutTs(this.file.smallest))
  }

  #scan(start: Uint8Array): void {
    const { ports, cf } = this
    const { walkRows: rowsMax, walkBytes: bytesMax } = ingestLimits
    const pending = ports.engine.scanLater({ cf, start, end: this.#end, rowsMax, bytesMax, isOnce: true }, page => {
      ports.guarded(() => (page.ok ? this.#match(page.value, 0, []) : this.done(page.error)))
    })
    if (pending === undefined) ports.later(ingestLimits.pollMs, () => this.#scan(start))
  }

  #match(page: ScanPage, from: number, found: ExistingRow[]): void {
    const { rows, more, resume } = page
    for (let at = from; at < rows.length; at++) {
      const { key, value } = rows[at]!
      if (!this.#seek(key)) return this.#load(() => this.#match(page, at, found))
      const ingested = this.#keys[this.#at]
      if (ingested !== undefined && compareToPosition(ingested.engineKey, key) === 0)
        found.push({ key, value, file: this.file, ...ingested })
    }
    const position = resume ?? (more ? afterKey(rows.at(-1)!.key) : undefined)
    if (position !== undefined && !this.#seek(position)) return this.#load(() => this.#match(page, rows.length, found))
    const next = (): void => {
      const key = this.#keys[this.#at]?.engineKey
      if (position === undefined || key === undefined) this.done(undefined)
      else this.#scan(compareBytes(key, position) > 0 ? key : position)
    }
    if (found.length === 0) next()
    else this.visit(found, next)
  }

  /** Skips the keys before `position`. @returns false if the next page is needed, which may also have older versions of the last key */
  #seek(position: Uint8Array): boolean {
    const keys = this.#keys
    while (this.#at < keys.length && compareToPosition(keys[this.#at]!.engineKey, position) < 0) this.#at++
    return this.#position === undefined || this.#at < keys.length - 1
  }

  #load(then: () => void): void {
    const { ports, file } = this
    const family = file.newestTs === tsZero ? Cf.Default : Cf.Write
    ports.engine.ingestFiles.read(file, this.#position!, ingestLimits.pageBytes, page => {
      ports.guarded(() => {
        if (!page.ok) return this.done(page.error)
        const keys = (this.#keys = this.#keys.slice(this.#at))
        this.#at = 0
        this.#position = page.value.next
        for (const { cf, key } of readBatch(page.value.records)) {
          if (cf !== family || !isTxnValueKey(key.length)) continue
          const last = keys.at(-1)
          const engineKey = withoutTs(key)
          if (last !== undefined && compareBytes(last.engineKey, engineKey) === 0) last.ingestedTs = tsOf(key)
          else keys.push({ engineKey, ingestedTs: tsOf(key) })
        }
        then()
      })
    })
  }
}
