import type { EngineStats } from '../../engine/api.js'

export type DebtSample = Pick<EngineStats, 'pendingCompactionBytes' | 'liveTableBytes' | 'tableBytes'>

/**
 * The most debt that one removed byte causes. The level above the last gets a tenth of it as excess, which costs eleven times as much
 * to compact. The higher levels add up to a quarter of a byte.
 */
const debtPerRemovedByte = 1.5
/**
 * Each flushed byte ends the exemption of this much debt. Writes that use all the capacity of compaction would otherwise keep that debt
 * for ever. It is small beside the debt that the byte causes itself.
 */
const chargePerFlushedByte = 0.5

/**
 * The part of RocksDB's pending compaction bytes that writes and ingests have caused.
 *
 * The target size of each level is a fraction of the last level. When rows are removed from the last level, all others therefore exceed
 * their targets, and the estimate rises by about as much as was removed. That debt does not slow reads, and refusing writes for it would
 * turn a DROP TABLE into an outage. So debt is exempt as far as the tables have shrunk, whatever removed the rows. Growth takes the
 * exemption back, so tables that shrink and grow in turns cannot accumulate any.
 *
 * The debt that a store finds at its start is exempt too, because its cause is unknown.
 */
export class WriteDebt {
  #bytes = 0
  #exemptBytes = Infinity
  #liveBytes = 0
  #flushedBytes = 0

  get bytes(): number {
    return this.#bytes
  }

  update({ pendingCompactionBytes, liveTableBytes = 0, tableBytes }: DebtSample): void {
    const flushedBytes = tableBytes?.flushed ?? 0
    const change =
      debtPerRemovedByte * (this.#liveBytes - liveTableBytes) -
      chargePerFlushedByte * (flushedBytes - this.#flushedBytes)
    this.#exemptBytes = Math.min(pendingCompactionBytes, Math.max(0, Math.round(this.#exemptBytes + change)))
    this.#bytes = pendingCompactionBytes - this.#exemptBytes
    this.#liveBytes = liveTableBytes
    this.#flushedBytes = flushedBytes
  }
}
