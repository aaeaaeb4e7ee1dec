import type { Env } from '../../common/env.js'
import { StorageError } from '../../common/errors.js'
import { attemptOf, type RpcChannel } from '../../transport/api.js'
import { HeatColumn } from '../core/heat/heat-column.js'
import { HeatHistory, stepMs } from '../core/heat/heat-history.js'

/** The polling interval of a follower that is up to date. One that is behind fetches a column every tick. */
const pauseMs = stepMs / 2
const responseMsMax = 5_000

/** Keeps a follower's copy of the heat map up to date, so that the history survives when it becomes the leader. */
export class HeatFollower {
  readonly history = new HeatHistory()
  readonly #env: Env
  #dueMs: number

  constructor(env: Env) {
    this.#env = env
    this.#dueMs = env.clock.monotonicMs() + pauseMs
  }

  onTick(leader: RpcChannel | undefined): void {
    const { clock } = this.#env
    if (leader === undefined || clock.monotonicMs() < this.#dueMs) return
    this.#dueMs = Infinity
    leader.send('SyncHeat', { untilMs: this.history.untilMs }, attemptOf(responseMsMax), response => {
      const column = response.answered && response.result.ok ? response.result.value.column : undefined
      this.#dueMs = clock.monotonicMs() + (column !== undefined && this.#take(column) ? 0 : pauseMs)
    })
  }

  #take(column: Uint8Array): boolean {
    try {
      return this.history.add(HeatColumn.decode(column))
    } catch (error) {
      if (!(error instanceof StorageError)) throw error
      this.#env.log('warn', 'pd.heat-unreadable', { reason: error.message })
      return false
    }
  }
}
