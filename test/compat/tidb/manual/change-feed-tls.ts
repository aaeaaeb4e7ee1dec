/** The commands of the section "With TLS" of docs/tidb/change-feed.md. */
import assert from 'node:assert/strict'
import { copyFileSync } from 'node:fs'
import { join } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import { TestAuthority } from '../../../../src/security/test-authority.js'
import { freePorts } from '../../../../src/verify/free-ports.js'
import { patienceMs, waitFor } from '../../../../src/verify/waiting.js'
import { connectSql, type Testbed } from '../kit.js'
import { startTlsCluster, startTlsTidb } from '../tls-cluster.js'
import { contentsOf, namesOf, shellFor } from './stage.js'

const page = 'tidb/change-feed.md'

export async function checkChangeFeedWithTls(source: Testbed, cdc: string): Promise<void> {
  const ca = await new TestAuthority(join(source.folder, 'tls')).create()
  const node = await ca.issue('node-1')
  const tidb = await ca.issue('tidb')
  await startTlsCluster(source, {
    stores: 1,
    node,
    client: tidb,
    roles: ['admin-cn=tidb,ticdc', 'read-only-cn=reader'],
  })
  const sql = await connectSql(await startTlsTidb(source, tidb))
  const target = await source.startUnistore()
  const standby = await connectSql(target)
  const address = `127.0.0.1:${(await freePorts(1))[0]}`
  const addresses = { '127.0.0.1:8300': address, '10.0.0.30:8300': address, 'node-10.0.0.': 'node-' }
  const shell = await shellFor(source, { ...namesOf(1, target), ...addresses }, cdc)
  try {
    const { caPath, certPath, keyPath } = await ca.issue('ticdc')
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

    const reader = await ca.issue('reader')
    const list = 'curl -sS --fail --cacert ca.pem "https://$CDC/api/v2/changefeeds"'
    assert.match(await shell.run(`${list} --cert ticdc.pem --key ticdc-key.pem`), /standby/)
    await assert.rejects(shell.run(`${list} --cert ${reader.certPath} --key ${reader.keyPath}`), /curl: \((35|55|56)\)/)
  } finally {
    shell.close()
    for (const one of [sql, standby]) one.destroy()
  }
}
