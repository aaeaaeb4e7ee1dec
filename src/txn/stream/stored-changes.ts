/** Reads of changes from the engine. None blocks the event loop. */
import type { ServerError } from '../../common/errors.js'
import type { Result } from '../../common/result.js'
import type { Change } from '../../mvcc/changes.js'
import {
  packedNewer,
  packedValues,
  type ChangeValues,
  type NewerPage,
  type NewerScan,
} from '../../mvcc/packed-changes.js'
import type { RegionView } from '../../store/api.js'
import { readPacked, readRecords } from '../records.js'

export function readNewer(
  view: RegionView,
  scan: NewerScan,
  done: (result: Result<NewerPage, ServerError>) => void,
): void {
  const read = packedNewer(scan)
  if (view.reader.records === undefined) readRecords(view, true, read.reference, done)
  else readPacked(view, read, done)
}

/** An engine without the addon repeats the whole read after each cache miss, so it reads few changes at once. */
const referenceChangesMax = 16

/** Reads the values of a prefix of the changes, as `packedValues` describes. */
export function readChangeValues(
  view: RegionView,
  changes: readonly Change[],
  wantsOldValues: boolean,
  bytesMax: number,
  done: (result: Result<(ChangeValues | undefined)[], ServerError>) => void,
): void {
  const first = view.reader.records === undefined ? changes.slice(0, referenceChangesMax) : changes
  readPacked(view, packedValues(first, wantsOldValues, bytesMax), done)
}
