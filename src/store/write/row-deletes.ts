import type { ServerError } from '../../common/errors.js'
import { afterKey } from '../../common/keys/key-range.js'
import { singleKey } from '../../common/keys/request-range.js'
import { err, ok, type Result } from '../../common/result.js'
import { isTxnValueKey } from '../../common/keys/row-kinds.js'
import { knob } from '../../common/knobs.js'
import { Cf, type ScanPage } from '../../engine/api.js'
import { BatchWriter } from '../../engine/batch-writer.js'
import { readLater, type RegionStore, type RowDeletes } from '../api.js'

/** The keys of one page become one Raft entry. */
export const deletedRows = knob('store.range-delete.rows', { usual: 4_096, least: 1 })
const page = { cf: Cf.Default, bytesMax: 512 << 10, valueTailBytes: 0, isOnce: true } as const
const late: ServerError = {
  kind: 'Undetermined',
  reason: 'the range delete timed out and may have deleted a part of the range; repeat it',
}

/** Implements `RegionStore.deleteRows`. */
export function deleteRows(
  store: RegionStore,
  job: RowDeletes,
  rowsMax: number,
  done: (result: Result<unknown, ServerError>) => void,
): void {
  const { context, range, kind, options, isLate } = job
  const readPage = (start: Uint8Array): void => {
    if (isLate?.() === true) return done(err(late))
    store.read(context, singleKey(range.start), viewed => {
      if (!viewed.ok) return done(viewed)
      const view = viewed.value
      readLater<ScanPage>(
        view,
        found => view.reader.scanLater({ ...page, rowsMax, start, end: range.end }, found),
        deletePage,
        done,
      )
    })
  }
  const deletePage = ({ rows, more, resume }: ScanPage): void => {
    const writer = new BatchWriter()
    for (const { key } of rows) if (isTxnValueKey(key.length) === (kind === 'txn')) writer.del(Cf.Default, key)
    const next = (written: Result<unknown, ServerError>): void => {
      if (written.ok && more) readPage(resume ?? afterKey(rows.at(-1)!.key))
      else done(written)
    }
    if (writer.count === 0) next(ok(undefined))
    else store.write(context, range, writer.finish(), next, options)
  }
  readPage(range.start)
}
