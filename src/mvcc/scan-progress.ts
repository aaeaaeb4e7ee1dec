import { compareBytes } from '../common/encoding/bytes.js'

export const scanMovedBack = 'a scan moved back, and would have returned rows twice'

/**
 * Whether a scan has kept its direction over one batch or page, and has moved on if it delivered rows. Otherwise it would return rows
 * twice, and a statement such as `INSERT … SELECT` would store them. The check costs one comparison, so it stays on in production.
 *
 * @param from  the scan's position before; in a descending scan, empty stands for the end of all keys
 * @param to  its position afterwards
 */
export function isProgress(from: Uint8Array, to: Uint8Array, rows: number, descending: boolean): boolean {
  const hasOpenEnd = from.length === 0 || to.length === 0
  const order = descending && !hasOpenEnd ? compareBytes(from, to) : compareBytes(to, from)
  return order > 0 || (order === 0 && rows === 0)
}
