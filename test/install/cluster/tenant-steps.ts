/** The step in which a site with three tenants is lost. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { connect } from '../../../src/client/connect/connection.js'
import type { KarstClient } from '../../../src/client/client.js'
import { awaitLog } from './loss-steps.js'
import {
  assertWell,
  clusterPath,
  commandsOf,
  editTopology,
  founders,
  fourth,
  ok,
  operator,
  remaining,
  second,
  sql,
  type,
  withS3,
} from './site.js'

/** In the order of their creation. The topology lists them alphabetically, so the new site gives each another number. */
const tenants = ['shop', 'blog', 'mail']
const grantsOf = (names: readonly string[]): string =>
  `\n[grants]\n${names
    .toSorted()
    .map(name => `${name}-app = { read-write = ["${name}"] }\n`)
    .join('')}`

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

/** It comes after the restore into 0.5.0, which cannot take keyspaces, and which has left the cluster's hosts switched off. */
export async function loseSite(): Promise<void> {
  await Promise.all(remaining.map(host => host.reboot()))
  await assertWell()
  const topology = operator.read(`${clusterPath}/topology.toml`)
  for (const [at, name] of tenants.entries()) {
    editTopology(() => topology.replace(/^\[grants].*\n/m, '') + grantsOf(tenants.slice(0, at + 1)))
    await type('karst cluster deploy')
    await asTenant(name, name, client => client.transact(txn => txn.put('owner', name)))
  }
  const summary = 'SELECT COUNT(*), SUM(id) FROM shop.orders'
  const rows = await sql(summary)
  await awaitLog()
  await fourth.kill()
  for (const host of founders) await host.reinstall()

  const [init, restore, finish] = commandsOf('Recover a lost site')[0]!
    .replace('karst.deb', 'karst-new.deb')
    .split(/^editor .*\n/m)
  await type(init!)
  editTopology(text => text.replace(/^\[grants].*\n/m, '') + grantsOf(tenants))
  await type(withS3(restore!))
  const backup = /^\[backup]\n(?:[^[\n].*\n)+/m.exec(topology)![0].replace('s3://backups/karst', 's3://backups/second')
  editTopology(text => `${text.replace('["pd", "node"]', '["pd", "node", "tidb"]')}\n${backup}`)
  await type(finish!)
  await assertWell()
  for (const name of tenants) assert.equal(await asTenant(name, name, ownerOf), name)
  await assert.rejects(asTenant('shop', 'mail', ownerOf), /mail/)
  assert.equal(await sql(summary), rows)
  await ok('after the loss of the site, three tenants that are newer than the base each have their own rows')
}
