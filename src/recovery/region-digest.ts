import { createHash } from 'node:crypto'
import { concatBytes } from '../common/encoding/bytes.js'
import type { Env } from '../common/env.js'
import { unlessBadRecord } from '../common/errors.js'
import { PackedKeys } from '../common/encoding/packed-keys.js'
import { isTxnValueKey } from '../common/keys/row-kinds.js'
import { knob, knobValues, type KnobValues } from '../common/knobs.js'
import { Cf, type PendingRead, type ReadDone, type Row, type ScanPage, type ValuesPage } from '../engine/api.js'
import { readTs, tsBytes } from '../common/keys/ts-codec.js'
import { GcRule, longValueKey, type Verdict } from '../mvcc/gc.js'
import { versionKey } from '../mvcc/keys.js'
import { decodeLock, LockType } from '../mvcc/lock.js'
import { typeOf } from '../mvcc/record-bytes.js'
import { WriteType } from '../mvcc/write.js'
import { rawExpiring } from '../rawkv/codec.js'
import type { CheckPoint, Pin } from '../store/api.js'

const knobs = {
  /** A page is read on another thread. It is large because its seek, which bypasses the cache, reads a block of each level again. */
  rowsMax: knob('store.digest.rows', { usual: 8_192, least: 1 }),
  bytesMax: knob('store.digest.bytes', { usual: 1 << 20, least: 1 }),
}
/** Rows that are hashed in one event-loop iteration. */
const sliceRows = 512

export const digestParts = ['raw rows', 'locks', 'versions', 'long values'] as const

const overloadPauseMs = 20

class Part {
  readonly #hash = createHash('sha256')
  #count = 0

  add({ key, value }: Row): void {
    this.#count++
    this.#hash.update(`${key.length},${value.length},`).update(key).update(value)
  }

  finish(): string {
    return `${this.#count} #${this.#hash.digest('hex').substring(0, 16)}`
  }
}

/**
 * Hashes what a reader can see of a replica: live raw rows, all locks, the versions that mvcc/gc.ts keeps at the horizon, and
 * the long values of those locks and versions. The result does not depend on GC progress, files, settings or page size.
 * A malformed record is hashed as it is, so replicas that all have it are equal.
 * @returns one text for each of `digestParts`
 * @throws StorageError; PinEndedError if the rows were removed meanwhile
 */
export async function digestOf(env: Env, pin: Pin, { horizon, wallMs }: CheckPoint): Promise<readonly string[]> {
  const raw = new Part()
  const locks = new Part()
  const versions = new Part()
  const values = new Part()
  const reader = new PinReader(env, pin)
  for await (const rows of reader.pages(Cf.Default)) {
    for (const row of rows) if (!isTxnValueKey(row.key.length) && !rawExpiring.isExpired(row, wallMs)) raw.add(row)
  }
  for await (const rows of reader.pages(Cf.Lock)) {
    for (const row of rows) locks.add(row)
    await reader.addValues(
      rows.map(row => unlessBadRecord(() => lockedValueKey(row))),
      values,
    )
  }
  const rule = new GcRule(horizon)
  const verdictOf = (row: Row): Verdict => {
    const verdict = rule.classify(row)
    // Release 0.8.0 collects the rollbacks at the horizon too, so replicas may differ in them. It keeps only a Put there.
    return typeOf(row.value) !== WriteType.Put && readTs(row.key, row.key.length - tsBytes) === horizon
      ? 'drop'
      : verdict
  }
  for await (const rows of reader.pages(Cf.Write)) {
    const verdicts = rows.map(row => unlessBadRecord(() => verdictOf(row)))
    for (const [at, row] of rows.entries()) if ((verdicts[at] ?? 'keep') === 'keep') versions.add(row)
    await reader.addValues(rows.filter((_row, at) => verdicts[at] === 'keep').map(longValueKey), values)
  }
  return [raw, locks, versions, values].map(part => part.finish())
}

function lockedValueKey({ key, value }: Row): Uint8Array | undefined {
  const { type, shortValue, startTs } = decodeLock(value)
  return type === LockType.Put && shortValue === undefined ? versionKey(key, startTs) : undefined
}

class PinReader {
  readonly #limits: KnobValues<typeof knobs>
  constructor(
    readonly env: Env,
    readonly pin: Pin,
  ) {
    this.#limits = knobValues(knobs, env.knobs)
  }

  async *pages(cf: Cf): AsyncGenerator<readonly Row[]> {
    const { startKey, endKey: end } = this.pin.region
    for (let start = startKey; ;) {
      const { rows, more, resume } = await this.#read<ScanPage>(done =>
        this.pin.scanLater({ cf, start, end, ...this.#limits, isOnce: true }, done),
      )
      for (let at = 0; at < rows.length; at += sliceRows) {
        if (at > 0)
          await new Promise<void>(resolve => {
            this.env.defer(resolve)
          })
        yield rows.slice(at, at + sliceRows)
      }
      if (!more) return
      start = resume ?? concatBytes(rows.at(-1)!.key, Uint8Array.of(0))
    }
  }

  async addValues(wanted: readonly (Uint8Array | undefined)[], part: Part): Promise<void> {
    const keys = wanted.filter(key => key !== undefined)
    while (keys.length > 0) {
      const { values } = await this.#read<ValuesPage>(done =>
        this.pin.multiGetLater(Cf.Default, PackedKeys.of(keys), this.#limits.bytesMax, done),
      )
      for (const [at, value] of values.entries()) if (value !== undefined) part.add({ key: keys[at]!, value })
      keys.splice(0, values.length)
    }
  }

  /** Retries while the read queue is full. If that lasts, the pin expires and ends the read. */
  #read<T>(start: (done: ReadDone<T>) => PendingRead | undefined): Promise<T> {
    this.pin.renew()
    return new Promise((resolve, reject) => {
      const attempt = (): void => {
        const pending = start(result => {
          if (result.ok) resolve(result.value)
          else reject(result.error)
        })
        if (pending === undefined) this.env.setTimer(overloadPauseMs, attempt)
      }
      attempt()
    })
  }
}
