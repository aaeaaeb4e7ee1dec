/** The commands of the section "With TLS" of docs/tidb/change-feed.md. */
import assert from 'node:assert/strict'
import { copyFileSync } from 'node:fs'
import { join } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import { clientTls, openConnection } from '../../../../src/client/connect/connection.js'
import { noLog } from '../../../../src/runtime/process/logging.js'
import { TestAuthority } from '../../../../src/security/test-authority.js'
import { untilSettled } from '../../../../src/server/settled.js'
import { TidbProcess, tidbProgram } from '../../../../src/supervisor/tidb-process.js'
import { freePorts } from '../../../../src/verify/free-ports.js'
import { ProcessCluster } from '../../../../src/verify/process-cluster.js'
import { patienceMs, waitFor } from '../../../../src/verify/waiting.js'
import { connectSql } from '../kit.js'
import type { Testbed } from '../kit.js'
import { contentsOf, namesOf, shellFor } from './stage.js'

const page = 'tidb/change-feed.md'

async function startSource(source: Testbed, ca: TestAuthority): Promise<TidbProcess> {
  const { caPath, certPath, keyPath } = ca.issue('node-1')
  const roles = ['--set', 'security.admin-cn=tidb,ticdc', '--set', 'security.read-only-cn=reader']
  const flags = ['--ca-path', caPath, '--cert-path', certPath, '--key-path', keyPath, ...roles]
  const { pdAddresses } = (source.cluster = await ProcessCluster.start({
    folder: source.folder,
    stores: 1,
    flags: [...flags, '--grpc-addr', '127.0.0.1:0'],
    pdFlags: flags,
  }))
  const tls = ca.issue('tidb')
  source.connection = openConnection({
    name: 'check',
    log: noLog,
    pdAddresses,
    timeoutMs: patienceMs,
    tls: clientTls(tls),
  })
  await untilSettled(source.connection.pd, 1, patienceMs)
  const folder = join(source.folder, 'tidb')
  const tidb = await TidbProcess.spawn({ program: await tidbProgram(), folder, pd: pdAddresses, tls })
  source.servers.push(tidb)
  return await tidb.ready()
}

export async function checkChangeFeedWithTls(source: Testbed, cdc: string): Promise<void> {
  const ca = new TestAuthority(join(source.folder, 'tls')).create()
  const sql = await connectSql(await startSource(source, ca))
  const target = await source.startUnistore()
  const standby = await connectSql(target)
  const address = `127.0.0.1:${(await freePorts(1))[0]}`
  const addresses = { '127.0.0.1:8300': address, '10.0.0.30:8300': address, 'node-10.0.0.': 'node-' }
  const shell = await shellFor(source, { ...namesOf(1, target), ...addresses }, cdc)
  try {
    const { caPath, certPath, keyPath } = ca.issue('ticdc')
    for (const [name, path] of Object.entries({ 'ca.pem': caPath, 'ticdc.pem': certPath, 'ticdc-key.pem': keyPath }))
      copyFileSync(path, join(source.folder, 'shell', name))
    await shell.block(page, 'A changefeed from start to finish')
    await shell.block(page, 'With TLS')
    await sql.query(
      'create database shop; create table shop.people (id int primary key); insert into shop.people values (1), (2)',
    )
    const expected = await contentsOf(sql)
    const isEqual = async (): Promise<boolean> => isDeepStrictEqual(await contentsOf(standby), expected)
    await waitFor('an equal standby', patienceMs, async () => (await isEqual()) || undefined, 1_000)
    console.log('# the standby is equal under TLS')

    const reader = ca.issue('reader')
    const list = 'curl -sS --fail --cacert ca.pem "https://$CDC/api/v2/changefeeds"'
    assert.match(await shell.run(`${list} --cert ticdc.pem --key ticdc-key.pem`), /standby/)
    await assert.rejects(shell.run(`${list} --cert ${reader.certPath} --key ${reader.keyPath}`), /curl: \((35|55|56)\)/)
  } finally {
    shell.close()
    for (const one of [sql, standby]) one.destroy()
  }
}
