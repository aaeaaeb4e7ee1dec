import type { Env } from '../common/env.js'
import type { ServerError } from '../common/errors.js'
import { logIndex, type RegionId, type StoreId, type Ts } from '../common/ids.js'
import type { KeyError } from '../common/keys/key-error.js'
import type { PeerRef } from '../common/cluster/region.js'
import type { RequestRange } from '../common/keys/request-range.js'
import { err, type Result } from '../common/result.js'
import { knob, knobValue } from '../common/knobs.js'
import type { RegionStore, RegionView } from '../store/api.js'
import type { CallResult, RpcChannel } from '../transport/api.js'
import type { RequestContext, Requests } from '../wire/messages.js'

/** What the leader needs to know about a read that another replica serves. */
export type ReplicaRead = Requests['KvReadIndex']['reads'][number]

/** Returns the channel to another store, or undefined if its address is unknown. */
export type ChannelTo = (storeId: StoreId) => RpcChannel | undefined

/** The outcomes of a follower read: an error, blocking locks that exist only in the leader's memory, or a view to read. */
export interface ReadEnds {
  readonly refused: (error: Result<never, ServerError>) => void
  readonly blocked: (errors: readonly KeyError[]) => void
  readonly seen: (view: RegionView) => void
  /** If set, the leader obtains the read's timestamp. Called before `blocked` or `seen`, or instead of them with undefined. */
  readonly obtained?: ((ts: Ts | undefined) => void) | undefined
}

interface QueuedRead {
  readonly context: RequestContext
  readonly range: RequestRange
  readonly leader: PeerRef
  readonly read: ReplicaRead
  readonly ends: ReadEnds
}

/** The timeout of a query to the leader. The client can retry on another replica or with the next leader. */
const requestMsMax = 1_000
const readsPerRequest = knob('txn.read-index.reads', { usual: 1_024, least: 1 })

/**
 * Sends the KvReadIndex query that a follower or learner needs before it serves a read. The leader raises its max_ts, so that
 * it never commits at or below the read's timestamp. It returns any blocking memory locks, and the index that this replica must
 * have applied. All reads of a region in one event-loop iteration share one query.
 */
export class LeaderQueries {
  readonly #env: Env
  readonly #readsMax: number
  readonly #store: RegionStore
  readonly #channelTo: ChannelTo
  #queued: QueuedRead[] = []

  constructor(env: Env, store: RegionStore, channelTo: ChannelTo) {
    this.#env = env
    this.#readsMax = knobValue(readsPerRequest, env.knobs)
    this.#store = store
    this.#channelTo = channelTo
  }

  /** @returns false if this store is the leader, and the caller should serve an ordinary read */
  query(context: RequestContext, range: RequestRange, read: ReplicaRead, ends: ReadEnds): boolean {
    const leader = this.#store.leaderOf(context, range)
    if (!leader.ok) ends.refused(leader)
    else if (leader.value === undefined) return false
    else if (ends.obtained !== undefined) this.#send([{ context, range, leader: leader.value, read, ends }])
    else if (this.#queued.push({ context, range, leader: leader.value, read, ends }) === 1)
      this.#env.defer(this.#sendQueued)
    return true
  }

  readonly #sendQueued = (): void => {
    const questions = new Map<RegionId, QueuedRead[]>()
    for (const one of this.#queued) {
      const { regionId } = one.context
      const together = questions.get(regionId)
      if (together !== undefined && together.length < this.#readsMax) together.push(one)
      else {
        if (together !== undefined) this.#send(together)
        questions.set(regionId, [one])
      }
    }
    this.#queued = []
    for (const together of questions.values()) this.#send(together)
  }

  /** Sends one query. The reads passed the local checks in the same turn, so they have the same epoch and leader. */
  #send(together: readonly QueuedRead[]): void {
    const {
      context: { regionId, epoch },
      leader,
      ends: { obtained },
    } = together[0]!
    const refuse = (reason: string): void => {
      for (const { ends } of together) ends.refused(notReady(regionId, reason))
    }
    const channel = this.#channelTo(leader.storeId)
    if (channel === undefined) return refuse(`the address of the leader's store ${leader.storeId} is unknown`)
    const context = { regionId, epoch, peerId: leader.peerId, timeoutMs: requestMsMax }
    const reads = together.map(({ read }) => read)
    const obtainsTs = obtained !== undefined
    channel.send(
      'KvReadIndex',
      { context, reads, obtainsTs },
      { timeoutMs: requestMsMax, countsLookUp: true },
      (outcome: CallResult<'KvReadIndex'>) => {
        if (!outcome.answered) return refuse(`the leader on store ${leader.storeId} is not responding`)
        if (!outcome.result.ok) {
          const { error } = outcome.result
          for (const { ends } of together)
            ends.refused(isForClient(error) ? err(error) : notReady(regionId, `the leader sent ${error.kind}`))
          return
        }
        const { index, blocked, readTs } = outcome.result.value
        obtained?.(readTs)
        if (obtained !== undefined && readTs === undefined) return
        const errors = new Map(blocked.map(one => [one.at, one.errors]))
        for (const [at, one] of together.entries()) {
          const met = errors.get(at)
          if (met === undefined) this.#read(one, index)
          else one.ends.blocked(met)
        }
      },
    )
  }

  #read({ context, range, ends }: QueuedRead, index: number): void {
    this.#store.readReplica(context, range, logIndex(index), viewed => {
      if (viewed.ok) ends.seen(viewed.value)
      else ends.refused(viewed)
    })
  }
}

/** Whether the leader's error tells the client something about the region, and is passed on unchanged. */
const isForClient = ({ kind }: ServerError): boolean =>
  kind === 'EpochNotMatch' || kind === 'NotLeader' || kind === 'ServerIsBusy'

const notReady = (regionId: RegionId, reason: string): Result<never, ServerError> =>
  err({ kind: 'ReadIndexNotReady', regionId, reason })
