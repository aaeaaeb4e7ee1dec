import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { ListObjectsV2Command } from '@aws-sdk/client-s3'
import { encodeBytes } from '../../../../src/common/encoding/memcomparable.js'
import { sharedSpace } from '../../../../src/common/keys/row-kinds.js'
import { PackedRows } from '../../../../src/common/encoding/rows.js'
import { storedValue } from '../../../../src/rawkv/codec.js'
import { patienceMs, waitFor } from '../../../../src/verify/waiting.js'
import { checksumOf, onCluster } from '../../../backup/kit.js'
import { isolateProcess } from '../../../backup/s3-server.js'
import { Seaweed } from '../../../backup/seaweed.js'
import { checkDeadStore, checkRestoreAfterGc, checkRestoreWithStoreDown } from '../br/cluster-faults.js'
import { checkEncrypted } from '../br/encrypted.js'
import { checkEncryptedLog } from '../br/encrypted-log.js'
import { br, checksums, expectRows, latestLog, localUrl, withSource } from '../br/kit.js'
import { checkLogTask } from '../br/log-task.js'
import { checkLocations, checkOutage, checkPermissions, checkProxy, checkSlowLink } from '../br/s3-cases.js'
import { killAndRestart, metricOf, whileStaging } from '../faults.js'
import { connectSql, scalar, Testbed, type Sql } from '../kit.js'
import type { Check } from '../main.js'
import { checkBrPage } from '../manual/br-page.js'

/** It has all that BR, TiDB and the stores need, so that they look for nothing elsewhere. */
const s3Url = ({ endpoint, region, credentials }: Seaweed, prefix: string): string =>
  `s3://backups/${prefix}?endpoint=${endpoint}` +
  `&region=${region}&provider=other&access-key=${credentials.accessKeyId}&secret-access-key=${credentials.secretAccessKey}`

const slowly = ['--ratelimit', '1', '--ratelimit-unit', '40000']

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
    const hasBegun = (): boolean => isOver || /Backup Ranges Started/.test(latestLog(source))
    await waitFor('the backup to start', patienceMs, () => hasBegun() || undefined, 100)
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

/** Runs BR at 40,000 bytes a second for each store. @param share  of the files, the least that the busiest store handles */
async function slowBr(testbed: Testbed, share: number, ...args: string[]): Promise<void> {
  const startedMs = performance.now()
  const bytes = Number(/\[Size=(\d+)\]/.exec(await br(testbed, ...args, ...slowly))![1])
  assert.ok(
    bytes > 400_000 && performance.now() - startedMs > (0.9 * share * bytes) / 40,
    `${bytes} bytes were moved too fast`,
  )
}

type Part = (source: Testbed, target: Testbed | undefined, s3: Seaweed) => Promise<void>

/** A full backup and its restore, both under faults, and an incremental backup. */
const checkFull: Part = async (source, target, s3) => {
  const full = localUrl(source, 'full')
  const changes = s3Url(s3, 'changes')
  const [atFull, atEnd] = await withSource(source, async sql => {
    const before = await checksums(sql)
    await backUpUnderFaults(source, sql, full)
    const lastTs = /BackupTS=(\d+)/.exec(latestLog(source))![1]!
    await sql.query(`delete from shop.people where id % 10 = 0; update shop.parts set n = n + 1 where id < 300;
      update shop.people set note = random_bytes(400) where id % 50 = 1`)
    await br(source, 'backup', 'db', '--db', 'shop', '-s', changes, '--lastbackupts', lastTs)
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
  const table = localUrl(source, 'table')
  const sqlTable = localUrl(source, 'sql')
  const db = s3Url(s3, 'db')
  const txn = s3Url(s3, 'txn')
  const sqlDb = s3Url(s3, 'sql')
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

/** These restore into the cluster that they have backed up, and start their own S3 server if they need one. */
const cases: Readonly<Record<string, (testbed: Testbed) => Promise<void>>> = {
  encrypted: checkEncrypted,
  'encrypted-log': checkEncryptedLog,
  locations: checkLocations,
  permissions: checkPermissions,
  proxy: checkProxy,
  slow: checkSlowLink,
  outage: checkOutage,
  'dead-store': checkDeadStore,
  gc: checkRestoreAfterGc,
  'store-down': checkRestoreWithStoreDown,
  log: checkLogTask,
  manual: checkBrPage,
}
const names = [...Object.keys(parts), ...Object.keys(cases)]

async function runPart(part: Part, isBackupOnly: boolean): Promise<void> {
  const s3 = await Seaweed.create()
  try {
    await s3.start()
    await Testbed.run(source =>
      isBackupOnly ? part(source, undefined, s3) : Testbed.run(target => part(source, target, s3)),
    )
  } finally {
    await s3.close()
  }
}

export const check: Check = {
  about: `BR's backups and restores, under faults of stores and S3 [--only ${names.join('|')}] [--backup-only]`,
  run: async args => {
    const { values } = parseArgs({ args, options: { 'backup-only': { type: 'boolean' }, only: { type: 'string' } } })
    const isBackupOnly = values['backup-only'] === true
    const chosen = (isBackupOnly ? Object.keys(parts) : names).filter(name => name === (values.only ?? name))
    assert.ok(chosen.length > 0, `--only takes ${names.join(', ')}; with --backup-only, one of the first three`)
    isolateProcess()
    for (const name of chosen) {
      console.log(`# ${name}`)
      await (name in parts ? runPart(parts[name]!, isBackupOnly) : Testbed.run(cases[name]!))
    }
  },
}
