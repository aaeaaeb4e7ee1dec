import QuickLRU from 'quick-lru'
import { reportException } from '../common/containment.js'
import type { Env } from '../common/env.js'
import { isUnreadable, StorageError } from '../common/errors.js'
import { backoffMs } from '../common/flow/backoffs.js'
import type { LogIndex, RegionId, StoreId } from '../common/ids.js'
import { err, ok } from '../common/result.js'
import type { CheckPoint, Pin, StoreChecks } from '../store/api.js'
import { handlersOf, type RpcChannel } from '../transport/api.js'
import type { Requests, Responses } from '../wire/messages.js'
import type { CheckOutcome, ReplicaVerdict } from '../wire/maintenance-messages.js'
import { digestOf, digestParts } from './region-digest.js'

export interface ChecksPlace {
  readonly env: Env
  readonly storeId: StoreId
  readonly checks: StoreChecks
  readonly channelTo: (to: StoreId) => RpcChannel | undefined
}

type Digest = Responses['GetDigest']

/** Any client may request a check, so the store limits the cost: concurrent digests and comparisons, and digests kept. */
const runningMax = 2
const keptMax = 64
const checkMsMax = 600_000
/** How long a replica may take to reach the check's entry. */
const lagMsMax = 3_000
/** The wait for a digest starts short, because `karst ctl region check` goes through many small regions one by one. */
const pollMs = { min: 1, max: 20 }
/** After a digest, a store starts no automatic check for this multiple of the time that it took, up to a limit. */
const restFactor = 9
const restMsMax = restFactor * checkMsMax

const without = (state: string, reason = ''): Digest => ({ state, reason, parts: [] })
const keyOf = ({ regionId, index }: Requests['GetDigest']): string => `${regionId}/${index}`

export const outcomeOf = (replicas: readonly ReplicaVerdict[]): CheckOutcome => ({
  isComplete: replicas.every(({ verdict }) => verdict === 'equal' || verdict === 'differs'),
  differingStoreIds: replicas.filter(({ verdict }) => verdict === 'differs').map(({ storeId }) => storeId),
})

/**
 * Consistency checks: each replica computes a digest of its rows at the same log entry, and the leader compares them. It repairs nothing.
 */
export class RegionChecks {
  readonly #place: ChecksPlace
  /** The most recent digests. */
  readonly #digests = new QuickLRU<string, Digest>({ maxSize: keptMax })
  readonly #reading = new Set<Pin>()
  readonly #verdicts = new Map(['equal', 'differs', 'unreadable', 'skipped'].map(verdict => [verdict, 0]))
  #comparing = 0
  #restedAtMs = -Infinity

  constructor(place: ChecksPlace) {
    this.#place = place
    place.checks.listen(point => {
      this.#onPoint(point)
    })
  }

  /** The time from which the store may start an automatic check. Digests for any leader's checks postpone it. */
  get restedAtMs(): number {
    return this.#reading.size > 0 ? Infinity : this.#restedAtMs
  }

  readonly handlers = handlersOf({
    GetDigest: (request, respond) => {
      if (request.outcome !== undefined) this.#place.checks.conclude(request.regionId, request.index, request.outcome)
      respond(ok(this.#own(request)))
    },
    CheckRegion: ({ context, safePoint }, respond, { arrivedAtMs }) => {
      if (this.#comparing >= runningMax)
        return respond(err({ kind: 'ServerIsBusy', reason: 'other checks are under way', backoffMs: 200 }))
      this.#comparing++
      const finish: typeof respond = result => {
        this.#comparing--
        respond(result)
      }
      // A tenth of the time is left for the response, which names the replicas that did not finish.
      const deadlineMs =
        arrivedAtMs + 0.9 * Math.min(context.timeoutMs > 0 ? context.timeoutMs : checkMsMax, checkMsMax)
      this.#place.checks.propose(context, safePoint, point => {
        if (!point.ok) finish(point)
        else
          void this.#compare(point.value, deadlineMs).then(replicas => {
            finish(ok({ ...point.value, replicas }))
          })
      })
    },
  })

  #own(request: Requests['GetDigest']): Digest {
    return this.#digests.get(keyOf(request)) ?? without('unknown')
  }

  #onPoint(point: CheckPoint): void {
    const keep = (digest: Digest): void => {
      this.#digests.set(keyOf({ regionId: point.region.regionId, index: point.index }), digest)
    }
    if (!point.pin.ok) return keep(without('skipped', `its data could not be pinned: ${point.pin.error.kind}`))
    const pin = point.pin.value
    if (this.#reading.size >= runningMax) {
      pin.release()
      return keep(without('skipped', 'other checks are under way on its store'))
    }
    keep(without('running'))
    this.#reading.add(pin)
    const { clock } = this.#place.env
    const startedMs = clock.monotonicMs()
    void digestOf(this.#place.env, pin, point)
      .then(
        parts => ({ state: 'done', reason: '', parts }),
        (error: unknown) => {
          if (!(error instanceof StorageError)) return without('skipped', reportException(this.#place.env, error))
          const { message } = error
          return without(isUnreadable(error) ? 'unreadable' : 'skipped', message)
        },
      )
      .then(digest => {
        const nowMs = clock.monotonicMs()
        const restedAtMs = Math.max(this.#restedAtMs, nowMs) + restFactor * (nowMs - startedMs)
        this.#restedAtMs = Math.min(restedAtMs, nowMs + restMsMax)
        this.#reading.delete(pin)
        pin.release()
        keep(digest)
      })
  }

  async #compare(
    { region, index }: Pick<CheckPoint, 'region' | 'index'>,
    deadlineMs: number,
  ): Promise<readonly ReplicaVerdict[]> {
    const { regionId, peers } = region
    const replicas = compareDigests(
      await Promise.all(
        peers.map(async ({ storeId }) => ({
          storeId,
          ...(await this.#await(storeId, { regionId, index }, deadlineMs)),
        })),
      ),
    )
    for (const { storeId: store, verdict, detail } of replicas) {
      this.#verdicts.set(verdict, this.#verdicts.get(verdict)! + 1)
      if (verdict === 'equal' || verdict === 'skipped') continue
      this.#place.env.log('error', 'region.inconsistent', { region: regionId, index, store, verdict, detail })
    }
    this.#announce(regionId, index, replicas)
    return replicas
  }

  /**
   * Every replica records the outcome, so that a leader change loses neither a difference nor the need for another
   * check.
   */
  #announce(regionId: RegionId, index: LogIndex, replicas: readonly ReplicaVerdict[]): void {
    const { checks, channelTo, storeId: own } = this.#place
    const outcome = outcomeOf(replicas)
    for (const { storeId } of replicas) {
      if (storeId === own) checks.conclude(regionId, index, outcome)
      else channelTo(storeId)?.send('GetDigest', { regionId, index, outcome }, { timeoutMs: lagMsMax }, () => {})
    }
  }

  async #await(store: StoreId, request: Requests['GetDigest'], deadlineMs: number): Promise<Digest> {
    const { env, storeId } = this.#place
    const lateMs = env.clock.monotonicMs() + lagMsMax
    for (let polls = 0; ; polls++) {
      const digest = store === storeId ? this.#own(request) : await this.#fetch(store, request)
      const nowMs = env.clock.monotonicMs()
      if (digest.state !== 'unknown' && digest.state !== 'running') return digest
      if (digest.state === 'unknown' && nowMs > lateMs)
        return without('skipped', 'it lags, or a snapshot or restart skipped the check')
      if (nowMs > deadlineMs) return without('skipped', 'it timed out')
      await new Promise<void>(resolve => {
        env.setTimer(backoffMs(pollMs.min, pollMs.max, polls), resolve)
      })
    }
  }

  async #fetch(store: StoreId, request: Requests['GetDigest']): Promise<Digest> {
    const response = await this.#place.channelTo(store)?.call('GetDigest', request, { timeoutMs: lagMsMax })
    return response?.answered === true && response.result.ok
      ? response.result.value
      : without('skipped', 'its store does not respond')
  }

  metrics(): Readonly<Record<string, number>> {
    return Object.fromEntries(
      [...this.#verdicts].map(([verdict, count]) => [`store_replicas_checked_total{verdict="${verdict}"}`, count]),
    )
  }

  /** Releases the snapshots of running checks. Call it before the engine is closed. */
  close(): void {
    for (const pin of this.#reading) pin.release()
  }
}

/** The majority's digest counts as correct, even against the leader's. Without a majority, all replicas are reported as different. */
function compareDigests(digests: readonly (Digest & { readonly storeId: StoreId })[]): readonly ReplicaVerdict[] {
  const done = digests.filter(one => one.state === 'done')
  const most = done.find(one => 2 * done.filter(other => other.parts.join() === one.parts.join()).length > done.length)
  return digests.map(({ storeId, state, reason, parts }) => {
    if (state !== 'done') return { storeId, verdict: state === 'unreadable' ? state : 'skipped', detail: reason }
    const other = most ?? done.find(one => one.parts.join() !== parts.join())!
    const odd = digestParts.flatMap((name, at) =>
      parts[at] === other.parts[at] ? [] : [`${name}: ${parts[at]}, on store ${other.storeId}: ${other.parts[at]}`],
    )
    return { storeId, verdict: odd.length === 0 ? 'equal' : 'differs', detail: odd.join('; ') }
  })
}
