/** `npm run compat -- flink-cdc`: Flink's TiDB connector follows a table while its region changes leaders. */
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { closeSync, openSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { setTimeout as sleep } from 'node:timers/promises'
import { packageRoot } from '#package'
import { callPd } from '../../../bench/systems/pd-http.js'
import { patienceMs, waitFor } from '../../../src/verify/waiting.js'
import { connectSql, rows, Testbed, type Sql } from '../tidb/kit.js'
import { runProgram } from '../tidb/programs.js'

const sources = join(packageRoot, 'test/compat/flink-cdc')
const ids = 20
const transfers = 3
const changesAroundTransfer = 50

/** Writes the table, and keeps the lines that Follow.java has to print for it. */
class Writer {
  readonly expected: string[] = []
  readonly #texts = new Map<number, string>()
  readonly #sql: Sql
  #step = 0

  constructor(sql: Sql) {
    this.#sql = sql
  }

  async fill(): Promise<void> {
    await this.#sql.query('create table followed (id int primary key, text varchar(40), padding varchar(400))')
    for (let id = 0; id < ids; id++) {
      await this.#insert(id, `<first-${id}>`)
      this.expected.push(`ROW ${id} - <first-${id}>`)
    }
  }

  async change(): Promise<void> {
    const step = this.#step++
    const id = (step * 7) % ids
    const old = this.#texts.get(id)
    const text = `<change-${step}>`
    if (old === undefined) {
      await this.#insert(id, text)
      this.expected.push(`PUT ${id} - ${text}`)
    } else if (step % 3 === 0) {
      await this.#sql.query(`delete from followed where id = ${id}`)
      this.#texts.delete(id)
      this.expected.push(`DELETE ${id} ${old} -`)
    } else {
      await this.#sql.query(`update followed set text = '${text}' where id = ${id}`)
      this.#texts.set(id, text)
      this.expected.push(`PUT ${id} ${old} ${text}`)
    }
  }

  async #insert(id: number, text: string): Promise<void> {
    await this.#sql.query(`insert into followed values (${id}, '${text}', repeat('.', ${20 * id}))`)
    this.#texts.set(id, text)
  }
}

/** @returns the class path */
async function build(folder: string): Promise<string> {
  const pom = join(sources, 'pom.xml')
  await runProgram('mvn', ['--quiet', '--file', pom, 'dependency:copy-dependencies', `-DoutputDirectory=${folder}`])
  // The connector must come first. It replaces the `CDCClient` of TiKV's Java client, which ignores a change of leader.
  const connector = readdirSync(folder).find(name => name.startsWith('flink-connector-tidb-cdc'))!
  const classPath = [folder, join(folder, connector), join(folder, '*')].join(':')
  await runProgram('javac', ['-proc:none', '-cp', classPath, '-d', folder, join(sources, 'Follow.java')])
  return classPath
}

/** Has PD move the leader of the table's region to the next store, and waits for that. */
async function transferLeader(testbed: Testbed, sql: Sql): Promise<void> {
  const pd = testbed.cluster!.pd.address
  const [regionId] = (await rows(sql, 'show table followed regions'))[0]!
  const region = async (): Promise<{ leader: { store_id: number }; peers: { store_id: number }[] }> =>
    (await callPd(pd, `region/id/${regionId}`)) as Awaited<ReturnType<typeof region>>
  const { leader, peers } = await region()
  const stores = peers.map(peer => peer.store_id)
  const to = stores[(stores.indexOf(leader.store_id) + 1) % stores.length]
  await callPd(pd, 'operators', { name: 'transfer-leader', region_id: Number(regionId), to_store_id: to })
  await waitFor('the transfer', patienceMs, async () => (await region()).leader.store_id === to || undefined, 100)
  console.log(`# the leader of region ${regionId} has moved from store ${leader.store_id} to ${to}`)
}

async function follow(testbed: Testbed): Promise<void> {
  const classPath = await build(join(testbed.folder, 'classes'))
  const tidb = await testbed.startTidb()
  const sql = await connectSql(tidb)
  const admin = await connectSql(tidb)
  const writer = new Writer(sql)
  await writer.fill()
  const flags = ['--add-opens=java.base/java.util=ALL-UNNAMED', '--add-opens=java.base/java.lang=ALL-UNNAMED']
  const properties = ['-Dorg.slf4j.simpleLogger.defaultLogLevel=warn', `-Djava.io.tmpdir=${testbed.folder}`]
  const log = openSync(join(testbed.folder, 'flink.log'), 'a')
  const args = [...flags, ...properties, '-cp', classPath, 'Follow', testbed.cluster!.pd.address, 'followed']
  const job = spawn('java', args, { stdio: ['pipe', 'pipe', log] })
  closeSync(log)
  const printed: string[] = []
  createInterface({ input: job.stdout! }).on('line', line => printed.push(line))
  const compare = async (): Promise<void> => {
    const isDone = (): true | undefined =>
      job.exitCode !== null || printed.length >= writer.expected.length || undefined
    await waitFor('Flink', patienceMs, isDone).catch(() => undefined)
    assert.deepEqual(printed, writer.expected)
  }
  try {
    await compare()
    for (let round = 0; round < transfers; round++) {
      const transfer = { isDone: false }
      const write = async (): Promise<void> => {
        for (let left = changesAroundTransfer; left > 0; await sleep(20)) {
          await writer.change()
          if (transfer.isDone) left--
        }
      }
      for (let count = 0; count < changesAroundTransfer; count++) await writer.change()
      await Promise.all([write(), transferLeader(testbed, admin).finally(() => (transfer.isDone = true))])
      await compare()
    }
    console.log(
      `# Flink printed ${ids} rows and ${printed.length - ids} changes, each once, in order and with its old value`,
    )
  } finally {
    job.kill('SIGKILL')
    for (const session of [sql, admin]) session.destroy()
  }
}

/** @returns the exit code */
export async function runFlinkCdc(): Promise<number> {
  try {
    await Testbed.run(follow)
    console.log('ok - flink-cdc')
    return 0
  } catch (error) {
    console.log('not ok - flink-cdc\n', error)
    return 1
  }
}
