import { regionId } from '../../common/ids.js'
import type { Ts } from '../../common/ids.js'
import { laterTs, readTs, tsBytes, tsZero, writeTs } from '../../common/ts-codec.js'
import { LogStateKind } from '../../engine/api.js'
import type { RaftLog } from '../../engine/api.js'

const storeRecord = regionId(0)

/**
 * Below it versions may be missing here: because PD let them go, or because a raft snapshot came from a store where they had gone.
 * Requests are refused from the moment it is known; rows go only when it is durable, since after a restart nothing else would say that
 * they were there.
 */
export class SafePoint {
  readonly #log: RaftLog
  #ts: Ts
  #durable: Ts

  constructor(log: RaftLog) {
    this.#log = log
    const record = log.state(storeRecord, LogStateKind.SafePoint)
    this.#ts = this.#durable = record === undefined || record.length === 0 ? tsZero : readTs(record, 0)
  }

  get ts(): Ts { return this.#ts }
  get durable(): Ts { return this.#durable }

  /** What is appended to the log from now on is durable behind it. @param guarded  runs what the log calls back */
  learn(safePoint: Ts, guarded: (run: () => void) => void): void {
    if (safePoint <= this.#ts) return
    this.#ts = safePoint
    const record = new Uint8Array(tsBytes)
    writeTs(record, 0, safePoint)
    const batch = this.#log.batch()
    batch.state(storeRecord, LogStateKind.SafePoint, record)
    this.#log.append(batch, true, () => { guarded(() => { this.#durable = laterTs(this.#durable, safePoint) }) })
  }
}
