/**
 * A store's stream of committed changes (docs/design/change-stream.md). All keys are engine keys, and an empty end is
 * unbounded.
 */
import type { ServerError } from '../../common/errors.js'
import type { IngestedRange } from '../../meta/files/ingest-history.js'
import type { RegionId, Ts } from '../../common/ids.js'

/**
 * One committed version. Its bytes may be shared with other consumers: keep them as long as needed, but do not modify
 * them.
 */
export interface CommittedChange {
  readonly engineKey: Uint8Array
  readonly startTs: Ts
  readonly commitTs: Ts
  readonly isDelete: boolean
  /** Empty for a delete. */
  readonly value: Uint8Array
  /** The value before this commit. Undefined if the key had none, or if the subscription does not want old values. */
  readonly oldValue: Uint8Array | undefined
  readonly txnSource: bigint
}

/**
 * How a consumer relates to writes that bypass transactions.
 * - `feed`: an ingest into its range is refused, or ends the subscription. It is not told about range destruction.
 * - `backup`: it refuses nothing, and gets `onBulkWrite` for both. It advances at an interval, also after a
 *   commit.
 */
export type ConsumerKind = 'feed' | 'backup'

export interface SubscribeRequest {
  readonly regionId: RegionId
  /** The `version` of the region's epoch. */
  readonly version: number
  /** The range is clipped to the region. */
  readonly start: Uint8Array
  readonly end: Uint8Array
  /** The subscription delivers the commits above this timestamp. */
  readonly checkpointTs: Ts
  readonly wantsOldValues: boolean
  /** The consumer discards the range's changes, so an ingest there is neither refused nor a gap. */
  readonly isProgressOnly?: boolean
}

/** Why a subscription has ended. */
export type StreamError =
  /** NotLeader, EpochNotMatch, RegionNotFound, or any other error that a new subscription may not meet. */
  | { readonly kind: 'region'; readonly error: ServerError }
  /** The store has too many subscriptions, or too many that wait to catch up. Subscribe again later. */
  | { readonly kind: 'busy'; readonly reason: string }
  /** Changes after the subscription's position cannot be delivered, now or later. The consumer must stop. */
  | {
      readonly kind: 'gap'
      readonly cause: 'safePoint' | 'ingest' | 'lateCommit' | 'upgrade' | 'recovery' | 'rewind' | 'keyspace'
      readonly reason: string
    }

export interface Subscription<Tag> {
  /** The consumer's own data for this subscription. */
  readonly tag: Tag
  readonly regionId: RegionId
  /**
   * How far an unfinished scan has come: the consumer has every commit and bulk write up to `ts` of the range's keys before `end`. It
   * stays valid after a region error, and is undefined after an exception in a delivery.
   */
  readonly scanned?: { readonly end: Uint8Array; readonly ts: Ts } | undefined
  /** Ends the subscription without an event. Idempotent. */
  close(): void
}

/**
 * Receives the events of a session's subscriptions. No callback runs during a call to the session, and each may call
 * the session.
 *
 * - Before `onResolved(ts)`, a subscription has received every commit of its range in (checkpoint, ts], and afterwards
 *   none at or below ts.
 * - Changes come in no particular order. One above the last resolved timestamp is repeated only if the consumer has
 *   fallen so far behind that the store dropped its queue.
 * - `onCaughtUp` comes once, before the first `onResolved`. Nothing follows `onError`.
 */
export interface ChangeConsumer<Tag> {
  /** @param changes  at least one, with about 1 MiB of keys and values at most. The last change may exceed that. */
  onChanges(subscription: Subscription<Tag>, changes: readonly CommittedChange[]): void
  onCaughtUp(subscription: Subscription<Tag>): void
  /** @param ts  above the checkpoint and the previous resolved timestamp of each subscription */
  onResolved(ts: Ts, subscriptions: readonly Subscription<Tag>[]): void
  /**
   * Kind `backup` only: reports each ingest and range destruction that ended after the checkpoint, oldest first, before a resolved
   * timestamp reaches its `ingestedTs`. The range is not clipped to the subscription's, and may be coalesced with earlier ones. Some of an
   * ingest's versions may also arrive as changes, and the changes that a destruction removed may be missing.
   */
  onBulkWrite?(subscription: Subscription<Tag>, write: IngestedRange): void
  /** The only callback that also runs while the session is paused. */
  onError(subscription: Subscription<Tag>, error: StreamError): void
}

/** The subscriptions of one consumer, such as one gRPC stream. They share its backpressure. */
export interface ChangeSession<Tag> {
  /** A refusal arrives through `onError`. */
  subscribe(request: SubscribeRequest, tag: Tag): Subscription<Tag>
  /** Stops the events at once. A session may stay paused for any time, at a bounded cost in memory. */
  pause(): void
  resume(): void
  /** Ends all subscriptions without an event. Idempotent. */
  close(): void
}

export interface SubscriptionInfo {
  /** The name of its session. */
  readonly consumer: string
  readonly kind: ConsumerKind
  readonly regionId: RegionId
  readonly start: Uint8Array
  readonly end: Uint8Array
  /** `waiting`: queued for catching up. */
  readonly state: 'waiting' | 'catching-up' | 'live'
  readonly isPaused: boolean
  /** The last resolved timestamp that was delivered, or else the checkpoint. */
  readonly resolvedTs: Ts
  /** The age of `resolvedTs` by PD's clock. */
  readonly delayMs: number
  readonly queuedBytes: number
}

export interface StreamSettings {
  /** The interval at which regions advance. On a quiet store, a region with a commit advances within milliseconds. */
  readonly resolvedIntervalMs: number
  /** The memory for the queued changes of all sessions. */
  readonly memoryBytes: number
  /** The number of concurrent reads of subscriptions that catch up. */
  readonly scanConcurrency: number
  /** The number of subscriptions that may be catching up or waiting for it. */
  readonly scansMax: number
  readonly scanBytesPerSecond: number
  /** Whether range destructions are recorded in the regions' histories. `onBulkWrite` reports only those that were. */
  readonly recordsDestructions: boolean
}

export const defaultStreamSettings: StreamSettings = {
  resolvedIntervalMs: 100,
  memoryBytes: 64 << 20,
  scanConcurrency: 6,
  scansMax: 10_000,
  scanBytesPerSecond: 128 << 20,
  recordsDestructions: false,
}

export interface ChangeStream {
  /** @param name  identifies the consumer in `list`, for example by its address */
  open<Tag>(name: string, kind: ConsumerKind, consumer: ChangeConsumer<Tag>): ChangeSession<Tag>
  list(): SubscriptionInfo[]
  /** Changes the given settings, at any time. */
  configure(settings: Partial<StreamSettings>): void
}
