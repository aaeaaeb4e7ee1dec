import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { copyFileSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { packageRoot } from '#package'
import { TestAuthority, type CertificateFiles } from '../../../../src/security/test-authority.js'
import type { TidbProcess } from '../../../../src/supervisor/tidb-process.js'
import { freePorts } from '../../../../src/verify/free-ports.js'
import type { ProcessCluster } from '../../../../src/verify/process-cluster.js'
import { patienceMs, waitFor } from '../../../../src/verify/waiting.js'
import { patientElections } from '../../../cli/kit.js'
import { connectSql, rows, scalar, Testbed } from '../kit.js'
import type { Check } from '../main.js'
import { startTlsCluster, startTlsTidb } from '../tls-cluster.js'

const run = promisify(execFile)

async function curl({ caPath, certPath, keyPath }: CertificateFiles, url: string): Promise<string> {
  return (await run('curl', ['-sS', '--cacert', caPath, '--cert', certPath, '--key', keyPath, url])).stdout
}

async function checkClientGo(folder: string, ca: TestAuthority, pd: string): Promise<void> {
  const program = join(folder, 'client-go')
  await run('go', ['build', '-o', program, '.'], { cwd: join(packageRoot, 'test/compat/client-go') })
  const as = async (name: string, cases: string): Promise<string> => {
    const { caPath, certPath, keyPath } = ca.filesOf(name)
    const args = ['-pd', pd, '-ca', caPath, '-cert', certPath, '-key', keyPath, '-seconds', '1', '-run', cases]
    const { stdout } = await run(program, args).catch((error: unknown) => error as { stdout: string })
    console.log(stdout.replace(/^(?=.)/gm, `# client-go as ${name}: `).trimEnd())
    return stdout
  }
  const passes = /^((# .*\n)*ok .*\n)+$/
  assert.match(await as('writer', '^(lock|bank)|raw: (put|batches|scans|eight)|txn: (what|async|regions)'), passes)
  assert.match(await as('tidb', 'txn: ranges go'), passes)
  assert.match(await as('reader', 'txn: timestamps'), passes)
  assert.match(await as('reader', 'raw: put'), /^not ok .*needs the role read-write/)
}

/** Replaces the nodes' certificate while SQL transactions run. */
async function checkRotation(tidb: TidbProcess, cluster: ProcessCluster, ca: TestAuthority): Promise<void> {
  const load = { isOn: true, commits: 0 }
  const lanes = Promise.all(
    [1, 2, 3, 4].map(async id => {
      const sql = await connectSql(tidb)
      for (; load.isOn; load.commits++) await sql.query('update t set n = n + 1 where id = ?', [id])
      await sql.end()
    }),
  )
  const next = await ca.issue('next', { commonName: 'node', days: 30 })
  const live = ca.filesOf('node')
  for (const part of ['certPath', 'keyPath'] as const) copyFileSync(next[part], live[part])
  const rotated = Promise.all(
    cluster.nodes.map(node =>
      waitFor(
        'the new certificate',
        patienceMs,
        async () =>
          /certificate="node"\S* 25\d{5}$/m.test(
            await curl(ca.filesOf('reader'), `https://${node.statusAddress}/metrics`),
          ) || undefined,
        200,
      ),
    ),
  )
  await Promise.all([
    lanes,
    rotated
      .then(async () => {
        const before = load.commits
        await waitFor('commits after the rotation', patienceMs, async () => load.commits > before + 100 || undefined)
      })
      .finally(() => {
        load.isOn = false
      }),
  ])
  const sql = await connectSql(tidb)
  assert.equal(await scalar(sql, 'select sum(n) from t'), String(load.commits))
  console.log(`# ${load.commits} commits during the rotation, none failed`)
  await sql.end()
}

async function checkTidb(testbed: Testbed, cluster: ProcessCluster, ca: TestAuthority): Promise<void> {
  const tidb = await startTlsTidb(testbed, ca.filesOf('tidb'))
  const sql = await connectSql(tidb)
  await sql.query(`create table t (id int primary key, n int); insert into t values (1, 0), (2, 0), (3, 0), (4, 0);
    alter table t add index (n); split table t by (3); admin check table t;
    create placement policy p followers = 2; alter table t placement policy p`)
  assert.equal(await scalar(sql, 'select count(*) from information_schema.tikv_store_status'), '3')
  assert.ok((await rows(sql, 'show table t regions')).length >= 2)
  await sql.end()
  await checkRotation(tidb, cluster, ca)
  assert.doesNotMatch(readFileSync(tidb.logFile, 'utf8'), /x509:|tls: |permission denied|plaintext connection/)
}

export const check: Check = {
  about: 'client-go, TiDB and curl over mutual TLS, and a rotation under SQL load [client-go | tidb]',
  isDefault: true,
  run: ([only]) =>
    Testbed.run(async testbed => {
      const { folder } = testbed
      const ca = await new TestAuthority(join(folder, 'tls')).create()
      for (const name of ['node', 'tidb', 'writer', 'reader']) await ca.issue(name)
      const extra = `127.0.0.1:${(await freePorts(1))[0]}`
      const cluster = await startTlsCluster(testbed, {
        stores: 3,
        node: ca.filesOf('node'),
        client: ca.filesOf('reader'),
        roles: ['admin-cn=tidb', 'read-write-cn=writer', 'read-only-cn=reader'],
        flags: patientElections,
        pdFlags: ['--grpc-addr', extra],
      })
      assert.match(
        await curl(ca.filesOf('reader'), `https://${cluster.pd.address}/pd/api/v1/members`),
        /"https:\/\/127/,
      )
      if (only !== 'client-go') await checkTidb(testbed, cluster, ca)
      await Promise.all(testbed.servers.map(tidb => tidb.stop()))
      if (only !== 'tidb') await checkClientGo(folder, ca, extra)
      for (const one of cluster.nodes)
        assert.doesNotMatch(readFileSync(cluster.logPath(one), 'utf8'), /security\.refused/)
    }),
}
