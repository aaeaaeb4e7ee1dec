import { KarstClient, type ClientOptions } from '../../src/client/client.js'
import { userKey, type TxnTicket } from '../../src/client/txn/errors.js'
import { emptyBytes } from '../../src/common/encoding/bytes.js'
import type { LockInfo } from '../../src/common/keys/key-error.js'
import type { PdClient } from '../../src/pd/api.js'
import { openRouter, type Router } from '../../src/client/routing/router.js'
import type { SimEnv } from '../../src/sim/sim-env.js'
import { AbortListeners } from '../../src/transport/outgoing/abort-listeners.js'
import type { CallOptions, CallResult, RpcChannel } from '../../src/transport/api.js'
import type { Requests, RpcName } from '../../src/wire/messages.js'
import type { SimCluster } from './sim-cluster.js'

/** `lost`: the request is carried out and the connection breaks before the response. `broken`: it breaks first. `delay`: in ms. */
export type Delivery = 'normal' | 'lost' | 'broken' | { readonly delay: number }

/**
 * A client on its own simulated machine, whose requests to stores can be observed and disturbed. As with `connect`, its timers and
 * connections end when it is closed.
 */
export class ObservedClient {
  readonly client: KarstClient
  /** The names of all requests sent to stores, except pings. */
  readonly sent: RpcName[] = []
  /** The start timestamps of all transactions that have requested a lock. */
  readonly lockers = new Set<bigint>()
  lastReadTs: bigint | undefined
  lastTicket: TxnTicket | undefined
  deliver: (name: RpcName) => Delivery = () => 'normal'
  isClosed = false
  hasCrashed = false
  /** A connection to a store has broken. The client avoids that store for half a second from when it notices. */
  hasLostStore = false
  readonly #env: SimEnv
  readonly #onCrash = new Set<() => void>()

  constructor(cluster: SimCluster, options: ClientOptions = {}) {
    const env = (this.#env = cluster.machine())
    const { pd, channel } = cluster.connection(env)
    const onClose = (): void => {
      env.defer(() => {
        env.defer(() => {
          env.node.kill('closed')
        })
      })
    }
    this.client = new KarstClient(
      { env, pd, openChannel: address => this.#observed(channel(address)), onClose },
      options,
    )
  }

  close(): void {
    this.isClosed = true
    this.client.close()
  }

  /** Ends the process: nothing more is sent, and no promise settles. */
  crash(): void {
    this.hasCrashed = true
    this.#env.node.kill('crashed')
    for (const wake of this.#onCrash) wake()
  }

  /** @returns undefined if the client crashes first */
  outcomeOf<T>(work: Promise<T>): Promise<PromiseSettledResult<T> | undefined> {
    return new Promise(resolve => {
      const onCrash = (): void => {
        resolve(undefined)
      }
      this.#onCrash.add(onCrash)
      if (this.hasCrashed) onCrash()
      void Promise.allSettled([work]).then(([outcome]) => {
        this.#onCrash.delete(onCrash)
        resolve(outcome)
      })
    })
  }

  #observed(inner: RpcChannel): RpcChannel {
    const send = <N extends RpcName>(
      name: N,
      request: Requests[N],
      options: CallOptions,
      done: (result: CallResult<N>) => void,
    ): void => {
      const delivery = name === 'Ping' ? 'normal' : this.#record(name, request)
      const fail = (): void => {
        done({ answered: false, failure: { kind: 'ConnectionLost', sent: true, reason: 'injected' } })
      }
      this.hasLostStore ||= delivery === 'lost' || delivery === 'broken'
      if (delivery === 'normal') inner.send(name, request, options, done)
      else if (delivery === 'lost') inner.send(name, request, options, fail)
      else if (delivery === 'broken') this.#env.defer(fail)
      else
        this.#env.setTimer(delivery.delay, () => {
          inner.send(name, request, options, done)
        })
    }
    return {
      address: inner.address,
      get isConnected() {
        return inner.isConnected
      },
      close: () => {
        inner.close()
      },
      send,
      call: (name, request, options) =>
        new Promise(resolve => {
          send(name, request, options, resolve)
        }),
    }
  }

  #record(name: RpcName, request: Requests[RpcName]): Delivery {
    this.sent.push(name)
    if (name === 'KvGet' || name === 'KvScan') this.lastReadTs = (request as Requests['KvGet']).at.ts
    if (name === 'KvPrewrite' || name === 'KvFlush' || name === 'KvPessimisticLock') {
      const { startTs, primary } = request as Requests['KvFlush']
      this.lockers.add(startTs)
      if (name !== 'KvPessimisticLock') this.lastTicket = { startTs, primary: userKey(primary) }
    }
    return this.deliver(name)
  }
}

/** Lists the locks in a cluster without resolving any. */
export class LockLister {
  readonly #cluster: SimCluster
  readonly #router: Router
  readonly #pd: PdClient

  constructor(cluster: SimCluster) {
    const env = cluster.machine()
    const { pd, channel } = cluster.connection(env)
    this.#cluster = cluster
    this.#pd = pd
    this.#router = openRouter({ env, pd, openChannel: channel, aborts: new AbortListeners() }).router
  }

  /** Up to 256 locks per region. */
  async list(): Promise<LockInfo[]> {
    const locks: LockInfo[] = []
    const maxTs = await this.#pd.tso(1)
    for (let start = emptyBytes; ;) {
      const from = start
      const outcome = await this.#router.call(
        'KvScanLock',
        { key: from, isBefore: false },
        context => ({ context, start: from, end: emptyBytes, maxTs, locksMax: 256 }),
        { kind: 'read', timeoutMs: 30_000, signal: undefined },
      )
      if (outcome.kind !== 'done') throw new Error('the locks could not be listed', { cause: outcome })
      locks.push(
        ...outcome.value.locks,
        ...outcome.value.errors.flatMap(error => (error.kind === 'Locked' ? [error.lock] : [])),
      )
      start = outcome.route.region.endKey
      if (start.length === 0) return locks
    }
  }

  /** The keys that these transactions still have locked after `waitMs`. The default is far below every lock's TTL. */
  async leftBy(startTs: ReadonlySet<bigint>, waitMs = 500): Promise<string[]> {
    for (const untilMs = this.#cluster.nowMs + waitMs; ; await this.#cluster.pause(20)) {
      const left = (await this.list()).filter(lock => startTs.has(lock.lockVersion))
      if (left.length === 0 || this.#cluster.nowMs >= untilMs)
        return left.map(lock => Buffer.from(userKey(lock.key)).toString())
    }
  }
}
