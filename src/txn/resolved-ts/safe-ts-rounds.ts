import type { Env } from '../../common/env.js'
import type { RegionId, StoreId, Ts } from '../../common/ids.js'
import { haveMajority, peerOnStore, type PeerRef, type Region } from '../../common/cluster/region.js'
import { tsZero } from '../../common/keys/ts-codec.js'
import { knob, knobValue } from '../../common/knobs.js'
import { sampleOf } from '../../mvcc/lock-index.js'
import type { RegionObserver } from '../../store/api.js'
import { attemptOf } from '../../transport/api.js'
import type { HoldingLock, Requests } from '../../wire/messages.js'
import type { ChannelTo } from '../leader-queries.js'
import type { LedRegion, ResolvedTs } from './resolved-ts.js'
import type { SafeTs, SafeTsChange } from './safe-ts.js'
import type { Timestamps } from '../timestamps.js'

/** The interval between rounds. A round's result is sent with the next one, so followers lag by less than two intervals. */
export const advanceMsDefault = 900
/** The time for a response. It grows with the regions led here, because a timeout costs both stores a full update. */
const responseMsMax = { base: 500, perRegion: 0.5 }
/** No stream has sequence 0, so a store rejects this message. It shows that a silent store is back, before a full update is built. */
const probe: Requests['TellSafeTs'] = { sequence: 0, isAll: false, closedTs: tsZero, changes: [] }
/** The most changes in one message. A round with more sends several, each after the response to the one before. */
const messageChanges = knob('txn.safe-ts.changes', { usual: 8_192, least: 1 })

type Channel = NonNullable<ReturnType<ChannelTo>>

export interface SafeTsPorts {
  readonly env: Env
  readonly storeId: StoreId
  readonly timestamps: Timestamps
  readonly resolved: ResolvedTs
  /** This store's own safe timestamps. */
  readonly safe: SafeTs
  readonly channelTo: ChannelTo
  readonly advanceMs: () => number
}

/** The stream of updates to one store that has replicas of regions led here. */
interface Stream {
  sequence: number
  /** The next message must be a full one, because the store has no state yet or may have missed a message. */
  isNew: boolean
  /** Whether the store responded to all messages of its last round. */
  hasResponded: boolean
  /**
   * A message is in flight. No other is sent until it ends, because a store reports each doubt once: if that response is lost, a later
   * response must not confirm the leader before a full update has been sent.
   */
  isSending: boolean
  readonly changes: Map<RegionId, SafeTsChange>
}

interface Announced {
  readonly led: LedRegion
  change: SafeTsChange
  /** The peers that receive the region's updates. */
  peers: readonly PeerRef[]
  /** The stores that have seen a newer term, or have no replica of the region. */
  doubts: Set<StoreId> | undefined
}

interface Measured {
  readonly led: LedRegion
  readonly version: number
  readonly index: number
  readonly ts: Ts | undefined
  /** The region has an open transaction. It may have begun after `now` was issued, but it holds back the next timestamp. */
  readonly isLocked: boolean
}

/**
 * Sends safe timestamps to the followers of all regions that this store leads. Each round sends each store
 * only the regions that changed. Idle regions cost nothing: they are *open*, and follow one store-wide timestamp.
 *
 *   timestamp from PD ─► resolve the changed regions ─► a message to each store ─► responses: who has seen no newer term
 *                                                                                  └─► a majority: valid, and sent in the next round
 *
 * If a majority still follows this leader *after* the timestamp was issued, no other leader can have committed below it.
 */
export class SafeTsRounds implements RegionObserver {
  readonly #ports: SafeTsPorts
  readonly #changesMax: number
  readonly #streams = new Map<StoreId, Stream>()
  readonly #announced = new Map<RegionId, Announced>()
  /** The store-wide safe timestamp, which applies to all open regions. */
  #closedTs = tsZero
  /** The ids of the stores that did not respond in the last round, joined for comparison. */
  #silent = ''
  #isBusy = false
  /** The last timestamp from PD, and when it arrived. */
  #now = tsZero
  #nowAtMs = 0
  /** The regions of the current round, which has removed them from `resolved.moving`. */
  #measured: readonly Measured[] = []

  /** Gets the timestamp of the next round that ends. */
  #onConcluded: ((now: Ts) => void) | undefined

  constructor(ports: SafeTsPorts) {
    this.#ports = ports
    this.#changesMax = knobValue(messageChanges, ports.env.knobs)
    this.#wait()
  }

  #wait(): void {
    this.#ports.env.setTimer(
      this.#ports.advanceMs(),
      () => {
        this.#wait()
        if (!this.#isBusy) this.#round()
      },
      true,
    )
  }

  /** Runs a round ahead of its time, unless one is in progress. @param onConcluded  not called if the round fails */
  runNow(onConcluded: (now: Ts) => void): void {
    this.#onConcluded = onConcluded
    if (!this.#isBusy) this.#round()
  }

  // --- region events - ---------------------------------------------------------------------------------------------

  onLeading(region: Region): void {
    const led = this.#ports.resolved.get(region.regionId)!
    const claim = { regionId: region.regionId, term: led.term, version: 0, index: 0, ts: tsZero, isOpen: false }
    this.#announced.set(region.regionId, { led, change: claim, peers: region.peers, doubts: undefined })
    this.#announce(region.peers, claim)
  }

  onFollowing(regionId: RegionId): void {
    const announced = this.#announced.get(regionId)
    if (announced === undefined) return
    this.#hold(announced)
    this.#announced.delete(regionId)
  }

  /** A new member needs the region's state. A removed one may keep its replica for long without updates, so its timestamp is frozen. */
  onMembers({ regionId, peers }: Region): void {
    const announced = this.#announced.get(regionId)
    if (announced === undefined) return
    this.#announce(
      announced.peers.filter(({ storeId }) => peerOnStore({ peers }, storeId) === undefined),
      this.#closed(announced.change),
    )
    announced.peers = peers
    this.#announce(peers, announced.change)
  }

  /** Freezes a region at its current safe timestamp, so that it no longer follows the store-wide one. */
  #closed(change: SafeTsChange): SafeTsChange {
    return change.isOpen ? { ...change, ts: this.#closedTs, isOpen: false } : change
  }

  #announce(peers: readonly PeerRef[], change: SafeTsChange): void {
    for (const { storeId } of peers) {
      let stream = this.#streams.get(storeId)
      if (stream === undefined) {
        stream = { sequence: 0, isNew: true, hasResponded: true, isSending: false, changes: new Map() }
        this.#streams.set(storeId, stream)
      }
      stream.changes.set(change.regionId, change)
    }
  }

  /** Freezes an open region's safe timestamp, and notifies its peers. */
  #hold(announced: Announced): void {
    if (!announced.change.isOpen) return
    announced.change = this.#closed(announced.change)
    this.#announce(announced.led.region.peers, announced.change)
  }

  // --- rounds ------------------------------------------------------------------------------------------------------

  #round(): void {
    const { timestamps, resolved } = this.#ports
    if (this.#announced.size === 0 && this.#streams.size === 0) return
    this.#isBusy = true
    timestamps.fresh(now => {
      if (now === undefined) {
        this.#isBusy = false
        return
      }
      this.#now = now
      this.#nowAtMs = this.#ports.env.clock.monotonicMs()
      resolved.moveLocked()
      resolved.checkLarge()
      const measured = (this.#measured = [...resolved.moving].map(
        (led): Measured => ({
          led,
          version: led.region.epoch.version,
          index: led.index,
          ts: resolved.upTo(led, now),
          isLocked: led.locks.oldest !== undefined,
        }),
      ))
      // Later changes are handled in the next round.
      resolved.moving.clear()
      this.#broadcast(responded => {
        this.#conclude(now, measured, responded)
        this.#measured = []
        this.#isBusy = false
        const onConcluded = this.#onConcluded
        this.#onConcluded = undefined
        onConcluded?.(now)
      })
    })
  }

  #broadcast(done: (responded: ReadonlySet<StoreId>) => void): void {
    const { storeId: own, channelTo, env } = this.#ports
    const responded = new Set<StoreId>([own])
    const waiting = new Set<StoreId>([own])
    let isLate = false
    const endIfReady = (): void => {
      // A few slow stores must not delay the round. If most are slow, ending it would only freeze every region.
      if (waiting.size > 0 && !(isLate && responded.size > waiting.size)) return
      waiting.clear()
      timer.cancel()
      done(responded)
    }
    const timer = env.setTimer(responseMsMax.base, () => {
      isLate = true
      endIfReady()
    })
    const end = (storeId: StoreId): void => {
      if (waiting.delete(storeId)) endIfReady()
    }
    for (const [storeId, stream] of this.#streams) {
      // An earlier round did not wait for this store, and is still sending to it.
      if (stream.isSending) continue
      const channel = storeId === own ? undefined : channelTo(storeId)
      if (channel === undefined) {
        if (storeId !== own) stream.isNew = true
        continue
      }
      // Do not wait for a store that did not respond last time.
      if (stream.hasResponded) waiting.add(storeId)
      stream.isSending = true
      this.#update(storeId, stream, channel, hasResponded => {
        stream.isSending = false
        stream.hasResponded = hasResponded
        if (hasResponded) responded.add(storeId)
        else stream.isNew = true
        end(storeId)
      })
    }
    end(own)
  }

  /** Sends one store its messages of a round. @param done  gets whether it accepted all of them */
  #update(storeId: StoreId, stream: Stream, channel: Channel, done: (hasResponded: boolean) => void): void {
    const attempt = attemptOf(responseMsMax.base + Math.floor(responseMsMax.perRegion * this.#announced.size))
    const send = (unsent: Requests['TellSafeTs'][]): void => {
      channel.send('TellSafeTs', unsent.shift()!, attempt, result => {
        if (!result.answered || !result.result.ok) return done(false)
        for (const regionId of result.result.value.doubted) this.#doubt(storeId, regionId as RegionId)
        if (unsent.length > 0) send(unsent)
        else done(true)
      })
    }
    if (stream.hasResponded) return send(this.#takeMessages(storeId, stream))
    channel.send('TellSafeTs', probe, attempt, ({ answered }) => {
      if (answered) send(this.#takeMessages(storeId, stream))
      else done(false)
    })
  }

  /** Takes all queued changes. Only the last message has the store-wide timestamp, because any change may exempt a region from it. */
  #takeMessages(storeId: StoreId, stream: Stream): Requests['TellSafeTs'][] {
    const isAll = stream.isNew
    if (isAll) {
      stream.isNew = false
      stream.changes.clear()
      for (const { led, change } of this.#announced.values()) {
        if (peerOnStore(led.region, storeId) !== undefined) stream.changes.set(change.regionId, change)
      }
    }
    const changes = [...stream.changes.values()]
    stream.changes.clear()
    for (const { regionId } of changes) this.#announced.get(regionId)?.doubts?.delete(storeId)
    const count = Math.max(1, Math.ceil(changes.length / this.#changesMax))
    return Array.from({ length: count }, (_, at) => ({
      sequence: ++stream.sequence,
      isAll: isAll && at === 0,
      closedTs: at === count - 1 ? this.#closedTs : tsZero,
      changes: changes.slice(at * this.#changesMax, (at + 1) * this.#changesMax),
    }))
  }

  /** Records that a store did not confirm this leader. The region is resent each round, because its replica may not exist there yet. */
  #doubt(storeId: StoreId, regionId: RegionId): void {
    const announced = this.#announced.get(regionId)
    if (announced === undefined || peerOnStore(announced, storeId) === undefined) return
    announced.doubts ??= new Set()
    announced.doubts.add(storeId)
    this.#streams.get(storeId)?.changes.set(regionId, announced.change)
    this.#ports.resolved.moving.add(announced.led)
  }

  #conclude(now: Ts, measured: readonly Measured[], responded: ReadonlySet<StoreId>): void {
    const { resolved, safe, storeId: own } = this.#ports
    // A store that has not yet been sent this region's leader and term could not have disputed them, so its response does not count.
    const isUnsent = (storeId: StoreId, id: RegionId): boolean =>
      storeId !== own && this.#streams.get(storeId)?.changes.has(id) !== false
    const isAgreed = ({
      led: {
        region: { regionId, peers },
      },
      doubts,
    }: Announced): boolean =>
      haveMajority(
        peers,
        ({ storeId }) => responded.has(storeId) && doubts?.has(storeId) !== true && !isUnsent(storeId, regionId),
      )
    const silent = [...this.#streams.keys()]
      .filter(storeId => !responded.has(storeId))
      .sort((left, right) => left - right)
      .join()
    const isSame = silent === this.#silent
    this.#silent = silent
    const measuredRegions = new Set(measured.map(({ led }) => led))
    // Unchanged regions stay confirmed, unless the set of silent stores has changed or a store disputes them.
    for (const led of isSame ? resolved.moving : resolved.all) {
      const announced = measuredRegions.has(led) ? undefined : this.#announced.get(led.region.regionId)
      if (announced?.change.isOpen !== true || isAgreed(announced)) continue
      this.#hold(announced)
      resolved.moving.add(led)
    }
    for (const one of measured) {
      const announced = this.#announced.get(one.led.region.regionId)
      if (announced?.led !== one.led) continue
      if (one.ts !== undefined && isAgreed(announced)) this.#advance(announced, one, now)
      else {
        this.#hold(announced)
        resolved.moving.add(one.led)
      }
    }
    this.#closedTs = now
    const stream = this.#streams.get(own)
    if (stream === undefined) return
    for (const message of this.#takeMessages(own, stream)) if (!safe.learn(message, own).ok) stream.isNew = true
  }

  #advance(announced: Announced, { led, version, index, ts, isLocked }: Measured, now: Ts): void {
    const { change } = announced
    const isOpen = ts === now && !isLocked
    const known = change.isOpen ? this.#closedTs : change.ts
    if (!isOpen) this.#ports.resolved.moving.add(led)
    if (version === change.version && (isOpen ? change.isOpen && change.index === index : ts! <= known)) {
      // The region has not advanced, so it must not follow the store-wide timestamp.
      if (!isOpen) this.#hold(announced)
      return
    }
    announced.change = { ...change, version, index, ts: ts!, isOpen }
    this.#announce(led.region.peers, announced.change)
  }

  // --- status -- ---------------------------------------------------------------------------------------------------

  /** The minimum resolved timestamp of the regions that this store leads, and the lock that holds it back. */
  report(): { readonly resolvedTs: Ts; readonly heldBy: HoldingLock | undefined } {
    let resolvedTs = this.#closedTs
    let oldest: LedRegion | undefined
    for (const led of [...this.#ports.resolved.moving, ...this.#measured.map(one => one.led)]) {
      const change = this.#announced.get(led.region.regionId)?.change
      if (change === undefined || change.isOpen || change.ts >= resolvedTs) continue
      resolvedTs = change.ts
      oldest = led
    }
    const txn = oldest?.locks.oldest
    const sample = txn && sampleOf(txn)
    return {
      resolvedTs,
      heldBy: sample && { key: sample.key, primary: sample.lock.primary, startTs: sample.lock.startTs },
    }
  }

  /** The age of a timestamp by PD's clock, extrapolated while PD is unreachable. 0 if it is unknown or this store leads nothing. */
  secondsSince(ts: Ts): number {
    if (ts === tsZero || this.#now === tsZero || this.#announced.size === 0) return 0
    return Math.max(0, Number((this.#now - ts) >> 18n) + this.#ports.env.clock.monotonicMs() - this.#nowAtMs) / 1_000
  }

  metrics(): Readonly<Record<string, number>> {
    const { resolvedTs, heldBy } = this.report()
    return {
      txn_resolved_ts_lag_seconds: this.secondsSince(resolvedTs),
      txn_oldest_lock_seconds: heldBy === undefined ? 0 : this.secondsSince(heldBy.startTs),
      txn_regions_moving: this.#ports.resolved.moving.size,
    }
  }
}
