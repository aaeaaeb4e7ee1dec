import { compareBytes, emptyBytes, toHex } from '../../common/bytes.js'
import type { ServerError } from '../../common/errors.js'
import type { Ts } from '../../common/ids.js'
import { afterKey } from '../../common/key-range.js'
import { readTs, tsBytes, tsZero } from '../../common/ts-codec.js'
import { Cf } from '../../engine/api.js'
import type { StagedFile } from '../../engine/api.js'
import { readBatch } from '../../engine/batch-writer.js'
import type { StoreShared } from '../shared.js'
import { busy, ingestLimits, invalid } from './limits.js'

type Checked = (refusal: ServerError | undefined) => void

const keyOf = (version: Uint8Array): Uint8Array => version.subarray(0, -tsBytes)
const tsOf = (version: Uint8Array): Ts => readTs(version, version.length - tsBytes)
const advice = 'GC would make the result differ between replicas. Ingest into another range, or with a newer timestamp'
const refused = (problem: string): ServerError => invalid(`${problem}. ${advice}`, 'UnderCollectedDelete')

/**
 * Refuses versions that lie under a Delete record at or below the GC safe point. Each replica collects such a record at its own time, so
 * the version would be hidden on some replicas and visible on others. Other versions below the safe point are fine: backups have them.
 */
export function checkDeletedKeys(
  shared: StoreShared,
  files: readonly StagedFile[],
  safePoint: Ts,
  done: Checked,
): void {
  const old = files.filter(({ oldestTs }) => oldestTs !== tsZero && oldestTs < safePoint)
  const next = (at: number): void => {
    const file = old[at]
    if (file === undefined) return done(undefined)
    new DeletedKeys(shared, file, safePoint, refusal => {
      if (refusal === undefined) next(at + 1)
      else done(refusal)
    }).scan(keyOf(file.smallest))
  }
  next(0)
}

class DeletedKeys {
  /** The timestamp of each key's newest Delete. */
  readonly #deleted = new Map<string, Ts>()

  constructor(
    readonly shared: StoreShared,
    readonly file: StagedFile,
    readonly safePoint: Ts,
    readonly done: Checked,
  ) {}

  scan(start: Uint8Array): void {
    const { shared, file, safePoint, done } = this
    const options = {
      cf: Cf.Write,
      start,
      end: afterKey(file.largest),
      rowsMax: 4_096,
      bytesMax: 1 << 20,
      isOnce: true,
    }
    if (compareBytes(start, options.end) >= 0) return this.#compare(emptyBytes)
    const pending = shared.engine.scanLater(options, page => {
      shared.guarded(() => {
        if (!page.ok) return done(busy(`cannot read the range: ${page.error.message}`))
        const { rows, more, resume } = page.value
        for (const { key, value } of rows) {
          if (shared.deps.versions?.isDelete?.(value) !== true) continue
          const [name, ts] = [toHex(keyOf(key)), tsOf(key)]
          if (ts > file.oldestTs && ts <= safePoint && !this.#deleted.has(name)) this.#deleted.set(name, ts)
        }
        if (this.#deleted.size > ingestLimits.deletedKeysMax) {
          return done(
            refused(`over ${ingestLimits.deletedKeysMax} keys of the range were deleted after the file's versions`),
          )
        }
        if (more) this.scan(resume ?? afterKey(rows.at(-1)!.key))
        else this.#compare(emptyBytes)
      })
    })
    if (pending === undefined) done(busy('too many reads are waiting for the disk'))
  }

  #compare(position: Uint8Array): void {
    const { shared, file, safePoint, done } = this
    if (this.#deleted.size === 0) return done(undefined)
    shared.engine.ingestFiles.read(file, position, ingestLimits.pageBytes, page => {
      shared.guarded(() => {
        if (!page.ok) return done(busy(`cannot read a staged file: ${page.error.message}`))
        for (const { cf, key } of readBatch(page.value.records)) {
          const deletedAt = cf === Cf.Write ? this.#deleted.get(toHex(keyOf(key))) : undefined
          if (deletedAt === undefined || deletedAt <= tsOf(key)) continue
          return done(
            refused(
              `engine key ${toHex(keyOf(key).subarray(0, 64))} has version ${tsOf(key)} in the file, and was deleted at ` +
                `${deletedAt}, below the GC safe point ${safePoint}`,
            ),
          )
        }
        if (page.value.next === undefined) done(undefined)
        else this.#compare(page.value.next)
      })
    })
  }
}
