/** The commands of docs/tidb/migration.md, between two karst clusters: first with BR alone, and then with a changefeed, there and back. */
import assert from 'node:assert/strict'
import { PageShell } from '../../../docs/page-shell.js'
import { connectSql, Testbed, type Sql } from '../kit.js'
import { copyData, createShop, page, reopen, tables, withTicdc } from './migration-steps.js'
import { contentsOf, namesOf, onStage, shellFor, startSmall, type Stage } from './stage.js'

/** Fails with a duplicate key if a counter has gone back. */
async function write(sql: Sql): Promise<void> {
  for (const name of Object.keys(tables))
    await sql.query(`insert into shop.${name} (n) values (1), (2), (3), (4), (5); update shop.${name} set n = n + 1`)
}

async function moveWithBr(stage: Stage, moved: Sql): Promise<void> {
  const { sql, shell } = stage
  await copyData(shell, 'with-br')
  await write(sql)
  for (const index of [0, 1]) await shell.block(page, '3. Stop writes, and copy the changes', index)
  assert.equal(await shell.block(page, '4. Verify'), 'equal\n')
  assert.deepEqual(await contentsOf(moved), await contentsOf(sql))
  await shell.run(PageShell.span(page, '5. Cut over', 'copy_sequences'))
  await shell.block(page, '5. Cut over')
  await write(moved)
  await shell.block(page, reopen)
  await write(sql)
  console.log('# moved with BR')
}

async function moveWithChangefeed(stage: Stage, moved: Sql, servers: Record<string, string>): Promise<void> {
  const { sql, shell } = stage
  await copyData(shell, 'with-changefeed')
  await write(sql)
  await shell.block(page, 'With a changefeed', 0, servers)
  await shell.block(page, 'Follow the source')
  await write(sql)
  await shell.block(page, 'Switch', 0)

  const feed = (action: string): Promise<string> =>
    shell.run(`cdc cli changefeed ${action} --server "$SOURCE_CDC" --changefeed-id move`)
  await feed('pause')
  await assert.rejects(shell.block(page, 'Switch', 1), /the changefeed is not running/)
  await feed('resume')
  assert.match(await shell.block(page, 'Switch', 1), /^switched$/m)
  await assert.rejects(shell.run('catch_up source_sql "$SOURCE_CDC"'), /the changefeed is not running/)
  assert.deepEqual(await contentsOf(moved), await contentsOf(sql))
  await write(moved)
  console.log('# moved with a changefeed')

  await shell.block(page, 'Switch', 2)
  await write(moved)
  assert.match(await shell.block(page, 'Go back'), /^switched$/m)
  await shell.block(page, reopen)
  assert.deepEqual(await contentsOf(sql), await contentsOf(moved))
  await write(sql)
  console.log('# moved back')
}

export async function checkMigrationPage(source: Testbed, cdc: string): Promise<void> {
  await startSmall(source)
  await Testbed.run(async target => {
    const moved = await connectSql(await startSmall(target))
    await onStage(source, await shellFor(source, namesOf(1, target.servers[0]!, target), cdc), async stage => {
      const { sql, shell } = stage
      await createShop(sql)
      await write(sql)
      await moveWithBr(stage, moved)
      await moved.query('drop database shop')
      const sites = [source, target].map(({ folder, cluster }) => ({ folder, pdAddresses: cluster!.pdAddresses }))
      await withTicdc(cdc, sites, addresses => moveWithChangefeed(stage, moved, addresses))
      assert.deepEqual(shell.omitted(page), [])
    })
    moved.destroy()
  })
}
