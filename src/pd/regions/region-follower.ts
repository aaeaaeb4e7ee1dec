import { copyBytes } from '../../common/bytes.js'
import type { Clock } from '../../common/env.js'
import type { RpcChannel } from '../../transport/api.js'
import type { SyncPosition } from '../../wire/member-messages.js'
import { RegionTree } from '../core/region-tree.js'

/** Between two questions of a follower that has everything. One that has not asks in each tick, for one page. */
const pauseMs = 250
const answerMsMax = 2_000

/** A following member's copy of the leader's regions (core/region-feed.ts), for the moment at which it leads itself. In memory only. */
export class RegionFollower {
  readonly #clock: Clock
  /** undefined: this member leads. */
  #tree: RegionTree | undefined = new RegionTree()
  #position: SyncPosition = { term: 0, sequence: 0, copyFrom: undefined }
  #dueMs = 0
  #wholeAtMs: number

  constructor(clock: Clock) {
    this.#clock = clock
    this.#wholeAtMs = clock.monotonicMs()
  }

  get size(): number { return this.#tree?.size ?? 0 }
  /** Since it last had all that the leader had. */
  get lagMs(): number { return this.#tree === undefined ? 0 : this.#clock.monotonicMs() - this.#wholeAtMs }

  /** For a leadership that begins; `resume` gives one back. */
  take(): RegionTree | undefined {
    const tree = this.#tree
    this.#tree = undefined
    return tree
  }

  resume(tree: RegionTree): void {
    this.#tree = tree
    this.#wholeAtMs = this.#clock.monotonicMs()
  }

  onTick(leader: RpcChannel | undefined): void {
    if (leader === undefined || this.#clock.monotonicMs() < this.#dueMs) return
    this.#dueMs = Infinity
    leader.send('SyncRegions', this.#position, { timeoutMs: answerMsMax }, answer => {
      const nowMs = this.#clock.monotonicMs()
      this.#dueMs = nowMs + pauseMs
      if (!answer.answered || !answer.result.ok || this.#tree === undefined) return
      const { term, sequence, copyFrom, behind, beats } = answer.result.value
      for (const beat of beats) this.#tree.putBeat(beat, nowMs)
      this.#position = { term, sequence, copyFrom: copyFrom && copyBytes(copyFrom) }
      if (behind > 0 || copyFrom !== undefined) this.#dueMs = nowMs
      else this.#wholeAtMs = nowMs
    })
  }
}
