import { assert } from '../../common/assert.js'
import { isProgress, scanMovedBack } from '../../mvcc/scan-progress.js'

/**
 * Fails the request if a scan would return rows twice.
 *
 * @param from  the scan's position before the batch
 * @param to  its position after the batch; undefined at the end of the scan
 */
export function assertProgress(
  from: Uint8Array | undefined,
  to: Uint8Array | undefined,
  batch: { readonly rows: number; readonly descending: boolean },
): void {
  assert(from !== undefined, 'a scan continued after its end')
  assert(to === undefined || isProgress(from, to, batch.rows, batch.descending), scanMovedBack)
}
