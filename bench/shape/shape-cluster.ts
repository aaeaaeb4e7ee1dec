/** PD and the scaled-down store, which holds the only replica of every region. */
import type { KarstClient } from '../../src/client/client.js'
import { errorText } from '../../src/common/error-text.js'
import type { StoreId } from '../../src/common/ids.js'
import { Cf } from '../../src/engine/api.js'
import type { PdClient } from '../../src/pd/api.js'
import type { ProcessCluster } from '../../src/verify/process-cluster.js'
import type { Requests, Responses, RpcName } from '../../src/wire/messages.js'
import type { Bench } from '../harness/bench.js'
import { BenchError } from '../harness/figures.js'
import { KarstCluster } from '../systems/karst-cluster.js'
import type { Shape } from './bounds.js'
import { keyspace, type Data, type Mode, type Rows } from './data.js'
import { loadLevels, type Load } from './load.js'
import { tablesOf } from './manifest.js'
import { ScaledStore } from './scaled-store.js'

/** The empty regions that the rows `import` and `expire` fill. */
export const emptyRegions = { txn: 1, raw: 2 } as const

/** PD changes nothing by itself: only the rows move replicas and the safe point. */
export const pdSettings = [
  'replication.max-replicas=1',
  'schedule.leader-schedule-limit=0',
  'schedule.region-schedule-limit=0',
  'schedule.enable-region-merge=false',
  'gc.life-time=0',
]
/** Long enough for PD to scan the locks of all regions on a busy machine. */
export const timeoutMs = 120_000

export class ShapeCluster {
  readonly store: ScaledStore
  /** The loaded transactional rows that a row has overwritten or dropped. */
  readonly changed = new Set<number>()
  readonly signal: AbortSignal
  readonly #processes: ProcessCluster
  #hasUpperLevels = false
  #isOpen = false

  private constructor(
    readonly karst: KarstCluster,
    readonly data: Data,
  ) {
    const processes = (this.#processes = karst.processes)
    this.signal = karst.bench.signal
    this.store = new ScaledStore(processes, processes.stores[0]!, data.txn.layout.scale, this.signal)
    karst.bench.teardown(() => this.store.stop('SIGKILL'))
  }

  /** Starts nothing yet. */
  static async prepare(bench: Bench, data: Data): Promise<ShapeCluster> {
    const settings = ['storage.reserve-space=0', 'raftstore.pd-store-heartbeat-tick-interval=500ms']
    const karst = await KarstCluster.prepare(bench, {
      name: 'shape',
      stores: 2,
      settings,
      pdSettings,
      keyspace,
      timeoutMs,
    })
    return new ShapeCluster(karst, data)
  }

  get client(): KarstClient {
    return this.karst.client
  }
  get pd(): PdClient {
    return this.karst.connection.pd
  }

  /** Starts the store, and PD unless it is running. */
  async open(): Promise<KarstCluster> {
    this.karst.launch(this.#processes.members)
    await this.store.start()
    await this.untilServing()
    if (!this.#isOpen) await this.karst.ready()
    this.#isOpen = true
    return this.karst
  }

  /** Starts a new cluster, and creates the empty regions. */
  async start(empty: Readonly<Record<Mode, number>> = emptyRegions): Promise<void> {
    const cluster = await this.open()
    await cluster.split(this.data.raw.boundaries(empty.raw))
    await cluster.splitTxns(this.data.txn.boundaries(empty.txn))
  }

  /** Loads these levels, and waits until the store has nothing left to do with them. */
  async load(...parts: Load['levels'][]): Promise<void> {
    const { store, data, signal } = this
    const commitTs = await this.pd.tso(1)
    await store.stop('SIGTERM')
    for (const levels of parts) await loadLevels({ path: store.path, data, levels, commitTs, signal })
    this.#hasUpperLevels ||= parts.includes('upper')
    await store.start()
    await this.untilServing()
    await this.advanceSafePoint()
    await store.settle()
  }

  /** Starts an ordinary, empty store. @returns its id */
  async addStore(): Promise<StoreId> {
    const node = this.#processes.stores[1]!
    await this.karst.relaunch(node)
    const { storeId } = await this.karst.storeOf(node)
    await this.store.until('PD has a heartbeat of the new store', async () =>
      (await this.pd.getHealth()).stores.some(store => store.storeId === storeId && store.liveness === 'up'),
    )
    return storeId
  }

  async untilServing(): Promise<void> {
    const { store } = this
    await store.until(
      'every region has a leader',
      async () => (await store.probe('metric', 'store_leaders')) === (await store.probe('metric', 'store_regions')),
    )
  }

  /** Moves the GC safe point to the present, and waits until the store's compactions may use it. */
  async advanceSafePoint(): Promise<void> {
    const now = await this.pd.tso(1)
    await this.store.until(
      'PD has moved the safe point',
      async () => (await this.pd.raiseSafePoint(now)).safePoint >= now,
    )
    await this.store.until(
      'GC has reached the safe point',
      async () => (await this.store.probe('metric', 'gc_horizon_seconds')) >= Number(now >> 18n) / 1_000,
    )
  }

  /** Whether the store must have this row with the value that was loaded. */
  isAsLoaded(rows: Rows, index: number): boolean {
    return (this.#hasUpperLevels || rows.heightOf(index) === 0) && (rows.mode === 'raw' || !this.changed.has(index))
  }

  /** Sends a request to the scaled-down store. */
  async call<Name extends RpcName>(name: Name, request: Requests[Name]): Promise<Responses[Name]> {
    const channel = this.karst.connection.channel(this.store.address)
    const answer = await channel.call(name, request, { timeoutMs })
    if (!answer.answered) throw new BenchError(`${name} failed: ${answer.failure.kind} ${answer.failure.reason}`)
    if (!answer.result.ok) throw new BenchError(`${name} failed: ${errorText(answer.result.error)}`)
    return answer.result.value
  }

  async shape(): Promise<Shape> {
    const tables = tablesOf(this.store.path)
    const filesByLevel = (family: Cf): number[] =>
      Array.from({ length: 7 }, (_, level) => tables.filter(one => one.family === family && one.level === level).length)
    const levelFiles = { write: filesByLevel(Cf.Write), default: filesByLevel(Cf.Default) }
    return {
      bytes: tables.reduce((sum, { bytes }) => sum + bytes, 0),
      files: tables.length,
      levels: levelFiles.write.slice(1).filter(count => count > 0).length,
      regions: await this.store.probe('metric', 'store_regions'),
      levelFiles,
    }
  }
}
