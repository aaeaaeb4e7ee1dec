import { endWithin } from '../common/cluster/region.js'
import { compareBytes } from '../common/encoding/bytes.js'
import type { ServerError } from '../common/errors.js'
import { singleKey, type RequestRange } from '../common/keys/request-range.js'
import { ok, type Result } from '../common/result.js'
import { isInSharedSpace } from '../common/keys/row-kinds.js'
import { Cf, type ScanPage } from '../engine/api.js'
import { readLater, type RegionStore, type RegionView } from '../store/api.js'
import type { Requests } from '../wire/messages.js'
import { engineKeyOf } from './codec.js'
import { rangeEnd } from './ranges.js'
import { deleteRangeRecord } from './records.js'

type Done = (result: Result<unknown, ServerError>) => void

/**
 * Deletes the raw keys of a range, clipped to the region. One range tombstone does it atomically, unless transactions have rows in the
 * range, which API V1 allows. Then the raw keys are deleted page by page.
 */
export function deleteRawRange(
  store: RegionStore,
  request: Requests['RawDeleteRange'],
  isLate: () => boolean,
  done: Done,
): void {
  const { context } = request
  const start = engineKeyOf(request.start)
  store.read(context, singleKey(start), viewed => {
    if (!viewed.ok) return done(viewed)
    const view = viewed.value
    const range: RequestRange = {
      start,
      end: endWithin(rangeEnd(request.start, request.end), view.region),
      single: false,
    }
    if (compareBytes(start, range.end) >= 0) return done(ok(undefined))
    const tombstone = deleteRangeRecord(start, range.end)
    if (!isInSharedSpace(start)) return store.write(context, range, tombstone, done)

    const byPages = (): void => {
      store.deleteRows({ context, range, kind: 'raw', isLate }, done)
    }
    // The range tombstone is safe only if no transaction writes between this view and the tombstone's entry.
    const options = { term: view.term, noTxnWriteAfter: view.visibleIndex }
    const atOnce = (): void => {
      store.write(
        context,
        range,
        tombstone,
        written => {
          if (!written.ok && written.error.kind === 'StaleCommand') byPages()
          else done(written)
        },
        options,
      )
    }
    mayHaveRows(view, Cf.Lock, range, done, hasLocks => {
      if (hasLocks) return byPages()
      store.read(context, singleKey(start), again => {
        if (again.ok)
          mayHaveRows(again.value, Cf.Write, range, done, hasVersions => {
            ;(hasVersions ? byPages : atOnce)()
          })
        else done(again)
      })
    })
  })
}

function mayHaveRows(
  view: RegionView,
  cf: Cf,
  { start, end }: RequestRange,
  fail: Done,
  then: (mayHave: boolean) => void,
): void {
  const options = { cf, start, end, rowsMax: 1, bytesMax: 1, valueTailBytes: 0 }
  readLater<ScanPage>(
    view,
    done => view.reader.scanLater(options, done),
    ({ rows, more }) => {
      then(more || rows.length > 0)
    },
    fail,
  )
}
