import { checkDefinition, register } from '../../src/client/table/catalog.js'
import { layoutOf, type Layout } from '../../src/client/table/keys.js'
import { openTable, type Table } from '../../src/client/table/table.js'
import type { Bench } from '../harness/bench.js'
import { KarstCluster, oneReplica } from '../systems/karst-cluster.js'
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

  static async start(bench: Bench, plan: { readonly withIndex?: true } = {}): Promise<LoadedStore> {
    const cluster = await KarstCluster.start(bench, oneReplica)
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
}
