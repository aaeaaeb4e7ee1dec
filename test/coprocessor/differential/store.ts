/**
 * PD in memory, and one store on disk, in this process. The store is assembled here and not by `startCluster`, because steps flush and
 * compact its engine and poll its state.
 */
import type { KarstClient } from '../../../src/client/client.js'
import type { Region } from '../../../src/common/cluster/region.js'
import type { Ts } from '../../../src/common/ids.js'
import type { KeyRange } from '../../../src/common/keys/key-range.js'
import { Cf, type Engine } from '../../../src/engine/api.js'
import { startCluster, type Cluster } from '../../../src/server/cluster.js'
import { mustLoadConfig } from '../../../src/config/load.js'
import { storeSchema, storeSettings } from '../../../src/config/store-schema.js'
import { openStoreOnDisk } from '../../../src/datadir/storage.js'
import { createClusterSecretFile, openClusterSecret } from '../../../src/security/cluster-secret.js'
import type { LogSink } from '../../../src/runtime/process/logging.js'
import { StoreNode } from '../../../src/server/store/store-node.js'
import { DrawnKnobs } from '../../../src/sim/drawn-knobs.js'
import { patienceMs, waitFor } from '../../../src/verify/waiting.js'
import { flushed, temporaryFolder } from '../../engine/helpers.js'
import { Gateway } from './gateway.js'
import type { Setup, View } from './plan.js'

/** Far below the smallest setting, so that GC deletes versions while a seed is still reading. */
const gcCheckMs = 25
const pollMs = 5

export class TestStore {
  readonly knobs: DrawnKnobs | undefined
  /** Fatal errors, and the lines that the nodes logged as errors. */
  readonly errors: string[] = []
  readonly #folder = temporaryFolder()
  readonly #clients = new Map<number, KarstClient>()
  readonly #gateways = new Map<View, Gateway>()
  #cluster: Cluster | undefined
  #node: StoreNode | undefined
  #engine: Engine | undefined
  #lastId = 0

  constructor(readonly setup: Setup) {
    this.knobs = setup.limits === null ? undefined : new DrawnKnobs(setup.limits)
  }

  async start(): Promise<void> {
    const secretFile = `${this.#folder.path}/secret`
    createClusterSecretFile(secretFile)
    const secret = openClusterSecret(secretFile)
    const log: LogSink = (node, level, event, fields) => {
      if (level === 'error') this.errors.push(`${node} logged ${event}: ${Object.entries(fields ?? {}).join(' ')}`)
    }
    const pdConfig = { 'security.cluster-secret-file': secretFile, 'schedule.merge-schedule-limit': 0 }
    this.#cluster = await startCluster({ stores: 0, pdConfig, log })
    const keys = {
      'server.addr': '127.0.0.1:0',
      'server.grpc-addr': '127.0.0.1:0',
      'server.standard-grpc-addr': '127.0.0.1:0',
      'server.status-addr': '',
      'pd.endpoints': this.#cluster.pdAddresses,
      'storage.data-dir': `${this.#folder.path}/store`,
      'storage.reserve-space': 0,
      'raft-engine.target-file-size': '8MiB',
      'raftstore.pd-store-heartbeat-tick-interval': '100ms',
      ...this.setup.settings,
    }
    const loaded = storeSettings(mustLoadConfig(storeSchema, { flags: {}, keys }))
    const settings = { ...loaded, raft: { ...loaded.raft, gcCheckMs } }
    const knobs = this.knobs?.forNode('store')
    const sizes = { ...settings, scale: this.setup.scale, knobs }
    this.#node = new StoreNode({
      name: 'store',
      settings,
      log,
      secret,
      knobs,
      openStorage: async (_env, onDiskError) => {
        const storage = await openStoreOnDisk(settings.dataDir, sizes, onDiskError)
        this.#engine = storage.engine
        return storage
      },
      onFatal: error => this.errors.push(`the store stopped: ${error.stack}`),
    })
    await this.#node.start()
  }

  async close(): Promise<void> {
    for (const one of [...this.#gateways.values(), ...this.#clients.values()]) one.close()
    await this.#node?.stop(0)
    await this.#cluster?.close()
    this.#folder.remove()
  }

  /** A number that no earlier plan on this store has used, for the id or the name of a table. */
  newId(): number {
    return ++this.#lastId
  }

  client(keyspace = 0): KarstClient {
    const client = this.#clients.get(keyspace) ?? this.#cluster!.client({ keyspace, timeoutMs: patienceMs })
    this.#clients.set(keyspace, client)
    return client
  }

  gateway(view: View): Gateway {
    const address = view === 'v1' ? this.#node!.standardGrpcAddress : this.#node!.grpcAddress
    const gateway = this.#gateways.get(view) ?? new Gateway(view, address, () => this.#regions())
    this.#gateways.set(view, gateway)
    return gateway
  }

  /** @returns the first of `count` new timestamps */
  timestamps(count = 1): Promise<bigint> {
    return this.client().pd.tso(count)
  }

  flush(): Promise<void> {
    return flushed(this.#engine!)
  }

  async compact({ start, end }: KeyRange, waits: boolean): Promise<void> {
    const engine = this.#engine!
    for (const cf of [Cf.Write, Cf.Default, Cf.Lock]) engine.compact(cf, start, end)
    if (waits) await this.#until('the compaction', () => engine.stats().rangeCompactions!.pending === 0)
  }

  /** Resolves when compactions drop the versions that no read at or above `ts` needs. */
  async raiseSafePoint(ts: bigint): Promise<void> {
    const store = this.#node!.store!
    const { safePoint } = await this.client().pd.raiseSafePoint(ts as Ts)
    // The next heartbeat would do the same.
    store.onSafePoint(safePoint)
    await this.#until('the GC horizon', () => {
      const metrics = store.metrics()
      return metrics['gc_horizon_seconds'] === metrics['gc_safe_point_seconds']
    })
  }

  /** Merges the region that ends at or spans an engine key into the one before it, if there is one. */
  async merge(key: Uint8Array): Promise<void> {
    const store = this.#node!.store!
    const source = store.regionBefore(key)!
    if (source.startKey.length === 0) return
    const { regionId, epoch } = source
    const operator = {
      kind: 'mergeRegion',
      regionId,
      epoch,
      target: store.regionBefore(source.startKey)!.regionId,
    } as const
    // PD refuses until it has received both regions' current state.
    await waitFor('the merge operator', patienceMs, () =>
      this.client()
        .pd.addOperator(operator)
        .then(() => true),
    )
    await this.#until('the merge', () => store.peers(regionId).length === 0)
  }

  #regions(): Region[] {
    return this.#node!.store!.peers(0).map(({ region }) => region)
  }

  async #until(what: string, isDone: () => boolean): Promise<void> {
    await waitFor(what, patienceMs, () => isDone() || undefined, pollMs)
  }
}
