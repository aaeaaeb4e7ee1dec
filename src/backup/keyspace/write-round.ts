/**
 * Writes a round of a log as ingests at new timestamps, in an order that a continuous backup of the target can follow cheaply.
 *
 * A region's history joins the ranges of ingests that are near in time, and a log that is behind copies each range's rows from the
 * range's oldest timestamp on. So the requests go out in key order, which keeps the joined ranges apart. Deletes lie between the puts,
 * and get a later timestamp for the same reason.
 */
import { PackedRows, rowHeaderBytes, type Row } from '../../common/encoding/rows.js'
import type { Ts } from '../../common/ids.js'
import type { ClusterLink } from '../cluster-link.js'
import { batchBytesMax, batchRowsMax, writeRows } from '../ingest-file.js'
import type { Tasks } from '../tasks.js'
import { inLanes } from '../log/log-folder.js'

export interface RoundPorts {
  readonly link: ClusterLink
  readonly tasks: Tasks
  readonly newTs: () => Promise<Ts>
}

function* batchesOf(rows: readonly Row[], rowsMax: number): Generator<PackedRows, void> {
  let first = 0
  let bytes = 0
  for (const [at, { key, value }] of rows.entries()) {
    const size = rowHeaderBytes + key.length + value.length
    if (at > first && (at - first === rowsMax || bytes + size > batchBytesMax)) {
      yield PackedRows.of(rows.slice(first, at))
      ;[first, bytes] = [at, 0]
    }
    bytes += size
  }
  yield PackedRows.of(rows.slice(first))
}

/** @param round  with ascending, distinct wire keys @throws BackupError, KarstError */
export async function writeRound(
  { link, tasks, newTs }: RoundPorts,
  round: readonly (Row & { readonly isDelete: boolean })[],
  rowsMax = batchRowsMax,
): Promise<void> {
  for (const kind of ['put', 'delete'] as const) {
    const rows = round.filter(({ isDelete }) => isDelete === (kind === 'delete'))
    if (rows.length === 0) continue
    const ingest = { link, tasks, commitTs: await newTs() }
    await inLanes(batchesOf(rows, rowsMax), tasks.lanes, batch => writeRows(ingest, kind, batch))
  }
}
