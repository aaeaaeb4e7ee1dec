import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import { patienceMs, waitFor } from '../../../../src/verify/waiting.js'
import { connectSql, rows, scalar, Testbed, type Sql } from '../kit.js'
import type { Check } from '../main.js'

const countUp = (count: number): string =>
  `with recursive n(i) as (select 1 union all select i + 1 from n where i < ${count})`

/** Each case has two sessions and uses tables of its own. */
const cases: Record<string, (sql: Sql, other: Sql) => Promise<void>> = {
  'insert, update, delete, join and a duplicate key': async sql => {
    await sql.query(`create table a (id int primary key, name varchar(20), unique key (name)); create table b (a int, n decimal(8,2), key (a));
      insert into a values (1, 'x'), (2, 'y'), (3, 'z'); insert into b values (1, 1.5), (1, 2.25), (2, 4);
      update a set name = 'w' where id = 2; delete from a where name = 'z'`)
    await assert.rejects(sql.query('insert into a values (4, "x")'), { errno: 1062 })
    assert.deepEqual(await rows(sql, 'select name, sum(n) from a join b on a.id = b.a group by name order by name'), [
      ['w', '4.00'],
      ['x', '3.75'],
    ])
    await sql.query('admin check table a, b')
  },
  'a lock wait is listed, and a deadlock is broken': async (sql, other) => {
    await sql.query(
      'create table locks (id int primary key); insert into locks values (1), (2); begin; select * from locks where id = 1 for update',
    )
    await other.query('begin; select * from locks where id = 2 for update')
    const waiting = other.query('select * from locks where id = 1 for update').then(
      () => 0,
      (error: { errno: number }) => error.errno,
    )
    await waitFor(
      'a row in data_lock_waits',
      patienceMs,
      async () => (await rows(sql, 'select `key` from information_schema.data_lock_waits'))[0],
    )
    const own = await sql.query('select * from locks where id = 2 for update').then(
      () => 0,
      (error: { errno: number }) => error.errno,
    )
    assert.deepEqual([own, await waiting].sort(), [0, 1213])
    await Promise.all([sql.query('rollback'), other.query('rollback')])
  },
  'optimistic transactions conflict': async (sql, other) => {
    await sql.query(
      'create table o (id int primary key, n int); insert into o values (1, 0); begin optimistic; update o set n = 1',
    )
    await other.query('update o set n = 2')
    await assert.rejects(sql.query('commit'), { errno: 9007 })
  },
  'SPLIT TABLE, partitions, TRUNCATE and RENAME': async sql => {
    await sql.query(`create table s (id int primary key); create table p (id int primary key) partition by hash (id) partitions 3;
      insert into s ${countUp(900)} select i from n; insert into p select * from s`)
    assert.equal(await scalar(sql, 'split table s by (250), (500), (750)'), '3')
    await waitFor(
      'four regions',
      patienceMs,
      async () => (await rows(sql, 'show table s regions')).length >= 4 || undefined,
    )
    await sql.query('alter table p truncate partition p0; rename table s to t')
    assert.deepEqual(await rows(sql, 'select (select sum(id) from t), (select count(*) from p)'), [['405450', '600']])
  },
  'ADD INDEX with default settings, ANALYZE and checksums': async sql => {
    await sql.query(`create table i (id int primary key, k int, s varchar(20) collate utf8mb4_general_ci);
      insert into i ${countUp(1_000)} select i, i % 10, concat('Row', i) from n`)
    await sql.query(
      'alter table i add index (k), add unique index (s); admin check table i; analyze table i all columns',
    )
    await assert.rejects(sql.query('alter table i add unique index twice (k)'), { errno: 1062 })
    assert.equal(await scalar(sql, 'select count(*) from i use index (k) where k = 3'), '100')
    assert.equal((await rows(sql, 'admin checksum table i'))[0]?.[3], '3000')
    const histograms = await rows(sql, 'show stats_histograms where table_name = "i" and column_name = "k"')
    assert.deepEqual(
      histograms.map(row => row[6]),
      ['10', '10'],
    )
  },
  'follower reads, stale reads and a row of 5 MB': async sql => {
    await sql.query('create table r (id int primary key, v longblob); insert into r values (1, repeat("a", 5000000))')
    await sleep(1_000)
    const before = await scalar(sql, 'select now(3)')
    await sleep(100)
    await sql.query('insert into r values (2, "b"); set tidb_replica_read = "follower"')
    assert.equal(await scalar(sql, 'select sum(length(v)) from r'), '5000001')
    await sql.query('set tidb_replica_read = "leader"')
    assert.equal(await scalar(sql, `select length(max(v)) from r as of timestamp '${before}'`), '5000000')
  },
  'repeated scans of small and large rows return each row once': async sql => {
    await sql.query(`create table big (id int primary key, body longblob); create table big_copy (id int, bytes int);
      insert into big values (1, 'a'), (2, 'b'), (3, 'c')`)
    for (const id of [4, 5, 6]) await sql.query(`insert into big values (${id}, repeat('d', 1100000))`)
    for (let scan = 1; scan <= 3; scan++)
      assert.equal(await scalar(sql, 'select count(body) from big'), '6', `scan ${scan}`)
    await sql.query('insert into big_copy select id, length(body) from big')
    assert.equal(await scalar(sql, 'select group_concat(id order by id) from big_copy'), '1,2,3,4,5,6')
  },
  'bulk DML': async sql => {
    await sql.query(`create table bulk (id int primary key); set tidb_dml_type = 'bulk'; insert into bulk ${countUp(1_000)} select i from n;
      set tidb_dml_type = 'standard'`)
    assert.equal(await scalar(sql, 'select count(*) from bulk'), '1000')
  },
  'resource groups, placement policies and attributes': async sql => {
    await sql.query(`create resource group batch ru_per_sec = 1000; create placement policy two followers = 1;
      create table placed (id int primary key) placement policy = two; alter table placed attributes 'merge_option=deny'`)
    assert.equal(
      await scalar(sql, 'select ru_per_sec from information_schema.resource_groups where name = "batch"'),
      '1000',
    )
    assert.equal(
      await scalar(sql, 'select attributes from information_schema.attributes where id = "schema/test/placed"'),
      '"merge_option=deny"',
    )
    await waitFor(
      'two replicas',
      patienceMs,
      async () => (await rows(sql, 'show table placed regions'))[0]?.[5]?.split(',').length === 2 || undefined,
      500,
    )
    await sql.query(
      'set resource group batch; insert into placed values (1); set resource group default; drop resource group batch',
    )
  },
  'the cluster tables': async sql => {
    assert.equal(await scalar(sql, 'select count(*) from information_schema.tikv_store_status'), '3')
    assert.deepEqual(
      await rows(sql, 'select type, count(*) from information_schema.cluster_info group by type order by type'),
      [
        ['pd', '1'],
        ['tidb', '1'],
        ['tikv', '3'],
      ],
    )
    assert.notEqual(
      await scalar(sql, 'select count(*) from information_schema.tikv_region_status where db_name = "mysql"'),
      '0',
    )
  },
  'unsupported features fail at once': async sql => {
    await sql.query('create table f (id int primary key)')
    await assert.rejects(sql.query('alter table f set tiflash replica 1'), /tiflash/i)
  },
}

export const check: Check = {
  about: 'SQL features, one by one [TEXT of the cases to run]',
  isDefault: true,
  run: ([only = '']) =>
    Testbed.run(async testbed => {
      const tidb = await testbed.startTidb()
      const failed: string[] = []
      for (const [name, run] of Object.entries(cases).filter(([title]) => title.includes(only))) {
        const sessions = [await connectSql(tidb), await connectSql(tidb)] as const
        const limit = sleep(patienceMs, undefined, { ref: false }).then(() => {
          throw new Error('timed out')
        })
        await Promise.race([run(...sessions), limit]).then(
          () => {
            console.log(`  ok - ${name}`)
          },
          (error: unknown) => {
            console.log(`  not ok - ${name}: ${String(error)}`)
            failed.push(name)
          },
        )
        for (const sql of sessions) sql.destroy()
      }
      assert.deepEqual(failed, [])
    }),
}
