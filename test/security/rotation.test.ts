import { copyFileSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { fromUtf8 } from '../../src/common/encoding/bytes.js'
import { startCluster } from '../../src/server/cluster.js'
import { connect } from '../../src/client/connect/connection.js'
import { TestAuthority, type CertificateFiles } from '../../src/security/test-authority.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { folder } from '../cli/kit.js'
import { useSteadyClock } from '../steady-clock.js'
import { http, recordedLog } from './kit.js'

useSteadyClock()

const home = folder(t)
const oldCa = await new TestAuthority(join(home, 'old')).create()
const newCa = await new TestAuthority(join(home, 'new')).create()
const before = await oldCa.issue('node')
const after = await newCa.issue('node', { days: 30 })
const live = { caPath: join(home, 'ca.pem'), certPath: join(home, 'cert.pem'), keyPath: join(home, 'key.pem') }
const install = (from: CertificateFiles, ...parts: (keyof CertificateFiles)[]): void => {
  for (const part of parts) copyFileSync(from[part], live[part])
}
install(before, 'caPath', 'certPath', 'keyPath')
const dataDir = join(home, 'data')

t.test('a plaintext cluster keeps its data when it restarts with TLS', async t => {
  const plain = await startCluster({ dataDir })
  await plain.client().raw.put('kept', 'yes')
  await t.rejects(
    connect({ pd: plain.pdAddresses, tls: before, timeoutMs: 500 }),
    /responded in plaintext to a TLS handshake/,
  )
  const portsOf = (addresses: readonly string[]): number[] => addresses.map(address => Number(address.split(':')[1]))
  const ports = { pd: portsOf(plain.pdAddresses), stores: portsOf(plain.stores.map(store => store.address)) }
  await plain.close()
  const { log, of } = recordedLog()
  const cluster = await startCluster({ dataDir, ports, tls: live, log })
  t.teardown(() => cluster.close())
  const client = cluster.client({ timeoutMs: patienceMs })
  t.equal(fromUtf8((await client.raw.get('kept'))!), 'yes')
  t.notMatch((await http(before, cluster.pdAddresses[0]!, '/pd/api/v1/members')).body, /http:/)

  await t.test('replacing the CA and all certificates under load causes no client error', async t => {
    const both = join(home, 'both.pem')
    writeFileSync(both, readFileSync(before.caPath, 'utf8') + readFileSync(after.caPath, 'utf8'))
    const load = { isOn: true, writes: 0, visitor: { ...before, caPath: both } }
    const write = async (lane: number): Promise<void> => {
      for (; load.isOn; load.writes++)
        await client.transact(txn => {
          txn.put(`lane/${lane}`, String(load.writes))
        })
    }
    const pages = [cluster.pdAddresses[0]!, ...cluster.stores.map(store => store.statusAddress)]
    const failures: unknown[] = []
    const lanes = Promise.all([0, 1].map(lane => write(lane).catch((error: unknown) => failures.push(error))))
    /** Opens new connections to all nodes, until the metrics of each match. */
    const untilAll = (pattern: RegExp, reloads: number): Promise<unknown> =>
      waitFor(
        String(pattern),
        patienceMs,
        async () => {
          const responses = await Promise.all(pages.map(address => http(load.visitor, address, '/metrics')))
          failures.push(...responses.filter(({ status }) => status !== 200))
          return (
            (responses.every(({ body }) => pattern.test(body)) &&
              of('security.reloaded').length === reloads * pages.length) ||
            undefined
          )
        },
        200,
      )
    const isFine = /^karst_tls_reload_failing\S* 0$/m

    copyFileSync(both, live.caPath)
    await untilAll(isFine, 1)
    install(after, 'certPath')
    await untilAll(/^karst_tls_reload_failing\S* 1$/m, 1)
    t.match(
      of('security.reload-failed'),
      pages.map(() => ({ reason: /private key .* does not belong to/ })),
      'the old pair stays in use',
    )
    install(after, 'keyPath')
    await untilAll(isFine, 2)
    load.visitor = after
    install(after, 'caPath')
    await untilAll(/^karst_tls_certificate_expiry_seconds\S*certificate="node"\S* 25\d{5}$/m, 3)
    t.match(await http({ ...before, caPath: both }, pages[0]!, '/status'), { status: 401, body: /wrong CA/ })
    load.isOn = false
    await lanes
    t.same(failures, [])
    t.ok(load.writes > 0)
  })

  await t.test('nodes and a long-lived client reconnect with the new files', async t => {
    for (const at of cluster.stores.keys()) await cluster.stopStore(at).then(() => cluster.startStore(at))
    await client.raw.put('after', 'yes', { retryUndetermined: true })
    t.equal(fromUtf8((await client.raw.get('after'))!), 'yes')
    t.same(of('transport.tls-failed'), [])
  })
})
