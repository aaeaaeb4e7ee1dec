import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { ListObjectsV2Command } from '@aws-sdk/client-s3'
import { installTidb } from '#scripts/install/tidb.mjs'
import { encodeBytes } from '../../../../src/common/memcomparable.js'
import { sharedSpace } from '../../../../src/common/row-kinds.js'
import { PackedRows } from '../../../../src/common/rows.js'
import { storedValue } from '../../../../src/rawkv/codec.js'
import { patienceMs, waitFor } from '../../../../src/verify/waiting.js'
import { checksumOf, onCluster } from '../../../backup/kit.js'
import { isolateProcess } from '../../../backup/s3-server.js'
import { Seaweed } from '../../../backup/seaweed.js'
import { killAndRestart, metricOf, whileStaging } from '../faults.js'
import { connectSql, rows, scalar, Testbed } from '../kit.js'
import type { Row, Sql } from '../kit.js'
import type { Check } from '../main.js'
import { runProgram } from '../programs.js'

/** It has all that BR, TiDB and the stores need, so that they look for nothing elsewhere. */
const s3Url = ({ endpoint, region, credentials }: Seaweed, prefix: string): string =>
  `s3://backups/${prefix}?endpoint=${endpoint}` +
  `&region=${region}&provider=other&access-key=${credentials.accessKeyId}&secret-access-key=${credentials.secretAccessKey}`

const localUrl = ({ folder }: Testbed, name: string): string => `local://${join(folder, name)}`

const slowly = ['--ratelimit', '1', '--ratelimit-unit', '40000']

let runs = 0
/** @returns its log @throws with the end of that log */
async function br(testbed: Testbed, ...args: string[]): Promise<string> {
  const logFile = join(testbed.folder, `br-${++runs}.log`)
  const flags = ['--pd', testbed.cluster!.pdAddresses.join(), '--log-file', logFile]
  const startedMs = performance.now()
  await runProgram(await installTidb('br'), [...args, ...flags], { cwd: testbed.folder, quiet: true }).catch(
    (error: Error) => {
      const complaints = readFileSync(logFile, 'utf8')
        .split('\n')
        .filter(line => /\[(WARN|ERROR)\]/.test(line))
      throw new Error(
        `${error.message}\n${complaints
          .slice(-12)
          .map(line => line.substring(0, 600))
          .join('\n')}`,
      )
    },
  )
  console.log(`# br ${args.slice(0, 2).join(' ')}: ${Math.round(performance.now() - startedMs)} ms`)
  return readFileSync(logFile, 'utf8')
}

const checksums = async (sql: Sql): Promise<Row[]> => [
  ...(await rows(sql, 'admin checksum table shop.people, shop.parts')).sort(),
  ...(await rows(sql, 'select count(*), bit_xor(crc32(concat_ws(",", id, name, note))) from shop.people')),
  ...(await rows(sql, 'select count(*), bit_xor(crc32(concat_ws(",", id, n))) from shop.parts')),
]

/** BR keeps a table's id, which is part of its CRC, if the target has not used that id. The first table moves the ids far enough. */
async function load(sql: Sql): Promise<void> {
  await sql.query(`create table test.ids (id int) partition by hash (id) partitions 20; drop table test.ids; create database shop; use shop;
    create table people (id int primary key auto_increment, name varchar(40), note mediumblob, unique key (name));
    create table parts (id int primary key, n int, key (n)) partition by hash (id) partitions 3;
    create table test.accounts (id int primary key, balance int); insert into test.accounts values (1, 100), (2, 100);
    insert into people (name, note) with recursive n(i) as (select 1 union all select i + 1 from n where i < 1000)
      select concat('name', i), repeat(random_bytes(least(i, 1000)), 1 + i % 12) from n;
    insert into parts select id, id % 7 from people; split table people by (250), (500), (750)`)
}

/** BR compares the checksums of the files with those that the coprocessor computes, and fails if they differ. */
async function backUpUnderFaults(source: Testbed, sql: Sql, location: string): Promise<void> {
  const cluster = source.cluster!
  let isOver = false
  const transfers = (async () => {
    const own = await connectSql(source.servers[0]!)
    while (!isOver)
      await own
        .query('update accounts set balance = balance + if(id = 1, 1, -1); do sleep(0.05)')
        .catch(() => undefined)
    own.destroy()
  })()
  const backup = br(source, 'backup', 'full', '-s', location, '--checksum=true', ...slowly).finally(() => {
    isOver = true
  })
  const faults = async (): Promise<void> => {
    const hasBegun = (): boolean =>
      isOver || /Backup Ranges Started/.test(readFileSync(join(source.folder, `br-${runs}.log`), 'utf8'))
    await waitFor(
      'the backup to start',
      patienceMs,
      () =>
        Promise.resolve()
          .then(hasBegun)
          .catch(() => false),
      100,
    )
    await sql.query('split table shop.people by (100), (600), (900)')
    const leaderId = await scalar(
      sql,
      `select p.store_id from information_schema.tikv_region_peers p
      join information_schema.tikv_region_status r using (region_id) where r.table_name = 'people' and p.is_leader order by r.start_key desc limit 1`,
    )
    const { address } = (await source.connection!.pd.getStores()).find(({ storeId }) => String(storeId) === leaderId)!
    const victim = cluster.stores.find(store => store.address === address)!
    assert.ok(!isOver, 'the backup ended before a store was killed')
    await cluster.kill(victim)
    await sql.query('split table shop.people by (400), (800), (950)')
    cluster.launch(victim)
  }
  await Promise.all([backup, faults(), transfers])
}

async function checkRefusals(source: Testbed): Promise<void> {
  const table = ['backup', 'table', '--db', 'test', '--table', 'accounts']
  const cipher = ['--crypter.method', 'aes128-ctr', '--crypter.key', '0123456789abcdef0123456789abcdef']
  await assert.rejects(
    br(source, ...table, '-s', localUrl(source, 'encrypted'), ...cipher),
    /does not support encrypted backup files/,
  )
  await assert.rejects(
    br(source, 'log', 'start', '--task-name', 'log', '-s', localUrl(source, 'log')),
    /Unable to create task about log-backup/,
  )
}

/** Runs BR at 40,000 bytes a second for each store. @param share  of the files, the least that the busiest store handles */
async function slowBr(testbed: Testbed, share: number, ...args: string[]): Promise<void> {
  const startedMs = performance.now()
  const bytes = Number(/\[Size=(\d+)\]/.exec(await br(testbed, ...args, ...slowly))![1])
  assert.ok(
    bytes > 400_000 && performance.now() - startedMs > (0.9 * share * bytes) / 40,
    `${bytes} bytes were moved too fast`,
  )
}

/** Runs `backUp` on a new cluster with the tables, and stops that cluster. */
async function withSource<T>(source: Testbed, backUp: (sql: Sql) => Promise<T>): Promise<T> {
  await source.startCluster({ flags: ['--set', 'backup.sst-max-size=256KiB'] })
  const sql = await connectSql(await source.startTidb())
  await load(sql)
  const result = await backUp(sql)
  sql.destroy()
  await Promise.all([source.servers[0]!.kill(), source.cluster!.stopAll()])
  return result
}

/** @param hasNewIds  the tables' ids differ from the source's, and so does their CRC. BR compares that itself, with the ids translated. */
async function expectRows(sql: Sql, expected: readonly Row[], hasNewIds = false): Promise<void> {
  const comparable = (found: readonly Row[]): Row[] =>
    found.map(row => (hasNewIds && row.length === 5 ? row.toSpliced(2, 1) : row))
  assert.deepEqual(comparable(await checksums(sql)), comparable(expected))
  await sql.query('admin check table shop.people, shop.parts')
}

type Part = (source: Testbed, target: Testbed | undefined, s3: Seaweed) => Promise<void>

/** A full backup and its restore, both under faults, and an incremental backup. */
const checkFull: Part = async (source, target, s3) => {
  const [full, changes] = [localUrl(source, 'full'), s3Url(s3, 'changes')]
  const [atFull, atEnd] = await withSource(source, async sql => {
    const before = await checksums(sql)
    await backUpUnderFaults(source, sql, full)
    const lastTs = /BackupTS=(\d+)/.exec(readFileSync(join(source.folder, `br-${runs}.log`), 'utf8'))![1]!
    await sql.query(`delete from shop.people where id % 10 = 0; update shop.parts set n = n + 1 where id < 300;
      update shop.people set note = random_bytes(400) where id % 50 = 1`)
    await br(source, 'backup', 'db', '--db', 'shop', '-s', changes, '--lastbackupts', lastTs)
    await checkRefusals(source)
    return [before, await checksums(sql)] as const
  })
  const { Contents: objects = [] } = await s3.client.send(
    new ListObjectsV2Command({ Bucket: 'backups', Prefix: 'changes/' }),
  )
  assert.ok(objects.some(({ Key: key }) => key!.endsWith('_write.sst')))
  if (target === undefined) return
  const cluster = await target.startCluster()
  const sql = await connectSql(await target.startTidb())
  await whileStaging(
    cluster,
    () => br(target, 'restore', 'full', '-s', full, '--checksum=true', ...slowly),
    async () => {
      await sql.query('split table shop.people by (150), (550)')
      await Promise.all([
        killAndRestart(cluster, cluster.stores[0]!),
        sleep(3_000).then(() => sql.query('split table shop.people by (350), (850)')),
      ])
    },
  )
  await expectRows(sql, atFull)
  assert.equal(await scalar(sql, 'select sum(balance) from test.accounts'), '200')
  await br(target, 'restore', 'db', '--db', 'shop', '-s', changes)
  await expectRows(sql, atEnd)
  sql.destroy()
}

/** The backup `txn` has all of TiDB's keys, so a TiDB that starts on its restore finds the tables. The others replace them in turn. */
const checkKinds: Part = async (source, target, s3) => {
  const [table, sqlTable] = [localUrl(source, 'table'), localUrl(source, 'sql')]
  const [db, txn, sqlDb] = [s3Url(s3, 'db'), s3Url(s3, 'txn'), s3Url(s3, 'sql')]
  const expected = await withSource(source, async sql => {
    await br(source, 'backup', 'txn', '-s', txn)
    await slowBr(source, 1 / 3, 'backup', 'db', '--db', 'shop', '-s', db, '--checksum=true')
    await sql.query(
      `backup database shop to '${sqlDb}' checksum = true; backup table shop.people to '${sqlTable}' rate_limit = 1 mb/second`,
    )
    await br(source, 'backup', 'table', '--db', 'shop', '--table', 'parts', '-s', table, '--checksum=true')
    return await checksums(sql)
  })
  if (target === undefined) return
  await target.startCluster()
  await br(target, 'restore', 'txn', '-s', txn)
  const sql = await connectSql(await target.startTidb())
  await expectRows(sql, expected)
  await sql.query('drop database shop')
  await slowBr(target, 1, 'restore', 'db', '--db', 'shop', '-s', db, '--checksum=true')
  await expectRows(sql, expected, true)
  await sql.query(`drop database shop; restore database shop from '${sqlDb}' checksum = true`)
  await expectRows(sql, expected, true)
  await sql.query(
    `drop table shop.parts, shop.people; restore table shop.people from '${sqlTable}' rate_limit = 1 mb/second`,
  )
  await br(target, 'restore', 'table', '--db', 'shop', '--table', 'parts', '-s', table, '--checksum=true')
  await expectRows(sql, expected, true)
  assert.ok(
    (await metricOf(target.cluster!, 'ingests_total')).every(ingests => ingests > 0),
    'every store has ingested files',
  )
  sql.destroy()
}

/** One half of the keys goes through a directory, and the other through S3. */
async function checkRaw(source: Testbed, target: Testbed | undefined, s3: Seaweed): Promise<void> {
  await source.startCluster({ stores: 1 })
  await target?.startCluster()
  const keys = Array.from({ length: 500 }, (_, at) => Buffer.concat([sharedSpace, Buffer.from(`key${1_000 + at}`)]))
  const packed = PackedRows.of(keys.map((key, at) => ({ key, value: storedValue(Buffer.alloc(at, 'v'), 0) })))
  await onCluster(source.cluster!, link =>
    link.call('RawIngest', 'idempotentWrite', encodeBytes(keys[0]!), context => ({ context, rows: packed })),
  )
  for (const [start, end, location] of [
    ['a', 'key1250', localUrl(source, 'raw')],
    ['key1250', 'z', s3Url(s3, 'raw')],
  ] as const) {
    const range = ['--format', 'raw', '--start', start, '--end', end, '-s', location]
    assert.match(await br(source, 'backup', 'raw', ...range), /total-kv=250\]/)
    if (target !== undefined) await br(target, 'restore', 'raw', ...range)
  }
  if (target === undefined) return
  for (const { connection } of [source, target]) await connection!.client.raw.delete('verify/serving')
  assert.equal(await checksumOf(target.cluster!), await checksumOf(source.cluster!))
}

const parts: Readonly<Record<string, Part>> = { full: checkFull, kinds: checkKinds, raw: checkRaw }

export const check: Check = {
  about: "BR's backups and restores, under a store kill and splits [--only full|kinds|raw] [--backup-only]",
  run: async args => {
    const { values } = parseArgs({ args, options: { 'backup-only': { type: 'boolean' }, only: { type: 'string' } } })
    const chosen = Object.entries(parts).filter(([name]) => name === (values.only ?? name))
    assert.ok(chosen.length > 0, '--only takes full, kinds or raw')
    isolateProcess()
    const s3 = await Seaweed.create()
    try {
      await s3.start()
      for (const [, part] of chosen) {
        await Testbed.run(source =>
          values['backup-only'] === true
            ? part(source, undefined, s3)
            : Testbed.run(target => part(source, target, s3)),
        )
      }
    } finally {
      await s3.close()
    }
  },
}
