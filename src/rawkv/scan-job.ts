import { assert } from '../common/assert.js'
import { compareBytes, copyBytes, emptyBytes } from '../common/bytes.js'
import type { Env } from '../common/env.js'
import { afterKey } from '../common/key-range.js'
import { err, ok } from '../common/result.js'
import { PackedRows, rowHeaderBytes } from '../common/rows.js'
import { Cf } from '../engine/api.js'
import type { Hot, ScanOptions, ScanPage } from '../engine/api.js'
import { readFailure } from '../store/api.js'
import type { RegionStore, RegionView } from '../store/api.js'
import type { RawScanRequest, RpcResult } from '../wire/messages.js'
import { engineKeyOf, liveLength, storedTailBytes, wireKeyLength, writeWireKey } from './codec.js'
import { turnBytesMax, turnRowsMax } from './limits.js'
import { clipEnd, rangeEnd } from './ranges.js'
import { readLater } from './raw-reads.js'

const noRows = new PackedRows(emptyBytes, 0)

interface ScanCaller { readonly isLate: () => boolean; readonly isWrittenAtOnce: boolean }

/**
 * One scan of one region, in either direction. An answer holds at least one row unless the range is exhausted,
 * because the client resumes behind the last row it got. It ends with a turn's worth of rows and says `more`. Where a
 * whole page has expired or was deleted, the job goes on behind it in a later turn, with a fresh view and while its
 * deadline lasts, so that a field of dead rows never stalls the loop.
 */
export class RawScanJob {
  readonly #store: RegionStore
  readonly #env: Env
  readonly #request: RawScanRequest
  readonly #respond: (result: RpcResult<'RawScan'>) => void
  readonly #caller: ScanCaller
  /** What is still to be read: [start, end) of engine keys. */
  #start: Uint8Array
  #end: Uint8Array
  /** Where the region is checked: stays put while `#start` moves on. */
  readonly #anchor: Uint8Array

  constructor(
    store: RegionStore, env: Env, request: RawScanRequest,
    respond: (result: RpcResult<'RawScan'>) => void, caller: ScanCaller,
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

  run(): void {
    if (this.#caller.isLate()) return this.#respond(err({ kind: 'DeadlineExceeded' }))
    const range = { start: this.#anchor, end: emptyBytes, single: true }
    this.#store.read(this.#request.context, range, result => {
      if (result.ok) this.#page(result.value)
      else this.#respond(result)
    })
  }

  #page(view: RegionView): void {
    const { rowsMax, reverse, keysOnly } = this.#request
    const end = clipEnd(this.#end, view.region)
    if (compareBytes(this.#start, end) >= 0) return this.#respond(ok({ rows: noRows, more: false }))
    const options: ScanOptions = {
      cf: Cf.Default, start: this.#start, end, rowsMax: Math.min(rowsMax, turnRowsMax), bytesMax: turnBytesMax, reverse,
      isBorrowed: this.#caller.isWrittenAtOnce,
      ...(keysOnly && { valueTailBytes: storedTailBytes }),
    }
    let page: Hot<ScanPage>
    try {
      page = view.reader.tryScan(options)
    } catch (error) {
      return this.#respond(err(readFailure(view, error)))
    }
    if (page !== 'cold') return this.#take(page, view)
    readLater<ScanPage>(view, done => view.reader.scanLater(options, done), found => { this.#take(found, view) }, this.#respond)
  }

  #take(page: ScanPage, view: RegionView): void {
    const { reverse, keysOnly } = this.#request
    const rows = liveRows(page.packed, view.nowMs, keysOnly)
    view.countRead(rows.bytes.length)
    if (rows.length > 0 || !page.more) return this.#respond(ok({ rows, more: page.more }))
    // Nothing was alive, so nothing was written over.
    const key = page.resume ?? page.rows.at(-1)?.key
    assert(key !== undefined, 'a page with more behind it says where')
    if (reverse) this.#end = copyBytes(key)
    else this.#start = page.resume === undefined ? afterKey(key) : copyBytes(key)
    this.#env.defer(() => { this.run() })
  }
}

/** Drops the expired and decodes the rest, in place: nothing gets longer by it. */
// hot path: bench raw-service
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
    const valueBytes = liveLength(bytes, valueAt, end, nowMs)
    if (valueBytes < 0) continue
    const keyBytes = wireKeyLength(bytes, keyAt, valueAt)
    const answered = keysOnly ? 0 : valueBytes
    view.setUint32(to, keyBytes, true)
    view.setUint32(to + 4, answered, true)
    to = writeWireKey(bytes, to + rowHeaderBytes, bytes, keyBytes, keyAt)
    bytes.copyWithin(to, valueAt, valueAt + answered)
    to += answered
    live++
  }
  return new PackedRows(bytes.subarray(0, to), live)
}
