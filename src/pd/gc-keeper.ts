import { composeTs, physicalOf } from '../common/ids.js'
import type { Ts } from '../common/ids.js'
import type { ServerError } from '../common/errors.js'
import { err, ok } from '../common/result.js'
import type { Result } from '../common/result.js'
import { hasFeature } from '../wire/features.js'
import type { GcStatus, Requests } from '../wire/messages.js'
import type { ClusterState, CommandResult } from './core/cluster-state.js'
import type { PdCommand } from './core/commands.js'
import { foreignCollector } from './core/gc-state.js'
import type { GcConfig } from './core/gc-state.js'

export interface GcPorts {
  readonly config: GcConfig
  readonly state: () => ClusterState
  /** The clock of timestamps, and one that only counts. */
  readonly tsoMs: () => number
  readonly monotonicMs: () => number
  readonly notLeader: () => ServerError
  readonly propose: (command: PdCommand, done: (result: CommandResult | undefined) => void) => void
}

type Done = (result: Result<GcStatus, ServerError>) => void

/** For so long after its last word a collector that is none of ours is believed to live. TiDB's speaks every ten minutes. */
const foreignMs = 30 * 60_000
/** Barriers that are set for ever. */
const barrierMsMax = 100 * 365 * 24 * 3_600_000
const ahead: ServerError = { kind: 'InvalidArgument', reason: 'the timestamp is ahead of PD' }
const off: ServerError = { kind: 'Unimplemented', what: 'safe points, while some node of the cluster does not know them' }

/** What PD's leader does about old versions: says up to where they may go by age, and passes on what others need. */
export class GcKeeper {
  readonly #ports: GcPorts
  /** Who collects says what keeps him: a transaction that lives, a store that is silent. */
  obstacle = ''

  #clock: { readonly ms: number; readonly atMs: number } | undefined
  readonly #sinceMs: number

  constructor(ports: GcPorts) {
    this.#ports = ports
    this.#sinceMs = ports.monotonicMs()
  }

  /**
   * The time that life times and barriers are measured by. It follows the clock of timestamps, at most at twice the speed of time: when
   * all of PD was restarted, that one believes a wall clock, which may have stepped ahead.
   */
  get #nowMs(): number {
    const { state, tsoMs, monotonicMs } = this.#ports
    const [atMs, leadMs] = [monotonicMs(), Math.floor(tsoMs())]
    const begun = this.#clock ?? { ms: state().gc.clockMs === 0 ? leadMs : state().gc.clockMs, atMs }
    const ms = Math.max(begun.ms, Math.min(leadMs, Math.floor(begun.ms + 2 * (atMs - begun.atMs))))
    if (ms > begun.ms || this.#clock === undefined) this.#clock = { ms, atMs }
    return ms
  }

  #isAhead(ts: Ts): boolean { return ts > composeTs(Math.ceil(this.#ports.tsoMs()) + 1, 0) }
  get #isOn(): boolean { return hasFeature(this.#ports.state().features, 'gc') }

  /** Up to where versions may go now, once no lock is left below; undefined: nothing has changed, or others see to it. */
  get target(): Ts | undefined {
    const { config: { gcLifeTimeMs }, state } = this.#ports
    const [nowMs, { gc }] = [this.#nowMs, state()]
    if (gcLifeTimeMs === 0 || nowMs <= gcLifeTimeMs || !this.#isOn || gc.isForeign(nowMs)) return undefined
    const byAge = composeTs(nowMs - gcLifeTimeMs, 0)
    const [lowest] = gc.barriers(nowMs)
    const target = lowest !== undefined && lowest.ts < byAge ? lowest.ts : byAge
    return target > gc.safePoint ? target : undefined
  }

  /** How far the safe point is behind where the life time would have it. Before there is one: since this member leads. */
  get lagMs(): number {
    const { config: { gcLifeTimeMs }, state, monotonicMs } = this.#ports
    const { safePoint } = state().gc
    const ageMs = safePoint === 0n ? monotonicMs() - this.#sinceMs : this.#nowMs - physicalOf(safePoint)
    return gcLifeTimeMs === 0 ? 0 : Math.max(0, ageMs - gcLifeTimeMs)
  }

  raise(safePoint: Ts, isForeign: boolean, done: Done): void {
    if (this.#isAhead(safePoint)) return done(err(ahead))
    this.#propose({ kind: 'gcSafePoint', nowMs: this.#nowMs, safePoint, foreignMs: isForeign ? foreignMs : 0 }, done)
  }

  setBarrier({ owner, ts, ttlMs, reason }: Requests['SetGcBarrier'], done: Done): void {
    if (this.#isAhead(ts)) return done(err(ahead))
    const nowMs = this.#nowMs
    const leftMs = Math.min(owner === foreignCollector ? foreignMs : barrierMsMax, Math.ceil(ttlMs))
    this.#propose({ kind: 'gcBarrier', nowMs, barrier: { owner, ts, reason, untilMs: ttlMs === 0 ? 0 : nowMs + leftMs } }, done)
  }

  #propose(command: PdCommand, done: Done): void {
    if (!this.#isOn) return done(err(off))
    this.#ports.propose(command, result => {
      if (result === undefined) done(err(this.#ports.notLeader()))
      else done(result.ok ? ok(this.status()) : result)
    })
  }

  status(): GcStatus {
    const { config: { gcLifeTimeMs }, state } = this.#ports
    const [nowMs, { gc }] = [this.#nowMs, state()]
    const now = composeTs(Math.floor(this.#ports.tsoMs()), 0)
    const barriers = gc.barriers(nowMs)
    return { safePoint: gc.safePoint, lifeTimeMs: gcLifeTimeMs, now, barriers, heldBy: this.#heldBy(nowMs) }
  }

  #heldBy(nowMs: number): string {
    const { config: { gcLifeTimeMs }, state } = this.#ports
    const { gc } = state()
    if (!this.#isOn) return 'some node of the cluster does not know safe points yet'
    if (gc.isForeign(nowMs)) return `${foreignCollector}: another collector than ours sets the safe point`
    if (gcLifeTimeMs === 0) return 'gc.life-time is 0: nothing is collected'
    const [lowest] = gc.barriers(nowMs)
    if (lowest !== undefined && physicalOf(lowest.ts) < nowMs - gcLifeTimeMs) return `${lowest.owner}: ${lowest.reason}`
    return this.obstacle
  }
}
