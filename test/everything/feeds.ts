/** The copies that change feeds make: karst's watches, and TiCDC into a second TiDB. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { v1Keyspace } from '../../src/client/v1-keyspace.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import type { KarstClient } from '../../src/index.js'
import type { TidbProcess } from '../../src/supervisor/tidb-process.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { rows, scalar, type Row } from '../compat/tidb/kit.js'
import { TicdcServer } from '../compat/tidb/ticdc/server.js'
import { assertSameRows, md5, type Ledger } from './ledger.js'
import { Copy, hexOf } from './oracles.js'
import type { Site } from './site.js'
import { readTables, tableNames, withSql } from './sql-bank.js'

export interface Feed {
  readonly summary: string
  /** Compares the copy with its source, while the load runs. @param ts  the present */
  compare(ts: bigint): Promise<void>
  /** Waits until the copy has passed the end of the load, and compares it. @param counts  the final counts of TiDB's bank */
  finish(ts: bigint, counts: readonly number[]): Promise<void>
  close(): unknown
}

type Range = { readonly prefix: string } | { readonly start: Uint8Array; readonly end: Uint8Array }

/** Resolves when the copy has the existing rows. @param onFailure  gets the error that ends the watch */
export async function watchFeed(
  name: string,
  client: KarstClient,
  range: Range,
  onFailure: (error: unknown) => void,
): Promise<Feed> {
  const copy = new Copy(name)
  const watch = client.watch({ ...range, withState: true, withOldValues: true })
  const follow = async (): Promise<void> => {
    for await (const event of watch.transactions()) copy.apply(event)
  }
  follow().catch(onFailure)
  const until = (ts: bigint): Promise<true> =>
    waitFor(`the feed of ${name} reaches ${ts}`, patienceMs, () => watch.resolvedTs >= ts || undefined, 100)
  const compare = async (ts: bigint): Promise<void> => {
    await until(ts)
    const at = watch.resolvedTs > copy.commitTs ? watch.resolvedTs : copy.commitTs
    const copied = [...copy.rows]
    const source = await client.snapshot(at).scan(range, { timeoutMs: patienceMs }).toArray()
    assertSameRows(`the copy of ${name} at ${at}`, copied, new Map(source.map(row => [hexOf(row.key), md5(row.value)])))
  }
  await until(1n)
  return {
    get summary() {
      return `a watch of ${name}: ${copy.transactions} transactions`
    },
    compare,
    finish: async ts => {
      await compare(ts)
      assert.ok(copy.transactions > 0, `the feed of ${name} has delivered no transaction`)
    },
    close: () => watch.close(),
  }
}

/** Watches the rows of each table, and not their indexes, because a store refuses to ingest into a watched range. */
export async function watchTables(site: Site, tidb: TidbProcess, onFailure: (error: unknown) => void): Promise<Feed[]> {
  const client = await site.connect('admin', { keyspace: v1Keyspace, allowV1Keys: true })
  const feedOf = async (table: string): Promise<Feed> => {
    const query = `select tidb_table_id from information_schema.tables where table_schema = 'test' and table_name = '${table}'`
    const id = Buffer.alloc(8)
    id.writeBigUInt64BE(BigInt((await withSql(tidb, sql => scalar(sql, query)))!) + 2n ** 63n)
    const bound = (suffix: string): Uint8Array =>
      encodeBytes(Buffer.concat([Buffer.from('t'), id, Buffer.from(suffix)]))
    return await watchFeed(table, client, { start: bound('_r'), end: bound('_s') }, onFailure)
  }
  return await Promise.all(tableNames.map(feedOf))
}

const changefeed = 'standby'

/** Start it before the tables are created. TiCDC's copy is consistent only at its sync points, and after the load has ended. */
export async function ticdcFeed(program: string, site: Site, tidb: TidbProcess, ledger: Ledger): Promise<Feed> {
  const standby = await site.startTidb(true)
  // TiDB's embedded store cannot ingest files. tidb_snapshot needs the row, which TiDB writes only at its first GC.
  await withSql(standby, sql =>
    sql.query('set global tidb_enable_dist_task = off; set global tidb_ddl_enable_fast_reorg = off'),
  )
  for (const server of [tidb, standby]) {
    await withSql(server, sql =>
      sql.query("insert ignore into mysql.tidb values ('tikv_gc_safe_point', '20200101-00:00:00 +0000', '')"),
    )
  }
  const { pdAddresses } = site.processes
  const ticdc = await TicdcServer.start(program, join(site.folder, 'ticdc'), pdAddresses, site.ca.filesOf('admin'))
  const config = 'enable-sync-point = true\nsync-point-interval = "30s"\n'
  await ticdc.create(changefeed, `mysql://root@127.0.0.1:${standby.port}/`, config)

  const compared = new Set<string>()
  let firstTs: bigint | undefined
  const readAt = (server: TidbProcess, ts: string) =>
    withSql(server, async sql => {
      await sql.query(`set tidb_snapshot = '${ts}'`)
      return await readTables(sql, ledger)
    })
  const newestPoint = async (): Promise<Row | undefined> => {
    const query = 'select primary_ts, secondary_ts from tidb_cdc.syncpoint_v1 order by primary_ts desc limit 1'
    return (await withSql(standby, sql => rows(sql, query))).find(([sourceTs]) => BigInt(sourceTs!) > firstTs!)
  }
  const compareAt = async ([sourceTs, targetTs]: Row): Promise<void> => {
    if (compared.has(sourceTs!)) return
    const counts = ledger.check(`the snapshot ${sourceTs}`, await readAt(tidb, sourceTs!))
    ledger.checkEqual(`TiCDC's copy at the sync point ${sourceTs}`, await readAt(standby, targetTs!), counts)
    compared.add(sourceTs!)
  }
  return {
    get summary() {
      return `TiCDC: ${compared.size} sync points`
    },
    compare: async ts => {
      // Earlier sync points may lack the tables.
      firstTs ??= ts
      await ticdc.untilCheckpoint(changefeed, ts)
      const point = await newestPoint()
      if (point !== undefined) await compareAt(point)
    },
    finish: async (ts, counts) => {
      await ticdc.untilCheckpoint(changefeed, ts)
      await compareAt(await waitFor('a sync point', patienceMs, newestPoint, 1_000))
      ledger.checkEqual("TiCDC's final copy", await withSql(standby, sql => readTables(sql, ledger)), counts)
      await ticdc.changefeed('remove', changefeed)
      await Promise.all([ticdc.stop(), site.stopTidb(standby)])
    },
    close: () => ticdc.stop(),
  }
}
