import { execFile } from 'node:child_process'
import { readdirSync, readFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { promisify } from 'node:util'
import { layoutOf, prefixEnd } from '../../src/client/table/keys.js'
import type { Layout } from '../../src/client/table/keys.js'
import { checkDefinition, register } from '../../src/client/table/catalog.js'
import { wireKeyOf } from '../../src/client/table/sources.js'
import { StoredRow } from '../../src/client/table/stored-row.js'
import { openTable } from '../../src/client/table/table.js'
import type { Table } from '../../src/client/table/table.js'
import { bytesOf } from '../../src/client/table/values.js'
import { ignore } from '../../src/common/assert.js'
import { addon } from '../../src/engine/native.js'
import { openRocksEngine } from '../../src/engine/rocks-engine.js'
import { engineKeyOf } from '../../src/rawkv/codec.js'
import { ProcessCluster } from '../../src/verify/process-cluster.js'
import type { BenchOptions } from '../harness/options.js'
import { temporaryFolder } from '../harness/processes.js'
import { KarstCluster } from '../systems/karst-cluster.js'
import { definition } from './data.js'
import type { Sale } from './data.js'
import { loadSales } from './load.js'

export const patient = { timeoutMs: 600_000 } as const

/** The CPU time of a process's live threads. /proc/PID/stat counts in steps of 10 ms, which is too coarse for one query. */
export function cpuMs(pid: number): number {
  let nanos = 0
  for (const thread of readdirSync(`/proc/${pid}/task`)) {
    try {
      nanos += parseInt(readFileSync(`/proc/${pid}/task/${thread}/schedstat`, 'latin1'))
    } catch (error) {
      ignore(error, 'the thread has exited')
    }
  }
  return nanos / 1e6
}

/** PD and one store with the benchmark's table. A query reads one replica, and PostgreSQL has one copy too. */
export class LoadedStore {
  private constructor(
    readonly processes: ProcessCluster,
    readonly cluster: KarstCluster,
    readonly layout: Layout,
    readonly sales: Table<Sale, 'id'>,
  ) {}

  static async use<T>(
    options: BenchOptions,
    { signal, withIndex, program }: { signal: AbortSignal; withIndex: boolean; program?: string },
    run: (store: LoadedStore) => Promise<T>,
  ): Promise<T> {
    const folder = join(resolve(options.dir), `${program === undefined ? 'karst' : 'before'}-${process.pid}`)
    const data = temporaryFolder(folder)
    const flags = (options.set ?? []).flatMap(one => ['--set', one])
    const processes = await ProcessCluster.start({
      folder,
      stores: 1,
      flags,
      program,
      pdFlags: ['--set', 'replication.max-replicas=1'],
    })
    let cluster: KarstCluster | undefined
    try {
      cluster = await KarstCluster.open({ pd: [processes.pd.address], folder, keyspace: options.keyspace })
      const [{ client }, table] = [cluster.connection, withIndex ? definition : { ...definition, indexes: {} }]
      const { schema } = await client.transact(txn => register(txn, checkDefinition(table)), patient)
      const store = new LoadedStore(processes, cluster, layoutOf(schema), await openTable(client, table, patient))
      await loadSales({ pd: cluster.pd, keyspace: cluster.keyspace, layout: store.layout, rows: options.rows, signal })
      // As PostgreSQL's table is vacuumed, so that no background work runs beside the queries.
      await promisify(execFile)(
        process.execPath,
        [processes.program, 'ctl', 'compact', '--all', '--pd', processes.pd.address],
        { signal },
      )
      return await run(store)
    } finally {
      // Its data is deleted with the folder.
      await cluster?.stop({ isUnused: true })
      await processes.close()
      data.remove()
    }
  }

  get pid(): number {
    return this.processes.stores[0]!.child!.pid!
  }

  /** Filter + sum without push-down: the client scans the rows, and decodes two columns. */
  async sumInClient(quantityBelow: number): Promise<number> {
    const [quantity, amount] = ['quantity', 'amount'].map(
      name => this.layout.columns.find(column => column.name === name)!,
    )
    const scan = this.cluster.connection.client
      .snapshot()
      .scan({ prefix: bytesOf(this.layout.rows.prefix) }, { ...patient, pageRows: 8_192 })
    let total = 0
    for await (const page of scan.pages()) {
      for (const { value } of page) {
        const row = StoredRow.decode(value)
        if ((row.get(quantity!) as number) < quantityBelow) total += row.get(amount!) as number
      }
    }
    return total
  }

  /** Stops the store, and opens its RocksDB here. @param run  gets a function that steps through the table's rows and counts them */
  async iterateBare(run: (iterate: () => number) => Promise<void>): Promise<void> {
    const [store] = this.processes.stores
    await this.processes.stop(store!)
    const engine = openRocksEngine({ path: join(store!.dataDir, 'db'), blockCacheBytes: 4 * 2 ** 30 })
    const snapshot = engine.snapshot()
    const { prefix } = this.layout.rows
    const [start, end] = [prefix, prefixEnd(prefix)].map(key => engineKeyOf(wireKeyOf(this.cluster.keyspace, key)))
    try {
      await run(() => addon.countVersions(engine.handle, snapshot.id, start!, end!))
    } finally {
      snapshot.release()
      await engine.close()
    }
  }
}
