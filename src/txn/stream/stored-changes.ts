/** Reads of changes from the engine. None blocks the event loop. */
import type { ServerError } from '../../common/errors.js'
import type { Result } from '../../common/result.js'
import { packedNewer } from '../../mvcc/packed-changes.js'
import type { NewerPage, NewerScan } from '../../mvcc/packed-changes.js'
import type { RegionView } from '../../store/api.js'
import { readPacked, readRecords } from '../read/records.js'

export function readNewer(
  view: RegionView,
  scan: NewerScan,
  done: (result: Result<NewerPage, ServerError>) => void,
): void {
  const read = packedNewer(scan)
  if (view.reader.records === undefined) readRecords(view, true, read.reference, done)
  else readPacked(view, read, done)
}
