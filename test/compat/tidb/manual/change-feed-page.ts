/** The commands of docs/tidb/change-feed.md, and those of br.md and restore.md that bring rows back while a changefeed runs. */
import assert from 'node:assert/strict'
import { rmSync } from 'node:fs'
import { isDeepStrictEqual } from 'node:util'
import { TidbProcess } from '../../../../src/supervisor/tidb-process.js'
import { freePorts } from '../../../../src/verify/free-ports.js'
import { patienceMs, waitFor } from '../../../../src/verify/waiting.js'
import { karstProcess } from '../../../cli/kit.js'
import { PageShell } from '../../../docs/page-shell.js'
import { connectSql, Testbed, type Sql } from '../kit.js'
import { beside } from './br-page.js'
import {
  allowOldReads,
  contentsOf,
  hostOf,
  namesOf,
  onStage,
  pdOf,
  restoreInto,
  shellFor,
  startSmall,
  type Stage,
} from './stage.js'

const page = 'tidb/change-feed.md'
const imports = 'Imports and restores'
const dropped = 'Restoring a dropped table'

class Procedures {
  #people = 100

  constructor(
    readonly stage: Stage,
    readonly standby: Sql,
  ) {}

  /** A change of another table, which no procedure may skip. */
  async writeOther(): Promise<void> {
    await this.stage.sql.query(`insert into shop.people values (${++this.#people}, 'other')`)
  }

  /** Writes to both tables, and waits until the standby equals the source. */
  async expectFollowed(what: string, orders: number): Promise<void> {
    const { sql } = this.stage
    await this.writeOther()
    await sql.query('update shop.orders set n = n + 1')
    const expected = await contentsOf(sql)
    assert.equal(expected['orders']!.length, orders)
    const isEqual = async (): Promise<boolean> => isDeepStrictEqual(await contentsOf(this.standby), expected)
    await waitFor(`an equal standby ${what}`, patienceMs, async () => (await isEqual()) || undefined, 1_000)
    console.log(`# the standby is equal ${what}`)
  }

  async start(): Promise<void> {
    const { sql, shell } = this.stage
    await shell.block(page, 'A changefeed from start to finish')
    await shell.block(page, 'Start', 0)
    assert.match(await shell.block(page, 'Start', 1), /1\tAda\n2\tBea/)
    assert.match(await shell.block(page, 'Monitor'), /"state": "normal"[^]*ticdc/)
    assert.match(await shell.block(page, 'Verify'), /^(2\t\d+\n)\1$/)
    await sql.query(`create table shop.orders (id int primary key nonclustered, n int, key (n));
      insert into shop.orders values (1, 10), (2, 20), (3, 30)`)
    await this.expectFollowed('at the start', 3)
    await shell.run('br backup full --pd 10.0.0.1:2379 -s local:///backups/monday')
  }

  async rebuildPd(): Promise<void> {
    const { source, shell } = this.stage
    const cluster = source.cluster!
    await shell.run('kill -KILL $! && wait $! || true')
    await this.writeOther()
    await cluster.kill(cluster.pd)
    rmSync(cluster.pd.dataDir, { recursive: true })
    const recover = ['ctl', 'recover-pd', '--stores', cluster.stores[0]!.address, ...cluster.pd.args.slice(1), '--yes']
    const { code, err } = await karstProcess(recover, { env: { ...process.env, HOME: cluster.folder } })
    assert.equal(code, 0, err)
    cluster.launch(cluster.pd)
    const step = (start: string): string => PageShell.span('operate/disasters.md', 'Rebuild PD', start)
    await waitFor('the rebuilt PD', patienceMs, () => shell.run(step('karst ctl scheduler')), 1_000)
    await shell.run(step('karst backup create').replace('/backups', 's3://bucket/karst'))
    const old = source.servers[0]!
    await old.stop()
    source.servers[0] = await TidbProcess.spawn({ ...old.options, ports: [old.port, old.statusPort] })
    this.stage.sql = await connectSql(await source.servers[0].ready())
    await shell.block(page, 'Start', 0, { 'cdc cli changefeed create': ':' })
    await shell.block(page, 'After PD was rebuilt')
    await this.expectFollowed('after PD was rebuilt', 3)
  }

  /** The steps of the page around `load`. */
  async leaveOut(load: () => Promise<unknown>): Promise<void> {
    const { shell } = this.stage
    await this.writeOther()
    await shell.block(page, imports, 0)
    await load()
    await this.writeOther()
    await shell.block(page, imports, 1)
    await shell.block(page, imports, 2)
  }

  async importAndRestore(): Promise<void> {
    const { sql, shell } = this.stage
    await sql.query('drop table shop.orders')
    await this.leaveOut(() => shell.block('tidb/br.md', beside, 1))
    await this.expectFollowed('after br restore', 3)

    await shell.run("printf '7,70\\n8,80\\n' > /data/orders.csv")
    await sql.query('truncate table shop.orders')
    await this.leaveOut(() => shell.block('tidb/br.md', beside, 0))
    await this.expectFollowed('after IMPORT INTO', 2)

    await sql.query('truncate table shop.orders')
    await shell.run('catch_up && feed pause')
    await this.writeOther()
    await shell.block('tidb/br.md', beside, 0)
    await sql.query('insert into shop.orders values (9, 90)')
    await shell.run('feed resume')
    await assert.rejects(shell.run('catch_up'), /not running[^]*an import or restore/)
    await this.leaveOut(() => Promise.resolve())
    await this.expectFollowed('after the repair of a failed changefeed', 3)
  }

  /** The ways that leave the changefeed and the log alone. */
  async undoMistakes(): Promise<void> {
    const { source, sql, shell, ledger } = this.stage
    const undoing = 'Undoing a wrong DELETE'
    await sql.query(`drop table shop.orders; ${PageShell.span('tidb/br.md', dropped, 'FLASHBACK')}`)
    await this.expectFollowed('after FLASHBACK TABLE', 3)

    const [{ orders }, before] = [await contentsOf(sql), String(await source.connection!.pd.tso(1))]
    await sql.query('delete from shop.orders')
    await ledger.markLogged()
    await shell.block('operate/restore.md', undoing, 0)
    await Testbed.run(async scratch => {
      const restored = await restoreInto(scratch, () =>
        shell.block('operate/restore.md', undoing, 1, {
          '2027-01-05 14:03:07+01:00': before,
          '10.0.1.1:2379': pdOf(scratch),
        }),
      )
      const tidb = scratch.servers[0]!
      const hosts = { 'NEW --port 4000': hostOf(tidb), 'OLD --port 4000': hostOf(source.servers[0]!) }
      await shell.block('operate/restore.md', undoing, 2, hosts)
      assert.deepEqual((await contentsOf(sql))['orders'], orders)
      await this.expectFollowed('after a DELETE was undone', 3)

      await sql.query('drop table shop.orders')
      await shell.block('tidb/br.md', dropped, 0, namesOf(1, tidb))
      assert.deepEqual((await contentsOf(sql))['orders'], orders)
      await this.expectFollowed('after a dropped table was copied back', 3)

      await restored.query('drop database shop')
      await shell.run('rm -r dump')
      await shell.block('operate/restore.md', 'Moving a TiDB database with SQL', 0, hosts)
      assert.deepEqual(await contentsOf(restored), await contentsOf(sql))
      restored.destroy()
    })
  }
}

export async function checkChangeFeedPage(source: Testbed, cdc: string): Promise<void> {
  await startSmall(source)
  const unistore = await source.startUnistore()
  const standby = await connectSql(unistore)
  const names = { ...namesOf(1, unistore), '127.0.0.1:8300': `127.0.0.1:${(await freePorts(1))[0]}` }
  await onStage(source, await shellFor(source, names, cdc), async stage => {
    const { sql, shell } = stage
    await Promise.all([sql, standby].map(allowOldReads))
    const procedures = new Procedures(stage, standby)
    await procedures.start()
    await procedures.rebuildPd()
    await procedures.importAndRestore()
    await procedures.undoMistakes()
    await shell.block(page, 'Pause, resume and remove')
    await assert.rejects(shell.run('catch_up'), /the changefeed is not running/)
    assert.deepEqual(shell.omitted(page, ['With TLS']), [])
  })
  standby.destroy()
}
