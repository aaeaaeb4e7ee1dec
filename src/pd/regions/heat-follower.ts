import type { Env } from '../../common/env.js'
import { StorageError } from '../../common/errors.js'
import type { RpcChannel } from '../../transport/api.js'
import { HeatColumn } from '../core/heat/heat-column.js'
import { HeatHistory, stepMs } from '../core/heat/heat-history.js'

/** Between two questions of a follower that has everything. One that has not asks in each tick, for one column. */
const pauseMs = stepMs / 2
const answerMsMax = 5_000

/** Keeps a following member's heat map up with the leader's, for the moment at which it leads itself. */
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
    leader.send('SyncHeat', { untilMs: this.history.untilMs }, { timeoutMs: answerMsMax }, answer => {
      const column = answer.answered && answer.result.ok ? answer.result.value.column : undefined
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
