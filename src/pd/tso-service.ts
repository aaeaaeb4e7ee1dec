import type { Env } from '../common/env.js'
import type { ServerError } from '../common/errors.js'
import type { Client } from '../common/flow/quota.js'
import type { Result } from '../common/result.js'
import type { PdConfig } from './config.js'
import type { ClusterState, CommandResult } from './core/cluster-state.js'
import type { PdCommand } from './core/commands.js'
import { coldStartMs, TsoOracle, type TsoBatch, type TsoNow } from './core/tso.js'
import { TsoQueue } from './tso-queue.js'

export interface TsoPorts {
  readonly env: Env
  readonly config: PdConfig
  readonly notLeader: () => ServerError
  /** How long a request may wait for a new window. */
  readonly waitMsMax: () => number
  /** `done` gets undefined if the outcome is unknown. */
  readonly propose: (command: PdCommand, done: (result: CommandResult | undefined) => void) => void
}

/** Serves timestamps during one leadership, and keeps the oracle's window saved through Raft. */
export class TsoService {
  readonly oracle: TsoOracle
  readonly #port: TsoPorts
  readonly #waiting: TsoQueue
  #isOver = false
  #warnedJump = false

  /** @param sinceContactMs  see `LeadershipPort` */
  constructor(
    port: TsoPorts,
    saved: Pick<ClusterState, 'tsoBoundMs' | 'tsoResumeMs'>,
    sinceContactMs: number | undefined,
  ) {
    const { env, config, notLeader, waitMsMax } = (this.#port = port)
    this.oracle = new TsoOracle(config)
    this.#waiting = new TsoQueue({
      env,
      notLeader,
      waitingMax: config.waitingMax,
      waitMsMax,
      issue: count => this.#issue(count),
      waitsForClock: () => this.oracle.hasWindow,
    })
    const [{ tsoBoundMs, tsoResumeMs }, now] = [saved, this.#now()]
    const isCold = sinceContactMs === undefined && tsoBoundMs > 0 && tsoResumeMs === tsoBoundMs
    const resumeMs = isCold ? coldStartMs(tsoBoundMs, now.wallMs, config) : tsoResumeMs
    this.oracle.begin(tsoBoundMs, now, sinceContactMs, resumeMs)
    this.#warnOfJump()
  }

  /** The oracle's physical time. */
  get clockMs(): number {
    return this.oracle.clockMs(this.#now())
  }

  onTick(): void {
    this.saveWindow()
    this.#warnOfJump()
    this.#waiting.serve()
  }

  /** Stops issuing timestamps, and fails the waiting requests. */
  end(): void {
    this.#isOver = true
    this.oracle.end()
    this.#waiting.end()
  }

  /**
   * Calls `done` synchronously if the TSO window allows it. The caller must have confirmed this leadership since the request arrived.
   * The timestamps are then above all that were returned before that, and below those of any later leader, however long they wait.
   */
  request(count: number, client: Client, done: (result: Result<TsoBatch, ServerError>) => void): void {
    if (!this.#waiting.add(count, client, done)) this.saveWindow()
  }

  /** Proposes the next window, if one is due. */
  saveWindow(): void {
    if (this.#isOver) return
    const boundMs = this.oracle.windowToSave(this.#now())
    if (boundMs === undefined) return
    this.#port.propose({ kind: 'tsoWindow', boundMs }, result => {
      if (result?.ok === true) {
        this.oracle.saved(boundMs)
        this.#waiting.serve()
      } else {
        this.oracle.saveFailed()
      }
    })
  }

  #issue(count: number): TsoBatch | undefined {
    const batch = this.oracle.issue(count, this.#now())
    this.#warnOfJump()
    return batch
  }

  #warnOfJump(): void {
    if (this.oracle.forwardJumpMs > 0 === this.#warnedJump) return
    this.#warnedJump = !this.#warnedJump
    const { forwardJumpMs, isWallRefused } = this.oracle
    const follows = isWallRefused ? 'the monotonic clock' : 'at twice the speed of time'
    if (this.#warnedJump)
      this.#port.env.log('warn', 'pd.tso.clock-jumped-forward', { aheadMs: Math.round(forwardJumpMs), follows })
    else this.#port.env.log('info', 'pd.tso.clock-believed-again')
  }

  #now(): TsoNow {
    const { clock } = this.#port.env
    return { wallMs: clock.wallMs(), monotonicMs: clock.monotonicMs() }
  }
}
