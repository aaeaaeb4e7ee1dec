import { copyBytes } from '../../common/encoding/bytes.js'
import type { Clock } from '../../common/env.js'
import { attemptOf, type RpcChannel } from '../../transport/api.js'
import type { SyncPosition } from '../../wire/member-messages.js'
import { RegionTree } from '../core/regions/region-tree.js'

/** The polling interval of a follower that is up to date. One that is behind fetches a page every tick. */
const pauseMs = 250
const responseMsMax = 2_000

/** A follower's in-memory copy of the leader's regions (core/region-feed.ts), so that it can serve routes as soon as it is elected. */
export class RegionFollower {
  readonly #clock: Clock
  /** The copy of the leader's region tree; undefined while this member leads. */
  #tree: RegionTree | undefined = new RegionTree()
  #position: SyncPosition = { term: 0, sequence: 0, copyFrom: undefined }
  #dueMs = 0
  #wholeAtMs: number

  constructor(clock: Clock) {
    this.#clock = clock
    this.#wholeAtMs = clock.monotonicMs()
  }

  get size(): number {
    return this.#tree?.size ?? 0
  }
  /** The time since the copy was last up to date. */
  get lagMs(): number {
    return this.#tree === undefined ? 0 : this.#clock.monotonicMs() - this.#wholeAtMs
  }

  /** Hands the tree to a new leadership. `resume` returns one when the leadership ends. */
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
    leader.send('SyncRegions', this.#position, attemptOf(responseMsMax), response => {
      const nowMs = this.#clock.monotonicMs()
      this.#dueMs = nowMs + pauseMs
      if (!response.answered || !response.result.ok || this.#tree === undefined) return
      const { term, sequence, copyFrom, behind, beats } = response.result.value
      for (const heartbeat of beats) this.#tree.putHeartbeat(heartbeat, nowMs)
      this.#position = { term, sequence, copyFrom: copyFrom && copyBytes(copyFrom) }
      if (behind > 0 || copyFrom !== undefined) this.#dueMs = nowMs
      else this.#wholeAtMs = nowMs
    })
  }
}
