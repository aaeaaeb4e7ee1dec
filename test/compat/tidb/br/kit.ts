/** What the parts of the check `br` share. */
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { installTidb } from '#scripts/install/tidb.mjs'
import { connectSql, rows, type Row, type Sql, type Testbed } from '../kit.js'
import { runProgram } from '../programs.js'

export const localUrl = ({ folder }: Testbed, name: string): string => `local://${join(folder, name)}`

/** BR retries some failures for ever. */
const runMsMax = 600_000

let runs = 0
export const latestLog = ({ folder }: Testbed): string => readFileSync(join(folder, `br-${runs}.log`), 'utf8')

/** @returns its log @throws with the end of that log */
export async function br(testbed: Testbed, ...args: string[]): Promise<string> {
  const logFile = join(testbed.folder, `br-${++runs}.log`)
  const flags = ['--pd', testbed.cluster!.pdAddresses.join(), '--log-file', logFile]
  const startedMs = performance.now()
  await runProgram(await installTidb('br'), [...args, ...flags], {
    cwd: testbed.folder,
    quiet: true,
    signal: AbortSignal.timeout(runMsMax),
  }).catch((error: Error) => {
    const complaints = readFileSync(logFile, 'utf8')
      .split('\n')
      .filter(line => /\[(WARN|ERROR)\]/.test(line))
    throw new Error(
      `${error.message}\n${complaints
        .slice(-12)
        .map(line => line.substring(0, 600))
        .join('\n')}`,
    )
  })
  console.log(`# br ${args.slice(0, 2).join(' ')}: ${Math.round(performance.now() - startedMs)} ms`)
  return readFileSync(logFile, 'utf8')
}

export const checksums = async (sql: Sql): Promise<Row[]> => [
  ...(await rows(sql, 'admin checksum table shop.people, shop.parts')).sort(),
  ...(await rows(sql, 'select count(*), bit_xor(crc32(concat_ws(",", id, name, note))) from shop.people')),
  ...(await rows(sql, 'select count(*), bit_xor(crc32(concat_ws(",", id, n))) from shop.parts')),
]

/**
 * BR keeps a table's id, which is part of its CRC, if the target has not used that id. The first table moves the ids
 * far enough.
 */
export async function load(sql: Sql): Promise<void> {
  await sql.query(`create table test.ids (id int) partition by hash (id) partitions 20; drop table test.ids; create database shop; use shop;
    create table people (id int primary key auto_increment, name varchar(40), note mediumblob, unique key (name));
    create table parts (id int primary key, n int, key (n)) partition by hash (id) partitions 3;
    create table test.accounts (id int primary key, balance int); insert into test.accounts values (1, 100), (2, 100);
    insert into people (name, note) with recursive n(i) as (select 1 union all select i + 1 from n where i < 1000)
      select concat('name', i), repeat(random_bytes(least(i, 1000)), 1 + i % 12) from n;
    insert into parts select id, id % 7 from people; split table people by (250), (500), (750)`)
}

/** Runs `backUp` on a new cluster with the tables, and stops that cluster. */
export async function withSource<T>(source: Testbed, backUp: (sql: Sql) => Promise<T>): Promise<T> {
  await source.startCluster({ flags: ['--set', 'backup.sst-max-size=256KiB'] })
  const sql = await connectSql(await source.startTidb())
  await load(sql)
  const result = await backUp(sql)
  sql.destroy()
  await Promise.all([source.servers[0]!.kill(), source.cluster!.stopAll()])
  return result
}

/**
 * @param hasNewIds  the tables' ids differ from the source's, and so does their CRC. BR compares that itself, with the
 * ids translated.
 */
export async function expectRows(sql: Sql, expected: readonly Row[], hasNewIds = false): Promise<void> {
  const comparable = (found: readonly Row[]): Row[] =>
    found.map(row => (hasNewIds && row.length === 5 ? row.toSpliced(2, 1) : row))
  assert.deepEqual(comparable(await checksums(sql)), comparable(expected))
  await sql.query('admin check table shop.people, shop.parts')
}
