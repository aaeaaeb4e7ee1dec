import { storeId } from '../../../src/common/ids.js'
import type { PathQuality } from '../../../src/sim/geography.js'
import type { SimEnv } from '../../../src/sim/sim-env.js'
import { listenRpc } from '../../../src/transport/incoming/rpc-server.js'
import { openChannel } from '../../../src/transport/outgoing/rpc-channel.js'
import { PeerPaths } from '../../../src/transport/peers/peer-paths.js'
import { createRaftLinks, type RaftLinksHandle } from '../../../src/transport/peers/raft-links.js'
import { ok } from '../../../src/common/result.js'
import type { RaftEnvelope, StoreMeta } from '../../../src/wire/messages.js'
import { hello, secret } from '../real.js'
import { append, heartbeat, incompressible } from './kit.js'
import { ZoneNetwork } from '../../sim/network-kit.js'

const zones = ['a', 'b', 'c']
const data = incompressible(1e6)
const sampleMs = 20

/** A sender in zone a and a receiver in zone b, each by its position in its zone. */
export type StorePair = readonly [from: number, to: number]

export interface Measured {
  /** The median and the longest wait in the router's queue. */
  readonly medianMs: number
  readonly worstMs: number
  /** The link's rate, as a share of its bandwidth. */
  readonly utilization: number
}

interface Member {
  readonly env: SimEnv
  readonly paths: PeerPaths
  readonly links: RaftLinksHandle
}

/** The transports of a cluster with `size` stores in each of three zones. Those of zone a send to those of zone b, over one link. */
export class Mesh {
  readonly #network = new ZoneNetwork('mesh')
  readonly geography = this.#network.geography
  readonly #members: Member[] = []
  /** What to do when a message of a region arrives. Each stream of entries has its own region. */
  readonly #onArrival = new Map<number, () => void>()

  private constructor(readonly size: number) {}

  static async start(size: number, quality: PathQuality, { hasLabels = true } = {}): Promise<Mesh> {
    const mesh = new Mesh(size)
    mesh.geography.setPath('a', 'b', quality)
    await mesh.#boot(hasLabels)
    return mesh
  }

  async #boot(hasLabels: boolean): Promise<void> {
    const { size } = this
    const zoneOf = (at: number): string => zones[Math.floor(at / size)]!
    const stores = Array.from({ length: zones.length * size }, (_, at) => {
      const meta: Partial<StoreMeta> = { storeId: storeId(at + 1), labels: hasLabels ? { zone: zoneOf(at) } : {} }
      return meta as StoreMeta
    })
    for (const [at, { storeId: id }] of stores.slice(0, 2 * size).entries()) {
      const env = this.#network.boot(`store-${id}`, zoneOf(at))
      const paths = new PeerPaths()
      paths.learn(id, stores)
      const common = { env, secret, hello: () => hello('store', id) }
      this.#members.push({ env, paths, links: createRaftLinks({ ...common, paths, addressOf: to => `store-${to}:1` }) })
      await listenRpc({
        ...common,
        address: `${env.name}:1`,
        onRaft: ({ regionId }) => this.#onArrival.get(regionId)?.(),
        handlers: {
          SnapshotChunk: (_request, respond) => {
            respond(ok({}))
          },
        },
      })
    }
  }

  get pairs(): StorePair[] {
    return Array.from({ length: this.size ** 2 }, (_, at) => [at % this.size, Math.floor(at / this.size)])
  }

  /** Makes each event-loop iteration of one store take this long. */
  slowDown(zone: 'a' | 'b', at: number, iterationMs: number): void {
    this.#members[zones.indexOf(zone) * this.size + at]!.env.node.iterationMs = iterationMs
  }

  /** The sum of one metric over the stores. */
  metric(name: string): number {
    return this.#members.reduce((sum, { links }) => sum + links.metrics()[name]!, 0)
  }

  send([from, to]: StorePair, envelope: RaftEnvelope): boolean {
    const { links } = this.#members[from]!
    const target = storeId(this.size + to + 1)
    const isTaken = links.send(target, {
      ...envelope,
      from: { ...envelope.from, storeId: storeId(from + 1) },
      to: { ...envelope.to, storeId: target },
    })
    links.flush()
    return isTaken
  }

  connect(pairs: readonly StorePair[]): void {
    for (const pair of pairs) this.send(pair, heartbeat(1))
    this.pass(2_500)
  }

  /** Sends entries one at a time, as a region with one writer does. */
  write(pair: StorePair, { bytes = 100e3, entries = Infinity } = {}): Writer {
    const region = this.#onArrival.size + 2
    const writer = { arrived: 0, isStopped: false }
    const next = (): void => {
      if (!writer.isStopped && writer.arrived < entries)
        this.send(pair, append(region, writer.arrived, data.subarray(0, bytes)))
    }
    this.#onArrival.set(region, () => {
      writer.arrived++
      this.#members[pair[0]]!.env.setTimer(this.#quality.rttMs / 2, next)
    })
    next()
    return writer
  }

  /** Sends the chunks of an endless snapshot. */
  snapshot([from, to]: StorePair): void {
    const { env, paths } = this.#members[from]!
    const id = storeId(this.size + to + 1)
    const channel = openChannel({
      env,
      secret,
      address: `store-${id}:1`,
      hello: () => hello('store', from + 1),
      path: paths.to(id),
    })
    const chunk = { snapshotId: '1-1', sequence: 0, rows: data.subarray(0, 256 << 10), crc32c: 0 }
    const next = (): void => {
      channel.send('SnapshotChunk', chunk, { timeoutMs: 30_000, limitMs: Infinity, isBulk: true }, next)
    }
    next()
  }

  get #quality(): PathQuality {
    return this.geography.pipeBetween('store-1', `store-${this.size + 1}`)!.quality
  }

  pass(ms: number): Measured {
    const [scheduler, { rttMs, mbitPerSecond = Infinity }] = [this.#network.scheduler, this.#quality]
    const pipe = this.geography.pipeBetween('store-1', `store-${this.size + 1}`)!
    const bytesBefore = pipe.bytes
    const waits: number[] = []
    while (waits.length * sampleMs < ms) {
      const count = waits.length
      scheduler.after(sampleMs, () => waits.push(Math.round(pipe.packetMs() - rttMs / 2)))
      while (waits.length === count) scheduler.step(Infinity)
    }
    waits.sort((left, right) => left - right)
    const utilization = Math.round((100 * (pipe.bytes - bytesBefore)) / (mbitPerSecond * 125 * ms)) / 100
    return { medianMs: waits[waits.length >> 1]!, worstMs: waits.at(-1)!, utilization }
  }
}

export interface Writer {
  /** The number of entries that have arrived. */
  arrived: number
  isStopped: boolean
}
