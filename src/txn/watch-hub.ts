import type { Env, Timer } from '../common/env.js'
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
/** When it comes this soon after the last were told, more will: it waits as long, and a stream of commits costs half the rounds. */
const streamGapMs = 15
const gapMsPerAnswer = 0.06
const againMs = 50
/** Who was not told anything hears how far all is known; whose region nobody watches any more forgets its changes. */
const sweepMs = 100
const idleMs = 10_000
const waitMsMax = 30_000
/** A lock that stands in the way for longer is shown to watchers: its transaction may have nobody left who ends it. */
const heldMsMin = 1_500
/** Questions stay when whoever asked has left, so the limits of connections do not bound them. */
const openMax = 65_536
const rawMode = 0x72

const crowded = err<ServerError>({ kind: 'ServerIsBusy', reason: `${openMax} watchers wait on this store already`, backoffMs: 200 })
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
  /** How many of them wait for the mark to reach a timestamp. */
  wanting: number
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
  /** Something has happened since PD was asked: its answer may be too old for that. */
  #isStirred = false
  #retry: Timer | undefined
  /** Questions that are not answered. */
  #open = 0
  #isSweeping = false
  #answered = 0
  #answeredAtMs = Number.NEGATIVE_INFINITY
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
    if (this.#open >= openMax) return respond(crowded)
    this.#open++
    const region = this.#regionOf(led)
    const poll: Poll = {
      led, epoch: led.region.epoch, start, end: endWithin(end, led.region), cursor, wanted,
      untilMs: this.#nowMs + Math.min(waitMs, waitMsMax),
      respond: answer => {
        this.#open--
        respond(answer)
      },
    }
    region.usedAtMs = this.#nowMs
    if (this.#serve(region, poll)) return
    region.polls.add(poll)
    if (wanted > 0n) region.wanting++
    if (isNeedy(region)) this.#soon()
    this.#sweepSoon()
  }

  #regionOf(led: LedRegion): WatchedRegion {
    const { regionId } = led.region
    const known = this.#regions.get(regionId)
    if (known?.led === led) return known
    const region = { led, log: new ChangeLog(regionBytesMax), polls: new Set<Poll>(), wanting: 0, usedAtMs: 0 }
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
    if (isNeedy(region)) this.#soon()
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
    region.wanting = 0
    this.#ports.env.defer(() => { for (const { respond } of polls) respond(err(error)) })
  }

  // —— how far all is known

  #soon(): void {
    this.#isStirred = true
    if (this.#isDue) return
    this.#isDue = true
    const leastMs = this.#nowMs - this.#answeredAtMs < streamGapMs ? streamGapMs : 0
    const gapMs = Math.min(gapMsMax, Math.max(leastMs, gapMsMin + this.#answered * gapMsPerAnswer))
    this.#answered = 0
    this.#ports.env.setTimer(gapMs, this.#advance)
  }

  #again(): void {
    this.#retry ??= this.#ports.env.setTimer(againMs, () => {
      this.#retry = undefined
      this.#soon()
    })
  }

  readonly #advance = (): void => {
    const { timestamps, resolved } = this.#ports
    // A log that is begun later may lack what was committed since PD has answered.
    const needy = [...this.#regions.values()].filter(isNeedy).map(region => ({ region, log: region.log }))
    this.#isStirred = false
    this.#isDue = needy.length > 0
    if (!this.#isDue) return
    timestamps.fresh(now => {
      this.#isDue = false
      if (now === undefined) return this.#again()
      for (const { region, log } of needy) if (resolved.isLed(region.led) && region.log === log) this.#ask(region, now)
      if (this.#isStirred) this.#soon()
    })
  }

  /** Nobody else has led when `now` was given out, if we can say so now. */
  #ask(region: WatchedRegion, now: Ts): void {
    const { led, log } = region
    const { store, resolved } = this.#ports
    store.read(contextOf(led), wholeRegion, viewed => {
      if (!resolved.isLed(led)) return
      if (viewed.ok && region.log === log) {
        log.begin(now)
        this.#resolve(region, resolved.upTo(led, now) ?? log.mark)
      }
      // A transaction that is open holds it back: it is looked at again when that ends, and now and then.
      if (isNeedy(region)) this.#again()
    })
  }

  #resolve(region: WatchedRegion, ts: Ts): void {
    const { log, polls } = region
    if (ts <= log.mark) return
    log.resolve(ts)
    for (const poll of polls) {
      if (!this.#serve(region, poll)) continue
      forget(region, poll)
      this.#answered++
    }
    if (this.#answered > 0) this.#answeredAtMs = this.#nowMs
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

  #expire(region: WatchedRegion, poll: Poll): void {
    forget(region, poll)
    const { led, log } = region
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

function forget(region: WatchedRegion, poll: Poll): void {
  if (region.polls.delete(poll) && poll.wanted > 0n) region.wanting--
}

const contextOf = ({ region: { regionId, epoch } }: LedRegion): RequestContext => ({ regionId, epoch, peerId: peerId(0), timeoutMs: 1_000 })

const isNeedy = ({ log, polls, wanting }: WatchedRegion): boolean => wanting > 0 || (polls.size > 0 && log.isPending)
