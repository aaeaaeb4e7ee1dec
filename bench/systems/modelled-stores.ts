import { createPdClient } from '../../src/client/pd-client.js'
import type { Env } from '../../src/common/env.js'
import { peerId, regionId, storeId } from '../../src/common/ids.js'
import { markOf, type LedSummary } from '../../src/meta/led-regions.js'
import type { PdClient } from '../../src/pd/api.js'
import { StorePdAdapter } from '../../src/server/store/store-pd.js'
import { keyOf } from '../../src/sim/pd-model/model-region.js'
import { ModelStore, regionBytes, reportMs } from '../../src/sim/pd-model/model-store.js'
import { defaultStoreConfig } from '../../src/store/config.js'
import { resentPerReport } from '../../src/store/heartbeat/region-heartbeats.js'
import type { ClusterSecret } from '../../src/transport/auth/handshake.js'
import { openChannel } from '../../src/transport/outgoing/rpc-channel.js'
import { spoken } from '../../src/wire/features.js'
import type { Hello, RegionBeat, StoreMeta } from '../../src/wire/messages.js'

export interface ModelledCluster {
  readonly env: Env
  readonly secret: ClusterSecret
  readonly pdAddresses: readonly string[]
  readonly stores: number
  readonly regions: number
}

const beatsPerRequest = 256

/** Region `at` is led by store `at` modulo their number, and has replicas on the next two. */
export function modelledBeat({ stores, regions }: ModelledCluster, at: number): RegionBeat {
  const id = stores + 1 + 4 * at
  const peers = [0, 1, 2].map(one => ({
    peerId: peerId(id + 1 + one),
    storeId: storeId(1 + ((at + one) % stores)),
    role: 'voter' as const,
  }))
  return {
    region: {
      regionId: regionId(id),
      startKey: keyOf(at),
      endKey: keyOf((at + 1) % regions),
      epoch: { confVer: 1, version: 2 },
      peers,
    },
    leader: peers[0]!,
    term: 1,
    pendingPeers: [],
    downPeers: [],
    approximateBytes: regionBytes,
    approximateKeys: 1_000_000,
    unknownOperator: false,
    requestsPerSecond: 0,
    pendingProgress: 0,
  }
}

/** A store without raft and rows, whose regions never change. It talks to a real PD through the client and adapter of a real one. */
export class ModelledStore {
  readonly #cluster: ModelledCluster
  readonly #model: ModelStore
  readonly #pd: PdClient
  readonly #adapter: StorePdAdapter
  #led: LedSummary | undefined

  constructor(
    cluster: ModelledCluster,
    readonly index: number,
  ) {
    const { env, secret, pdAddresses } = (this.#cluster = cluster)
    const { storeId: id } = (this.#model = new ModelStore(storeId(1 + index), {}, 2 ** 50))
    const hello = (): Hello => ({ ...spoken, clusterId: 0n, role: 'store', nodeId: id })
    this.#pd = createPdClient({
      env,
      addresses: pdAddresses,
      channelFor: address => openChannel({ env, address, hello, secret }),
      onLeaderFound: () => {
        this.#report(resentPerReport)
      },
    })
    const nothing = (): void => {}
    this.#adapter = new StorePdAdapter({
      env,
      pd: this.#pd,
      storeId: id,
      onStores: nothing,
      onShortOfSpace: nothing,
      onSafePoint: nothing,
      onFeatures: nothing,
      onNewStore: nothing,
      onRefused: error => {
        throw error
      },
    })
  }

  /** The first one before all others. */
  async join(): Promise<void> {
    // Nobody listens there.
    const address = `127.1.${this.index >> 8}.${this.index & 255}:1`
    const meta: StoreMeta = {
      storeId: this.#model.storeId,
      address,
      statusAddress: '',
      labels: {},
      version: '',
      state: 'up',
      startedAtWallMs: 0,
    }
    if (this.index === 0) {
      const { region, leader } = modelledBeat({ ...this.#cluster, regions: 1 }, 0)
      await this.#pd.allocIds(this.#cluster.stores + 4)
      await this.#pd.bootstrap(meta, { ...region, epoch: { confVer: 1, version: 1 }, peers: [leader] })
    }
    await this.#pd.putStore(meta)
    this.#every(defaultStoreConfig.storeHeartbeatMs, () => {
      this.#adapter.storeHeartbeat(this.#model.stats(() => 1))
    })
    this.#every(reportMs, () => {
      this.#report()
    })
  }

  async tellAll(): Promise<void> {
    const { stores, regions } = this.#cluster
    const led = { count: 0, digest: 0 }
    for (let at = this.index; at < regions; ) {
      const beats: RegionBeat[] = []
      for (; at < regions && beats.length < beatsPerRequest; at += stores) beats.push(modelledBeat(this.#cluster, at))
      for (const { region, leader, term } of beats)
        led.digest = (led.digest ^ markOf(region.regionId, region.epoch, leader.peerId, term)) >>> 0
      led.count += beats.length
      await this.#pd.regionHeartbeat(beats)
    }
    this.#led = led
    this.#report()
  }

  /** As store/heartbeat/region-heartbeats.ts does it. */
  #report(resent = 0): void {
    const led = this.#led
    if (led === undefined) return
    const beats = Array.from({ length: Math.min(resent, led.count) }, (_, at) =>
      modelledBeat(this.#cluster, this.index + at * this.#cluster.stores),
    )
    this.#adapter.regionHeartbeat(
      beats,
      (_operators, isKnown) => {
        if (isKnown === false) this.#report(Infinity)
      },
      () => led,
    )
  }

  /** Stores are not in step. */
  #every(ms: number, run: () => void, nextMs = (ms * this.index) / this.#cluster.stores): void {
    run()
    this.#cluster.env.setTimer(nextMs, () => {
      this.#every(ms, run, ms)
    })
  }

  close(): void {
    this.#adapter.close()
    this.#pd.close()
  }
}
