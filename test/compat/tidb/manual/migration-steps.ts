/** What the checks of docs/tidb/migration.md share: a database, and the steps that come before either kind of cut-over. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import type { PageShell } from '../../../docs/page-shell.js'
import type { Sql } from '../kit.js'
import { TicdcServer } from '../ticdc/server.js'

export const page = 'tidb/migration.md'
export const reopen = 'Before the target has taken writes'

/** One table for each way to generate an id. The small caches make every round of writes move the stored counters. */
export const tables: Readonly<Record<string, string>> = {
  people: '(id int primary key auto_increment, n int) auto_id_cache 2',
  gapless: '(id int primary key auto_increment, n int) auto_id_cache 1',
  scattered: '(id bigint primary key auto_random, n int)',
  hidden: '(id int auto_increment, n int, primary key (id) nonclustered)',
  tickets: '(id int primary key default next value for shop.up, n int)',
  countdown: '(id int primary key default next value for shop.`count down`, n int)',
}

export async function createShop(sql: Sql): Promise<void> {
  // The first table moves the ids past those that the target has used, so that BR keeps them and the checksums are equal.
  await sql.query(`create table test.ids (id int) partition by hash (id) partitions 20; drop table test.ids;
    create database shop; create sequence shop.up cache 3; create sequence shop.\`count down\` increment by -1 nocache`)
  for (const [name, definition] of Object.entries(tables)) await sql.query(`create table shop.${name} ${definition}`)
}

/** The page up to the end of step 2. @param folder  a new name for the backups */
export async function copyData(shell: PageShell, folder: string): Promise<void> {
  await shell.block(page, 'Prerequisites', 0, { 'to-karst': folder })
  assert.equal(await shell.block(page, 'Large rows'), '')
  await shell.block(page, 'Sequences')
  await shell.block(page, '1. Hold back GC on the source')
  await shell.block(page, '2. Copy the data')
}

/** Runs `body` with a TiCDC server at each site. `addresses` maps the servers' addresses on the page to the real ones. */
export async function withTicdc(
  program: string,
  sites: readonly { readonly folder: string; readonly pdAddresses: readonly string[] }[],
  body: (addresses: Record<string, string>, servers: readonly TicdcServer[]) => Promise<void>,
): Promise<void> {
  const servers: TicdcServer[] = []
  try {
    for (const { folder, pdAddresses } of sites)
      servers.push(await TicdcServer.start(program, join(folder, 'ticdc'), pdAddresses))
    await body(Object.fromEntries(servers.map(({ address }, site) => [`10.0.${site}.7:8300`, address])), servers)
  } finally {
    await Promise.all(servers.map(server => server.stop()))
  }
}
