import { utf8 } from '../../src/common/encoding/bytes.js'
import type { StoreId, Ts } from '../../src/common/ids.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import type { Region } from '../../src/common/cluster/region.js'
import { tsNext, tsZero } from '../../src/common/keys/ts-codec.js'
import type { Mutation } from '../../src/mvcc/commands.js'
import type { Connection } from '../../src/client/connect/connection.js'
import type { CallResult } from '../../src/transport/api.js'
import type { RegionRoute, RequestContext, Requests, Responses, RpcName } from '../../src/wire/messages.js'
import type { TxnRequests } from '../../src/wire/txn-messages.js'
import type { SimCluster } from '../client/sim-cluster.js'

export type Name = Exclude<keyof TxnRequests, 'ReportWaits' | 'ListLockWaits'> | 'KvIngest'
const timeoutMs = 20_000

export const key = (name: string): Uint8Array => utf8(`x\0\0\0${name}`)
export const contextOf = ({ region, leader }: RegionRoute): RequestContext => ({
  regionId: region.regionId,
  epoch: region.epoch,
  peerId: leader!.peerId,
  timeoutMs,
})

/** A prewrite of a two-phase commit. The first key is the primary. */
export function prewriteOf(
  startTs: Ts,
  mutations: readonly Mutation[],
  more: Partial<Requests['KvPrewrite']> = {},
): Omit<Requests['KvPrewrite'], 'context'> {
  return {
    mutations,
    primary: mutations[0]!.key,
    startTs,
    forUpdateTs: tsZero,
    skipConstraintCheck: false,
    isRetryRequest: false,
    assertionLevel: 'Off',
    generation: 0n,
    lockTtl: 3_000n,
    txnSize: 1n,
    minCommitTs: tsNext(startTs),
    maxCommitTs: tsZero,
    secondaries: undefined,
    tryOnePc: false,
    txnSource: 0n,
    ...more,
  }
}

/** A real cluster or a simulated one. */
type Reached = Pick<SimCluster, 'stores' | 'connection' | 'pause'>

/** Sends single commands to whoever leads a key, as often as it takes; decides nothing. */
export class TestClient {
  readonly #cluster: Reached
  readonly #connection: Omit<Connection, 'close' | 'destroyUnchecked'>

  constructor(cluster: Reached) {
    this.#cluster = cluster
    this.#connection = cluster.connection()
  }

  now(): Promise<Ts> {
    return this.#connection.pd.tso(1)
  }

  async routeOf(at: Uint8Array): Promise<RegionRoute> {
    for (;;) {
      const route = await this.#connection.pd.getRegion(encodeBytes(at))
      const leader = this.#cluster.stores.find(store => store.storeId === route?.leader?.storeId)
      if (route !== undefined && leader?.isUp === true) return route
      await this.#cluster.pause(20)
    }
  }

  async call<N extends RpcName>(name: N, to: StoreId, request: Requests[N]): Promise<CallResult<N>> {
    const { address } = (await this.#connection.pd.getStores()).find(one => one.storeId === to)!
    return this.#connection.channel(address).call(name, request, { timeoutMs })
  }

  /** Asks the leader of `at`, again if need be. */
  async ask<N extends Name>(name: N, at: Uint8Array, request: Omit<Requests[N], 'context'>): Promise<Responses[N]> {
    let answer: CallResult<N> | undefined
    for (let tries = 0; tries < 3_000; tries++) {
      const route = await this.routeOf(at)
      answer = await this.call(name, route.leader!.storeId, {
        ...request,
        context: contextOf(route),
      } as unknown as Requests[N])
      if (answer.answered && answer.result.ok) return answer.result.value
      await this.#cluster.pause(20)
    }
    throw new Error(`${name} is not answered: ${JSON.stringify(answer)}`)
  }

  prewrite(
    startTs: Ts,
    mutations: readonly Mutation[],
    more: Partial<Requests['KvPrewrite']> = {},
  ): Promise<Responses['KvPrewrite']> {
    return this.ask('KvPrewrite', mutations[0]!.key, prewriteOf(startTs, mutations, more))
  }

  /** A pessimistic lock on one key. */
  lock(
    startTs: Ts,
    name: string,
    waitMs: number,
    more: Partial<Requests['KvPessimisticLock']> = {},
  ): Promise<Responses['KvPessimisticLock']> {
    return this.ask('KvPessimisticLock', key(name), {
      keys: [{ key: key(name), shouldNotExist: false }],
      primary: key(name),
      startTs,
      forUpdateTs: startTs,
      lockTtl: 20_000n,
      minCommitTs: tsZero,
      returnValues: true,
      checkExistence: false,
      lockOnlyIfExists: false,
      allowLockWithConflict: false,
      waitMs,
      ...more,
    })
  }

  async unlock(startTs: Ts, ...names: readonly string[]): Promise<void> {
    for (const name of names)
      await this.ask('KvPessimisticRollback', key(name), { keys: [key(name)], startTs, forUpdateTs: startTs })
  }

  /** Cuts the region so that a new one begins at this key. */
  async split(name: string): Promise<readonly Region[]> {
    const at = encodeBytes(key(name))
    for (;;) {
      const route = await this.routeOf(key(name))
      const answer = await this.call('SplitRegion', route.leader!.storeId, { context: contextOf(route), keys: [at] })
      if (answer.answered && answer.result.ok) return answer.result.value.regions
      await this.#cluster.pause(50)
    }
  }

  /** Until that store leads the region of the key. */
  async lead(name: string, toStoreId: StoreId): Promise<void> {
    for (;;) {
      const route = await this.routeOf(key(name))
      if (route.leader!.storeId === toStoreId) return
      await this.call('TransferLeader', route.leader!.storeId, { context: contextOf(route), toStoreId })
      await this.#cluster.pause(50)
    }
  }
}
