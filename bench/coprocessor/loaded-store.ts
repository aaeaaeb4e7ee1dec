import { join } from 'node:path'
import { checkDefinition, register } from '../../src/client/table/catalog.js'
import { layoutOf, prefixEnd, type Layout } from '../../src/client/table/keys.js'
import { wireKeyOf } from '../../src/client/table/sources.js'
import { StoredRow } from '../../src/client/table/stored-row.js'
import { openTable, type Table } from '../../src/client/table/table.js'
import { bytesOf } from '../../src/client/table/values.js'
import { addon } from '../../src/engine/native.js'
import { openRocksEngine } from '../../src/engine/rocks-engine.js'
import { engineKeyOf } from '../../src/rawkv/codec.js'
import type { Bench } from '../harness/bench.js'
import { KarstCluster, oneReplica, type ClusterPlan } from '../systems/karst-cluster.js'
import { definition, type Sale } from './data.js'
import { loadSales } from './load.js'

export const patient = { timeoutMs: 600_000 } as const

/** PD and one store with the benchmark's table. A query reads one replica, and PostgreSQL has one copy too. */
export class LoadedStore {
  private constructor(
    readonly cluster: KarstCluster,
    readonly layout: Layout,
    readonly sales: Table<Sale, 'id'>,
  ) {}

  static async start(bench: Bench, plan: ClusterPlan & { readonly withIndex?: true } = {}): Promise<LoadedStore> {
    const cluster = await KarstCluster.start(bench, { ...plan, ...oneReplica })
    const [{ client, pd, keyspace }, table] = [cluster, plan.withIndex ? definition : { ...definition, indexes: {} }]
    const { schema } = await client.transact(txn => register(txn, checkDefinition(table)), patient)
    const store = new LoadedStore(cluster, layoutOf(schema), await openTable(client, table, patient))
    await loadSales({ pd, keyspace, layout: store.layout, rows: bench.options.rows, signal: bench.signal })
    // As PostgreSQL's table is vacuumed, so that no background work runs beside the queries.
    await cluster.command(['ctl', 'compact', '--all'])
    return store
  }

  get pid(): number {
    return this.cluster.storePids[0]!
  }

  /** Filter + sum without push-down: the client scans the rows, and decodes two columns. */
  async sumInClient(quantityBelow: number): Promise<number> {
    const [quantity, amount] = ['quantity', 'amount'].map(
      name => this.layout.columns.find(column => column.name === name)!,
    )
    const scan = this.cluster.client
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
    const [store] = this.cluster.processes.stores
    await this.cluster.processes.stop(store!)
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
