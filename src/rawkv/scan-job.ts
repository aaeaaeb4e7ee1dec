import { assert } from '../common/assert.js'
import { endWithin } from '../common/cluster/region.js'
import { compareBytes, copyBytes, emptyBytes } from '../common/encoding/bytes.js'
import type { Env } from '../common/env.js'
import { afterKey } from '../common/keys/key-range.js'
import { err, ok } from '../common/result.js'
import { isTxnValueKey } from '../common/keys/row-kinds.js'
import { PackedRows, rowHeaderBytes } from '../common/encoding/rows.js'
import { Cf, type Hot, type ScanOptions, type ScanPage } from '../engine/api.js'
import { furtherPage, readFailure, readLater, type ReadTimes, type RegionStore, type RegionView } from '../store/api.js'
import type { RawScanRequest, RpcResult } from '../wire/messages.js'
import { engineKeyOf, isExpired, liveLength, storedTailBytes, wireKeyLength, writeWireKey } from './codec.js'
import type { TurnLimits } from './limits.js'
import { rangeEnd } from './ranges.js'

const noRows = new PackedRows(emptyBytes, 0)
/** Pages that skip rows grow from `min` rows by `factor` up to `max`, so the cost follows the number of rows skipped. */
const skipRows = { min: 4, factor: 4, max: 8_192 } as const

interface ScanCaller {
  readonly isLate: () => boolean
  readonly isWrittenAtOnce: boolean
  readonly turn: TurnLimits
}

/**
 * One scan of one region, in either direction. A response holds at least one row unless the range is exhausted, because the client
 * resumes after the last row that it received.
 *
 * When a page holds only deleted, expired or transactional rows, the job skips ahead to the next live row. It reads one page of keys
 * and expiry times per event-loop iteration, whatever the request's limit, until the deadline.
 */
export class RawScanJob {
  readonly #store: RegionStore
  readonly #env: Env
  readonly #request: RawScanRequest
  readonly #respond: (result: RpcResult<'RawScan'>) => void
  readonly #caller: ScanCaller
  /** The remaining range: [start, end) in engine keys. */
  #start: Uint8Array
  #end: Uint8Array
  /** The key that is checked against the region. It stays fixed while `#start` advances. */
  readonly #anchor: Uint8Array
  /** The size of the next page while the job skips rows; 0 while it reads rows for the response. */
  #skipping = 0

  constructor(
    store: RegionStore,
    env: Env,
    request: RawScanRequest,
    respond: (result: RpcResult<'RawScan'>) => void,
    caller: ScanCaller,
  ) {
    this.#store = store
    this.#env = env
    this.#request = request
    this.#respond = respond
    this.#caller = caller
    this.#start = engineKeyOf(request.start)
    this.#anchor = this.#start
    this.#end = rangeEnd(request.start, request.end)
  }

  /** @param times  omitted for the first page, which a quorum confirms */
  run(times: ReadTimes = {}): void {
    if (this.#caller.isLate()) return this.#respond(err({ kind: 'DeadlineExceeded' }))
    const range = { start: this.#anchor, end: emptyBytes, single: true }
    this.#store.readAt(this.#request.context, range, times, result => {
      if (result.ok) this.#page(result.value)
      else this.#respond(result)
    })
  }

  #page(view: RegionView): void {
    const { rowsMax, reverse, keysOnly } = this.#request
    const end = endWithin(this.#end, view.region)
    if (compareBytes(this.#start, end) >= 0) return this.#respond(ok({ rows: noRows, more: false }))
    const { turn } = this.#caller
    const isSkipping = this.#skipping > 0
    const options: ScanOptions = {
      cf: Cf.Default,
      start: this.#start,
      end,
      rowsMax: isSkipping ? this.#skipping : Math.min(rowsMax, turn.rowsMax),
      bytesMax: turn.bytesMax,
      reverse,
      isBorrowed: this.#caller.isWrittenAtOnce,
      usesEmptyRanges: true,
      ...((keysOnly || isSkipping) && { valueTailBytes: storedTailBytes }),
    }
    let page: Hot<ScanPage> = 'cold'
    try {
      if (options.rowsMax <= turn.rowsMax) page = view.tryCaches(() => view.reader.tryScan(options))
    } catch (error) {
      return this.#respond(err(readFailure(view, error)))
    }
    if (page !== 'cold') return this.#take(page, view)
    readLater<ScanPage>(
      view,
      done => view.reader.scanLater(options, done),
      found => {
        this.#take(found, view)
      },
      this.#respond,
    )
  }

  #take(page: ScanPage, view: RegionView): void {
    if (this.#skipping > 0) return this.#skip(page, view)
    let rows: PackedRows
    try {
      rows = liveRows(page.packed, view.nowMs, this.#request.keysOnly)
    } catch (error) {
      return this.#respond(err(readFailure(view, error)))
    }
    view.countRead(rows.bytes.length)
    if (rows.length > 0) return this.#respond(ok({ rows, more: page.more }))
    // liveRows has overwritten nothing, so the page's keys are still valid.
    this.#skipPage(page)
  }

  #skip(page: ScanPage, view: RegionView): void {
    const live = page.rows.find(({ key, value }) => !isTxnValueKey(key.length) && !isExpired(value, view.nowMs))
    if (live === undefined) return this.#skipPage(page)
    if (this.#request.reverse) this.#end = afterKey(live.key)
    else this.#start = copyBytes(live.key)
    this.#continue(0)
  }

  #skipPage(page: ScanPage): void {
    if (!page.more) return this.#respond(ok({ rows: noRows, more: false }))
    const key = page.resume ?? page.rows.at(-1)?.key
    assert(key !== undefined, 'an unfinished page says where to resume')
    if (this.#request.reverse) this.#end = copyBytes(key)
    else this.#start = page.resume === undefined ? afterKey(key) : copyBytes(key)
    this.#continue(Math.min(Math.max(this.#skipping * skipRows.factor, skipRows.min), skipRows.max))
  }

  #continue(skipping: number): void {
    this.#skipping = skipping
    this.#env.defer(() => {
      this.run(furtherPage)
    })
  }
}

/** Drops expired and transactional rows and decodes the rest in place: no row gets longer. @throws BadRecordError */
function liveRows({ bytes, length }: PackedRows, nowMs: number, keysOnly: boolean): PackedRows {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length)
  let from = 0
  let to = 0
  let live = 0
  for (let i = 0; i < length; i++) {
    const keyAt = from + rowHeaderBytes
    const valueAt = keyAt + view.getUint32(from, true)
    const end = valueAt + view.getUint32(from + 4, true)
    from = end
    if (isTxnValueKey(valueAt - keyAt)) continue
    const valueBytes = liveLength(bytes, valueAt, end, nowMs)
    if (valueBytes < 0) continue
    const keyBytes = wireKeyLength(bytes, keyAt, valueAt)
    const returnedBytes = keysOnly ? 0 : valueBytes
    view.setUint32(to, keyBytes, true)
    view.setUint32(to + 4, returnedBytes, true)
    to = writeWireKey(bytes, to + rowHeaderBytes, bytes, keyBytes, keyAt)
    bytes.copyWithin(to, valueAt, valueAt + returnedBytes)
    to += returnedBytes
    live++
  }
  return new PackedRows(bytes.subarray(0, to), live)
}
