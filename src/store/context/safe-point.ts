import { regionId, type Ts } from '../../common/ids.js'
import { laterTs, readTs, tsBytes, tsZero, writeTs } from '../../common/keys/ts-codec.js'
import { LogStateKind, type RaftLog } from '../../engine/api.js'

const storeRecord = regionId(0)

/**
 * The store's GC safe point. Older versions may be missing, because PD allowed their deletion or a Raft snapshot came from a
 * store that had deleted them. Reads below it are rejected as soon as it is known. Versions are deleted only once it is
 * durable, because after a restart nothing else would show that they are missing.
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

  get ts(): Ts {
    return this.#ts
  }
  get durable(): Ts {
    return this.#durable
  }

  /** Advances the safe point. It is durable before any later log append is. @param guarded  wraps the log's callback */
  learn(safePoint: Ts, guarded: (run: () => void) => void): void {
    if (safePoint <= this.#ts) return
    this.#ts = safePoint
    const record = new Uint8Array(tsBytes)
    writeTs(record, 0, safePoint)
    const batch = this.#log.batch()
    batch.state(storeRecord, LogStateKind.SafePoint, record)
    this.#log.append(batch, true, () => {
      guarded(() => {
        this.#durable = laterTs(this.#durable, safePoint)
      })
    })
  }
}
