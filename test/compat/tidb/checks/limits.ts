/** Statements whose requests or responses are large. TiDB batches by rows, so none may fail at a limit that TiKV lacks. */
import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { patienceMs, waitFor } from '../../../../src/verify/waiting.js'
import { connectSql, rows, scalar, Testbed, type Row, type Sql } from '../kit.js'
import type { Check } from '../main.js'

interface Sessions {
  readonly sql: Sql
  readonly connect: () => Promise<Sql>
  readonly testbed: Testbed
}

function startWith(testbed: Testbed, config: string): ReturnType<Testbed['startTidb']> {
  const file = join(testbed.folder, `tidb-${testbed.servers.length}.toml`)
  writeFileSync(file, config)
  return testbed.startTidb([`--config=${file}`])
}

const upTo = (count: number): number[] => Array.from({ length: count }, (_, at) => at + 1)
const md5 = (text: string): string => createHash('md5').update(text).digest('hex')
const megabyteOf = (id: number): string => md5(String(id)).repeat(31_250)
const fill = (table: string, count: number, columns: string): string => `set cte_max_recursion_depth = ${count};
  insert into ${table} with recursive c(i) as (select 1 union all select i + 1 from c where i < ${count}) select ${columns} from c`

/** Rows of 1 MB in one region, with `n` equal to `id`. */
async function createLarge(sql: Sql, table: string, count: number): Promise<void> {
  await sql.query(`create table ${table} (id int primary key, n int, v longtext)`)
  for (let from = 0; from < count; from += 10) {
    await sql.query(
      `insert into ${table} values ${upTo(10)
        .map(at => `(${from + at}, ${from + at}, repeat(md5(${from + at}), 31250))`)
        .join()}`,
    )
  }
}

async function compareLarge(
  sql: Sql,
  table: string,
  count: number,
  nOf: (id: number) => number = id => id,
): Promise<void> {
  assert.deepEqual(
    await rows(sql, `select id, n, md5(v) from ${table} order by id`),
    upTo(count).map(id => [String(id), String(nOf(id)), md5(megabyteOf(id))]),
  )
}

/** The values travel to the client, so that TiDB has to read them. */
const digestsOf = (found: readonly Row[]): string[] => found.map(([value]) => md5(value!)).sort()
const expectedDigests = (count: number): string[] =>
  upTo(count)
    .map(id => md5(megabyteOf(id)))
    .sort()

const cases: Record<string, (sessions: Sessions) => Promise<void>> = {
  'DDL that rewrites 70 rows of 1 MB': async ({ sql }) => {
    await createLarge(sql, 'rewritten', 70)
    for (const statement of [
      'alter table rewritten modify n varchar(20)',
      'alter table rewritten add index fast (n, v(8))',
      `set global tidb_enable_dist_task = off; set global tidb_ddl_enable_fast_reorg = off; alter table rewritten add index slow (v(8));
        set global tidb_ddl_enable_fast_reorg = on; set global tidb_enable_dist_task = on`,
      'alter table rewritten partition by range (id) (partition p0 values less than (69), partition p1 values less than (100))',
      'alter table rewritten reorganize partition p0, p1 into (partition p values less than (100))',
      'alter table rewritten remove partitioning',
    ]) {
      await sql.query(statement)
      await compareLarge(sql, 'rewritten', 70)
    }
    await sql.query('admin check table rewritten; admin recover index rewritten slow; admin checksum table rewritten')
  },
  'locks and DML on 20 and 70 rows of 1 MB': async ({ sql }) => {
    await createLarge(sql, 'locked', 70)
    await sql.query(`begin; update locked set n = 1 where id in (${upTo(20).join()}); commit`)
    await compareLarge(sql, 'locked', 70, id => (id <= 20 ? 1 : id))
    await sql.query('begin')
    assert.deepEqual(
      digestsOf(await rows(sql, `select v from locked where id in (${upTo(70).join()}) for update`)),
      expectedDigests(70),
    )
    await sql.query(
      `insert into locked (id) values ${upTo(70)
        .map(id => `(${id})`)
        .join()} on duplicate key update n = id + 1; commit`,
    )
    await compareLarge(sql, 'locked', 70, id => id + 1)
    await sql.query('set tidb_dml_type = "bulk"; update locked set n = id + 2; set tidb_dml_type = "standard"')
    await compareLarge(sql, 'locked', 70, id => id + 2)
    await sql.query(`begin; delete from locked where id in (${upTo(70).slice(1).join()}); commit`)
    await compareLarge(sql, 'locked', 1, id => id + 2)
  },
  'reads of 150 rows of 1 MB in one response': async ({ sql, connect }) => {
    await createLarge(sql, 'wide', 150)
    await sql.query(`alter table wide add index (n); set tidb_mem_quota_query = ${2 ** 33}`)
    const batchGet = `select v from wide where id in (${upTo(150).join()})`
    for (const query of [
      batchGet,
      'select v from wide use index (n) where n > 0',
      'select v from wide order by n + 1 limit 150',
    ]) {
      assert.deepEqual(digestsOf(await rows(sql, query)), expectedDigests(150), query)
    }
    await sql.query('set tidb_enable_paging = off')
    assert.deepEqual(digestsOf(await rows(sql, 'select v from wide')), expectedDigests(150))
    assert.deepEqual(
      digestsOf(await rows(sql, 'select /*+ agg_to_cop() */ v from wide group by v')),
      expectedDigests(150),
    )
    await sql.query('set tidb_analyze_skip_column_types = ""; analyze table wide all columns')
    assert.equal((await rows(sql, 'show stats_meta where table_name = "wide"'))[0]?.[5], '150')
    for (const found of await Promise.all(
      [sql, await connect(), await connect()].map(session => rows(session, batchGet)),
    )) {
      assert.deepEqual(digestsOf(found), expectedDigests(150), 'three at once')
    }
  },
  'long lists and conditions': async ({ sql }) => {
    await sql.query(`create table pairs (a int, b int); ${fill('pairs', 600, '100 * i, 100 * i + (i % 3 = 0)')}`)
    const count = async (condition: string): Promise<number> =>
      Number(await scalar(sql, `select count(*) from pairs where ${condition}`))
    const equalUpTo = (last: number): number => upTo(600).filter(i => 100 * i <= last && i % 3 !== 0).length
    const list = (length: number): string =>
      upTo(length)
        .map(i => `(${i},${i})`)
        .join()
    for (const length of [2_049, 50_000]) assert.equal(await count(`(a, b) in (${list(length)})`), equalUpTo(length))
    assert.equal(await count(`(a, b + 0) in (${list(50_000)})`), equalUpTo(50_000))
    assert.equal(await count(`(a, b) not in (${list(9_000)})`), 600 - equalUpTo(9_000))
    assert.equal(
      await count(
        upTo(3_000)
          .map(i => `(a = ${i} and b = ${i})`)
          .join(' or '),
      ),
      equalUpTo(3_000),
    )
    assert.equal(
      await count(
        upTo(9_000)
          .map(i => `a + b <> ${2 * i + 1}`)
          .join(' and '),
      ),
      600 - 30,
    )
    assert.equal(
      await count(
        `a + 0 in (${upTo(400_000)
          .map(i => 200 * i)
          .join()})`,
      ),
      300,
    )
    assert.equal(
      await count(
        `case a ${upTo(9_000)
          .map(i => `when ${i} then ${i}`)
          .join(' ')} end = b`,
      ),
      equalUpTo(9_000),
    )
    assert.equal(
      await scalar(
        sql,
        `select greatest(${upTo(9_000)
          .map(i => `max(a + ${i})`)
          .join()}) from pairs`,
      ),
      '69000',
    )
  },
  'a batch get and an index look-up by 6,000 keys of 3 KB': async ({ sql }) => {
    await sql.query(`create table long_keys (k varbinary(3072) primary key clustered, n int, m int, key (n));
      ${fill('long_keys', 6_000, 'rpad(i, 3072, "k"), i, i')}`)
    assert.equal(await scalar(sql, 'select sum(m) from long_keys use index (n) where n > 0'), '18003000')
    const keys = upTo(6_000).map(i => `'${String(i).padEnd(3_072, 'k')}'`)
    assert.equal((await rows(sql, `select m from long_keys where k in (${keys.join()})`)).length, 6_000)
  },
  'a commit of 30,000 keys in one batch': async ({ sql }) => {
    await sql.query('create table batched (id int primary key, n int); set global tidb_txn_commit_batch_size = 4000000')
    try {
      await sql.query(`${fill('batched', 30_000, 'i, i')}; begin; update batched set n = n + 1; commit`)
    } finally {
      await sql.query('set global tidb_txn_commit_batch_size = default')
    }
    assert.deepEqual(await rows(sql, 'select count(*), sum(n - id) from batched'), [['30000', '30000']])
  },
  'the lock waits of 20 sessions, and the versions of a large row': async ({ sql, connect }) => {
    await createLarge(sql, 'hot', 10)
    await sql.query('begin; select id from hot where id = 1 for update')
    const sessions = await Promise.all(upTo(20).map(connect))
    const waiting = Promise.all(
      sessions.map(session => session.query('begin; select id from hot where id = 1 for update; commit')),
    )
    await waitFor(
      '20 lock waits',
      patienceMs,
      async () => (await scalar(sql, 'select count(*) from information_schema.data_lock_waits')) === '20' || undefined,
    )
    await Promise.all([sql.query('commit'), waiting])
    for (const n of [1, 2, 3]) await sql.query(`update hot set n = ${n + 10} where id = 2`)
    const info = await scalar(sql, 'select tidb_mvcc_info(tidb_encode_record_key("test", "hot", 2))')
    assert.equal((JSON.parse(info!) as { mvcc: { info: { values: unknown[] } } }[])[0]!.mvcc.info.values.length, 4)
  },
  'a table of 4,096 columns': async ({ sql }) => {
    const columns = upTo(4_096).map(i => `c${i}`)
    await sql.query(
      `create table columns4k (${columns.map(name => `${name} int`).join()}); insert into columns4k values (${upTo(4_096).join()})`,
    )
    assert.deepEqual(await rows(sql, 'select * from columns4k where c4096 > 0'), [upTo(4_096).map(String)])
  },
  'a TIMESTAMP in zone WET reads the same by key and by scan': async ({ sql }) => {
    await sql.query(`create table zoned (id int primary key, t timestamp); set time_zone = '+00:00';
      insert into zoned values (1, '1994-01-15 12:00:00'), (2, '1975-07-01 12:00:00'), (3, '2037-07-01 12:00:00')`)
    for (const zone of ['WET', 'CET', 'EET', 'MET', 'EST5EDT', 'Europe/Dublin', 'Africa/Casablanca']) {
      await sql.query('set time_zone = ?', [zone])
      const byKey = await rows(sql, 'select t from zoned where id in (1, 2, 3) order by id')
      assert.deepEqual(await rows(sql, 'select t from zoned where id + 0 > 0 order by id'), byKey, zone)
    }
  },
  'rows of 5 MB from a TiDB that compresses its requests': async ({ sql, testbed }) => {
    const tidb = await startWith(testbed, '[tikv-client]\ngrpc-compression-type = "gzip"\ngrpc-connection-count = 1\n')
    const compressing = await connectSql(tidb)
    await compressing.query(
      `create table zipped (id int primary key, v longtext); ${fill('zipped', 12, 'i, repeat(md5(i), 156250)')}`,
    )
    compressing.destroy()
    assert.deepEqual(
      await rows(sql, 'select md5(v) from zipped order by id'),
      upTo(12).map(id => [md5(megabyteOf(id).repeat(5))]),
    )
  },
}

export const check: Check = {
  about: 'large rows, lists and batches [REGEXP of the cases to run]',
  isDefault: true,
  run: ([only = '']) =>
    Testbed.run(async testbed => {
      const tidb = await startWith(testbed, 'table-column-count-limit = 4096\n')
      const failed: string[] = []
      for (const [name, run] of Object.entries(cases).filter(([title]) => new RegExp(only).test(title))) {
        const opened: Sql[] = []
        const connect = async (): Promise<Sql> => opened[opened.push(await connectSql(tidb)) - 1]!
        const startedMs = performance.now()
        const limit = sleep(5 * patienceMs, undefined, { ref: false }).then(() => {
          throw new Error('timed out')
        })
        await Promise.race([run({ sql: await connect(), connect, testbed }), limit]).then(
          () => {
            console.log(`  ok - ${name} (${Math.round((performance.now() - startedMs) / 1_000)} s)`)
          },
          (error: unknown) => {
            console.log(`  not ok - ${name}: ${String(error).slice(0, 1_000)}`)
            failed.push(name)
          },
        )
        for (const sql of opened) sql.destroy()
      }
      assert.deepEqual(failed, [])
    }),
}
