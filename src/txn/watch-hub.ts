import type { Env } from '../common/env.js'
import { emptyBytes } from '../common/bytes.js'
import type { ServerError } from '../common/errors.js'
import { peerId } from '../common/ids.js'
import type { LogIndex, RegionId, Ts } from '../common/ids.js'
import { singleKey, wholeRegion } from '../common/key-range.js'
import { endWithin } from '../common/region.js'
import type { Region } from '../common/region.js'
import { err } from '../common/result.js'
import { ChangeLog } from '../mvcc/changes.js'
import { sampleOf } from '../mvcc/lock-index.js'
import { lockInfo } from '../mvcc/lock.js'
import type { RegionObserver, RegionStore } from '../store/api.js'
import type { RequestContext, Requests } from '../wire/messages.js'
import { checkBounds } from './limits.js'
import type { LedRegion, ResolvedTs } from './resolved-ts.js'
import type { SafeTs } from './safe-ts.js'
import type { Timestamps } from './timestamps.js'
import { answerBytesMax, watchAnswer, WatchAnswers } from './watch-answers.js'
import type { AnswerWatch, Watched } from './watch-answers.js'

/** Of one region's latest changes, and of all together. */
const regionBytesMax = 8 << 20
const storeBytesMax = 64 << 20
/** A commit waits so long for others to be told with it, and longer the more are to be told: they cost time that others want, too. */
const gapMsMin = 4
const gapMsMax = 80
const gapMsPerAnswer = 0.06
const againMs = 50
/** Who was not told anything hears how far all is known; whose region nobody watches any more forgets its changes. */
const sweepMs = 100
const idleMs = 10_000
const waitMsMax = 30_000
/** A lock that stands in the way for longer is shown to watchers: its transaction may have nobody left who ends it. */
const heldMsMin = 1_500
const rawMode = 0x72

const noVersions = err<ServerError>({
  kind: 'InvalidArgument', reason: 'raw keys have no versions: only those of transactions can be watched',
})

export interface WatchPorts {
  readonly env: Env
  readonly store: RegionStore
  readonly timestamps: Timestamps
  readonly resolved: ResolvedTs
  readonly safe: SafeTs
}

interface Poll extends Watched {
  readonly wanted: Ts
  readonly untilMs: number
  readonly respond: AnswerWatch
}

interface WatchedRegion {
  readonly led: LedRegion
  log: ChangeLog
  readonly polls: Set<Poll>
  usedAtMs: number
}

/**
 * Changes of regions that are led here, for those who watch them. They are told when nothing can be committed before them any more: that
 * needs a timestamp of PD, asked for right after a commit, for all regions together. Who has come as far as the latest changes go is told
 * out of memory; whoever is older, or slower, out of the versions that the engine keeps.
 */
export class WatchHub implements RegionObserver {
  readonly #ports: WatchPorts
  readonly #answers: WatchAnswers
  readonly #regions = new Map<RegionId, WatchedRegion>()
  #isDue = false
  #isSweeping = false
  #answered = 0
  #told = 0

  constructor(ports: WatchPorts) {
    this.#ports = ports
    this.#answers = new WatchAnswers(ports.env, ports.store)
  }

  get #nowMs(): number { return this.#ports.env.clock.monotonicMs() }

  watch({ context, start, end, after, afterKey, wanted, waitMs }: Requests['KvWatch'], respond: AnswerWatch): void {
    const refusal = checkBounds(start, end, afterKey)
    if (refusal !== undefined) return respond(err(refusal))
    if (start[0] === rawMode) return respond(noVersions)
    const leader = this.#ports.store.leaderOf(context, singleKey(start))
    if (!leader.ok) return respond(leader)
    const { regionId } = context
    const led = this.#ports.resolved.get(regionId)
    if (leader.value !== undefined || led === undefined) return respond(err({ kind: 'NotLeader', regionId, leader: leader.value }))
    const cursor = { ts: after, key: afterKey }
    const tooOld = this.#answers.tooOld(cursor)
    if (tooOld !== undefined) return respond(tooOld)
    const region = this.#regionOf(led)
    const poll: Poll = {
      led, start, end: endWithin(end, led.region), cursor, wanted, respond,
      untilMs: this.#nowMs + Math.min(waitMs, waitMsMax),
    }
    region.usedAtMs = this.#nowMs
    if (this.#serve(region, poll)) return
    region.polls.add(poll)
    if (wanted > region.log.mark || !region.log.hasBegun) this.#soon()
    this.#sweepSoon()
  }

  #regionOf(led: LedRegion): WatchedRegion {
    const { regionId } = led.region
    const known = this.#regions.get(regionId)
    if (known?.led === led) return known
    const region = { led, log: new ChangeLog(regionBytesMax), polls: new Set<Poll>(), usedAtMs: 0 }
    this.#regions.set(regionId, region)
    return region
  }

  /** @returns false: there is nothing to tell yet */
  #serve({ log }: WatchedRegion, poll: Poll): boolean {
    const { cursor, start, end, wanted, respond } = poll
    if (!log.reaches(cursor)) {
      if (cursor.ts > log.mark || (cursor.ts === log.mark && cursor.key.length === 0)) return false
      this.#answers.search(poll, log.mark, respond)
      return true
    }
    const part = log.after(cursor, start, end, answerBytesMax)
    if (part.changes.length === 0 && (wanted === 0n || part.next.ts < wanted)) return false
    this.#told += part.changes.length
    this.#answers.tell(poll, part, respond)
    return true
  }

  // —— what happens to regions

  // hot path: bench txn
  onApplied(regionId: RegionId, _index: LogIndex, records: Uint8Array): void {
    if (this.#regions.size === 0) return
    const region = this.#regions.get(regionId)
    if (region === undefined) return
    region.log.apply(records)
    if (region.log.isOverfull) region.log = new ChangeLog(regionBytesMax)
    if (region.log.hasWaiting && region.polls.size > 0) this.#soon()
  }

  onFollowing(regionId: RegionId): void {
    const region = this.#regions.get(regionId)
    this.#regions.delete(regionId)
    this.#refuse(region, { kind: 'NotLeader', regionId, leader: undefined })
  }

  onSplit(regions: readonly Region[]): void {
    this.#refuse(this.#regions.get(regions.at(-1)!.regionId), { kind: 'EpochNotMatch', currentRegions: regions })
  }

  #refuse(region: WatchedRegion | undefined, error: ServerError): void {
    if (region === undefined || region.polls.size === 0) return
    const polls = [...region.polls]
    region.polls.clear()
    this.#ports.env.defer(() => { for (const { respond } of polls) respond(err(error)) })
  }

  // —— how far all is known

  #soon(): void {
    if (this.#isDue) return
    this.#isDue = true
    const gapMs = Math.min(gapMsMax, gapMsMin + this.#answered * gapMsPerAnswer)
    this.#answered = 0
    this.#ports.env.setTimer(gapMs, this.#advance)
  }

  readonly #advance = (): void => {
    const { timestamps, resolved, env } = this.#ports
    // A log that is begun later may lack what was committed since PD has answered.
    const needy = [...this.#regions.values()].filter(isNeedy).map(region => ({ region, log: region.log }))
    timestamps.fresh(now => {
      this.#isDue = false
      if (now === undefined) {
        env.setTimer(againMs, () => { this.#soon() })
        return
      }
      for (const { region, log } of needy) if (resolved.isLed(region.led) && region.log === log) this.#ask(region, now)
      if ([...this.#regions.values()].some(region => isNeedy(region) && !needy.some(one => one.region === region))) this.#soon()
    })
  }

  /** Nobody else has led when `now` was given out, if we can say so now. */
  #ask(region: WatchedRegion, now: Ts): void {
    const { led, log } = region
    const { store, resolved, env } = this.#ports
    store.read(contextOf(led), wholeRegion, viewed => {
      if (!viewed.ok || !resolved.isLed(led) || region.log !== log) return
      log.begin(now)
      const upTo = resolved.upTo(led, now)
      if (upTo !== undefined) this.#resolve(region, upTo)
      // A transaction that is open holds it back: it is looked at again when that ends, and now and then.
      if (isNeedy(region)) env.setTimer(againMs, () => { this.#soon() })
    })
  }

  #resolve(region: WatchedRegion, ts: Ts): void {
    const { log, polls } = region
    if (ts <= log.mark) return
    log.resolve(ts)
    for (const poll of polls) {
      if (!this.#serve(region, poll)) continue
      polls.delete(poll)
      this.#answered++
    }
  }

  #sweepSoon(): void {
    if (this.#isSweeping) return
    this.#isSweeping = true
    this.#ports.env.setTimer(sweepMs, () => {
      this.#isSweeping = false
      this.#sweep()
      if (this.#regions.size > 0) this.#sweepSoon()
    })
  }

  #sweep(): void {
    const nowMs = this.#nowMs
    let bytes = 0
    for (const [regionId, region] of this.#regions) {
      if (region.polls.size === 0 && nowMs - region.usedAtMs > idleMs) {
        this.#regions.delete(regionId)
        continue
      }
      this.#followSafeTs(region)
      for (const poll of region.polls) if (poll.untilMs <= nowMs) this.#expire(region, poll)
      bytes += region.log.bytes
      if (bytes > storeBytesMax) region.log = new ChangeLog(regionBytesMax)
    }
  }

  /** Where nothing happens this costs no question. A successor may have said it, of entries that are not here. */
  #followSafeTs(region: WatchedRegion): void {
    const { led, log } = region
    const { store, safe, resolved } = this.#ports
    const { ts, index } = safe.of(led.region)
    if (!log.hasBegun || ts <= log.mark || index > led.index) return
    store.readReplica(contextOf(led), wholeRegion, index, viewed => {
      if (viewed.ok && resolved.isLed(led) && region.log === log) this.#resolve(region, ts)
    })
  }

  #expire({ led, log, polls }: WatchedRegion, poll: Poll): void {
    polls.delete(poll)
    const { cursor, respond } = poll
    const next = log.reaches(cursor) && log.mark > cursor.ts ? { ts: log.mark, key: emptyBytes } : cursor
    const oldest = led.locks.oldest
    const isOld = oldest !== undefined && this.#ports.timestamps.ageMs(oldest.startTs) > heldMsMin
    const sample = isOld ? sampleOf(oldest) : undefined
    respond(watchAnswer({ changes: [], next }, sample && lockInfo(sample.key, sample.lock)))
  }

  metrics(): Readonly<Record<string, number>> {
    let [watchers, bytes] = [0, 0]
    for (const { polls, log } of this.#regions.values()) {
      watchers += polls.size
      bytes += log.bytes
    }
    return { txn_watched_regions: this.#regions.size, txn_watchers: watchers, txn_watch_bytes: bytes, txn_watch_changes_total: this.#told }
  }
}

const contextOf = ({ region: { regionId, epoch } }: LedRegion): RequestContext => ({ regionId, epoch, peerId: peerId(0), timeoutMs: 1_000 })

const isNeedy = ({ log, polls }: WatchedRegion): boolean => {
  if (polls.size === 0) return false
  if (!log.hasBegun || log.hasWaiting) return true
  for (const { wanted } of polls) if (wanted > log.mark) return true
  return false
}
