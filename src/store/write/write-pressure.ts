import type { ServerError } from '../../common/errors.js'
import type { EngineStats } from '../../engine/api.js'
import type { StoreConfig } from '../api.js'
import type { CompactionBacklog } from '../context/compaction-backlog.js'

export type EngineLoad = Pick<EngineStats, 'memtableBytes' | 'stalled'>
type Busy = Extract<ServerError, { kind: 'ServerIsBusy' }>
type Backlog = Pick<CompactionBacklog<unknown>, 'debtBytes' | 'debtBytesMax'>
type Limits = Pick<StoreConfig, 'applyPendingBytesMax' | 'memtableBytesMax'>

/** Once a limit is reached, writes are rejected until the value falls to this share of it. */
const reliefShare = 0.75
/** If the engine is stalled, writes are rejected as soon as the pending bytes reach this share of their limit. */
const stalledShare = 1 / 8
const backoffMs = 50

/**
 * Admission control for the engine. It rejects client writes before the engine has to stall, so that Raft, heartbeats and reads
 * are never blocked.
 */
export class WritePressure {
  readonly #config: Limits
  #refusal: Busy | undefined

  constructor(config: Limits) {
    this.#config = config
  }

  /** The error for new writes, or undefined to admit them. */
  get refusal(): Busy | undefined {
    return this.#refusal
  }

  /**
   * Updates `refusal`.
   * @param pendingBytes  committed bytes that are not in the engine yet
   * @param backlog  the pending compaction bytes that writes have caused, and their limit
   */
  update(pendingBytes: number, backlog: Backlog, load: EngineLoad): void {
    const { applyPendingBytesMax, memtableBytesMax } = this.#config
    const { debtBytes, debtBytesMax } = backlog
    const share = this.#refusal === undefined ? 1 : reliefShare
    const waiting = applyPendingBytesMax * (load.stalled ? stalledShare : 0.5)
    const reason =
      pendingBytes >= waiting * share
        ? `${pendingBytes} bytes of committed entries are waiting for the engine`
        : load.memtableBytes >= memtableBytesMax * share
          ? `memtables hold ${load.memtableBytes} bytes`
          : debtBytes >= debtBytesMax * share
            ? `${debtBytes} bytes are waiting for compaction`
            : undefined
    this.#refusal = reason === undefined ? undefined : { kind: 'ServerIsBusy', reason, backoffMs }
  }
}
