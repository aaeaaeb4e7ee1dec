import type { StoreShared } from '../context/shared.js'
import { ingestLimits } from './limits.js'

type Shared = Pick<StoreShared, 'engine' | 'env'>

/**
 * Admits ingests while the files that they may add fit into level 0. RocksDB delays all writes of the store from 28 files on, and an
 * ingest flushes all families, however few bytes it has. The engine shows those files only later, so each admitted ingest reserves them.
 */
export class Level0Room {
  readonly #shared: Shared
  readonly #filesMax: number
  /** For each admitted ingest: whether it is still under way. */
  readonly #admitted = new Set<() => boolean>()
  #sample = { files: 0, atMs: -Infinity }

  constructor(shared: Shared, filesMax: number) {
    this.#shared = shared
    this.#filesMax = filesMax
  }

  /** Whether only a compaction can make room. */
  get isFull(): boolean {
    return !this.#fits(0)
  }

  /**
   * @param isUnderWay  the reservation ends when it returns false
   * @param isUrgent  the ingest waits only for other ingests, and not for compaction
   * @returns false if the ingest has to wait
   */
  reserve(isUnderWay: () => boolean, isUrgent = false): boolean {
    for (const admitted of this.#admitted) if (!admitted()) this.#admitted.delete(admitted)
    const { size } = this.#admitted
    if (!(isUrgent && size === 0) && !this.#fits(size * ingestLimits.level0.filesPerIngest)) return false
    this.#admitted.add(isUnderWay)
    return true
  }

  /** Many ingests may poll, and the engine's count takes its mutex. So a recent count is enough to refuse, but not to admit. */
  #fits(reserved: number): boolean {
    const { engine, env } = this.#shared
    const atMs = env.clock.monotonicMs()
    const fits = (): boolean => this.#sample.files + reserved < this.#filesMax
    if (fits() || atMs - this.#sample.atMs >= ingestLimits.pollMs)
      this.#sample = { files: engine.stats().level0Files ?? 0, atMs }
    return fits()
  }
}
