import type { Ts } from '../../common/ids.js'
import { err, ok } from '../../common/result.js'
import { tsNext } from '../../common/keys/ts-codec.js'
import type { KeyView } from '../../mvcc/key-view.js'
import { unknownChange } from '../../mvcc/last-change.js'
import { newWrite, shortValueBytesMax, WriteType } from '../../mvcc/write.js'
import { readVersions, type Action } from './decide.js'
import { abort, writeConflict } from './key-errors.js'

export interface IngestRequest {
  readonly commitTs: Ts
  /** A row without a value is a delete. */
  readonly rows: readonly { readonly key: Uint8Array; readonly value: Uint8Array | undefined }[]
  /** Aborts instead of storing a version above `commitTs`, where its two timestamps would differ. */
  readonly isStamped?: boolean
}

/**
 * Writes committed versions without locks. Their start timestamp is `commitTs` too. It writes nothing if a key has a newer change, because
 * such rows are ingested as a file (ingest/old-rows.ts).
 */
export const ingest: Action<IngestRequest, undefined> = {
  name: 'ingest',
  reads: ({ rows, commitTs }) => rows.map(({ key }) => readVersions(key, commitTs)),
  latestTs: ({ commitTs }) => commitTs,
  run({ rows, commitTs, isStamped = false }, views, changes) {
    for (const view of views) {
      const { data } = view
      if (data !== undefined && data.commitTs > commitTs && data.write.startTs !== commitTs)
        return err([writeConflict({ startTs: commitTs, primary: view.key }, view, data, 'Optimistic')])
    }
    const moved = isStamped ? views.find(view => positionOf(view, commitTs) !== commitTs) : undefined
    if (moved !== undefined) return err([abort('InvalidTxnTso', commitTs, moved.key, 'the key has a later record')])
    for (const [at, view] of views.entries()) {
      const { value } = rows[at]!
      const isLong = value !== undefined && value.length > shortValueBytesMax
      if (isLong) changes.putValue(view, commitTs, value)
      const type = value === undefined ? WriteType.Delete : WriteType.Put
      changes.putWrite(
        view,
        positionOf(view, commitTs),
        newWrite(type, commitTs, isLong ? undefined : value, unknownChange, 0n),
      )
      // Clear the lock's last-change pointer. Its commit record would inherit it, and readers would skip the new version.
      if (view.lock !== undefined) changes.putLock(view, { ...view.lock, lastChange: unknownChange })
    }
    return ok(undefined)
  },
}

/**
 * The commit timestamp at which to store an ingested version. It goes above any Lock and Rollback records,
 * because their last-change pointers would make readers skip it.
 */
function positionOf(view: KeyView, commitTs: Ts): Ts {
  const { newestTs } = view
  if (newestTs < commitTs) return commitTs
  const { data } = view
  return data?.write.startTs === commitTs ? data.commitTs : tsNext(newestTs)
}
