import { PackedRows, rowHeaderBytes, type Row } from '../../common/encoding/rows.js'
import { replayBytesAim, replayRowsMax } from '../../meta/files/replayed-rows.js'
import type { RequestContext } from '../../wire/messages.js'
import type { Caller } from '../grpc/call.js'
import { Refused } from '../kv/region-errors.js'
import type { StoreCalls } from '../kv/store-calls.js'

/** Each of BR's retries counts against its limit for a whole batch of files, so the store waits instead. */
const busyMsMax = 60_000
const busyStepMs = 100

/** Sends rows to a region with KvReplay, in requests of a bounded size. Its methods throw Refused. */
export class ReplayBatch {
  #rows: Row[] = []
  #bytes = 0

  /**
   * @param nowMs  the monotonic clock
   * @param isResumable  BR does not send these rows again when it resumes
   */
  constructor(
    readonly calls: StoreCalls,
    readonly context: RequestContext,
    readonly caller: Caller,
    readonly nowMs: () => number,
    readonly isResumable = false,
  ) {}

  /** @returns a promise if the earlier rows have to be written first. Await it before the next call. */
  add(row: Row): Promise<void> | undefined {
    const bytes = rowHeaderBytes + row.key.length + row.value.length
    const isFull = this.#rows.length === replayRowsMax || this.#bytes + bytes > replayBytesAim
    const written = isFull ? this.finish() : undefined
    this.#rows.push(row)
    this.#bytes += bytes
    return written
  }

  async finish(): Promise<void> {
    const rows = this.#rows
    this.#rows = []
    this.#bytes = 0
    if (rows.length > 0) await this.#send(rows)
  }

  /** Checks that the store leads the region, and that GC is paused. */
  check(): Promise<void> {
    return this.#send([])
  }

  async #send(rows: readonly Row[]): Promise<void> {
    const { calls, context, caller, isResumable } = this
    const request = { context, rows: PackedRows.of(rows), isRangeUnused: false, isResumable }
    for (const untilMs = this.nowMs() + busyMsMax; ; await calls.pause(busyStepMs)) {
      try {
        await calls.send('KvReplay', request, caller)
        return
      } catch (error) {
        const isBusy = error instanceof Refused && error.refusal.kind === 'ServerIsBusy'
        if (!isBusy || caller.call?.isEnded === true || this.nowMs() >= untilMs) throw error
      }
    }
  }
}
