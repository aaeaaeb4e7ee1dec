import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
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
import { connectSql, rows, scalar, Testbed } from '../kit.js'
import type { Row, Sql } from '../kit.js'
import type { Check } from '../main.js'
import { runProgram } from '../programs.js'

/** It has all that BR, TiDB and the stores need, so that they look for nothing elsewhere. */
const s3Url = ({ endpoint, region, credentials }: Seaweed, prefix: string): string => `s3://backups/${prefix}?endpoint=${endpoint}`
  + `&region=${region}&provider=other&access-key=${credentials.accessKeyId}&secret-access-key=${credentials.secretAccessKey}`

const localUrl = ({ folder }: Testbed, name: string): string => `local://${join(folder, name)}`

let runs = 0
/** @returns its log @throws with the end of that log */
async function br(testbed: Testbed, ...args: string[]): Promise<string> {
  const logFile = join(testbed.folder, `br-${++runs}.log`)
  const flags = ['--pd', testbed.cluster!.pdAddresses.join(), '--log-file', logFile]
  const startedMs = performance.now()
  await runProgram(await installTidb('br'), [...args, ...flags], { cwd: testbed.folder, quiet: true }).catch((error: Error) => {
    const complaints = readFileSync(logFile, 'utf8').split('\n').filter(line => /\[(WARN|ERROR)\]/.test(line))
    throw new Error(`${error.message}\n${complaints.slice(-12).map(line => line.substring(0, 600)).join('\n')}`)
  })
  console.log(`# br ${args.slice(0, 2).join(' ')}: ${Math.round(performance.now() - startedMs)} ms`)
  return readFileSync(logFile, 'utf8')
}

/** A restore gives tables new ids, which are part of the CRC. BR itself compares that, after it has translated the ids. */
const checksums = async (sql: Sql): Promise<Row[]> => [
  ...(await rows(sql, 'admin checksum table shop.people, shop.parts')).sort(),
  ...await rows(sql, 'select count(*), bit_xor(crc32(concat_ws(",", id, name, note))) from shop.people'),
  ...await rows(sql, 'select count(*), bit_xor(crc32(concat_ws(",", id, n))) from shop.parts'),
]

async function load(sql: Sql): Promise<void> {
  await sql.query(`create database shop; use shop;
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
    while (!isOver) await own.query('update accounts set balance = balance + if(id = 1, 1, -1); do sleep(0.05)').catch(() => undefined)
    own.destroy()
  })()
  const backup = br(source, 'backup', 'full', '-s', location, '--checksum=true', '--ratelimit', '1', '--ratelimit-unit', '40000')
    .finally(() => { isOver = true })
  const faults = async (): Promise<void> => {
    const hasBegun = (): boolean => isOver || /Backup Ranges Started/.test(readFileSync(join(source.folder, `br-${runs}.log`), 'utf8'))
    await waitFor('the backup to start', patienceMs, () => Promise.resolve().then(hasBegun).catch(() => false), 100)
    await sql.query('split table shop.people by (100), (600), (900)')
    const leaderId = await scalar(sql, `select p.store_id from information_schema.tikv_region_peers p
      join information_schema.tikv_region_status r using (region_id) where r.table_name = 'people' and p.is_leader order by r.start_key desc limit 1`)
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
  await assert.rejects(br(source, ...table, '-s', localUrl(source, 'encrypted'), ...cipher), /does not support encrypted backup files/)
  await assert.rejects(br(source, 'log', 'start', '--task-name', 'log', '-s', localUrl(source, 'log')), /Unable to create task about log-backup/)
}

async function checkTidb(source: Testbed, target: Testbed | undefined, s3: Seaweed): Promise<void> {
  await source.startCluster({ flags: ['--set', 'backup.sst-max-size=256KiB'] })
  const before = await connectSql(await source.startTidb())
  await load(before)
  const [full, changes, bySql] = [localUrl(source, 'full'), s3Url(s3, 'changes'), s3Url(s3, 'sql')]
  const atFull = await checksums(before)
  await backUpUnderFaults(source, before, full)
  const lastTs = /BackupTS=(\d+)/.exec(readFileSync(join(source.folder, `br-${runs}.log`), 'utf8'))![1]!
  await before.query('delete from shop.people where id % 10 = 0; update shop.parts set n = n + 1 where id < 300')
  const atEnd = await checksums(before)
  await br(source, 'backup', 'db', '--db', 'shop', '-s', changes, '--lastbackupts', lastTs)
  await before.query(`backup database shop to '${bySql}' checksum = true`)
  await br(source, 'backup', 'table', '--db', 'shop', '--table', 'parts', '-s', localUrl(source, 'table'), '--checksum=true')
  await br(source, 'backup', 'txn', '-s', localUrl(source, 'txn'))
  await checkRefusals(source)
  const { Contents: objects = [] } = await s3.client.send(new ListObjectsV2Command({ Bucket: 'backups', Prefix: 'changes/' }))
  assert.ok(objects.some(({ Key: key }) => key!.endsWith('_write.sst')))
  before.destroy()
  await Promise.all([source.servers[0]!.kill(), source.cluster!.stopAll()])
  if (target === undefined) return

  await target.startCluster()
  const after = await connectSql(await target.startTidb())
  const withoutCrc = (found: readonly Row[]): Row[] => found.map(row => row.length === 5 ? row.toSpliced(2, 1) : row)
  const expectRows = async (expected: readonly Row[]): Promise<void> => {
    assert.deepEqual(withoutCrc(await checksums(after)), withoutCrc(expected))
    await after.query('admin check table shop.people, shop.parts')
  }
  await br(target, 'restore', 'full', '-s', full, '--checksum=true')
  await expectRows(atFull)
  assert.equal(await scalar(after, 'select sum(balance) from test.accounts'), '200')
  await br(target, 'restore', 'db', '--db', 'shop', '-s', changes)
  await expectRows(atEnd)
  await after.query(`drop database shop; restore database shop from '${bySql}'`)
  await after.query('drop table shop.parts')
  await br(target, 'restore', 'table', '--db', 'shop', '--table', 'parts', '-s', localUrl(source, 'table'), '--checksum=true')
  await expectRows(atEnd)
  after.destroy()
}

async function checkRaw(source: Testbed, target: Testbed | undefined): Promise<void> {
  for (const testbed of target === undefined ? [source] : [source, target]) await testbed.startCluster({ stores: 1 })
  const keys = Array.from({ length: 500 }, (_, at) => Buffer.concat([sharedSpace, Buffer.from(`key${1_000 + at}`)]))
  const packed = PackedRows.of(keys.map((key, at) => ({ key, value: storedValue(Buffer.alloc(at, 'v'), 0) })))
  await onCluster(source.cluster!, link => link.call('RawIngest', 'idempotentWrite', encodeBytes(keys[0]!), context => ({ context, rows: packed })))
  const range = ['--format', 'raw', '--start', 'a', '--end', 'z', '-s', localUrl(source, 'raw')]
  assert.match(await br(source, 'backup', 'raw', ...range), /total-kv=500\]/)
  if (target === undefined) return
  await br(target, 'restore', 'raw', ...range)
  for (const { connection } of [source, target]) await connection!.client.raw.delete('verify/serving')
  assert.equal(await checksumOf(target.cluster!), await checksumOf(source.cluster!))
}

export const check: Check = {
  about: 'BR\'s backups under a store kill and splits, and their restores; --backup-only leaves those out',
  run: async args => {
    const { values } = parseArgs({ args, options: { 'backup-only': { type: 'boolean' } } })
    isolateProcess()
    const s3 = await Seaweed.create()
    const onTwo = (body: (source: Testbed, target: Testbed | undefined) => Promise<void>): Promise<void> =>
      Testbed.run(source => values['backup-only'] === true ? body(source, undefined) : Testbed.run(target => body(source, target)))
    try {
      await s3.start()
      await onTwo((source, target) => checkTidb(source, target, s3))
      await onTwo(checkRaw)
    } finally {
      await s3.close()
    }
  },
}
