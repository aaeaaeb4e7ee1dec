/** What the checks of the manual's procedures share: a source with a continuous backup and a watch, and a shell for the pages' commands. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { installTidb } from '#scripts/install/tidb.mjs'
import type { TidbProcess } from '../../../../src/supervisor/tidb-process.js'
import { PageShell } from '../../../docs/page-shell.js'
import { expectEntries, Ledger } from '../../../e2e/ledger.js'
import { connectSql, rows, Testbed, type Row, type Sql } from '../kit.js'
import { runProgram } from '../programs.js'

export type Contents = Readonly<Record<string, readonly Row[]>>

/** The rows of each table of the database `shop`, whose indexes must match them, and the kinds of their primary keys. */
export async function contentsOf(sql: Sql): Promise<Contents> {
  const kinds = "select table_name, tidb_pk_type from information_schema.tables where table_schema = 'shop' order by 1"
  const contents: Record<string, Row[]> = { 'primary keys': await rows(sql, kinds) }
  for (const [name] of await rows(sql, "show full tables from shop where table_type = 'BASE TABLE'")) {
    await sql.query(`admin check table shop.${name!}`)
    contents[name!] = await rows(sql, `select * from shop.${name!} order by id`)
  }
  return contents
}

/** `tidb_snapshot` and `FLASHBACK` need these rows, which TiDB writes only at its first GC. */
export async function allowOldReads(sql: Sql): Promise<void> {
  await sql.query(`insert ignore into mysql.tidb values
    ('tikv_gc_safe_point', '20200101-00:00:00 +0000', ''), ('tikv_gc_enable', 'true', '')`)
}

export const pdOf = ({ cluster }: Testbed): string => cluster!.pdAddresses.join()
export const hostOf = ({ port }: TidbProcess): string => `127.0.0.1 --port ${port}`

/** The pages' names for the cluster at 10.0.0.x, or with `site` 1 for the one at 10.0.1.x. */
export const namesOf = (site: 0 | 1, tidb: TidbProcess, testbed?: Testbed): Record<string, string> => ({
  [`10.0.${site}.5 --port 4000`]: hostOf(tidb),
  [`10.0.${site}.5:4000`]: `127.0.0.1:${tidb.port}`,
  ...(testbed && { [`10.0.${site}.1:2379`]: pdOf(testbed) }),
})

export async function startSmall(testbed: Testbed): Promise<TidbProcess> {
  await testbed.startCluster({ stores: 1, flags: ['--set', 'log-backup.max-flush-interval=4s'] })
  return await testbed.startTidb()
}

/** A shell in which the pages' buckets are directories. Other parts of the checks cover S3. */
export async function shellFor(source: Testbed, names: Record<string, string>, cdc?: string): Promise<PageShell> {
  await runProgram('mysql', ['--version'], { quiet: true })
  const folder = join(source.folder, 'shell')
  return new PageShell({
    folder,
    pd: pdOf(source),
    names: {
      ...namesOf(0, source.servers[0]!, source),
      's3://bucket/karst': join(folder, 'karst'),
      's3://bucket/shop?endpoint=http://10.0.0.9:8333': `local://${folder}/shop`,
      's3://bucket/': `local://${folder}/bucket/`,
      'local:///backups/': `local://${folder}/backups/`,
      '/data/': `${folder}/`,
      ...names,
    },
    programs: { br: await installTidb('br'), dumpling: await installTidb('dumpling'), ...(cdc && { cdc }) },
  })
}

export interface Stage {
  readonly source: Testbed
  /** A procedure that restarts TiDB replaces it. */
  sql: Sql
  readonly shell: PageShell
  readonly ledger: Ledger
}

/** Restores the continuous backup into a new cluster, and starts TiDB on it. */
export async function restoreInto(scratch: Testbed, restore: () => Promise<unknown>): Promise<Sql> {
  await scratch.startCluster({ stores: 1 })
  // The readiness probe wrote it.
  await scratch.connection!.client.raw.delete('verify/serving')
  await restore()
  return await connectSql(await scratch.startTidb())
}

/** The newest point of the continuous backup, or an earlier one, has these tables. */
export async function expectLogged({ shell, ledger }: Stage, contents: Contents, ts?: bigint): Promise<void> {
  const entries = await ledger.markLogged()
  await Testbed.run(async scratch => {
    const restore = (): Promise<string> =>
      shell.run(`karst backup restore s3://bucket/karst --to ${ts ?? 'latest'} --pd ${pdOf(scratch)}`)
    const restored = await restoreInto(scratch, restore)
    assert.deepEqual(await contentsOf(restored), contents)
    await expectEntries(scratch.connection!.client, ts === undefined ? entries : [])
    restored.destroy()
  })
}

/** Runs procedures on a source that has its TiDB. Afterwards the watch and the continuous backup must have missed nothing. */
export async function onStage(
  source: Testbed,
  shell: PageShell,
  procedures: (stage: Stage) => Promise<void>,
): Promise<void> {
  const sql = await connectSql(source.servers[0]!)
  const ledger = await Ledger.start(source.cluster!.pdAddresses)
  const stage = { source, sql, shell, ledger }
  try {
    await shell.run('karst backup create s3://bucket/karst --continuous')
    await procedures(stage)
    await ledger.expectWhole()
    await expectLogged(stage, await contentsOf(stage.sql))
    await shell.run('karst backup verify s3://bucket/karst; karst backup status')
  } finally {
    shell.close()
    stage.sql.destroy()
    await ledger.close()
  }
}
