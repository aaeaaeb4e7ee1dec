import { assert } from '../../common/assert.js'
import { compareBytes } from '../../common/encoding/bytes.js'

/**
 * Fails the request if a scan has moved back, or has delivered rows without moving on. Either would return rows twice, and a
 * statement such as `INSERT … SELECT` would store them. The check costs one comparison for each batch, so it stays on in production.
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
  if (to === undefined) return
  const order = batch.descending ? compareBytes(from, to) : compareBytes(to, from)
  assert(order > 0 || (order === 0 && batch.rows === 0), 'a scan moved back, and would have returned rows twice')
}
