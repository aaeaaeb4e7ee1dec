import { shellWord } from '../common/shell.js'
import { composeTs, physicalOf, type Ts } from '../common/ids.js'
import { gcPauseOwners, gcPauseText, isGcPause } from '../meta/files/gc-pause.js'
import type { ServerError } from '../common/errors.js'
import { err, ok, type Result } from '../common/result.js'
import { laterTs, tsZero } from '../common/keys/ts-codec.js'
import type { KnownProblem } from '../meta/problems.js'
import type { GcBarrier, GcStatus, Requests } from '../wire/messages.js'
import type { PdConfig } from './config.js'
import type { ClusterState, CommandResult } from './core/cluster-state.js'
import type { PdCommand } from './core/commands.js'
import { foreignCollector } from './core/gc-state.js'
import { SafePointDelay } from './core/safe-point-delay.js'
import { oldestTidbTs } from './core/tidb-sessions.js'
import { retentionMsOf } from './member-settings.js'

export interface GcPorts {
  readonly config: PdConfig
  readonly state: () => ClusterState
  /** The TSO clock and the monotonic clock. */
  readonly tsoMs: () => number
  readonly monotonicMs: () => number
  readonly notLeader: () => ServerError
  readonly propose: (command: PdCommand, done: (result: CommandResult | undefined) => void) => void
}

/** Who raises the safe point. A restore gives up history that its target never had, so no retention limits it. */
export type Raiser = 'pd' | 'external' | 'restore'

type Done = (result: Result<GcStatus, ServerError>) => void

/** PD's own collector pauses for this long after an external one moved the safe point. TiDB's does so every ten minutes. */
const foreignMs = 30 * 60_000
/**
 * A barrier without a time limit is stored as one that expires this long after its timestamp last moved, on the TSO clock. The expiry
 * thus records when it moved, for every later leader.
 */
const unlimitedMs = 100 * 365 * 24 * 3_600_000
const isUnlimited = (ttlMs: number): boolean => ttlMs > unlimitedMs / 2
/** An unlimited barrier that has not moved for this long is reported as a problem. */
const unmovedMsMax = 24 * 3_600_000
/** The least forward jump of the TSO clock that is reported as delaying GC. A smaller one is normal after a restart. */
const jumpMsMin = 60_000
/** The TSO clock may gain this much on the monotonic clock before that counts as a jump. */
const driftMsMax = 100
/** The replicated clock is saved when it is this far behind. The next leader starts from it, and lags by the difference. */
const unsavedMsMax = 30_000
/** The name of the requested age among PD's run-time settings. */
const requestedAge = 'gcRequestedAgeMs'
const ahead: ServerError = { kind: 'InvalidArgument', reason: 'the timestamp is ahead of PD' }

const setRequestedAge = (ms: number): PdCommand => ({
  kind: 'changeScheduling',
  change: { kind: 'configure', settings: { [requestedAge]: ms || null } },
})

/** The PD leader's part of GC: computes the next safe point from the life time, and proposes safe points and barriers. */
export class GcKeeper {
  readonly #ports: GcPorts
  /** What limited the last lock sweep, such as a live transaction or an unreachable store. */
  obstacle = ''

  #clock: { readonly ms: number; readonly atMs: number }
  /** The monotonic clock at the start of this leadership. */
  readonly #sinceMs: number
  /** `#steadyMs` minus the monotonic clock. */
  #offsetMs: number
  /** A forward jump of the TSO clock that `#steadyMs` leaves out yet: when this leader saw it, and the offset that includes it. */
  #jump: { readonly atMs: number; readonly offsetMs: number } | undefined
  readonly #delay: SafePointDelay
  /** The external collector's barriers that are proposed and not applied yet. A raise that follows one in the log must not shorten it. */
  readonly #proposed = new Set<{ readonly leftMs: number }>()

  constructor(ports: GcPorts) {
    this.#ports = ports
    this.#sinceMs = ports.monotonicMs()
    const [atMs, tsoMs, { clockMs, safePoint }] = [this.#sinceMs, Math.floor(ports.tsoMs()), ports.state().gc]
    this.#clock = { ms: clockMs === 0 ? tsoMs : clockMs, atMs }
    this.#offsetMs = this.#clock.ms - atMs
    // The time since the clock was saved may have passed, or may be a jump.
    this.#jump = { atMs, offsetMs: tsoMs - atMs }
    this.#delay = new SafePointDelay(safePoint, atMs)
  }

  /**
   * The TSO clock without its recent forward jumps, which come from the wall clock, a reset or a restore. A jump is included once it is
   * a life time old, because all timestamps before it have expired then.
   */
  get #steadyMs(): number {
    const atMs = this.#ports.monotonicMs()
    const tsoMs = Math.floor(this.#ports.tsoMs())
    if (tsoMs - atMs > this.#offsetMs + driftMsMax) this.#jump ??= { atMs, offsetMs: tsoMs - atMs }
    if (this.#jump !== undefined && atMs - this.#jump.atMs >= Math.max(this.#lifeTimeMs, this.#retentionMs)) {
      this.#offsetMs = this.#jump.offsetMs
      this.#jump = undefined
    }
    return Math.min(tsoMs, Math.round(atMs + this.#offsetMs))
  }

  /** The replicated clock, by which barriers expire. It follows `#steadyMs` at no more than twice real time, so none expires at once. */
  get #nowMs(): number {
    const atMs = this.#ports.monotonicMs()
    const begun = this.#clock
    const ms = Math.min(this.#steadyMs, Math.floor(begun.ms + 2 * (atMs - begun.atMs)))
    if (ms > begun.ms) this.#clock = { ms, atMs }
    return this.#clock.ms
  }

  /** Saves the clock, unless a recent safe point or barrier has done so. */
  saveClock(): void {
    const [nowMs, { gc }] = [this.#nowMs, this.#ports.state()]
    if (!gc.isEmpty && nowMs - gc.clockMs >= unsavedMsMax)
      this.#ports.propose({ kind: 'gcSafePoint', nowMs, safePoint: tsZero, foreignMs: 0 }, () => {})
  }

  #isAhead(ts: Ts): boolean {
    return ts > composeTs(Math.ceil(this.#ports.tsoMs()) + 1, 0)
  }

  /** How old the safe point was that an external collector requested last; 0: none is recorded. */
  get #requestedAgeMs(): number {
    return Number(this.#ports.state().scheduling.tuning.settings[requestedAge] ?? 0)
  }

  /**
   * How long versions are kept: `gc.life-time`, or longer if an external collector requested that, so that it still finds its versions
   * after PD's collector has resumed. 0: automatic GC is off.
   */
  get #lifeTimeMs(): number {
    const { gcLifeTimeMs } = this.#ports.config
    return gcLifeTimeMs === 0 ? 0 : Math.max(gcLifeTimeMs, this.#requestedAgeMs)
  }

  /** Versions older than this TSO time have outlived the life time. */
  #expiredMs(lifeTimeMs = this.#lifeTimeMs): number {
    return this.#steadyMs - lifeTimeMs
  }

  get #retentionMs(): number {
    return retentionMsOf(this.#ports.config, this.#ports.state().scheduling.tuning.settings)
  }

  /** A negative `gc.ratio-threshold` turns GC off, so the versions before the pause stay too. */
  get #isOff(): boolean {
    return this.owners.includes(gcPauseOwners.br)
  }

  /** The operator's limit for every collector, never below the safe point; undefined if there is none. */
  get #retainedTs(): Ts | undefined {
    const [{ safePoint }, retentionMs] = [this.#ports.state().gc, this.#retentionMs]
    if (this.#isOff) return safePoint
    if (retentionMs === 0) return undefined
    return laterTs(safePoint, composeTs(Math.max(0, this.#expiredMs(retentionMs)), 0))
  }

  /** How far the operator's settings let the safe point move towards `wanted`. */
  allowed(wanted: Ts, raiser: Raiser): Ts {
    const retainedTs = raiser === 'restore' ? undefined : this.#retainedTs
    return retainedTs !== undefined && retainedTs < wanted ? retainedTs : wanted
  }

  /** The next safe point, once the locks below it are resolved; undefined: there is nothing to do, or an external collector does it. */
  get target(): Ts | undefined {
    const {
      config: { gcLifeTimeMs },
      state,
    } = this.#ports
    const [nowMs, expiredMs, { gc }] = [this.#nowMs, this.#expiredMs(), state()]
    if (gcLifeTimeMs === 0 || expiredMs <= 0 || !state().isBootstrapped || gc.isForeign(nowMs)) return undefined
    const expired = composeTs(expiredMs, 0)
    const tidbTs = oldestTidbTs(state().etcd.history)
    const byAge = tidbTs !== undefined && tidbTs < expired ? tidbTs : expired
    const [lowest] = gc.barriers(nowMs)
    const target = this.allowed(lowest !== undefined && lowest.ts < byAge ? lowest.ts : byAge, 'pd')
    return target > gc.safePoint ? target : undefined
  }

  /** How much longer than the life time versions are kept. Before the first safe point, counted from the start of this leadership. */
  get lagMs(): number {
    const {
      config: { gcLifeTimeMs },
      state,
      monotonicMs,
      tsoMs,
    } = this.#ports
    const { safePoint } = state().gc
    const ageMs = safePoint === 0n ? monotonicMs() - this.#sinceMs : tsoMs() - physicalOf(safePoint)
    return gcLifeTimeMs === 0 ? 0 : Math.max(0, ageMs - this.#lifeTimeMs)
  }

  /** The longest time that an unlimited barrier has not moved; 0 when there is none. */
  get unmovedMs(): number {
    return Math.max(0, ...this.#barriers().map(barrier => barrier.unmovedMs ?? 0))
  }

  get owners(): readonly string[] {
    return this.#barriers().map(({ owner }) => owner)
  }

  problems(): readonly KnownProblem[] {
    return this.#barriers().flatMap((barrier): KnownProblem | [] => {
      const { owner, unmovedMs = 0 } = barrier
      if (isGcPause(barrier)) return { kind: 'gc-paused', subject: 0, text: gcPauseText(owner) }
      return unmovedMs < unmovedMsMax
        ? []
        : {
            kind: 'gc-hold-stale',
            subject: 0,
            text:
              `GC is held by ${owner}, which has no time limit and has not moved for ${Math.floor(unmovedMs / 3_600_000)} h. ` +
              `If its owner is gone, run: karst ctl gc drop ${owner.startsWith('-') ? '-- ' : ''}${shellWord(owner)}`,
          }
    })
  }

  /** The safe point for stores, which can follow the published one after a delay. */
  enforced(): Ts {
    return this.#delay.enforced(this.#ports.state().gc.safePoint, this.#ports.monotonicMs())
  }

  /** Why `ts` cannot be a safe point or a barrier. */
  refusal(ts: Ts): ServerError | undefined {
    return this.#isAhead(ts) ? ahead : undefined
  }

  /**
   * Records the age of a safe point that an external collector requests. That is unnecessary while its barrier has no time limit, like
   * TiDB's. The raise that follows in the log reports whether both were applied.
   */
  recordRequest(safePoint: Ts): void {
    const isInCharge = this.#barriers().some(
      ({ owner, unmovedMs }) => owner === foreignCollector && unmovedMs !== undefined,
    )
    if (physicalOf(safePoint) === 0 || isInCharge) return
    this.#ports.propose(setRequestedAge(Math.max(0, Math.floor(this.#ports.tsoMs()) - physicalOf(safePoint))), () => {})
  }

  resetRequestedAge(done: Done): void {
    if (this.#requestedAgeMs === 0) done(ok(this.status()))
    else this.#propose(tsZero, setRequestedAge(0), done)
  }

  /** Proposes a higher GC safe point. The caller has resolved the locks up to `wanted` in all keyspaces. */
  raise(wanted: Ts, raiser: Raiser, done: Done): void {
    const safePoint = this.allowed(wanted, raiser)
    const pauseMs =
      raiser !== 'pd'
        ? Math.max(this.#foreignMsAfter(safePoint), ...[...this.#proposed].map(({ leftMs }) => leftMs))
        : 0
    this.#propose(safePoint, { kind: 'gcSafePoint', nowMs: this.#nowMs, safePoint, foreignMs: pauseMs }, done)
  }

  /** An external raise renews the collector's barrier. It must not shorten one that was set for longer. */
  #foreignMsAfter(wanted: Ts): number {
    const barriers = this.#barriers()
    const own = barriers.find(({ owner }) => owner === foreignCollector)
    if (own?.unmovedMs === undefined) return Math.max(foreignMs, own?.leftMs ?? 0)
    const isMoved = wanted > own.ts && barriers.every(other => other === own || other.ts > own.ts)
    return isMoved ? this.#unlimitedLeftMs : own.leftMs
  }

  get #unlimitedLeftMs(): number {
    return Math.floor(this.#ports.tsoMs()) + unlimitedMs - this.#nowMs
  }

  /**
   * Where an external collector's barrier goes. TiDB destroys the tables that were dropped before the lowest barrier, and does so
   * before it raises the safe point, so the retention has to hold here already. The lowest barrier never goes back.
   */
  #collectorTs(wanted: Ts): Ts {
    const barriers = this.#barriers()
    const grantedTs = barriers.some(({ owner }) => owner === foreignCollector) ? barriers[0]!.ts : tsZero
    return wanted < grantedTs ? wanted : laterTs(grantedTs, this.allowed(wanted, 'external'))
  }

  setBarrier({ owner, ts: wanted, ttlMs, reason }: Requests['SetGcBarrier'], done: Done): void {
    const ts = owner === foreignCollector ? this.#collectorTs(wanted) : wanted
    const known = this.#barriers().find(barrier => barrier.owner === owner)
    // A collector that requests more is alive, even if the retention keeps its barrier in place.
    const isRenewal = known?.unmovedMs !== undefined && known.ts === laterTs(wanted, this.#ports.state().gc.safePoint)
    const proposed = {
      leftMs: !isUnlimited(ttlMs) ? Math.ceil(ttlMs) : isRenewal ? known.leftMs : this.#unlimitedLeftMs,
    }
    const nowMs = this.#nowMs
    const barrier = { owner, ts, reason, untilMs: ttlMs === 0 ? 0 : nowMs + proposed.leftMs }
    if (owner === foreignCollector) this.#proposed.add(proposed)
    this.#propose(wanted, { kind: 'gcBarrier', nowMs, barrier }, result => {
      this.#proposed.delete(proposed)
      done(result)
    })
  }

  #propose(ts: Ts, command: PdCommand, done: Done): void {
    const refusal = this.refusal(ts)
    if (refusal !== undefined) return done(err(refusal))
    this.#ports.propose(command, result => {
      // Starts the delay of a new safe point now, and not at the next store heartbeat.
      this.enforced()
      if (result === undefined) done(err(this.#ports.notLeader()))
      else done(result.ok ? ok(this.status()) : result)
    })
  }

  /** @param isPoll  the caller checks its own reads against the safe point */
  status(isPoll = false): GcStatus {
    const {
      config: { gcLifeTimeMs },
      state,
      tsoMs,
      monotonicMs,
    } = this.#ports
    if (isPoll) this.#delay.polled(monotonicMs())
    const now = composeTs(Math.floor(tsoMs()), 0)
    const barriers = this.#barriers()
    const [{ safePoint }, requestedAgeMs] = [state().gc, this.#requestedAgeMs]
    const retainedTs = this.#retainedTs
    return {
      safePoint,
      lifeTimeMs: gcLifeTimeMs,
      now,
      barriers,
      heldBy: this.#heldBy(barriers),
      ...(requestedAgeMs !== 0 && { requestedAgeMs }),
      ...(retainedTs !== undefined && { retainedTs }),
    }
  }

  #barriers(): readonly GcBarrier[] {
    const nowMs = this.#nowMs
    const tsoMs = Math.floor(this.#ports.tsoMs())
    return this.#ports
      .state()
      .gc.barriers(nowMs)
      .map(barrier =>
        isUnlimited(barrier.leftMs)
          ? { ...barrier, unmovedMs: Math.max(0, tsoMs + unlimitedMs - nowMs - barrier.leftMs) }
          : barrier,
      )
  }

  #heldBy(barriers: readonly GcBarrier[]): string {
    const {
      config: { gcLifeTimeMs },
      tsoMs,
    } = this.#ports
    if (this.#isOff) return `${gcPauseOwners.br}: gc.ratio-threshold is negative, so nothing is collected`
    if (barriers.some(({ owner }) => owner === foreignCollector)) {
      const retention = this.#retentionMs === 0 ? '' : `gc.life-time keeps the last ${this.#retentionMs / 1_000} s`
      return [`${foreignCollector}: an external collector sets the safe point`, retention, this.obstacle]
        .filter(Boolean)
        .join('; ')
    }
    if (gcLifeTimeMs === 0) return 'gc.life-time is 0: nothing is collected, unless an external collector does it'
    const [[lowest], expiredMs] = [barriers, this.#expiredMs()]
    if (lowest !== undefined && physicalOf(lowest.ts) < expiredMs) return `${lowest.owner}: ${lowest.reason}`
    const tidbTs = oldestTidbTs(this.#ports.state().etcd.history)
    if (tidbTs !== undefined && physicalOf(tidbTs) < expiredMs)
      return `a TiDB server: its oldest transaction began at ${tidbTs}`
    const jumpMs = tsoMs() - this.#lifeTimeMs - expiredMs
    if (this.obstacle !== '' || jumpMs <= jumpMsMin) return this.obstacle
    return (
      `PD's clock is ${Math.round(jumpMs / 1_000)} s ahead of the time that GC has counted, after a downtime or a clock jump. ` +
      'GC catches up once this PD leader has run for gc.life-time after that, or at most twice as long'
    )
  }
}
