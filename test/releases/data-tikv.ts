/** What the recorder writes through TiKV's protocol: etcd keys, and a database of a real TiDB. */
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Phase } from './data-folders.js'

export async function writeEtcdKeys(pdAddress: string, phase: Phase): Promise<void> {
  const { bytes, EtcdClient } = await import('../gateway/etcd/etcd-client.js')
  const etcd = new EtcdClient(pdAddress)
  try {
    await etcd.put('app/overwritten', phase)
    await etcd.put(`app/${phase}`, '\x00\xff binary')
    if (phase === 'second') return void (await etcd.kv.call('DeleteRange', { key: bytes('app/deleted') }))
    await etcd.put('app/deleted', phase)
    await etcd.put('app/leased', phase, (await etcd.leases.call('LeaseGrant', { ID: 7n, TTL: 86_400n })).ID)
  } finally {
    etcd.close()
  }
}

const statements: Record<Phase, string> = {
  first: `create table people (id int primary key auto_increment, name varchar(40), note text, unique key (name));
    create table orders (code varchar(10), person int, price decimal(8, 2), placed datetime);
    split table people by (50);
    insert into people (name, note) with recursive n(i) as (select 1 union all select i + 1 from n where i < 100)
      select concat('name', i), repeat('x', i * 20) from n;
    insert into orders select concat('o', id), id % 7, id * 1.25, '2020-01-02 03:04:05' from people;
    create resource group batch ru_per_sec = 1000`,
  second: `delete from people where id % 10 = 0; update orders set price = price + 1 where person = 3;
    insert into people (name, note) values ('late', 'second'); alter table orders add index (person)`,
}

/** Starts TiDB, changes the database and stops TiDB. @returns the number of rows that SQL counts, by table id */
export async function writeTidbDatabase(
  pd: readonly string[],
  folder: string,
  phase: Phase,
): Promise<Map<number, number>> {
  const { TidbProcess, tidbProgram } = await import('../../src/supervisor/tidb-process.js')
  const { connectSql, scalar } = await import('../compat/tidb/kit.js')
  mkdirSync(folder, { recursive: true })
  // A region for each system table would only make the recording larger.
  writeFileSync(join(folder, 'tidb.toml'), 'split-table = false\n')
  const tidb = await TidbProcess.spawn({ program: await tidbProgram(), pd, folder, flags: ['--config=tidb.toml'] })
  try {
    const sql = await connectSql(await tidb.ready())
    await sql.query(`${statements[phase]}; admin check table people, orders`)
    const counts = new Map<number, number>()
    for (const table of ['people', 'orders']) {
      const id = await scalar(
        sql,
        `select tidb_table_id from information_schema.tables where table_schema = 'test' and table_name = '${table}'`,
      )
      counts.set(Number(id), Number(await scalar(sql, `select count(*) from ${table}`)))
    }
    await sql.end()
    return counts
  } finally {
    await tidb.stop()
  }
}
