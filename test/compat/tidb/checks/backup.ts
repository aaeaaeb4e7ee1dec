import assert from 'node:assert/strict'
import { join } from 'node:path'
import { karst } from '../../../cli/kit.js'
import { connectSql, rows, scalar, Testbed, type Row, type Sql } from '../kit.js'
import type { Check } from '../main.js'

const checksums = (sql: Sql): Promise<Row[]> =>
  rows(sql, 'admin checksum table people, parts').then(found => found.sort())

async function backup(testbed: Testbed, ...args: string[]): Promise<void> {
  const { code, out, err } = await karst(['backup', ...args, '--pd', testbed.cluster!.pdAddresses.join()])
  console.log(`# ${out.trim()}`)
  assert.equal(code, 0, err)
}

export const check: Check = {
  about: 'a full and an incremental backup, restored into a cluster of another size',
  run: () =>
    Testbed.run(source =>
      Testbed.run(async target => {
        const location = join(source.folder, 'backups')
        await source.startCluster({ stores: 1 })
        const before = await connectSql(await source.startTidb())
        await before.query(`create table people (id int primary key auto_increment, name varchar(40), note text, unique key (name));
      create table parts (id int primary key, n int, key (n)) partition by hash (id) partitions 3;
      insert into people (name, note) with recursive n(i) as (select 1 union all select i + 1 from n where i < 1000)
        select concat('name', i), repeat('x', i * 5) from n;
      insert into parts select id, id % 7 from people; create resource group batch ru_per_sec = 1000`)
        await backup(source, 'create', location, '--hold', '1h')
        await before.query('delete from people where id % 10 = 0; update parts set n = n + 1 where id < 300')
        await backup(source, 'create', location, '--incremental')
        const expected = await checksums(before)
        before.destroy()
        await Promise.all([source.servers[0]!.kill(), source.cluster!.stopAll()])

        await target.startCluster()
        // The readiness probe wrote it.
        await target.connection!.client.raw.delete('verify/serving')
        await backup(target, 'restore', location)
        const after = await connectSql(await target.startTidb())
        assert.deepEqual(await checksums(after), expected)
        await after.query(
          'admin check table people, parts; insert into people (name) values ("new"); create table later (id int)',
        )
        assert.equal(await scalar(after, 'select count(*) from people'), '901')
        assert.equal(
          await scalar(after, 'select ru_per_sec from information_schema.resource_groups where name = "batch"'),
          '1000',
        )
        after.destroy()
      }),
    ),
}
