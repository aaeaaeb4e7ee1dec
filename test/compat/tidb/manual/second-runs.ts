/**
 * `br restore point` is resumed after a failure, and then continued to a later point, with the commands of docs/tidb/br.md. A third run is
 * refused, because it would change an index that BR has rebuilt.
 */
import assert from 'node:assert/strict'
import { appendFileSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { decodeMetadata } from '../../../../src/logbackup/format/metadata.js'
import type { PageShell } from '../../../docs/page-shell.js'
import { Ledger } from '../../../e2e/ledger.js'
import { connectSql, scalar, Testbed } from '../kit.js'
import { logSections, secondRun } from './br-page.js'
import { contentsOf, namesOf, shellFor, startSmall, type Contents } from './stage.js'

const page = 'tidb/br.md'
const [logging, secondRuns] = logSections
const firstTime = '2027-01-05 14:03:07+0100'
const secondTime = '2027-01-05 15:00:00+0100'
const largeId = (1n << 63n) + 12_345n

interface Log {
  /** It has the log and the full backup. */
  readonly bucket: string
  /** The page's two times. */
  readonly times: Record<string, string>
  readonly points: readonly Contents[]
  /** Later timestamps: after a change of the rebuilt index's entries, and then of its table's definition. */
  readonly refused: { readonly entries: string; readonly definition: string }
}

/** Each step ends in a flush. The table `later` exists only in the log, so its id in the target is known only from BR's record. */
async function writeLog(source: Testbed, shell: PageShell): Promise<Log> {
  const sql = await connectSql(source.servers[0]!)
  const ledger = await Ledger.start(source.cluster!.pdAddresses)
  const step = async (statements: string): Promise<readonly [string, Contents]> => {
    await sql.query(statements)
    const point = [String(await source.connection!.pd.tso(1)), await contentsOf(sql)] as const
    await ledger.markLogged()
    return point
  }
  try {
    await sql.query(`create database shop; use shop;
      create table people (id int primary key, n int, key (n)); insert into people values (1, 1), (2, 2);
      create table stock (id int primary key, n int, sold int); insert into stock values (1, 1, 0), (2, 2, 0)`)
    await shell.block(page, logging, 0)
    await step(
      'create table later (id int primary key, n int, key (n)); insert into later values (1, 1), (2, 2), (3, 3)',
    )
    const first = await step(`delete from later where id = 1; update people set n = n + 10;
      alter table stock add index by_n (n); insert into stock values (3, 3, 0)`)
    const second = await step(`update later set n = 7 where id = 2; delete from people where id = 1;
      create table last (id int primary key); insert into last values (1); update stock set sold = 1`)
    const [entries] = await step('update stock set n = n + 10')
    const [definition] = await step('alter table stock add column note text')
    await ledger.expectWhole()
    await shell.run('br log stop --task-name shop --pd 10.0.0.1:2379')
    const times = { [firstTime]: first[0], [secondTime]: second[0] }
    const points = [first[1], second[1]]
    return { bucket: join(source.folder, 'shell/bucket'), times, points, refused: { entries, definition } }
  } finally {
    sql.destroy()
    await ledger.close()
  }
}

/** Damages the rows of the table `people` in the log. BR reads only schema changes itself, so it fails late. @returns the repair */
function damage({ bucket }: Log, tableId: bigint): () => void {
  const folder = join(bucket, 'log/v1/backupmeta')
  const originals = new Map<string, Buffer>()
  for (const name of readdirSync(folder)) {
    for (const group of decodeMetadata(readFileSync(join(folder, name))).fileGroups) {
      const path = join(bucket, 'log', group.path)
      const bytes = readFileSync(path)
      originals.set(path, Buffer.from(bytes))
      for (const { rangeOffset, rangeLength } of group.dataFilesInfo.filter(part => part.tableId === tableId))
        bytes.fill(0, Number(rangeOffset), Number(rangeOffset + rangeLength))
      writeFileSync(path, bytes)
    }
  }
  return () => {
    for (const [path, bytes] of originals) writeFileSync(path, bytes)
  }
}

/** A new cluster's id is never large, and BR takes the source's from these two files alone. The last value of a protobuf field counts. */
function relabel({ bucket }: Log, clusterId: bigint): void {
  const clusterIdTag = 0x08
  const varint = Array.from(
    { length: 10 },
    (_, at) => Number((clusterId >> BigInt(7 * at)) & 0x7fn) | (at < 9 ? 0x80 : 0),
  )
  const field = Uint8Array.of(clusterIdTag, ...varint)
  for (const name of ['log', 'monday']) appendFileSync(join(bucket, name, 'backupmeta'), field)
}

async function restoreTwice(shell: PageShell, log: Log, tableId: bigint, hasLargeId: boolean): Promise<void> {
  await Testbed.run(async target => {
    const sql = await connectSql(await startSmall(target))
    const names = { ...log.times, ...namesOf(1, target.servers[0]!, target) }
    const isPaused = async (): Promise<boolean> =>
      (await target.connection!.pd.getHealth()).problems.some(({ kind }) => kind === 'gc-paused')
    const repair = damage(log, tableId)
    await assert.rejects(shell.block(page, logging, 1, names), /a part cannot be decompressed/)
    repair()
    assert.ok(await isPaused())
    const recorded = await scalar(sql, 'select upstream_cluster_id from mysql.tidb_pitr_id_map')
    assert.equal(recorded === String((1n << 63n) - 1n), hasLargeId, `BR has recorded the cluster id ${recorded}`)
    if (hasLargeId) await shell.block(page, secondRun, 0, names)

    assert.match(await shell.block(page, logging, 1, names), /skipped due to checkpoint mode/)
    assert.deepEqual(await contentsOf(sql), log.points[0])
    await shell.block(page, secondRuns, 0, names)
    assert.deepEqual(await contentsOf(sql), log.points[1])
    assert.ok(!(await isPaused()))
    console.log(`# resumed and continued, with a ${hasLargeId ? 'large' : 'new'} cluster id`)

    const change = hasLargeId ? 'definition' : 'entries'
    const later = { ...names, [firstTime]: log.times[secondTime]!, [secondTime]: log.refused[change] }
    const refusal = new RegExp(`rebuilt an index of shop.stock under a new id, and the log changes [\\w' ]+ ${change}`)
    await assert.rejects(shell.block(page, secondRuns, 0, later), refusal)
    console.log(`# refused to continue over the ${change} of a rebuilt index`)
    sql.destroy()
  })
}

export async function checkSecondRuns(source: Testbed): Promise<void> {
  const sql = await connectSql(await startSmall(source))
  const shell = await shellFor(source, {})
  try {
    const log = await writeLog(source, shell)
    const id = await scalar(sql, "select tidb_table_id from information_schema.tables where table_name = 'people'")
    sql.destroy()
    await Promise.all([source.servers[0]!.kill(), source.cluster!.stopAll()])
    await restoreTwice(shell, log, BigInt(id!), false)
    relabel(log, largeId)
    await restoreTwice(shell, log, BigInt(id!), true)
  } finally {
    shell.close()
  }
}
