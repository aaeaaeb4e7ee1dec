import { type Region, peerOnStore } from '../common/cluster/region.js'
import { failed, reportException } from '../common/containment.js'
import type { Env } from '../common/env.js'
import { peerId, type StoreId } from '../common/ids.js'
import { singleKey } from '../common/keys/request-range.js'
import { err } from '../common/result.js'
import type { RegionStore } from '../store/api.js'
import type { RpcHandler, RpcHandlers } from '../transport/api.js'
import type { RegionRoute, Requests, Responses, RpcResult } from '../wire/messages.js'
import type { ChannelTo } from './leader-queries.js'

const timeoutMs = 5_000

type Name = 'KvCheckTxnStatus' | 'KvCheckSecondaryLocks' | 'KvResolveLock' | 'KvCheckCarriedReads'

/** Looks a key's region up in PD. The result is undefined if PD is unreachable. */
export type FindRoute = (engineKey: Uint8Array, done: (route: RegionRoute | undefined) => void) => void

export interface LeaderCallPorts {
  readonly env: Env
  readonly store: RegionStore
  readonly storeId: StoreId
  readonly channelTo: ChannelTo
  readonly findRoute: FindRoute
  /** This store's own handlers. */
  readonly handlers: () => RpcHandlers
}

/**
 * Sends a store's own transactional requests to the leader of a key's region, which may be the store itself. It never
 * retries.
 */
export class LeaderCalls {
  readonly #ports: LeaderCallPorts

  constructor(ports: LeaderCallPorts) {
    this.#ports = ports
  }

  /** @param done  runs once, in a later turn, and gets undefined after any error */
  call<N extends Name>(
    name: N,
    engineKey: Uint8Array,
    build: (region: Region) => Omit<Requests[N], 'context'>,
    done: (response: Responses[N] | undefined) => void,
  ): void {
    this.#route(engineKey, route => {
      if (route?.leader === undefined) return this.#ports.env.defer(() => done(undefined))
      const { region, leader } = route
      const context = { regionId: region.regionId, epoch: region.epoch, peerId: leader.peerId, timeoutMs }
      this.send(name, leader.storeId, { ...build(region), context } as unknown as Requests[N], done)
    })
  }

  /** Like `call`, for a known leader. Another store has the time limit of the request's context. */
  send<N extends Name>(
    name: N,
    to: StoreId,
    request: Requests[N],
    done: (response: Responses[N] | undefined) => void,
  ): void {
    const { env, storeId, channelTo, handlers } = this.#ports
    let isDone = false
    const finish = (result: RpcResult<N> | undefined): void => {
      if (isDone) return
      isDone = true
      env.defer(() => done(result?.ok === true ? result.value : undefined))
    }
    if (to !== storeId) {
      const channel = channelTo(to)
      if (channel === undefined) return finish(undefined)
      return channel.send(name, request, { timeoutMs: request.context.timeoutMs, countsLookUp: true }, sent =>
        finish(sent.answered ? sent.result : undefined),
      )
    }
    const arrivedAtMs = env.clock.monotonicMs()
    const rpc = { remote: 'this store', role: 'store', nodeId: storeId, features: 0n, arrivedAtMs } as const
    try {
      void (handlers()[name] as RpcHandler<N>)(request, finish, rpc)
    } catch (thrown) {
      finish(err(failed(reportException(env, thrown))))
    }
  }

  /** Prefers a local replica's view of its region and leader. */
  #route(engineKey: Uint8Array, done: (route: RegionRoute | undefined) => void): void {
    const { store, storeId, findRoute } = this.#ports
    const region = store.regionAt(engineKey)
    if (region === undefined) return findRoute(engineKey, done)
    const context = { regionId: region.regionId, epoch: region.epoch, peerId: peerId(0), timeoutMs }
    const leader = store.leaderOf(context, singleKey(engineKey))
    if (leader.ok) done({ region, leader: leader.value ?? peerOnStore(region, storeId) })
    else findRoute(engineKey, done)
  }
}
