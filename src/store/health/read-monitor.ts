import type { Engine, EngineStats } from '../../engine/api.js'
import { storeLimits } from '../config.js'

type ProbedEngine = Pick<Engine, 'probeDisk' | 'checkProbeStuck'>

/** The interval of the probe, in polls. */
const probePolls = 5

/**
 * Measures how long reads of the engine's files have not returned. The Raft log may be on another disk and work, so nothing
 * else notices a hang: the store sends heartbeats and keeps its leaders, while each request for an uncached row times out.
 *
 * It watches two reads, and waits for neither. The oldest read on the engine's threads shows a hang of any file that clients
 * need, and stays visible after they have given up. The probe shows a hang of the disk on a store that has no readers, so that
 * it gets no leaders, and so that stores with equally bad disks report the same. Durations are counted in polls, so that a
 * paused process does not blame its disk.
 */
export class ReadMonitor {
  readonly #engine: ProbedEngine
  #oldestRead: number | undefined
  #readPolls = 0
  #isProbing = false
  /** The polls since the latest probe began. */
  #probePolls = 0
  /** The polls in a row that found it waiting for the disk. */
  #stuckPolls = 0

  constructor(engine: ProbedEngine) {
    this.#engine = engine
  }

  /** Call it once per poll. @returns for how many ms a read has not returned; 0 if none was running at the last poll */
  poll({ oldestRead }: Pick<EngineStats, 'oldestRead'>): number {
    this.#readPolls = oldestRead !== undefined && oldestRead === this.#oldestRead ? this.#readPolls + 1 : 0
    this.#oldestRead = oldestRead
    this.#stuckPolls = this.#isProbing && this.#engine.checkProbeStuck?.() !== false ? this.#stuckPolls + 1 : 0
    if (++this.#probePolls >= probePolls && !this.#isProbing) this.#probe()
    return storeLimits.pollMs * Math.max(this.#readPolls, this.#stuckPolls)
  }

  #probe(): void {
    this.#isProbing = true
    this.#probePolls = 0
    this.#engine.probeDisk(() => {
      this.#isProbing = false
    })
  }
}
