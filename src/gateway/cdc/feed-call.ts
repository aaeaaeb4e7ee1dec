/** One call of `EventFeed` or `EventFeedV2`: its subscriptions, on a session of the store's change stream. */
import { assert } from '../../common/assert.js'
import { compareBytes, concatBytes } from '../../common/encoding/bytes.js'
import type { Env } from '../../common/env.js'
import { overQuota, type Share } from '../../common/flow/quota.js'
import type { RegionId, Ts } from '../../common/ids.js'
import type { KeyRange } from '../../common/keys/key-range.js'
import type {
  ChangeConsumer,
  ChangeSession,
  ChangeStream,
  CommittedChange,
  StreamError,
  SubscribeRequest,
  Subscription,
} from '../../txn/stream/api.js'
import { KvAPI, LogType, OpType, type ChangeDataRequest } from '../../kvproto/generated/cdcpb.js'
import { CallError, decoded, Status, type MessageReceiver, type MessageStream } from '../grpc/call.js'
import { codecOf } from '../../kvproto/proto-codec.js'
import type { FeedConsumers } from './feed-consumers.js'
import { busyError, feedErrorOut, finalError, type FeedError } from './feed-errors.js'
import { clientBounds, type FeedKeys } from './feed-keys.js'
import { FeedOutput, type Target } from './feed-output.js'

/** What the calls of one port share. */
export interface FeedPort {
  readonly env: Env
  readonly clusterId: () => bigint
  /** The store's change stream; undefined until the store has started. */
  readonly changes: () => ChangeStream | undefined
  readonly consumers: FeedConsumers
  /** undefined: the port has no transactional keys. */
  readonly keys: FeedKeys | undefined
}

interface Followed extends Target {
  readonly position: Pick<SubscribeRequest, 'regionId' | 'version' | 'checkpointTs'>
  readonly filtersLoop: boolean
  readonly share: Share
  readonly bytes: number
  subscription?: Subscription<Followed>
  /** The last resolved timestamp that was passed to the output; 0 before the first. */
  resolvedTs: bigint
  /** The range has no key in the region, so the consumer gets only resolved timestamps. */
  isEmpty?: true
}

/** The heap of a subscription, here and in the change stream, besides its range. */
const subscriptionBytes = 1 << 10
/** The bits of `txn_source` in which TiCDC marks its own writes. Any higher bit marks rows that a consumer must not replay. */
const loopSourceMax = 0xffn
const gapLogIntervalMs = 1_000

const requestCodec = codecOf<ChangeDataRequest>('cdcpb.ChangeDataRequest')

/** @returns a number that orders versions; 0 for a text that is not a version */
function versionOf(text: string): number {
  const [, major = 0, minor = 0, patch = 0] = /^(\d{1,3})\.(\d{1,3})\.(\d{1,3})(?:$|[-+])/.exec(text) ?? []
  return Number(major) * 1e6 + Number(minor) * 1e3 + Number(patch)
}
const batchesResolvedFrom = versionOf('4.0.8')
/** Earlier consumers, and the Java clients, do not send a cluster id. */
const sendsClusterIdFrom = versionOf('5.3.0')

/**
 * TiCDC treats a resolved timestamp as final, and a row at or below one as fatal. The call therefore asserts that order once more before
 * the events leave the store. A failed assertion ends only this call. The order is tracked for each subscription and not for its ids, so
 * a consumer may subscribe to a region again from any checkpoint.
 */
export class FeedCall implements MessageReceiver, ChangeConsumer<Followed> {
  readonly #port: FeedPort
  readonly #call: MessageStream
  readonly #streamShare: Share
  readonly #output: FeedOutput
  readonly #byRequest = new Map<bigint, Map<bigint, Followed>>()
  /** The regions with a subscription, as long as resolved timestamps name no request id. */
  readonly #batchedRegions = new Set<bigint>()
  #session: ChangeSession<Followed> | undefined
  /** The version in the header of the first subscription. */
  #version: number | undefined
  #retainedBytes = 0

  /** @param streamShare  the call's part of the quota of streams, which it releases when it ends */
  constructor(port: FeedPort, call: MessageStream, streamShare: Share, isMultiplexed: boolean) {
    this.#port = port
    this.#call = call
    this.#streamShare = streamShare
    this.#output = new FeedOutput(port.env, call, port.consumers, isPaused => {
      if (isPaused) this.#session?.pause()
      else this.#session?.resume()
    })
    if (isMultiplexed) this.#output.resolvedForm = 'named'
  }

  // --- requests ----------------------------------------------------------------------------------------------------

  onMessage(message: Buffer): void {
    const request = decoded(requestCodec, message)
    this.#call.release()
    if (request.request === 'deregister') this.#deregister(request)
    // The store pushes and resolves transactions itself, so it needs no `notify_txn_status`.
    else if (request.request !== 'notifyTxnStatus') this.#register(request)
  }

  /** As in TiKV, a half-close ends the subscriptions. TiCDC probes for `EventFeedV2` that way. */
  onEnd(): void {
    this.#call.finish()
  }

  onClose(): void {
    this.#session?.close()
    for (const regions of this.#byRequest.values()) for (const { share } of regions.values()) share.change(-1)
    this.#byRequest.clear()
    this.#streamShare.change(-1)
    this.#output.close()
  }

  #register(request: ChangeDataRequest): void {
    const { regionId, requestId } = request
    const { consumers, keys } = this.#port
    const output = this.#output
    if (this.#version === undefined) {
      this.#version = versionOf(request.header?.ticdcVersion ?? '')
      if (output.resolvedForm === 'single' && this.#version >= batchesResolvedFrom) output.resolvedForm = 'batched'
    }
    const isOld = this.#version < sendsClusterIdFrom
    const refusal = this.#refusalOf(request, isOld)
    if (refusal !== undefined) return output.sendError(request, refusal)
    const range = this.#admitted(keys!.engineRange(...clientBounds(request.startKey, request.endKey, isOld)))
    if (typeof range === 'string') return output.sendError(request, finalError(range))
    const session = (this.#session ??= this.#open())
    const share = consumers.subscriptions.take(this.#call)
    if (share === undefined)
      return output.sendError(request, busyError(overQuota(this.#call, 'subscriptions', consumers.subscriptions.max)))
    const end = compareBytes(range.start, range.end) < 0 ? range.end : range.start
    const bytes = subscriptionBytes + range.start.length + end.length
    const position = {
      regionId: Number(regionId) as RegionId,
      version: Number(request.regionEpoch?.version ?? 0n),
      checkpointTs: request.checkpointTs as Ts,
    }
    const followed: Followed = {
      regionId,
      requestId,
      position,
      filtersLoop: request.filterLoop,
      share,
      bytes,
      resolvedTs: 0n,
    }
    this.#add(followed)
    followed.subscription = session.subscribe({ ...position, start: range.start, end, wantsOldValues: true }, followed)
    this.#call.retain((this.#retainedBytes += bytes))
  }

  #refusalOf({ header, kvApi, regionId, requestId }: ChangeDataRequest, isOld: boolean): FeedError | undefined {
    const current = this.#port.clusterId()
    const request = header?.clusterId ?? 0n
    if (!isOld && request !== current) return { clusterIdMismatch: { current, request } }
    if (kvApi === KvAPI.RawKV)
      return finalError('raw keys have no change feed, because they have no timestamps. Use transactional keys')
    if (kvApi !== KvAPI.TiDB && kvApi !== KvAPI.TxnKV)
      return finalError(`kv_api ${kvApi} is unknown: use TiDB or TxnKV`)
    if (this.#port.keys === undefined)
      return finalError('this cluster has TTL (storage.enable-ttl), so it has only raw keys, which have no change feed')
    if (regionId === 0n || regionId > Number.MAX_SAFE_INTEGER) return { regionNotFound: { regionId } }
    return this.#byRequest.get(requestId)?.has(regionId) === true ? { duplicateRequest: { regionId } } : undefined
  }

  /** @returns why a tenant may not follow the range, or else the range */
  #admitted(range: KeyRange): KeyRange | string {
    const { identity } = this.#call
    const own = identity?.tenant?.range(range.start, range.end, 'txn') ?? range
    return typeof own === 'string' ? identity!.tenantDenial('EventFeed', own) : own
  }

  #open(): ChangeSession<Followed> {
    const changes = this.#port.changes()
    if (changes === undefined) throw new CallError(Status.UNAVAILABLE, 'the store is starting: try again')
    const { remote, identity } = this.#call
    const session = changes.open(identity === undefined ? remote : `${identity.commonName}@${remote}`, 'feed', this)
    if (this.#output.isPaused) session.pause()
    return session
  }

  #add(followed: Followed): void {
    const { regionId, requestId } = followed
    this.#byRequest.set(
      requestId,
      (this.#byRequest.get(requestId) ?? new Map<bigint, Followed>()).set(regionId, followed),
    )
    if (this.#output.resolvedForm !== 'batched') return
    // Without a request id, the resolved timestamp of one subscription would seem to hold for the region's other one.
    if (this.#batchedRegions.has(regionId)) this.#output.resolvedForm = 'named'
    this.#batchedRegions.add(regionId)
  }

  #deregister({ regionId, requestId }: ChangeDataRequest): void {
    const regions = this.#byRequest.get(requestId)
    for (const followed of regionId === 0n ? [...(regions?.values() ?? [])] : [regions?.get(regionId)])
      if (followed !== undefined) this.#remove(followed)
  }

  #remove(followed: Followed): void {
    const { regionId, requestId, share, bytes, subscription } = followed
    const regions = this.#byRequest.get(requestId)
    if (regions?.delete(regionId) !== true) return
    if (regions.size === 0) this.#byRequest.delete(requestId)
    this.#batchedRegions.delete(regionId)
    this.#output.forget(followed)
    subscription?.close()
    share.change(-1)
    this.#call.retain((this.#retainedBytes -= bytes))
  }

  // --- events of the change stream ---------------------------------------------------------------------------------

  onChanges({ tag }: Subscription<Followed>, changes: readonly CommittedChange[]): void {
    if (tag.isEmpty) return
    this.#output.contained(() => {
      const { keys, consumers } = this.#port
      for (const { engineKey, startTs, commitTs, isDelete, value, oldValue, txnSource } of changes) {
        assert(commitTs > tag.resolvedTs, 'no row is sent at or below a resolved timestamp that was sent')
        const isDropped = txnSource > (tag.filtersLoop ? 0n : loopSourceMax)
        const key = isDropped ? undefined : keys!.clientKey(engineKey)
        if (key === undefined) continue
        const opType = isDelete ? OpType.DELETE : OpType.PUT
        this.#output.addRow(tag, {
          type: LogType.COMMITTED,
          opType,
          startTs,
          commitTs,
          key,
          value,
          oldValue,
          txnSource,
        })
        consumers.rowsSent++
      }
    })
  }

  onCaughtUp({ tag }: Subscription<Followed>): void {
    this.#output.contained(() => {
      this.#output.addRow(tag, { type: LogType.INITIALIZED })
    })
  }

  onResolved(ts: Ts, subscriptions: readonly Subscription<Followed>[]): void {
    this.#output.contained(() => {
      for (const { tag } of subscriptions) {
        assert(ts >= tag.resolvedTs, 'a resolved timestamp never goes back')
        tag.resolvedTs = ts
        this.#output.addResolved(tag, ts)
      }
    })
  }

  onError({ tag }: Subscription<Followed>, error: StreamError): void {
    this.#output.contained(() => {
      if (error.kind === 'region' && error.error.kind === 'KeyNotInRegion' && !tag.isEmpty)
        return this.#followEmpty(tag, error.error.startKey)
      if (error.kind === 'gap') this.#logGap(tag, error.cause, error.reason)
      this.#output.sendError(tag, feedErrorOut(error, tag.regionId, this.#call.identity?.tenant))
      this.#remove(tag)
    })
  }

  /**
   * A consumer's range may cover a region that has no key of its view, and it would retry an error there for ever. The change stream
   * refuses an empty range, so follow the smallest one at the region's start, for its resolved timestamps and region errors.
   */
  #followEmpty(followed: Followed, start: Uint8Array): void {
    followed.isEmpty = true
    followed.subscription?.close()
    const end = concatBytes(start, Uint8Array.of(0))
    followed.subscription = this.#session!.subscribe(
      { ...followed.position, start, end, wantsOldValues: false, isProgressOnly: true },
      followed,
    )
  }

  /** Thousands of a consumer's subscriptions may fail together, so a connection logs each cause at most once a second. */
  #logGap({ regionId }: Target, cause: string, reason: string): void {
    const { env } = this.#port
    const [nowMs, { gapLoggedAtMs }] = [env.clock.monotonicMs(), this.#output.connection]
    if (nowMs - (gapLoggedAtMs.get(cause) ?? -Infinity) < gapLogIntervalMs) return
    gapLoggedAtMs.set(cause, nowMs)
    env.log('warn', 'cdc.gap', { remote: this.#call.remote, region: regionId, cause, reason })
  }
}
