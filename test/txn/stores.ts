/** Transactions on stores in virtual time: what a wait, a stall or a lost leader does to them can be tried to the millisecond. */
import { utf8 } from '../../src/common/encoding/bytes.js'
import { usualClaim, type Claim } from '../../src/common/flow/claim.js'
import type { StoreId, Ts } from '../../src/common/ids.js'
import { tsZero } from '../../src/common/keys/ts-codec.js'
import type { Mutation } from '../../src/mvcc/commands.js'
import { MessageType } from '../../src/raft/types.js'
import type { DrawnKnobs } from '../../src/sim/drawn-knobs.js'
import type { RegionStore, StoreConfig } from '../../src/store/api.js'
import type { CallOptions, CallResult, RpcChannel, RpcHandler, RpcHandlers } from '../../src/transport/api.js'
import { defaultLeaderLockLimits } from '../../src/txn/leader-locks.js'
import { advanceMsDefault } from '../../src/txn/resolved-ts/safe-ts-rounds.js'
import { openTxns, type Txns } from '../../src/txn/txn-service.js'
import type { RequestExtras, Requests, Responses, RpcName, RpcResult } from '../../src/wire/messages.js'
import { StoreCluster, type Machine } from '../store/kit.js'
import { tsAt } from './action-store.js'
import { key, prewriteOf, type Name } from './test-client.js'

export interface Asked<N extends Name> {
  result?: RpcResult<N>
}

export { key }
export const put = (name: string, value: string, more: Partial<Mutation> = {}): Mutation => ({
  op: 'Put',
  key: key(name),
  value: utf8(value),
  assertion: 'None',
  pessimisticAction: 'SkipPessimisticCheck',
  expectedForUpdateTs: undefined,
  ...more,
})

/** A store that does some things in another way. */
export const around = (store: RegionStore, changes: Partial<RegionStore>): RegionStore =>
  new Proxy(store, {
    get: (target, name) => {
      const own = (name in changes ? changes : target)[name as keyof RegionStore]
      return typeof own === 'function' ? (own as () => void).bind(target) : own
    },
  })

export class TxnStores {
  readonly cluster: StoreCluster
  readonly #txns = new Map<StoreId, { readonly store: unknown; readonly txns: Txns }>()
  /** All that leaders said of safe timestamps. */
  readonly safeTsUpdates: Requests['TellSafeTs'][] = []
  /** The store that each of them was sent to. */
  readonly safeTsTargets: StoreId[] = []
  /** The time for which a store's responses to other stores are on their way. Default: half a millisecond. */
  readonly responseMs = new Map<StoreId, number>()
  /** The interval between rounds of safe timestamps. */
  advanceMs = advanceMsDefault
  #logical = 0

  /** @param between  what transactions take for their store */
  constructor(
    count = 3,
    config: Partial<StoreConfig> = {},
    readonly between: (store: RegionStore) => RegionStore = store => store,
    readonly leaderLocks = defaultLeaderLockLimits,
    knobs?: DrawnKnobs,
  ) {
    this.cluster = new StoreCluster(count, 1, config, knobs)
    this.cluster.bootstrap(count)
    this.cluster.elect()
    for (const machine of this.cluster.machines) this.#handlersOf(machine)
  }

  claimOf: (engineKey: Uint8Array) => Claim = () => usualClaim
  historySinceMs: number | undefined = 0
  /** The protocol that requests arrive in. */
  protocol: 'kvproto' | undefined
  /** So long PD takes to tell the time. */
  timestampMs = 1
  /** And so long what it said is on its way. */
  timestampWayMs = 0

  /** The clock of PD's leader runs before that of the one before it. */
  pdAheadMs = 0
  /** The stores that cannot reach PD. */
  readonly withoutPd = new Set<number>()

  /** As PD tells it. */
  now(): Ts {
    return tsAt(1_000_000 + this.pdAheadMs + Math.floor(this.cluster.world.nowMs), ++this.#logical)
  }

  #handlersOf(machine: Machine): RpcHandlers {
    return this.txnsOf(machine).handlers
  }

  txnsOf(machine: Machine): Txns {
    const known = this.#txns.get(machine.id)
    if (known?.store === machine.store) return known!.txns
    const { env } = machine
    const txns = openTxns({
      env,
      store: this.between(machine.store!),
      storeId: machine.id,
      requestTimestamp: done => {
        env.setTimer(this.timestampMs, () => {
          if (this.withoutPd.has(machine.id)) return done(undefined)
          const now = this.now()
          if (this.timestampWayMs === 0) done(now)
          else
            env.setTimer(this.timestampWayMs, () => {
              done(now)
            })
        })
      },
      findDetector: done => {
        env.defer(() => {
          done(undefined)
        })
      },
      findRoute: (_key, done) => {
        env.defer(() => {
          done(undefined)
        })
      },
      claimOf: (_context, engineKey) => this.claimOf(engineKey),
      advanceMs: () => this.advanceMs,
      budget: machine.store!.budget,
      historySinceMs: () => this.historySinceMs,
      leaderLocks: this.leaderLocks,
      channelTo: to => this.#channel(machine, this.cluster.machines[to - 1]!),
    })
    this.#txns.set(machine.id, { store: machine.store, txns })
    return txns
  }

  /** What stores ask each other, half a millisecond each way; a cut link is silent. */
  #channel(from: Machine, to: Machine): RpcChannel {
    const { cluster } = this
    const send = <N extends RpcName>(
      name: N,
      request: Requests[N],
      { timeoutMs }: CallOptions,
      done: (result: CallResult<N>) => void,
    ): void => {
      if (name === 'TellSafeTs') {
        this.safeTsUpdates.push(request as Requests['TellSafeTs'])
        this.safeTsTargets.push(to.id)
      }
      let isDone = false
      const end = (result: CallResult<N>): void => {
        if (isDone) return
        isDone = true
        done(result)
      }
      from.env.setTimer(timeoutMs, () => {
        end({ answered: false, failure: { kind: 'Timeout', sent: true, reason: 'silence' } })
      })
      cluster.world.at(cluster.world.nowMs + 0.5, () => {
        if (to.store === undefined || cluster.isCut(from.id, to.id)) return
        const handler = this.#handlersOf(to)[name] as RpcHandler<N>
        const rpc = {
          remote: from.env.name,
          role: 'store',
          nodeId: from.id,
          features: 0n,
          arrivedAtMs: to.env.clock.monotonicMs(),
        } as const
        handler(
          request,
          result => {
            if (!cluster.isCut(to.id, from.id))
              from.env.setTimer(this.responseMs.get(to.id) ?? 0.5, () => {
                end({ answered: true, result })
              })
          },
          rpc,
        )
      })
    }
    return { address: '', isConnected: true, send, close: () => {}, call: () => Promise.reject(new Error('not used')) }
  }

  /** Once, of one store; by default of whoever leads. The region is as that store knows it. */
  ask<N extends Name>(
    name: N,
    request: Omit<Requests[N], 'context'>,
    machine = this.cluster.leader()!,
    timeoutMs = 60_000,
    extras?: RequestExtras,
  ): Asked<N> {
    const context = { ...this.cluster.context(machine.store!.peers(0)[0]!.region), timeoutMs, extras }
    return this.send(name, { ...request, context } as unknown as Requests[N], machine)
  }

  send<N extends Name>(name: N, request: Requests[N], machine: Machine): Asked<N> {
    const asked: Asked<N> = {}
    const handler = this.#handlersOf(machine)[name] as RpcHandler<N>
    const arrivedAtMs = machine.env.clock.monotonicMs()
    handler(
      request,
      result => {
        asked.result = result
      },
      { remote: 'test', role: 'client', nodeId: 0, features: 0n, arrivedAtMs, protocol: this.protocol },
    )
    return asked
  }

  /** The answer, which must be one. */
  must<N extends Name>(name: N, request: Omit<Requests[N], 'context'>): Responses[N] {
    return this.answerOf(this.ask(name, request))
  }

  answerOf<N extends Name>(asked: Asked<N>, msMax = 5_000): Responses[N] {
    this.cluster.world.until(() => asked.result !== undefined, msMax)
    if (asked.result?.ok !== true)
      throw new Error(`no answer: ${JSON.stringify(asked.result)}; ${this.cluster.fatal.join('; ')}`)
    return asked.result.value
  }

  lockOf(
    startTs: Ts,
    name: string,
    waitMs = 0,
    more: Partial<Requests['KvPessimisticLock']> = {},
  ): Omit<Requests['KvPessimisticLock'], 'context'> {
    return {
      keys: [{ key: key(name), shouldNotExist: false }],
      primary: key(name),
      startTs,
      forUpdateTs: startTs,
      lockTtl: 20_000n,
      minCommitTs: tsZero,
      returnValues: false,
      checkExistence: false,
      lockOnlyIfExists: false,
      allowLockWithConflict: false,
      waitMs,
      ...more,
    }
  }

  readonly prewriteOf = prewriteOf

  /** Followers write nothing to their logs, so nothing is committed; they hear the leader, and it leads on. */
  stallLogs(isStalled: boolean): void {
    this.cluster.keeps = isStalled ? ({ message }) => message.type === MessageType.AppendResponse : undefined
  }

  /** Until another store leads and can serve. */
  transfer(): Machine {
    const { cluster } = this
    const from = cluster.leader()!
    const to = cluster.machines.find(machine => machine !== from)!
    from.store!.transferLeader(cluster.context(cluster.region()), to.id, () => {})
    cluster.world.until(() => cluster.leader() === to)
    return cluster.elect()
  }
}
