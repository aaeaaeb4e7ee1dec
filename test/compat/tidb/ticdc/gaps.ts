/** Changes that a changefeed cannot get must stop it with an error, and nothing else may. */
import assert from 'node:assert/strict'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { ts } from '../../../../src/common/ids.js'
import { patienceMs, waitFor } from '../../../../src/verify/waiting.js'
import { karstProcess } from '../../../cli/kit.js'
import { rows, scalar, type Sql, type Testbed } from '../kit.js'
import type { ChangefeedStatus, TicdcServer } from './server.js'

export const currentTs = async (sql: Sql): Promise<bigint> => {
  await sql.query('begin')
  const now = await scalar(sql, 'select @@tidb_current_ts')
  await sql.query('commit')
  return BigInt(now!)
}

const hasError = ({ error }: ChangefeedStatus): boolean => error !== ''
const oneTable = (table: string): string => `[filter]\nrules = ["test.${table}"]\n`

async function follow(ticdc: TicdcServer, sql: Sql, table: string): Promise<void> {
  await sql.query(`create table ${table} (id int primary key, n int)`)
  await ticdc.create(table, 'blackhole://', oneTable(table))
  await ticdc.untilCheckpoint(table, await currentTs(sql))
}

async function pause(ticdc: TicdcServer, id: string): Promise<void> {
  await ticdc.changefeed('pause', id)
  await ticdc.until(id, 'the pause', ({ state }) => state === 'stopped')
}

export async function checkImport(testbed: Testbed, ticdc: TicdcServer, sql: Sql): Promise<void> {
  const id = 'imported'
  const file = join(testbed.folder, 'rows.csv')
  writeFileSync(file, '1,10\n2,20\n3,30\n')
  await follow(ticdc, sql, id)
  const statement = `import into ${id} from '${file}'`
  await assert.rejects(sql.query(statement), /CDC changefeed/i, 'TiDB does not find the changefeed')

  // TiDB logs each refusal, and keeps retrying for many minutes.
  const job = await scalar(sql, `${statement} with disable_precheck, detached`)
  const isRefused = (): boolean => readFileSync(testbed.servers[0]!.logFile, 'utf8').includes('a change feed follows')
  await waitFor('the refusal of the import', patienceMs, () => isRefused() || undefined, 500)
  await sql.query(`cancel import job ${job}`)
  console.log('# an import beside a running changefeed is refused')
  assert.equal(await scalar(sql, `select count(*) from ${id}`), '0')
  await ticdc.untilCheckpoint(id, await currentTs(sql))

  await pause(ticdc, id)
  await sql.query(`${statement} with disable_precheck`)
  assert.equal(await scalar(sql, `select count(*) from ${id}`), '3')
  const importedTs = await currentTs(sql)
  await ticdc.changefeed('resume', id)
  const { state, error } = await ticdc.until(
    id,
    'an error about the import',
    one => hasError(one) || one.checkpointTs > importedTs,
  )
  console.log(`# an import during a pause: ${state}, ${error}`)
  assert.match(error, /an import or restore/)
  // TiCDC may restart the changefeed after 10 s, and must then meet the same error.
  await sleep(15_000)
  assert.ok((await ticdc.status(id)).checkpointTs < importedTs, 'the checkpoint has passed the import')
  await ticdc.changefeed('remove', id)
}

/** The index of each partition is a range of its own between the followed rows, and there are more than a region's history lists. */
export async function checkIndexBuild(ticdc: TicdcServer, sql: Sql): Promise<void> {
  const id = 'indexed'
  await sql.query(`create table ${id} (id int primary key, n int) partition by hash (id) partitions 80;
    insert into ${id} with recursive ids (id) as (select 1 union all select id + 1 from ids where id < 160) select id, id from ids`)
  const regions = new Set((await rows(sql, `show table ${id} regions`)).map(([regionId]) => regionId))
  assert.equal(regions.size, 1, 'the partitions share a region')
  await ticdc.create(id, 'blackhole://', oneTable(id))
  await ticdc.untilCheckpoint(id, await currentTs(sql))
  await pause(ticdc, id)
  await sql.query(`alter table ${id} add index by_n (n); update ${id} set n = n + 1`)
  assert.match((await rows(sql, `admin show ddl jobs where table_name = '${id}'`)).join(), /add index.*ingest/)
  const indexedTs = await currentTs(sql)
  await ticdc.changefeed('resume', id)
  const { error } = await ticdc.until(id, 'the index build', one => hasError(one) || one.checkpointTs > indexedTs)
  assert.equal(error, '')
  await sql.query(`update ${id} set n = n + 1; alter table ${id} add index by_both (n, id); update ${id} set n = n + 1`)
  await ticdc.untilCheckpoint(id, await currentTs(sql))
  console.log('# index builds on 80 partitions are no gap, during a pause and beside the running changefeed')
  await ticdc.changefeed('remove', id)
}

export async function checkSafePoint(testbed: Testbed, ticdc: TicdcServer, sql: Sql): Promise<void> {
  const id = 'collected'
  const { pd } = testbed.connection!
  await follow(ticdc, sql, id)
  await pause(ticdc, id)
  await sql.query(`insert into ${id} values (1, 1); update ${id} set n = 2`)
  const [{ checkpointTs }, writtenTs] = [await ticdc.status(id), await currentTs(sql)]
  const held = await pd.raiseSafePoint(ts(writtenTs))
  assert.ok(held.safePoint <= checkpointTs, "TiCDC's barrier does not hold GC back")

  // The same happens when a barrier expires.
  for (const { owner } of held.barriers) if (owner.startsWith('ticdc')) await pd.dropGcBarrier(owner)
  assert.ok((await pd.raiseSafePoint(ts(writtenTs))).safePoint > checkpointTs, 'the safe point has not moved')
  await ticdc.changefeed('resume', id).catch(() => undefined)
  const status = await ticdc.until(id, 'an error about GC', one => hasError(one) || one.checkpointTs > writtenTs)
  console.log(`# a checkpoint below the GC safe point: ${status.state}, ${status.error}`)
  assert.match(status.error, /GC/)
  assert.equal(status.checkpointTs, checkpointTs)
}

/** After a copy was put back, a changefeed runs on from the checkpoint in PD. To the cluster, that is any running changefeed. */
export async function checkRewind(testbed: Testbed, ticdc: TicdcServer, sql: Sql): Promise<void> {
  const id = 'rewound'
  await follow(ticdc, sql, id)
  const pd = testbed.cluster!.pdAddresses.join()
  const { code, out, err } = await karstProcess(['ctl', 'declare-rewind', '--yes', '--json', '--pd', pd])
  assert.equal(code, 0, err)
  const newTs = BigInt((JSON.parse(out) as { ts: string }).ts)
  const { state, error } = await ticdc.until(
    id,
    'an error about the copy',
    one => hasError(one) || one.checkpointTs > newTs,
  )
  console.log(`# a declared rewind: ${state}, ${error}`)
  assert.match(error, /older copy of its folders/)
  await follow(ticdc, sql, 'renewed')
  for (const one of [id, 'renewed']) await ticdc.changefeed('remove', one)
}
