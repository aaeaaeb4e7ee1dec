import { compareBytes, emptyBytes, toHex } from '../../common/encoding/bytes.js'
import type { ServerError } from '../../common/errors.js'
import type { RegionId } from '../../common/ids.js'
import { regionContains, sameEpoch, type Region } from '../../common/cluster/region.js'
import { err, ok, type Result } from '../../common/result.js'
import { LogStateKind } from '../../engine/api.js'
import type { RequestContext, SplitIds } from '../../wire/messages.js'
import { encodeSplit } from '../replica/apply/entry.js'
import type { Peer } from '../replica/peer.js'
import { findBorders } from '../context/region-size.js'
import { epochNotMatch, leaderFor, type PeerLookup } from '../context/requests.js'
import type { StoreShared } from '../context/shared.js'
import type { Turn } from '../loop/turn.js'

type Shared = PeerLookup &
  Pick<StoreShared, 'engine' | 'env' | 'guarded' | 'horizons' | 'log' | 'observers' | 'onReadFailed'>

type SplitDone = (result: Result<readonly Region[], ServerError>) => void

export const noIds: ServerError = {
  kind: 'ServerIsBusy',
  reason: 'PD did not allocate ids for the new regions',
  backoffMs: 200,
}
const usedId = {
  kind: 'InvalidArgument',
  reason: 'PD allocated a region id that is in use, so its data is an old copy; see `karst ctl recover-pd --help`',
} as const
const belowFloor = {
  kind: 'ServerIsBusy',
  reason: "PD's time has not passed the previous leader's lease",
  backoffMs: 100,
} as const
const unreadable = { kind: 'ServerIsBusy', reason: 'rows of this replica cannot be read', backoffMs: 500 } as const
const invalid = (reason: string): ServerError => ({ kind: 'InvalidArgument', reason })

/** Splits regions that this store leads, with ids from PD. */
export class Splits {
  readonly #shared: Shared
  readonly #turn: Turn

  constructor(shared: Shared, turn: Turn) {
    this.#shared = shared
    this.#turn = turn
  }

  /** @param keys  the split keys. If empty, the region is split roughly in half, by the engine's file statistics. */
  split(context: RequestContext, keys: readonly Uint8Array[], done: SplitDone, isAutomatic = false): void {
    const start = keys[0] ?? this.#shared.peers.get(context.regionId)?.region?.startKey ?? emptyBytes
    const found = leaderFor(this.#shared, context, { start, end: emptyBytes, single: true })
    if (!found.ok) return done(found)
    const peer = found.value
    const region = peer.region!
    if (keys.length === 0) return this.#halve(context, region, done, isAutomatic)
    const refusal = validateSplit(region, keys) ?? this.#validateBoundary(keys)
    if (refusal !== undefined) return done(err(refusal))
    const report: SplitDone = result => {
      if (result.ok) this.#shared.deps.pd.reportSplit(result.value, isAutomatic)
      done(result)
    }
    this.#shared.deps.pd.askSplit(region, keys.length, ids => {
      this.#shared.guarded(() => {
        if (ids?.length !== keys.length) done(err(noIds))
        else if (ids.some(({ regionId }) => this.#isUsed(regionId))) done(err(usedId))
        else this.#whenReady(peer, context, done, () => this.#proposeSplit(peer, region, keys, ids, report))
      })
    })
  }

  #halve(context: RequestContext, region: Region, done: SplitDone, isAutomatic: boolean): void {
    findBorders(this.#shared, region, 2, keys => {
      if (!keys.ok) {
        this.#shared.onReadFailed(region.regionId, keys.error)
        return done(err(unreadable))
      }
      if (keys.value.length > 0) this.split(context, keys.value, done, isAutomatic)
      else done(err(invalid('the region holds too little data to be split in half; specify a split key')))
    })
  }

  #whenReady(peer: Peer, { timeoutMs }: RequestContext, fail: SplitDone, then: () => void): void {
    this.#shared.horizons.whenPassed(peer, timeoutMs || Infinity, isPassed => {
      this.#shared.guarded(() => {
        if (isPassed) this.#shared.observers.before('split', peer, then)
        else fail(err(belowFloor))
      })
    })
  }

  /** Splits a region on the store's own initiative. It fails if the region's epoch has changed since the caller saw it. */
  splitSeen({ peerId }: Peer, { regionId, epoch }: Region, keys: readonly Uint8Array[], done: SplitDone): void {
    this.split({ regionId, epoch, peerId, timeoutMs: 0 }, keys, done, true)
  }

  /** Whether this store already knows the region id. A split that reused it could not be applied, and would stop every replica. */
  #isUsed(id: RegionId): boolean {
    const { peers, log, env } = this.#shared
    const isUsed = peers.has(id) || log.state(id, LogStateKind.Region) !== undefined
    if (isUsed) env.log('error', 'region.id-reused', { region: id, reason: usedId.reason })
    return isUsed
  }

  /** Validates the split keys, whether PD or a user chose them, because a boundary may last forever. */
  #validateBoundary(keys: readonly Uint8Array[]): ServerError | undefined {
    for (const key of keys) {
      const refusal = this.#shared.deps.validateBoundary?.(key) ?? this.#shared.deps.validateSplitKey?.(key)
      if (refusal !== undefined) return invalid(`invalid split key ${toHex(key.subarray(0, 32))}: ${refusal}`)
    }
    return undefined
  }

  #proposeSplit(
    peer: Peer,
    requested: Region,
    keys: readonly Uint8Array[],
    ids: readonly SplitIds[],
    done: SplitDone,
  ): void {
    const { region } = peer
    if (region === undefined || !peer.isLiveLeader) return done(err(peer.notLeader()))
    if (!sameEpoch(region.epoch, requested.epoch))
      return done(err(epochNotMatch(this.#shared, region, requested.epoch.version)))
    const parts = keys.map((endKey, at) => ({ endKey, ids: ids[at]! }))
    const data = encodeSplit(parts, region.epoch, this.#shared.env.clock.wallMs())
    const isProposed = peer.proposeShape(data, outcome => {
      if (!outcome.ok) return done(outcome)
      const applied = outcome.value
      // Another entry changed the region first, so the split certainly had no effect.
      const { region: now } = peer
      if (applied.kind !== 'split') {
        return done(
          err(now === undefined ? { kind: 'StaleCommand' } : epochNotMatch(this.#shared, now, requested.epoch.version)),
        )
      }
      done(ok(applied.regions))
    })
    if (isProposed) this.#shared.observers.reshaping(peer)
    else done(err(peer.dropReason()))
    this.#turn.markDirty(peer)
  }
}

function validateSplit(region: Region, keys: readonly Uint8Array[]): ServerError | undefined {
  let before = region.startKey
  for (const key of keys) {
    if (!regionContains(region, key)) {
      const { regionId, startKey, endKey } = region
      return { kind: 'KeyNotInRegion', regionId, key, startKey, endKey }
    }
    if (compareBytes(key, before) <= 0)
      return invalid('split keys must ascend, and must not be the start of the region')
    before = key
  }
  return undefined
}
