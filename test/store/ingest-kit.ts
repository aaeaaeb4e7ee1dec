import type { Test } from 'tap'
import { utf8 } from '../../src/common/encoding/bytes.js'
import type { ServerError } from '../../src/common/errors.js'
import { regionId, ts } from '../../src/common/ids.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import type { Result } from '../../src/common/result.js'
import { Cf } from '../../src/engine/api.js'
import { BatchWriter } from '../../src/engine/batch-writer.js'
import { versionKey } from '../../src/mvcc/keys.js'
import { unknownChange } from '../../src/mvcc/last-change.js'
import { encodeWrite, newWrite, type WriteType } from '../../src/mvcc/write.js'
import type { PreparedIngest, StoreConfig } from '../../src/store/api.js'
import type { Machine } from './kit.js'
import { Stores } from './situation-kit.js'

export type Outcome<T> = Result<T, ServerError>
export const rowsOf = (value: string, ...keys: string[]): Uint8Array =>
  keys.reduce((writer, key) => writer.put(Cf.Default, utf8(key), utf8(value)), new BatchWriter()).finish()

export const version = (key: string, at: bigint, type: WriteType): Uint8Array =>
  new BatchWriter()
    .put(
      Cf.Write,
      versionKey(encodeBytes(utf8(key)), ts(at)),
      encodeWrite(newWrite(type, ts(at), undefined, unknownChange, 0n)),
    )
    .finish()

export class Importing extends Stores {
  files = 0

  constructor(config: Partial<StoreConfig> = {}) {
    super(3, { ingestIdleMs: 5_000, ...config })
  }

  metric(store: number, name: string): number {
    return this.on(store).store!.metrics()[name]!
  }

  wait<T>(start: (done: (result: Outcome<T>) => void) => void): Outcome<T> {
    let outcome: Outcome<T> | undefined
    start(result => {
      outcome = result
    })
    this.must('a response', () => outcome !== undefined)
    return outcome!
  }

  /** Stages a file on the region's leader only. */
  stage(records: Uint8Array, id = 1): Outcome<Uint8Array> {
    const fileId = new Uint8Array(16).fill(++this.files)
    const opened = this.elect(id).store!.ingests.open(fileId, {
      regionId: regionId(id),
      version: this.region(id).epoch.version,
    })
    if (!opened.ok) return opened
    const added = this.wait<undefined>(done => {
      opened.value.add(records, done)
    })
    const sealed = added.ok
      ? this.wait<unknown>(done => {
          opened.value.seal(done)
        })
      : added
    return sealed.ok ? { ok: true, value: fileId } : sealed
  }

  prepare(records: Uint8Array, id = 1): Outcome<PreparedIngest> {
    const staged = this.stage(records, id)
    return staged.ok
      ? this.wait(done => {
          this.leader(id)!.store!.ingests.prepare(this.context(this.region(id)), [staged.value], done)
        })
      : staged
  }

  propose(prepared: Outcome<PreparedIngest>): Outcome<unknown> {
    return prepared.ok
      ? this.wait(done => {
          prepared.value.propose(() => {}, done)
        })
      : prepared
  }

  ingest(records: Uint8Array, id = 1): Outcome<unknown> {
    return this.propose(this.prepare(records, id))
  }

  /** Every store gets these rows, and removes its files. */
  mustHave(t: Test, rows: Record<string, string | undefined>): void {
    const seen = (machine: Machine): unknown[] => Object.keys(rows).map(key => this.row(machine, key))
    const isClean = ({ engine }: Machine): boolean => engine!.ingestFiles.list().length === 0
    this.world.until(
      () => this.machines.every(one => String(seen(one)) === String(Object.values(rows)) && isClean(one)),
      40_000,
    )
    t.same(
      this.machines.map(one => [seen(one), isClean(one)]),
      this.machines.map(() => [Object.values(rows), true]),
    )
    t.same(this.fatal, [])
  }
}
