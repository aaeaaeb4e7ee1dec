import { createCipheriv } from 'node:crypto'
import { logIndex, regionId, storeId, term } from '../../../src/common/ids.js'
import { MessageType } from '../../../src/raft/types.js'
import type { PathQuality } from '../../../src/sim/geography.js'
import type { SimEnv } from '../../../src/sim/sim-env.js'
import type { CallOptions, CallResult, RpcChannel } from '../../../src/transport/api.js'
import { PeerPaths } from '../../../src/transport/peers/peer-paths.js'
import { createRaftLinks, type RaftLinksHandle } from '../../../src/transport/peers/raft-links.js'
import { openChannel } from '../../../src/transport/outgoing/rpc-channel.js'
import { listenRpc, type RpcServer, type RpcServerOptions } from '../../../src/transport/incoming/rpc-server.js'
import type { Compression } from '../../../src/transport/segments/compression.js'
import type { Hello, RaftEnvelope, Requests, RpcName, StoreMeta } from '../../../src/wire/messages.js'
import { seed } from '../../seed.js'
import { envelope } from '../../wire/samples.js'
import { hello, secret } from '../real.js'
import { ZoneNetwork } from '../../sim/network-kit.js'

const noise = createCipheriv('aes-128-ctr', Buffer.alloc(16, seed), Buffer.alloc(16))
export const incompressible = (bytes: number): Uint8Array => new Uint8Array(noise.update(Buffer.alloc(bytes)))

/** An append of the entries after `index`. */
export const append = (region: number, index: number, ...data: Uint8Array[]): RaftEnvelope => ({
  ...envelope,
  regionId: regionId(region),
  message: {
    ...envelope.message,
    type: MessageType.Append,
    index: logIndex(index),
    logTerm: term(7),
    term: term(7),
    commit: logIndex(index),
    entries: data.map((one, at) => ({ term: term(7), index: logIndex(index + at + 1), type: 0, data: one })),
  },
})

export const heartbeat = (region: number): RaftEnvelope => ({
  ...envelope,
  regionId: regionId(region),
  message: { ...envelope.message, type: MessageType.Heartbeat, entries: [] },
})

export interface PairOptions extends Partial<Pick<RpcServerOptions, 'handlers' | 'budgets' | 'isReplicating'>> {
  /** The zone labels of the two stores. Default: different ones. */
  readonly zones?: readonly [string, string]
  readonly compression?: readonly [Compression | undefined, Compression | undefined]
  /** Changes to the two Hellos. */
  readonly hellos?: readonly [Partial<Hello>, Partial<Hello>]
}

/** Store 1 and clients on one side of a simulated path, and the server of store 2 on the other. */
export class Pair {
  readonly #network = new ZoneNetwork('pair')
  readonly geography = this.#network.geography
  readonly paths = new PeerPaths()
  readonly arrivals: { readonly envelope: RaftEnvelope; readonly atMs: number }[] = []
  readonly links: RaftLinksHandle
  readonly near: SimEnv
  readonly far: SimEnv
  server!: RpcServer
  readonly #options: PairOptions

  private constructor(quality: PathQuality, options: PairOptions) {
    this.near = this.#network.boot('a')
    this.far = this.#network.boot('b')
    this.#options = options
    this.geography.setPath('a', 'b', quality)
    this.label(options.zones ?? ['a', 'b'])
    this.links = createRaftLinks({
      env: this.near,
      secret,
      hello: this.#hello,
      addressOf: () => 'b:1',
      paths: this.paths,
      compression: options.compression?.[0],
    })
  }

  static async start(quality: PathQuality, options: PairOptions = {}): Promise<Pair> {
    const pair = new Pair(quality, options)
    pair.server = await listenRpc({
      handlers: {},
      ...options,
      env: pair.far,
      address: 'b:1',
      secret,
      compression: options.compression?.[1],
      hello: () => ({ ...hello('store', 2), ...options.hellos?.[1] }),
      onRaft: one => {
        pair.arrivals.push({ envelope: one, atMs: pair.nowMs })
      },
    })
    pair.send(heartbeat(1))
    pair.until(() => pair.arrivals.length > 0)
    pair.arrivals.length = 0
    return pair
  }

  readonly #hello = (): Hello => ({ ...hello('store', 1), ...this.#options.hellos?.[0] })

  get nowMs(): number {
    return this.#network.scheduler.now
  }
  /** In both directions. */
  get bytes(): number {
    return this.geography.bytes('a', 'b') + this.geography.bytes('b', 'a')
  }

  label(zones: readonly string[]): void {
    this.paths.learn(
      storeId(1),
      zones.map((zone, at) => ({ storeId: storeId(at + 1), labels: { zone } }) as Partial<StoreMeta> as StoreMeta),
    )
  }

  /** From now on, the event loop of one side reads its input only at random intervals of up to `msMax`. */
  overload(side: 'a' | 'b', msMax: number): void {
    const ms = this.#network.random.float() * msMax
    const to = this.nowMs + ms
    // The network applies this when bytes are sent, so it is shifted by their way.
    this.#network.links.clog(
      side === 'a' ? 'b' : 'a',
      side,
      to + (this.geography.pipeBetween('a', 'b')?.quality.rttMs ?? 0) / 2,
    )
    this.#network.scheduler.after(ms, () => {
      this.overload(side, msMax)
    })
  }

  /** From now on, one side runs nothing, not even timers, except at random intervals of up to `msMax`. */
  stall(side: 'a' | 'b', msMax: number): void {
    const { node } = side === 'a' ? this.near : this.far
    node.pause()
    this.#network.scheduler.after(this.#network.random.float() * msMax, () => {
      node.resume()
      this.#network.scheduler.after(0.2, () => {
        this.stall(side, msMax)
      })
    })
  }

  pass(ms: number): void {
    const end = { isReached: false }
    this.#network.scheduler.after(ms, () => {
      end.isReached = true
    })
    this.until(() => end.isReached)
  }

  /** @returns the time that it took */
  until(isDone: () => boolean): number {
    const startMs = this.nowMs
    while (!isDone())
      if (!this.#network.scheduler.step(startMs + 900_000)) throw new Error('not done after 15 simulated minutes')
    return this.nowMs - startMs
  }

  send(...envelopes: RaftEnvelope[]): void {
    for (const one of envelopes) this.links.send(storeId(2), one)
    this.links.flush()
  }

  /** Sends a message and waits for one of its region and type. @returns the delay */
  delayOf(one: RaftEnvelope): number {
    const from = this.arrivals.length
    this.send(one)
    return this.until(() =>
      this.arrivals.some(
        ({ envelope: { regionId: id, message } }, at) =>
          at >= from && id === one.regionId && message.type === one.message.type,
      ),
    )
  }

  storeChannel(): RpcChannel {
    const compression = this.#options.compression?.[0]
    return openChannel({
      env: this.near,
      address: 'b:1',
      hello: this.#hello,
      secret,
      path: this.paths.to(storeId(2)),
      compression,
    })
  }

  clientChannel(more: Partial<Hello> = {}): RpcChannel {
    return openChannel({ env: this.near, address: 'b:1', hello: () => ({ ...hello('client'), ...more }) })
  }

  begin<N extends RpcName>(channel: RpcChannel, name: N, request: Requests[N], options: CallOptions): Pending<N> {
    const startMs = this.nowMs
    const pending: Pending<N> = { outcome: undefined, tookMs: Infinity }
    channel.send(name, request, options, result => {
      pending.result = result
      pending.outcome = result.answered
        ? 'answered'
        : `${result.failure.kind}, ${result.failure.sent ? 'sent' : 'not sent'}`
      pending.tookMs = this.nowMs - startMs
    })
    return pending
  }

  call<N extends RpcName>(channel: RpcChannel, name: N, request: Requests[N], options: CallOptions): Pending<N> {
    const pending = this.begin(channel, name, request, options)
    this.until(() => pending.outcome !== undefined)
    return pending
  }
}

export interface Pending<N extends RpcName> {
  result?: CallResult<N>
  outcome: string | undefined
  tookMs: number
}
