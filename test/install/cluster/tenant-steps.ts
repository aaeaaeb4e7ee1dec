/** The steps in which a site with three tenants is lost. */
import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { connect } from '../../../src/client/connect/connection.js'
import type { KarstClient } from '../../../src/client/client.js'
import { patienceMs, waitFor } from '../../../src/verify/waiting.js'
import { awaitLog } from './loss-steps.js'
import {
  assertWell,
  clusterPath,
  commandsOf,
  editTopology,
  founders,
  fourth,
  inFolder,
  ok,
  operator,
  remaining,
  s3Endpoint,
  second,
  skipped,
  sql,
  type,
  withS3,
} from './site.js'

/** In the order of their creation. The topology lists them alphabetically, so the new site gives each another number. */
const tenants = ['shop', 'blog', 'mail']
const grantsOf = (names: readonly string[]): string =>
  `[grants]\n${names
    .toSorted()
    .map(name => `${name}-app = { read-write = ["${name}"] }\n`)
    .join('')}`

/** `--without sql` spares these steps the build of TiDB. */
const hasSql = !skipped.includes('sql')
const summary = 'SELECT COUNT(*), SUM(id) FROM shop.orders'
/** On the operator's machine, so that a run that continues has it. */
const rowsPath = '/root/lost-rows'

/** The file that `init` writes has an empty table of each name, and TOML allows no second one. */
function withSection(topology: string, section: string): string {
  const header = section.split('\n')[0]!
  const empty = topology.split('\n').find(line => line.startsWith(header))
  return empty === undefined ? `${topology}\n${section}` : topology.replace(`${empty}\n`, () => section)
}

async function asTenant<T>(name: string, keyspace: string, work: (client: KarstClient) => Promise<T>): Promise<T> {
  const pem = (file: string): string => join(operator.root, `${clusterPath}/tls/${file}.pem`)
  const tls = { caPath: pem('ca'), certPath: pem(`${name}-app`), keyPath: pem(`${name}-app-key`) }
  const client = await connect({ pd: [`${second.address}:2379`], tls, keyspace, timeoutMs: 30_000 })
  try {
    return await work(client)
  } finally {
    await client.close()
  }
}

const ownerOf = async (client: KarstClient): Promise<string> =>
  Buffer.from((await client.snapshot().get('owner')) ?? []).toString()

const has = (path: string): boolean => existsSync(join(operator.root, path))

/** `restoreIntoOldCluster` has left the cluster's hosts switched off. */
async function switchOn(): Promise<void> {
  await Promise.all(remaining.map(host => host.reboot()))
  await waitFor('the cluster', patienceMs, () => operator.must(inFolder('karst ctl status')), 5_000)
  // A backup job that began before PD had a leader would count as failed for ten minutes.
  for (const host of remaining) await host.must('systemctl reset-failed karst-backup.service || true')
}

/** For a run that has taken only the step `prepare`: the page's cluster, with this release and without Prometheus. */
async function deployNew(): Promise<void> {
  if (!has(`${clusterPath}/topology.toml`)) {
    await type(commandsOf('Deploy')[0]!.split('\n').slice(0, 2).join('\n'))
    editTopology(text => text.replace(hasSql ? ', "monitor"' : /, "(tidb|monitor)"/g, ''))
  }
  await type('karst cluster deploy karst-new.deb')
  if (hasSql)
    await sql('CREATE DATABASE IF NOT EXISTS shop; CREATE TABLE IF NOT EXISTS shop.orders (id BIGINT PRIMARY KEY)')
}

export async function addTenants(): Promise<void> {
  await (has('/root/old-cluster') ? switchOn() : deployNew())
  await assertWell()
  await type(withS3('karst backup create s3://backups/karst'))
  const path = `${clusterPath}/topology.toml`
  // A run that has failed here may have left grants.
  const topology = operator.read(path).replace(/^\w+-app = .*\n/gm, '')
  for (const [at, name] of tenants.entries()) {
    operator.write(path, withSection(topology, grantsOf(tenants.slice(0, at + 1))))
    await type('karst cluster deploy')
    await asTenant(name, name, client => client.transact(txn => txn.put('owner', name)))
  }
  if (hasSql) operator.write(rowsPath, await sql(`REPLACE INTO shop.orders (id) VALUES (7); ${summary}`))
  await awaitLog()
  await ok('three tenants that are newer than the base have written their rows')
}

/** A run that has failed in this step can take it again. */
export async function loseSite(): Promise<void> {
  await fourth.kill()
  for (const host of founders) await host.reinstall()
  await operator.must('[ ! -d lost-cluster ] || { rm -rf karst-cluster; mv lost-cluster karst-cluster; }')

  const [init, restore, finish] = commandsOf('Recover a lost site')[0]!
    .replace('karst.deb', 'karst-new.deb')
    .replace(/^.*# if it had TiDB\n/m, line => (hasSql ? line : ''))
    .split(/^editor .*\n/m) as [string, string, string]
  await type(init)
  editTopology(text => withSection(text, grantsOf(tenants)))
  assert.match(await type(withS3(restore)), /keyspaces without data got other numbers/)
  const backup = /^\[backup]\n(?:.+\n)+/m
    .exec(commandsOf('Deploy', 'toml')[0]!)![0]
    .replace('s3://backups/karst', `s3://backups/site-${Date.now()}`)
  editTopology(text =>
    withSection(
      hasSql ? text.replace('["pd", "node"]', '["pd", "node", "tidb"]') : text,
      `${backup}s3-endpoint = "${s3Endpoint}"\n`,
    ),
  )
  await type(finish)
  await assertWell()
  for (const name of tenants) assert.equal(await asTenant(name, name, ownerOf), name)
  await assert.rejects(asTenant('shop', 'mail', ownerOf), /keyspace does not exist: "mail"/)
  if (hasSql) assert.equal(await sql(summary), operator.read(rowsPath))
  await ok('after the loss of the site, each tenant has its own rows')
}
