import { equalBytes, utf8 } from '../../src/common/encoding/bytes.js'
import { commandTls } from '../../src/security/command-tls.js'
import { freePorts } from '../../src/verify/free-ports.js'
import { ClientProcess, jobOf } from './client-process.js'
import { valueMaker } from './client-target.js'
import { BenchError, type LoadFigures } from '../harness/figures.js'
import { goDriver } from './go-load.js'
import { KarstCluster, type KarstOptions } from './karst-cluster.js'
import { runNative } from './native-load.js'
import { inParallel } from '../harness/processes.js'
import type { Cell, Driver, RunSettings, System } from '../harness/subject.js'
import { helloFrame, karstTemplates, stampBytes } from '../workloads/templates.js'
import { isTxn, keyOf } from '../workloads/workloads.js'
import { Rng } from '../workloads/zipf.js'

/** Why the native clients skip a workload. */
export const onlyTypeScript = 'only the TypeScript client runs it'

const preloadBatchKeys = 1_000
const preloadBytesMax = 256 << 10
const preloadLanes = 4
const auditKeys = 1_000

/** TiKV's clients come through gRPC, and know the keyspace DEFAULT alone. */
function withGrpc(options: KarstOptions, pdServices: string): KarstOptions {
  const { flags = [], pdFlags = [] } = options
  return {
    ...options,
    keyspace: 0,
    flags: [...flags, '--grpc-addr', '127.0.0.1:0'],
    pdFlags: [...pdFlags, '--grpc-addr', pdServices],
  }
}

export interface SystemOptions extends KarstOptions {
  readonly hasGrpc?: boolean
  /** The default of the TypeScript client. */
  readonly isolation?: 'serializable'
  /** The raw records are cut into so many, whose leaders are spread. Default 1. */
  readonly regions?: number
}

export class KarstSystem implements System {
  readonly drivers: readonly Driver[]
  #hasTxnRecords = false

  private constructor(
    readonly name: string,
    readonly cluster: KarstCluster,
    readonly client: ClientProcess,
    grpcAddress: string | undefined,
    readonly regions: number,
    hasTls: boolean,
  ) {
    const native = (name: string, sharing: Driver['sharing'], isWide: boolean): Driver => ({
      client: name,
      sharing,
      skips: cell =>
        cell.work.mix === undefined || regions > 1 || hasTls
          ? onlyTypeScript
          : isWide && cell.inFlight === 1
            ? ''
            : undefined,
      run: (cell, settings) => this.#native(cell, settings, isWide ? cell.inFlight : 1),
    })
    this.drivers = [
      {
        client: '1 process, TypeScript',
        sharing: 'shared',
        skips: () => undefined,
        run: (cell, settings) => this.#typescript(cell, settings),
      },
      native('1 connection, native', 'shared', false),
      native('N connections, native', 'separate', true),
      ...(grpcAddress === undefined ? [] : [goDriver('karst', () => Promise.resolve(grpcAddress))]),
    ]
  }

  static async start(given: SystemOptions, name = 'karst'): Promise<KarstSystem> {
    const grpcAddress = given.hasGrpc === true ? `127.0.0.1:${(await freePorts(1))[0]}` : undefined
    const options = grpcAddress === undefined ? given : withGrpc(given, grpcAddress)
    const cluster = await KarstCluster.open(options)
    try {
      await cluster.replicated(keyOf(0))
      const client = await ClientProcess.start(
        'karst',
        cluster.pd.join(','),
        options.keyspace,
        options.tls,
        given.isolation,
      )
      return new KarstSystem(
        name,
        cluster,
        client,
        grpcAddress,
        given.regions ?? 1,
        commandTls(options.tls) !== undefined,
      )
    } catch (error) {
      await cluster.stop()
      throw error
    }
  }

  serverPids(): readonly number[] {
    return this.cluster.pids
  }

  async preload(settings: RunSettings, onProgress: (done: number) => void): Promise<void> {
    const { records, valueBytes, stamp, seed, signal } = settings
    const makeValue = valueMaker(valueBytes, stamp, seed)
    const batchKeys = Math.max(1, Math.min(preloadBatchKeys, Math.floor(preloadBytesMax / valueBytes)))
    let done = 0
    await inParallel(Math.ceil(records / batchKeys), preloadLanes, async batch => {
      if (signal.aborted) return
      const first = batch * batchKeys
      const pairs = Array.from(
        { length: Math.min(batchKeys, records - first) },
        (_, at) => [keyOf(first + at), makeValue()] as const,
      )
      await this.cluster.connection.client.raw.batchPut(pairs, { timeoutMs: 30_000, retryUndetermined: true })
      onProgress((done += pairs.length))
    })
    if (this.regions === 1) return
    const starts = Array.from({ length: this.regions }, (_, at) => keyOf(Math.floor((at * records) / this.regions)))
    await this.cluster.split(starts.slice(1))
    await this.cluster.dealLeaders(starts)
  }

  /** Reads keys back: as many carry the stamp of the run as puts at random must have hit. */
  async audit(cell: Cell, settings: RunSettings, figures: LoadFigures): Promise<string | undefined> {
    const kind = cell.work.mix?.parts.length === 1 ? cell.work.mix.parts[0]?.kind : undefined
    if (kind !== 'put' && kind !== 'batchPut') return undefined
    const { records } = settings
    const rng = new Rng(settings.seed + 1)
    const keys = Array.from({ length: Math.min(auditKeys, records) }, () => keyOf(rng.below(records)))
    const values = await this.cluster.connection.client.raw.batchGet(keys, { timeoutMs: 20_000 })
    const stamp = utf8(settings.stamp)
    const hits = values.filter(value => value !== undefined && equalBytes(value.subarray(0, stampBytes), stamp)).length
    const written = figures.operations * (kind === 'batchPut' ? settings.batchKeys : 1)
    return hitsAreEnough(hits, keys.length, written, records)
      ? undefined
      : `${figures.operations} puts were acknowledged, but of ${keys.length} keys read back only ${hits} carry their value`
  }

  async stop(): Promise<void> {
    await this.client.close()
    if (this.#hasTxnRecords && this.cluster.processes === undefined) await this.#removeTxnRecords()
    await this.cluster.stop()
  }

  /** Transactions have keys of their own. */
  async #writeTxnRecords({ records, valueBytes, stamp, seed, signal }: RunSettings): Promise<void> {
    this.#hasTxnRecords = true
    const { client } = this.cluster.connection
    const makeValue = valueMaker(valueBytes, stamp, seed)
    const batchKeys = Math.max(1, Math.min(preloadBatchKeys, Math.floor(preloadBytesMax / valueBytes)))
    await inParallel(Math.ceil(records / batchKeys), preloadLanes, async batch => {
      if (signal.aborted) return
      const first = batch * batchKeys
      await client.transact(
        txn => {
          for (let at = first; at < Math.min(first + batchKeys, records); at++) txn.put(keyOf(at), makeValue())
        },
        { withinMs: 60_000 },
      )
    })
    const starts = [0, 1, 2].map(third => keyOf(Math.floor((records * third) / 3)))
    await this.cluster.splitTxns(starts.slice(1))
    // Regions that share a leading store also share its batches, so PD's choice would skew a comparison.
    if (this.cluster.processes !== undefined) await this.cluster.dealLeaders([...new Set(starts)], 'txn')
  }

  async #removeTxnRecords(): Promise<void> {
    const { client } = this.cluster.connection
    for (let isDone = false; !isDone; ) {
      await client.transact(async txn => {
        const rows = await txn.scan({ prefix: 'user' }, { limit: preloadBatchKeys, keysOnly: true }).toArray()
        for (const { key } of rows) txn.delete(key)
        isDone = rows.length < preloadBatchKeys
      })
    }
  }

  async prepare(cell: Cell, settings: RunSettings): Promise<void> {
    if (isTxn(cell.work) && !this.#hasTxnRecords) await this.#writeTxnRecords(settings)
  }

  async #typescript(cell: Cell, settings: RunSettings): Promise<LoadFigures> {
    return await this.client.run(jobOf(cell, settings), settings.signal)
  }

  async #native(cell: Cell, settings: RunSettings, connections: number): Promise<LoadFigures> {
    const { work, inFlight, rate } = cell
    if (!work.mix) throw new BenchError(`${work.name} has no prepared requests`)
    const { cluster } = this
    const route = await cluster.route(keyOf(0), keyOf(settings.records))
    const voters = route.voters.length
    if (cluster.processes && voters < 3)
      throw new BenchError(`the region has ${voters} replicas, so durability would differ between the systems`)
    if (!route.coversAll)
      throw new BenchError(
        'the keys span several regions, but the native client supports only one; use --client typescript',
      )
    return await runNative(
      {
        program: 'karst',
        address: route.address,
        connections,
        window: Math.max(1, Math.floor(inFlight / connections)),
        seconds: settings.seconds,
        rate,
        keys: work.mix.keys(settings),
        records: settings.records,
        theta: work.mix.isZipf ? settings.theta : 0,
        seed: settings.seed,
        hello: helloFrame(cluster.connection.pd.clusterId),
        templates: karstTemplates(work.mix, settings, { context: route.context, keyspace: cluster.keyspace }),
      },
      settings.signal,
    )
  }
}

/** Of `written` puts on random keys a share of 1 - (1 - 1/records)^written is hit; five deviations are allowed for. */
export function hitsAreEnough(hits: number, asked: number, written: number, records: number): boolean {
  const share = 1 - (1 - 1 / records) ** written
  return hits >= asked * share - 5 * Math.sqrt(asked * share * (1 - share)) - 1
}
