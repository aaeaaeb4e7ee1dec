/** A transaction's scan: the pages of its snapshot under its own writes, recorded as reads. */
import type { Row } from '../../common/encoding/rows.js'
import type { KeyRangeInput, TxnKeyInput } from '../arguments.js'
import { familyOfRange } from '../values/value-keys.js'
import type { Activity } from './activity.js'
import type { Deadline } from './calls.js'
import { isSnapshotRead } from './get-options.js'
import { toTxnRange } from './keys.js'
import { overlaid, pageRowsOf } from './own-writes.js'
import type { RowCursor } from './plain-reads.js'
import { toScanSettings, TxnScan, type ScanSettings, type TxnScanOptions } from './scan.js'
import type { ScanHold } from './scan-holds.js'
import { withFirstRow } from './scan-starts.js'
import { pageDeadlines } from './snapshot.js'
import { pageRange, type ReadAccess } from './snapshot-reads.js'
import type { Timestamps } from './timestamps.js'
import type { WriteBuffer } from './write-buffer.js'

/** The parts of the transaction that scans. */
export interface Scanning {
  readonly access: ReadAccess
  readonly buffer: WriteBuffer
  readonly timestamps: Timestamps
  readonly activity: Activity
  readonly isReadCommitted: boolean
  /** Runs a read, which the commit waits for. */
  read<T>(settings: ScanSettings, run: (deadline: Deadline) => Promise<T>): Promise<T>
}

export function scanIn(
  txn: Scanning,
  range: KeyRangeInput<TxnKeyInput>,
  options: TxnScanOptions,
  isReverse: boolean,
): TxnScan {
  const { access, buffer, timestamps, activity } = txn
  const { keyspace, warnings, plainReads } = access
  const settings = toScanSettings(options, warnings)
  const whole = { ...settings, ...toTxnRange(keyspace, range), isReverse }
  const readSet = isSnapshotRead(options) ? undefined : access.readSet
  const open = (hold: ScanHold, cursor: RowCursor): Promise<AsyncIterable<Row[]>> =>
    txn.read(settings, async first => {
      const runs = buffer.runs()
      const begun = plainReads?.beginScan(cursor)
      const { scan, onFirstRow } = buffer.scanStarts.narrow(whole)
      const requested = pageRange(scan, isReverse, scan.keysOnly, pageRowsOf(runs, scan), hold)
      const pages = (await timestamps.reader(first)).pages(
        requested,
        pageDeadlines(first, () => access.deadline(settings)),
      )
      let merged = runs.length === 0 ? pages : overlaid(pages, runs, scan)
      if (runs.length > 0 && !txn.isReadCommitted) merged = withFirstRow(merged, onFirstRow)
      return access.pages(readSet?.scanning(merged, whole) ?? plainReads?.scanning(merged, whole, begun!) ?? merged)
    })
  return new TxnScan(
    async function* rows(hold, cursor) {
      yield* await open(hold, cursor)
    },
    warnings,
    settings,
    familyOfRange(range),
    activity,
  )
}
