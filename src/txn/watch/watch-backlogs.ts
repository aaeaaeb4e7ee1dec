import type { Env, Timer } from '../../common/env.js'
import { knob, knobValue } from '../../common/knobs.js'
import type { Cursor } from '../../mvcc/changes.js'
import type { Backlog } from '../../mvcc/past-changes.js'
import { watchMemory } from './watch-memory.js'

const keptBacklogs = knob('txn.watch.backlogs', { usual: 1_024, least: 1 })
const idleMs = 30_000

interface CachedBacklog {
  /** Identifies the backlog's region and key range. */
  readonly range: string
  readonly backlog: Backlog
  usedAtMs: number
}

/** The backlogs of watches that are catching up, kept between their polls. */
export class WatchBacklogs {
  readonly #env: Env
  readonly #keptMax: number
  #kept: CachedBacklog[] = []
  #timer: Timer | undefined

  constructor(
    env: Env,
    readonly bytesMax = watchMemory().backlogs,
  ) {
    this.#env = env
    this.#keptMax = knobValue(keptBacklogs, env.knobs)
  }

  get bytes(): number {
    return this.#kept.reduce((sum, { backlog }) => sum + backlog.bytes, 0)
  }

  find(range: string, cursor: Cursor): Backlog | undefined {
    const found = this.#kept.find(kept => kept.range === range && kept.backlog.covers(cursor))
    if (found !== undefined) found.usedAtMs = this.#env.clock.monotonicMs()
    return found?.backlog
  }

  add(range: string, backlog: Backlog): void {
    if (this.#kept.length >= this.#keptMax) this.#kept.sort((left, right) => right.usedAtMs - left.usedAtMs).pop()
    this.#kept.push({ range, backlog, usedAtMs: this.#env.clock.monotonicMs() })
    // Over the memory limit, halve the largest backlog. With eviction, watches that alternate would evict each other's at every poll.
    while (this.bytes > this.bytesMax) {
      this.#kept
        .reduce((largest, kept) => (kept.backlog.bytes > largest.backlog.bytes ? kept : largest))
        .backlog.halve()
    }
    this.#timer ??= this.#env.setTimer(idleMs / 4, this.#sweep, true)
  }

  readonly #sweep = (): void => {
    const nowMs = this.#env.clock.monotonicMs()
    this.#kept = this.#kept.filter(({ usedAtMs }) => nowMs - usedAtMs < idleMs)
    this.#timer = this.#kept.length === 0 ? undefined : this.#env.setTimer(idleMs / 4, this.#sweep, true)
  }
}
