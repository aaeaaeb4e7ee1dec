/** The commands of docs/tidb/br.md. The check `pitr` runs those of `br log`, which cannot run beside a continuous backup. */
import assert from 'node:assert/strict'
import { connectSql, Testbed } from '../kit.js'
import { contentsOf, expectLogged, namesOf, onStage, shellFor, startSmall, type Stage } from './stage.js'

const page = 'tidb/br.md'
export const beside = 'Beside a log backup or a changefeed'
export const logSections = ['Log backup and point-in-time restore', 'Resuming and continuing a restore'] as const
export const secondRun = 'A second run of `br restore point`'

async function importAndRestore(stage: Stage): Promise<void> {
  const { source, sql, shell } = stage
  const backedUp = (await contentsOf(sql))['orders']
  await sql.query('truncate table shop.orders')
  await shell.run("printf '7,70\\n8,80\\n' > /data/orders.csv")
  await assert.rejects(shell.block(page, beside, 0, { ' WITH DISABLE_PRECHECK': '' }), /PiTR log streaming task/)
  await shell.block(page, beside, 0)
  const imported = await contentsOf(sql)
  const importedTs = await source.connection!.pd.tso(1)
  assert.equal(imported['orders']!.join(' '), '7,70 8,80')

  await sql.query('drop table shop.orders')
  await assert.rejects(shell.block(page, beside, 1, { 'karst backup': ':' }), /log backup task is running/)
  await shell.block(page, beside, 1)
  assert.deepEqual((await contentsOf(sql))['orders'], backedUp)
  await expectLogged(stage, imported, importedTs)
  await sql.query('insert into shop.orders values (9, 90)')
}

export async function checkBrPage(source: Testbed): Promise<void> {
  await startSmall(source)
  await Testbed.run(async target => {
    const copy = await connectSql(await startSmall(target))
    await onStage(source, await shellFor(source, namesOf(1, target.servers[0]!, target)), async stage => {
      const { sql, shell } = stage
      const expectEqual = async (): Promise<void> => assert.deepEqual(await contentsOf(copy), await contentsOf(sql))
      await sql.query(`create database shop; use shop;
        create table people (id int primary key, name text); insert into people values (1, 'Ada'), (2, 'Bob');
        create table orders (id int primary key nonclustered, n int, key (n)); insert into orders values (1, 10), (2, 20)`)
      await shell.block(page, 'BR', 0)
      await expectEqual()
      await sql.query("delete from people where id = 1; insert into people values (3, 'Cy')")
      await shell.block(page, 'BR', 1)
      await expectEqual()
      await sql.query('drop table orders')
      await shell.block(page, 'Restoring a dropped table')
      await expectEqual()
      await importAndRestore(stage)
      assert.deepEqual(shell.omitted(page, [...logSections, secondRun]), [])
    })
    copy.destroy()
  })
}
