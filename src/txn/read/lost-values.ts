import type { ServerError } from '../../common/errors.js'
import { Cf } from '../../engine/api.js'
import type { Change } from '../../mvcc/changes.js'
import { versionKey } from '../../mvcc/keys.js'
import { missingValue } from '../../mvcc/reader.js'
import { readFailure, type RegionView } from '../../store/api.js'
import { readValues } from '../records.js'

const pageBytes = 1 << 20

/**
 * Finds out why the long values of these changes are missing. A range delete removes the commit records first, so a
 * commit record that is still there is a bad record.
 * @param done  gets undefined if all of the changes were deleted
 */
export function checkLostValues(
  view: RegionView,
  changes: readonly Change[],
  done: (error: ServerError | undefined) => void,
): void {
  if (changes.length === 0) return done(undefined)
  const keys = changes.map(({ engineKey, commitTs }) => versionKey(engineKey, commitTs))
  readValues(view, Cf.Write, keys, pageBytes, found => {
    if (!found.ok) return done(found.error)
    const { values } = found.value
    const bad = changes.find((_change, at) => values[at] !== undefined)
    if (bad === undefined) return checkLostValues(view, changes.slice(values.length), done)
    // GC removes a long value and its commit record at different times.
    done(view.ended(bad.commitTs) ?? readFailure(view, missingValue(bad.engineKey, bad.startTs)))
  })
}
