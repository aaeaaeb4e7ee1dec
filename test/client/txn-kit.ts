import { KarstClient, type ClientOptions } from '../../src/client/client.js'
import { utf8 } from '../../src/common/encoding/bytes.js'
import type { Env } from '../../src/common/env.js'
import { err } from '../../src/common/result.js'
import { engineKeyOf } from '../../src/rawkv/codec.js'
import type { Connection } from '../../src/client/connect/connection.js'
import { noLog, type LogSink } from '../../src/runtime/process/logging.js'
import type { CallOptions, CallResult, RpcChannel } from '../../src/transport/api.js'
import type { RequestContext, RpcName, Requests } from '../../src/wire/messages.js'
import { SimCluster, type SimClusterOptions } from './sim-cluster.js'

/**
 * What becomes of a request. `mute`: it arrives, and its answer never does; `deaf`: nor does it; `lost`: the connection breaks after it
 * was carried out, `broken`: before; `twice`: the network makes a copy that comes late;
 * `denied`: the client's role does not allow it; `unknown`: the store is too old for it; `older`: it ignores a prewrite's reads;
 * `slow`: it is on its way for 2 s.
 */
export type Fate = 'served' | 'mute' | 'deaf' | 'lost' | 'broken' | 'twice' | 'denied' | 'unknown' | 'older' | 'slow'
export type Meddle = (name: RpcName, context: RequestContext) => Fate

const copyAfterMs = 30
export const engineKey = (key: string): Uint8Array => engineKeyOf(utf8(`x\0\0\0${key}`))

class MeddlingChannel implements RpcChannel {
  constructor(
    readonly env: Env,
    readonly inner: RpcChannel,
    readonly meddle: Meddle,
  ) {}
  get address(): string {
    return this.inner.address
  }
  get isConnected(): boolean {
    return this.inner.isConnected
  }
  /** It is shared. */
  close(): void {
    return
  }

  call<N extends RpcName>(name: N, request: Requests[N], options: CallOptions): Promise<CallResult<N>> {
    return new Promise(resolve => {
      this.send(name, request, options, resolve)
    })
  }

  send<N extends RpcName>(
    name: N,
    request: Requests[N],
    options: CallOptions,
    done: (result: CallResult<N>) => void,
  ): void {
    const fate = name.startsWith('Kv') ? this.meddle(name, (request as Requests['KvGet']).context) : 'served'
    const fail = (kind: 'ConnectionLost' | 'Timeout' | 'Aborted'): void => {
      done({ answered: false, failure: { kind, sent: true, reason: 'meddled with' } })
    }
    if (fate === 'mute' || fate === 'deaf') {
      if (fate === 'mute') this.inner.send(name, request, { timeoutMs: options.timeoutMs }, () => undefined)
      const timer = this.env.setTimer(options.timeoutMs, () => {
        fail('Timeout')
      })
      const onAbort = (): void => {
        timer.cancel()
        this.env.defer(() => {
          fail('Aborted')
        })
      }
      if (options.signal?.aborted) onAbort()
      else options.signal?.addEventListener('abort', onAbort, { once: true })
    } else if (fate === 'slow') this.env.setTimer(2_000, () => this.inner.send(name, request, options, done))
    else if (fate === 'lost')
      this.inner.send(name, request, options, () => {
        fail('ConnectionLost')
      })
    else if (fate === 'denied')
      this.env.defer(() => {
        done({ answered: true, result: err({ kind: 'PermissionDenied', reason: 'meddled with' }) })
      })
    else if (fate === 'unknown')
      this.env.defer(() => {
        done({ answered: true, result: err({ kind: 'Unimplemented', what: name }) })
      })
    else if (fate === 'older')
      this.inner.send(
        name,
        { ...request, readTs: undefined, readKeys: undefined, readBounds: undefined, readRegions: undefined },
        options,
        done,
      )
    else if (fate === 'broken')
      this.env.defer(() => {
        fail('ConnectionLost')
      })
    else {
      this.inner.send(name, request, options, done)
      if (fate === 'twice')
        this.env.setTimer(copyAfterMs, () => {
          this.inner.send(name, request, { timeoutMs: 2_000 }, () => undefined)
        })
    }
  }
}

/** A simulated cluster whose regions can be moved about, and clients whose network can be meddled with. */
export class TxnWorld {
  readonly #control: Omit<Connection, 'close' | 'destroyUnchecked'>

  constructor(readonly cluster: SimCluster) {
    this.#control = cluster.connection()
  }

  static async start(options?: SimClusterOptions): Promise<TxnWorld> {
    return new TxnWorld(await SimCluster.start(options))
  }

  client(meddle: Meddle = () => 'served', log: LogSink = noLog, options?: ClientOptions): KarstClient {
    const env = this.cluster.machine()
    env.log = (level, event, fields) => {
      log(env.name, level, event, fields)
    }
    const { pd, channel } = this.cluster.connection(env)
    return new KarstClient(
      { env, pd, openChannel: address => new MeddlingChannel(env, channel(address), meddle) },
      options,
    )
  }

  /** @param key  a transactional key, or an engine key */
  async split(key: string | Uint8Array): Promise<void> {
    const at = typeof key === 'string' ? engineKey(key) : key
    await this.#atLeader(at, 'SplitRegion', context => ({ context, keys: [at] }))
  }

  /** Until one region has both keys, which are in neighbours. PD refuses while a replica lags. */
  async merge(sourceKey: string, targetKey: string): Promise<void> {
    const { pd } = this.#control
    let refusal: unknown
    for (let attempt = 0; attempt < 1_200; attempt++) {
      const [source, target] = await Promise.all(
        [sourceKey, targetKey].map(async key => (await pd.getRegion(engineKey(key)))?.region),
      )
      if (source !== undefined && target !== undefined) {
        if (source.regionId === target.regionId) return
        const manualOperator = {
          kind: 'mergeRegion',
          regionId: source.regionId,
          epoch: source.epoch,
          target: target.regionId,
        } as const
        await pd.addOperator(manualOperator).catch((error: unknown) => {
          refusal = error
        })
      }
      await this.cluster.pause(100)
    }
    throw new Error('no merge', { cause: refusal })
  }

  /** To the next store in turn. */
  async moveLeader(key: string | Uint8Array): Promise<void> {
    const place = typeof key === 'string' ? engineKey(key) : key
    const route = await this.#control.pd.getRegion(place)
    const peers = route?.region.peers ?? []
    const at = peers.findIndex(peer => peer.storeId === route?.leader?.storeId)
    const to = peers[(at + 1) % peers.length]
    if (to !== undefined) await this.#atLeader(place, 'TransferLeader', context => ({ context, toStoreId: to.storeId }))
  }

  async #atLeader<N extends 'SplitRegion' | 'TransferLeader'>(
    key: Uint8Array,
    name: N,
    request: (context: RequestContext) => Requests[N],
  ): Promise<void> {
    for (let attempt = 0; attempt < 1_200; attempt++) {
      const route = await this.#control.pd.getRegion(key)
      const address = (await this.#control.pd.getStores()).find(
        store => store.storeId === route?.leader?.storeId,
      )?.address
      if (route?.leader !== undefined && address !== undefined) {
        const { regionId, epoch } = route.region
        const context = { regionId, epoch, peerId: route.leader.peerId, timeoutMs: 2_000 }
        const answer = await this.#control.channel(address).call(name, request(context), { timeoutMs: 2_000 })
        if (answer.answered && answer.result.ok) return
      }
      await this.cluster.pause(50)
    }
    throw new Error(`${name} was not answered`)
  }
}
