import QuickLRU from 'quick-lru'
import { endWithin, type Region } from '../../common/cluster/region.js'
import { emptyBytes } from '../../common/encoding/bytes.js'
import type { Env } from '../../common/env.js'
import type { ServerError } from '../../common/errors.js'
import type { RegionId, Ts } from '../../common/ids.js'
import { isBeforeEnd } from '../../common/keys/key-range.js'
import { singleKey } from '../../common/keys/request-range.js'
import { err, ok } from '../../common/result.js'
import { Cf } from '../../engine/api.js'
import { BatchWriter } from '../../engine/batch-writer.js'
import { encodeIngestNote } from '../../meta/files/ingest-history.js'
import { hasRoomForSeal, isSealed, sealHoldMsMax, sealSilenceMsMax, type Seal } from '../../meta/files/range-seals.js'
import { ApplyOp, type RegionObserver, type RegionStore, type RegionView } from '../../store/api.js'
import type { Requests, RpcResult } from '../../wire/messages.js'
import { checkBounds } from '../limits.js'
import { notSealed } from '../range-deletes.js'
import type { ResolvedTs } from '../resolved-ts/resolved-ts.js'
import type { Scheduler } from '../scheduler.js'
import { contextOf } from '../stream/followed-regions.js'
import type { Timestamps } from '../timestamps.js'

export interface SealPorts {
  readonly env: Env
  readonly store: RegionStore
  readonly scheduler: Pick<Scheduler, 'pause'>
  readonly timestamps: Timestamps
  readonly resolved: ResolvedTs
  /** Whether every store of the cluster reads seals. */
  readonly hasSeals: () => boolean
}

type Request = Requests['KvSealRange']
type Respond = (result: RpcResult<'KvSealRange'>) => void

const pollMs = 500
const timeoutMs = 10_000
/** The number of lifted seals that a store remembers. */
const liftedMax = 1_024
/** The difference that is allowed between a store's estimate of PD's time and a timestamp that PD has just issued. */
const aheadMsMax = 60_000

/** It is less than `sealSilenceMsMax` by a margin for the error in a store's estimate of PD's time. */
const transitMsMax = 20_000

const full: ServerError = { kind: 'ServerIsBusy', reason: 'too many ranges are being destroyed', backoffMs: 100 }

const nameOf = (regionId: RegionId, sealTs: Ts): string => `${regionId} ${sealTs}`

function recordsOf(seals: readonly Seal[]): Uint8Array {
  const writer = new BatchWriter()
  for (const seal of seals)
    writer.add(ApplyOp.NoteIngest, Cf.Default, emptyBytes, encodeIngestNote({ kind: 'seal', seal }))
  return writer.finish()
}

/** Serves KvSealRange, and lifts the seals of callers that have died (meta/files/range-seals.ts). */
export class SealedRanges implements RegionObserver {
  readonly #ports: SealPorts
  /** The led regions that may have a seal. */
  readonly #watched = new Set<RegionId>()
  /** A late copy of a request must not seal these ranges again. */
  readonly #lifted = new QuickLRU<string, true>({ maxSize: liftedMax })
  /** When this store last received a request of each call that has a seal in a watched region, or first found that seal. */
  #aliveAtMs = new Map<Ts, number>()
  #isWaiting = false

  constructor(ports: SealPorts) {
    this.#ports = ports
  }

  seal(request: Request, respond: Respond): void {
    const { store, timestamps, hasSeals } = this.#ports
    const { context, start, end, sealTs, holdMs } = request
    if (!hasSeals()) return respond(err({ kind: 'Unimplemented', what: 'KvSealRange, until all stores are upgraded' }))
    const refusal = checkBounds(start, end)
    if (refusal !== undefined) return respond(err(refusal))
    timestamps.whenKnown(sealTs, respond, () => {
      if (holdMs > sealHoldMsMax || timestamps.ageMs(sealTs) < -aheadMsMax) {
        const reason = `a seal needs a timestamp that PD has issued, and a hold_ms of at most ${sealHoldMsMax}`
        return respond(err({ kind: 'InvalidArgument', reason }))
      }
      store.read(context, singleKey(start), viewed =>
        viewed.ok ? this.#write(request, viewed.value, respond) : respond(viewed),
      )
    })
  }

  #write(request: Request, { region, term }: RegionView, respond: Respond): void {
    const { env, store, scheduler } = this.#ports
    const { context, start, sealTs, holdMs } = request
    if (this.#aliveAtMs.has(sealTs)) this.#aliveAtMs.set(sealTs, env.clock.monotonicMs())
    if (request.isRenewal === true) return respond(ok({}))
    const { regionId } = region
    const seal = { start, end: endWithin(request.end, region), sealTs, holdMs }
    const { seals } = store.ingestHistory(regionId)
    if (holdMs === 0) this.#noteLifted(regionId, sealTs)
    else if (!isBeforeEnd(start, seal.end)) return respond(ok({}))
    else if (this.#lifted.has(nameOf(regionId, sealTs)) || this.#isLate(request)) return respond(err(notSealed))
    else if (!hasRoomForSeal(seals) && !isSealed(seals, sealTs, seal)) return respond(err(full))
    // No command that has missed the seal may follow it in the log.
    let resume = holdMs === 0 ? undefined : scheduler.pause(regionId)
    const onSettled = (): void => this.onLeading(region)
    store.write(
      context,
      singleKey(start),
      recordsOf([seal]),
      written => {
        resume?.()
        resume = undefined
        onSettled()
        respond(written.ok ? ok({}) : written)
      },
      { term, mayUseReserve: true, onSettled },
    )
  }

  /**
   * Whether another leader may have lifted this seal as expired since the request was sent. The range may then have new locks, and a
   * second seal would let its caller delete them.
   */
  #isLate({ sealTs, holdMs, elapsedMs = 0 }: Request): boolean {
    return this.#ports.timestamps.ageMs(sealTs) >= Math.min(holdMs, elapsedMs + transitMsMax)
  }

  #noteLifted(regionId: RegionId, sealTs: Ts): void {
    this.#lifted.set(nameOf(regionId, sealTs), true)
  }

  onLeading({ regionId }: Region): void {
    if (this.#ports.store.ingestHistory(regionId).seals === undefined) return
    this.#watched.add(regionId)
    this.#pollLater()
  }

  #pollLater(): void {
    if (this.#isWaiting || this.#watched.size === 0) return
    this.#isWaiting = true
    this.#ports.env.setTimer(pollMs, () => {
      this.#isWaiting = false
      const known = this.#aliveAtMs
      this.#aliveAtMs = new Map()
      for (const regionId of this.#watched) this.#liftExpired(regionId, known)
      this.#pollLater()
    })
  }

  /** The next poll repeats a write that has failed. */
  #liftExpired(regionId: RegionId, known: ReadonlyMap<Ts, number>): void {
    const { env, store, timestamps, resolved } = this.#ports
    const [led, { seals }] = [resolved.get(regionId), store.ingestHistory(regionId)]
    if (led === undefined || seals === undefined) return void this.#watched.delete(regionId)
    const nowMs = env.clock.monotonicMs()
    const lifts: Seal[] = []
    for (const seal of seals) {
      const aliveAtMs = known.get(seal.sealTs) ?? nowMs
      this.#aliveAtMs.set(seal.sealTs, aliveAtMs)
      if (nowMs - aliveAtMs < sealSilenceMsMax && timestamps.ageMs(seal.sealTs) < seal.holdMs) continue
      this.#noteLifted(regionId, seal.sealTs)
      lifts.push({ ...seal, holdMs: 0 })
    }
    if (lifts.length === 0) return
    const context = contextOf(led, timeoutMs)
    const place = singleKey(led.region.startKey)
    store.write(context, place, recordsOf(lifts), () => {}, { mayUseReserve: true })
  }
}
