import { assert } from '../../common/assert.js'
import type { Env } from '../../common/env.js'
import { regionId, term } from '../../common/ids.js'
import { ok, type Result } from '../../common/result.js'
import type { PdConfig } from '../../pd/config.js'
import { ClusterState, type CommandResult } from '../../pd/core/cluster-state.js'
import { decodeProposal, encodeProposal, type PdCommand } from '../../pd/core/commands.js'
import { HeatHistory } from '../../pd/core/heat/heat-history.js'
import { Leadership } from '../../pd/leadership.js'
import { ownFeatures } from '../../wire/features.js'
import type { SimRandom } from '../random.js'
import type { Scheduler } from '../scheduler.js'

const epochWallMs = 1_800_000_000_000

/** PD's real Leadership and replicated state, without Raft or sockets. */
export class ModelPd {
  state = new ClusterState()
  leadership: Leadership
  readonly #heatHistory = new HeatHistory()
  readonly env: Env

  constructor(
    time: Scheduler,
    random: SimRandom,
    readonly config: PdConfig,
  ) {
    this.env = {
      name: 'pd',
      random,
      clock: { monotonicMs: () => time.now, wallMs: () => epochWallMs + Math.floor(time.now) },
      get network(): never {
        throw new Error('the model of PD has no network')
      },
      setTimer: (delayMs, run) => {
        const event = time.after(delayMs, run)
        return {
          cancel: () => {
            event.run = undefined
          },
        }
      },
      defer: run => {
        time.after(0, run)
      },
      log: () => {},
      failpoint: () => {},
    }
    this.must({ kind: 'enableFeatures', features: ownFeatures })
    this.leadership = this.#lead(1)
  }

  /** Simulates a failover. The new leader has the replicated state and the heat map, but no heartbeats. */
  changeLeader(): void {
    this.leadership.end()
    this.state = ClusterState.decode(this.state.encode())
    this.leadership = this.#lead(this.leadership.term + 1)
  }

  confirmLeadership(done: (result: Result<Leadership, never>) => void): void {
    done(ok(this.leadership))
  }

  must(command: PdCommand): number {
    const result = this.state.apply(command)
    assert(result.ok, () => `PD refuses ${command.kind}: ${JSON.stringify(result)}`)
    return result.value
  }

  #lead(count: number): Leadership {
    const apply = (command: PdCommand): CommandResult =>
      this.state.apply(decodeProposal(encodeProposal({ incarnation: 1, sequence: 1 }, command)).command)
    return new Leadership(
      {
        env: this.env,
        config: this.config,
        state: () => this.state,
        slackMs: () => 0,
        sinceContactMs: 0,
        ownFeatures,
        heatHistory: this.#heatHistory,
        memberFeatures: () => [],
        notLeader: () => ({ kind: 'NotLeader', regionId: regionId(1), leader: undefined }),
        propose: (command, done) => {
          this.env.defer(() => {
            done(apply(command))
          })
        },
      },
      term(count),
    )
  }
}
