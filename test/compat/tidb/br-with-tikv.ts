/** BR moves data from a real TiKV to karst, and on to a new TiKV. */
import assert from 'node:assert/strict'
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { packageRoot } from '#package'
import { installTidb } from '#scripts/install/tidb.mjs'
import { missingForTikv } from '../../../bench/harness/tools.js'
import { TikvCluster } from '../../../bench/systems/tikv-cluster.js'
import { spreadLeaders } from '../../../bench/tikv/leaders.js'
import { TidbProcess, tidbProgram } from '../../../src/supervisor/tidb-process.js'
import { isolateProcess } from '../../backup/s3-server.js'
import { connectSql, rows, scalar, Testbed, type Sql } from './kit.js'
import { runProgram } from './programs.js'

const route = ['tikv', 'karst', 'tikv'] as const
const parts = ['sql', 'raw', 'txn'] as const
const tables = ['people', 'parts', 'notes']
const { signal } = new AbortController()

interface Stop {
  readonly name: string
  readonly pd: string
  /** 0 for the first cluster of the route. */
  readonly index: number
  readonly isLast: boolean
}

/** What must be equal on both sides of a restore. The CRC of `ADMIN CHECKSUM` covers the keys, and so the table's id. */
interface TableState {
  readonly id: string
  readonly crc: string
  readonly rest: readonly unknown[]
}

const stateOf = (sql: Sql): Promise<TableState[]> =>
  Promise.all(
    tables.map(async table => {
      const [, , crc, ...totals] = (await rows(sql, `admin checksum table shop.${table}`))[0]!
      const id = await scalar(
        sql,
        `select tidb_table_id from information_schema.tables where table_schema = 'shop' and table_name = '${table}'`,
      )
      const contents = await rows(
        sql,
        `select count(*), bit_xor(crc32(concat_ws(',', id, name, body))) from shop.${table}`,
      )
      return { id: id!, crc: crc!, rest: [table, ...totals, ...contents] }
    }),
  )

/** Values of up to 12,000 bytes, and of each length around 255; integer, string and hidden row ids. */
async function createTables(sql: Sql): Promise<void> {
  await sql.query(`create database shop; use shop;
    create table spare (id int) partition by hash (id) partitions 20; drop table spare;
    create table people (id int primary key auto_increment, name varchar(40), body mediumblob, unique key (name));
    create table parts (id int, name int, body int, key (name), key (body, id)) partition by hash (id) partitions 3;
    create table notes (id varchar(400) primary key clustered, name varchar(40), body blob, key (name));
    split table people by (250), (500), (750)`)
}

async function changeRows(sql: Sql, step: number): Promise<void> {
  await sql.query(`use shop;
    insert into people (name, body) with recursive n(i) as (select 1 union all select i + 1 from n where i < 1000)
      select concat('name-${step}-', i), repeat(random_bytes(i), if(i < 400, 1, 1 + i % 12)) from n;
    insert into parts select id, id % 7, ${step} from people where name like 'name-${step}-%';
    insert into notes select concat(name, repeat('é', id % 150)), id % 50, left(body, 300) from people where name like 'name-${step}-%';
    update people set body = random_bytes(1 + id % 500) where id % 9 = ${step}; update parts set name = name + 1 where id % 5 = ${step};
    delete from people where id % 10 = ${step}; delete from notes where name % 10 = ${step}`)
}

class Exchange {
  readonly folder = mkdtempSync(join(tmpdir(), 'karst-br-tikv-'))
  #runs = 0

  constructor(readonly programs: string) {}

  /** Each cluster restores the backups of the one before it, changes the rows, and takes its own. */
  async sql(): Promise<void> {
    let expected: { readonly atFull: TableState[]; readonly atEnd: TableState[] }
    await this.#along(async stop => {
      const tidb = await TidbProcess.spawn({
        program: await tidbProgram(),
        folder: join(this.folder, `tidb-${stop.index}`),
        pd: [stop.pd],
      })
      try {
        const sql = await connectSql(await tidb.ready())
        if (stop.index === 0) await createTables(sql)
        else await this.#restoreTables(stop, sql, expected.atFull, expected.atEnd)
        if (!stop.isLast) {
          await changeRows(sql, 2 * stop.index)
          const atFull = await stateOf(sql)
          const lastTs = /BackupTS=(\d+)/.exec(await this.#br(stop, 'backup', 'full', 'full', '--checksum=true'))![1]!
          await changeRows(sql, 2 * stop.index + 1)
          expected = { atFull, atEnd: await stateOf(sql) }
          await this.#br(stop, 'backup', 'full', 'incremental', '--lastbackupts', lastTs)
          await this.#br(stop, 'backup', 'db', 'db', '--db', 'shop', '--checksum=true', '--compression', 'lz4')
        }
        sql.destroy()
      } finally {
        await tidb.kill()
      }
    })
  }

  async #restoreTables(
    stop: Stop,
    sql: Sql,
    atFull: readonly TableState[],
    atEnd: readonly TableState[],
  ): Promise<void> {
    const compare = async (expected: readonly TableState[], areIdsKept: boolean): Promise<void> => {
      const found = await stateOf(sql)
      if (areIdsKept) assert.deepEqual(found, expected)
      else
        assert.deepEqual(
          found.map((state, at) => [state.id === expected[at]!.id, state.rest]),
          expected.map(state => [false, state.rest]),
        )
      await sql.query(`admin check table ${tables.map(table => `shop.${table}`).join()}`)
      console.log(
        `# equal on ${stop.name}, ${areIdsKept ? `with the CRCs ${found.map(state => state.crc).join(' ')}` : 'with new table ids'}`,
      )
    }
    // BR keeps the ids that a new cluster has not used yet.
    await this.#br(stop, 'restore', 'full', 'full', '--checksum=true')
    await compare(atFull, true)
    await this.#br(stop, 'restore', 'full', 'incremental')
    await compare(atEnd, true)
    await sql.query('drop database shop')
    await this.#br(stop, 'restore', 'db', 'db', '--db', 'shop', '--checksum=true')
    await compare(atEnd, false)
  }

  async keys(mode: 'raw' | 'txn'): Promise<void> {
    const program = join(this.folder, 'rows')
    await runProgram('go', ['build', '-o', program, './rows'], {
      cwd: join(packageRoot, 'test/compat/client-go'),
      quiet: true,
    })
    const range = mode === 'raw' ? ['--format', 'raw', '--start', 'a', '--end', 'z'] : []
    let expected = ''
    await this.#along(async stop => {
      const client = (...args: string[]): Promise<string> =>
        runProgram(program, [stop.pd, mode, ...args], { quiet: true })
      if (stop.index > 0) {
        await this.#br(stop, 'restore', mode, mode, ...range)
        assert.equal(await client('digest'), expected)
        console.log(`# equal on ${stop.name}: ${expected.trim()}`)
      }
      if (stop.isLast) return
      expected = await client('write', String(stop.index))
      assert.match(expected, /^1\d{3} keys/)
      await this.#br(stop, 'backup', mode, mode, ...range)
    })
  }

  /** Runs one new cluster of three stores at a time. */
  async #along(visit: (stop: Stop) => Promise<void>): Promise<void> {
    for (const [index, name] of route.entries()) {
      const at = (pd: string): Promise<void> => visit({ name, pd, index, isLast: index === route.length - 1 })
      if (name === 'karst') {
        await Testbed.run(async testbed => {
          await at((await testbed.startCluster()).pd.address)
        })
        continue
      }
      const cluster = await TikvCluster.start(this.programs, join(this.folder, 'tikv'), signal)
      try {
        await spreadLeaders(cluster.pd[0], signal)
        await at(cluster.pd[0])
      } finally {
        await cluster.stop()
      }
    }
  }

  /** A restore reads the backup of that name from the cluster before. @returns BR's log @throws with its last warnings */
  async #br(
    { name, pd, index }: Stop,
    action: 'backup' | 'restore',
    kind: string,
    backup: string,
    ...more: string[]
  ): Promise<string> {
    const logFile = join(this.folder, `br-${++this.#runs}.log`)
    const storage = `local://${join(this.folder, `${backup}-${action === 'backup' ? index : index - 1}`)}`
    const args = [action, kind, '--storage', storage, '--pd', pd, '--log-file', logFile, ...more]
    await runProgram(await installTidb('br'), args, { cwd: this.folder, quiet: true }).catch((error: Error) => {
      const warnings = readFileSync(logFile, 'utf8')
        .split('\n')
        .filter(line => /\[(WARN|ERROR)\]/.test(line))
      throw new Error(
        `${name}: ${error.message}\n${warnings
          .slice(-12)
          .map(line => line.substring(0, 600))
          .join('\n')}`,
      )
    })
    console.log(`# ${name}: ${action} ${backup}`)
    return readFileSync(logFile, 'utf8')
  }
}

/** @param programs  the folder of `pd-server` and `tikv-server` @param chosen  some of `sql`, `raw` and `txn`; empty: all */
export async function exchangeWithTikv(programs: string, chosen: readonly string[]): Promise<void> {
  assert.deepEqual(missingForTikv(programs), [], `${programs} must have the executables pd-server and tikv-server`)
  for (const name of chosen)
    assert.ok(
      parts.some(part => part === name),
      `unknown part ${name}; choose from ${parts.join(' ')}`,
    )
  isolateProcess()
  const exchange = new Exchange(resolve(programs))
  try {
    for (const part of parts.filter(name => chosen.length === 0 || chosen.includes(name)))
      await (part === 'sql' ? exchange.sql() : exchange.keys(part))
  } catch (error) {
    console.log(`# the backups and BR's logs are in ${exchange.folder}`)
    throw error
  }
  rmSync(exchange.folder, { recursive: true })
}
