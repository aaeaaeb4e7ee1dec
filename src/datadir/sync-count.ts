import { regionId } from '../common/ids.js'
import { LogStateKind, type RaftLog } from '../engine/api.js'
import { withAppend } from '../engine/wrapped-log.js'

const ownRecord = regionId(0)
/** The record is the count in little-endian order. */
const countBytes = 6

/**
 * Counts the synced writes of a node's Raft groups to its Raft log. Each batch carries its own number, so the count costs no sync, a power
 * loss never takes it below `durable`, and a copy of the folder has the count of the moment at which it was taken.
 */
export class SyncCount {
  /** The log for the node's Raft groups. Writes that bypass it are not counted. */
  readonly log: RaftLog
  #durable: number

  /** @param onSynced  called when `durable` has grown */
  constructor(log: RaftLog, onSynced: () => void) {
    let appended = log.state(ownRecord, LogStateKind.SyncCount)?.reduceRight((sum, byte) => sum * 256 + byte, 0) ?? 0
    this.#durable = appended
    this.log = withAppend(log, (batch, sync, onDurable) => {
      if (!sync) return log.append(batch, false, onDurable)
      const count = ++appended
      batch.state(ownRecord, LogStateKind.SyncCount, encode(count))
      log.append(batch, true, () => {
        this.#durable = count
        onDurable()
        onSynced()
      })
    })
  }

  get durable(): number {
    return this.#durable
  }
}

function encode(count: number): Uint8Array {
  const bytes = new Uint8Array(countBytes)
  for (let at = 0, rest = count; rest > 0; at++, rest = Math.floor(rest / 256)) bytes[at] = rest % 256
  return bytes
}
