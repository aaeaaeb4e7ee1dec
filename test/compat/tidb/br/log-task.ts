/** The commands of `br log`, with TiDB's advancer, to a directory and to S3. The check `pitr` restores such logs. */
import assert from 'node:assert/strict'
import { readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { installTidb } from '#scripts/install/tidb.mjs'
import { fromHex } from '../../../../src/common/encoding/bytes.js'
import { KeyCodec } from '../../../../src/common/keys/key-codec.js'
import { patienceMs, waitFor } from '../../../../src/verify/waiting.js'
import { Seaweed } from '../../../backup/seaweed.js'
import { connectSql, rows, scalar, type Sql, type Testbed } from '../kit.js'
import { keysIn, s3Url } from '../pitr/s3.js'
import { runProgram } from '../programs.js'
import { br, localUrl } from './kit.js'

const task = ['--task-name', 'pitr']

interface Status {
  readonly checkpoint: number
  readonly last_errors: readonly unknown[]
}

async function statusOf({ cluster, folder }: Testbed): Promise<Status> {
  const args = [
    'log',
    'status',
    '--json',
    '--pd',
    cluster!.pdAddresses.join(),
    '--log-file',
    join(folder, 'status.log'),
  ]
  const output = await runProgram(await installTidb('br'), args, { cwd: folder, quiet: true })
  return (JSON.parse(/^\[\{.*\}\]$/m.exec(output)![0]) as Status[])[0]!
}

/** A live table cannot be destroyed. A dropped table and a dropped index can, as TiDB lists them in either row format. */
async function checkDestructions(
  { connection }: Testbed,
  sql: Sql,
  until: (what: string, isSo: () => Promise<boolean>) => Promise<unknown>,
): Promise<void> {
  const { client, pd } = connection!
  const destroy = (start: string, end: string): Promise<void> =>
    client.destroyRange(KeyCodec.v1.engineRange(fromHex(start)!, fromHex(end)!))
  const id = await scalar(sql, "select tidb_table_id from information_schema.tables where table_name = 'logged'")
  const tableKey = (table: bigint): string => `74${(table + (1n << 63n)).toString(16)}`
  await assert.rejects(destroy(tableKey(BigInt(id!)), tableKey(BigInt(id!) + 1n)), /cannot record the destruction/)
  await sql.query(`create table test.gone (n int, key (n)); alter table test.gone drop index n; drop table test.gone;
    set tidb_row_format_version = 1; insert into mysql.gc_delete_range_done select * from mysql.gc_delete_range order by ts desc limit 1;
    set tidb_row_format_version = 2; delete from mysql.gc_delete_range order by ts desc limit 1`)
  const droppedTs = await pd.tso(1)
  const ranges = await rows(
    sql,
    'select start_key, end_key from mysql.gc_delete_range union all select start_key, end_key from mysql.gc_delete_range_done',
  )
  assert.ok(ranges.length >= 2)
  await until('the GC barriers', async () => {
    // TiDB's own would take ten minutes to pass the drop.
    const { barriers } = await pd.dropGcBarrier('gc_worker')
    return barriers.every(({ ts }) => ts > droppedTs)
  })
  for (const [start, end] of ranges) await destroy(start!, end!)
}

async function runTask(
  testbed: Testbed,
  sql: Sql,
  url: string,
  files: () => Promise<readonly string[]>,
): Promise<void> {
  const { pd } = testbed.connection!
  const barriers = async (): Promise<Map<string, bigint>> =>
    new Map(
      (await pd.getGcStatus()).barriers
        .filter(({ owner }) => owner !== 'gc_worker')
        .map(({ owner, ts }) => [owner, ts]),
    )
  const until = (what: string, isSo: () => Promise<boolean>): Promise<unknown> =>
    waitFor(what, 3 * patienceMs, async () => (await isSo()) || undefined, 500)
  const write = async (): Promise<bigint> => {
    await sql.query("insert into test.logged (note) values (repeat('x', 300))")
    return await pd.tso(1)
  }
  const storedTs = async (): Promise<bigint> => (await pd.controlLogBackup({})).task!.storedTs
  const logs = async (): Promise<readonly string[]> => (await files()).filter(name => name.endsWith('.log'))

  await br(testbed, 'log', 'start', ...task, '-s', url)
  const first = await write()
  // That barrier follows the advancer's own checkpoint, which it computes from the stores' gRPC service.
  await until("TiDB's advancer", async () => ((await barriers()).get('log-backup-coordinator') ?? 0n) > first)
  const { checkpoint, last_errors: errors } = await statusOf(testbed)
  assert.ok(checkpoint >= Number(first) && errors.length === 0)
  const early = await logs()
  assert.ok(early.length > 0 && (await files()).some(name => /v1\/global_checkpoint\/\d+\.ts$/.test(name)))

  await checkDestructions(testbed, sql, until)
  await br(testbed, 'log', 'pause', ...task)
  const second = await write()
  assert.ok((await pd.controlLogBackup({})).task!.isPaused)
  await br(testbed, 'log', 'resume', ...task)
  await until('the resumed task', async () => (await storedTs()) > second)

  await br(testbed, 'log', 'truncate', '--until', String(await storedTs()), '-s', url, '--yes')
  const left = await logs()
  assert.ok(
    early.some(name => !left.includes(name)),
    'truncate deletes old files',
  )
  await br(testbed, 'log', 'stop', ...task)
  await until('no barrier', async () => (await barriers()).size === 0)
}

export async function checkLogTask(testbed: Testbed): Promise<void> {
  await testbed.startCluster({ flags: ['--set', 'log-backup.max-flush-interval=4s'] })
  const sql = await connectSql(await testbed.startTidb())
  await sql.query('create table test.logged (id int primary key auto_increment, note text)')
  await runTask(testbed, sql, localUrl(testbed, 'log'), () => readdir(join(testbed.folder, 'log'), { recursive: true }))
  const s3 = await Seaweed.create()
  try {
    await s3.start()
    await runTask(testbed, sql, s3Url(s3, 'log'), () => keysIn(s3, 'log/'))
  } finally {
    await s3.close()
  }
  sql.destroy()
}
