import type { Env } from '../../common/env.js'
import type { ServerError } from '../../common/errors.js'
import { logIndex } from '../../common/ids.js'
import type { RegionId, StoreId } from '../../common/ids.js'
import type { KeyError } from '../../common/key-error.js'
import type { PeerRef } from '../../common/region.js'
import { err } from '../../common/result.js'
import type { Result } from '../../common/result.js'
import type { KeyRange, RegionStore, RegionView } from '../../store/api.js'
import type { CallResult, RpcChannel } from '../../transport/api.js'
import type { RequestContext, Requests } from '../../wire/messages.js'

/** What its leader has to know of a read that another replica serves. */
export type ReplicaRead = Requests['KvReadIndex']['reads'][number]

/** For what one store asks another; undefined: nobody knows where that one is. */
export type ChannelTo = (storeId: StoreId) => RpcChannel | undefined

/** How a read ends: with a view, or with locks that are in its way and that only the leader knows. */
export interface ReadEnds {
  readonly refused: (error: Result<never, ServerError>) => void
  readonly blocked: (errors: readonly KeyError[]) => void
  readonly seen: (view: RegionView) => void
}

interface Asking {
  readonly context: RequestContext
  readonly range: KeyRange
  readonly leader: PeerRef
  readonly read: ReplicaRead
  readonly ends: ReadEnds
}

/** A leader that is silent for longer is not waited for: its client has other replicas, and the next leader. */
const askMsMax = 1_000
const readsPerQuestion = 1_024

/**
 * What followers and learners have to know of their leader before they answer a read: it hears of the read, so that it never commits at or
 * below its timestamp afterwards; it tells of locks that are in its memory alone; and it says how far this replica must have come.
 * All reads of a region that come in one turn share a question.
 */
export class LeaderQueries {
  readonly #env: Env
  readonly #store: RegionStore
  readonly #channelTo: ChannelTo
  #asking: Asking[] = []

  constructor(env: Env, store: RegionStore, channelTo: ChannelTo) {
    this.#env = env
    this.#store = store
    this.#channelTo = channelTo
  }

  /** @returns false: we lead, and it is a read like any other */
  ask(context: RequestContext, range: KeyRange, read: ReplicaRead, ends: ReadEnds): boolean {
    const leader = this.#store.leaderOf(context, range)
    if (!leader.ok) ends.refused(leader)
    else if (leader.value === undefined) return false
    else if (this.#asking.push({ context, range, leader: leader.value, read, ends }) === 1) this.#env.defer(this.#askAll)
    return true
  }

  readonly #askAll = (): void => {
    const questions = new Map<RegionId, Asking[]>()
    for (const one of this.#asking) {
      const { regionId } = one.context
      const together = questions.get(regionId)
      if (together !== undefined && together.length < readsPerQuestion) together.push(one)
      else {
        if (together !== undefined) this.#send(together)
        questions.set(regionId, [one])
      }
    }
    this.#asking = []
    for (const together of questions.values()) this.#send(together)
  }

  /** All were let in by the replica here in one turn: they are of one shape of the region, and of one leader. */
  #send(together: readonly Asking[]): void {
    const { context: { regionId, epoch }, leader } = together[0]!
    const refuse = (reason: string): void => { for (const { ends } of together) ends.refused(notReady(regionId, reason)) }
    const channel = this.#channelTo(leader.storeId)
    if (channel === undefined) return refuse(`the address of the leader's store ${leader.storeId} is unknown`)
    const context = { regionId, epoch, peerId: leader.peerId, timeoutMs: askMsMax }
    const reads = together.map(({ read }) => read)
    channel.send('KvReadIndex', { context, reads }, { timeoutMs: askMsMax }, (answer: CallResult<'KvReadIndex'>) => {
      if (!answer.answered) return refuse(`the leader on store ${leader.storeId} is not responding`)
      if (!answer.result.ok) {
        const { error } = answer.result
        for (const { ends } of together) ends.refused(isForClient(error) ? err(error) : notReady(regionId, `the leader sent ${error.kind}`))
        return
      }
      const { index, blocked } = answer.result.value
      const errors = new Map(blocked.map(one => [one.at, one.errors]))
      for (const [at, one] of together.entries()) {
        const met = errors.get(at)
        if (met === undefined) this.#read(one, index)
        else one.ends.blocked(met)
      }
    })
  }

  #read({ context, range, ends }: Asking, index: number): void {
    this.#store.readReplica(context, range, logIndex(index), viewed => {
      if (viewed.ok) ends.seen(viewed.value)
      else ends.refused(viewed)
    })
  }
}

/** What says more of the region than the client may know. */
const isForClient = ({ kind }: ServerError): boolean => kind === 'EpochNotMatch' || kind === 'NotLeader' || kind === 'ServerIsBusy'

const notReady = (regionId: RegionId, reason: string): Result<never, ServerError> => err({ kind: 'ReadIndexNotReady', regionId, reason })
