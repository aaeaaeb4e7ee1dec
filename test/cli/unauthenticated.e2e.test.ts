/** `karst ctl` from another machine, which a proxy that says so stands for. */
import { connect, createServer, type AddressInfo } from 'node:net'
import { join } from 'node:path'
import t from 'tap'
import { createClusterSecretFile } from '../../src/security/cluster-secret.js'
import { loopbackPorts } from '../../src/runtime/network/loopback-ports.js'
import { folder, karst, serve } from './kit.js'

t.test('ctl reads from anywhere, and changes with the cluster secret', async t => {
  const home = folder(t)
  const secret = join(home, 'secret')
  createClusterSecretFile(secret)
  let pdPort = 0
  const proxy = createServer(outer => {
    const inner = connect(pdPort, '127.0.0.1').on('error', () => outer.destroy())
    outer
      .on('error', () => inner.destroy())
      .once('data', (upgrade: Buffer) => {
        inner.write(upgrade.toString('latin1').replace('\r\n', '\r\nX-Forwarded-For: 10.0.0.9\r\n'), 'latin1')
        outer.pipe(inner).pipe(outer)
      })
  })
  await new Promise<void>(resolve => {
    proxy.listen(0, '127.0.0.1', resolve)
  })
  t.teardown(() => {
    proxy.close()
  })
  const address = `127.0.0.1:${(proxy.address() as AddressInfo).port}`
  pdPort = (await loopbackPorts([0]))[0]!
  const { statusAddress } = await serve(t, [
    'pd',
    '--json',
    '--data-dir',
    join(home, 'pd'),
    '--cluster-secret-file',
    secret,
    '--client-urls',
    `http://127.0.0.1:${pdPort}`,
    '--advertise-client-urls',
    `http://${address}`,
    '--peer-urls',
    'http://127.0.0.1:0',
  ]).line
  const change = ['ctl', 'member', 'transfer-leader', 'pd', '--pd', address, '--timeout', '50s']
  t.match(await karst(change), { code: 1, err: /TransferPdLeader .*loopback.*--cluster-secret-file/ })
  t.match(await karst([...change, '--cluster-secret-file', secret]), { code: 0 })
  t.match(await karst(['ctl', 'operator', 'add', 'constructor', '--region', '1', '--store', '1']), {
    code: 2,
    err: /unknown operator "constructor"; choose from add-learner/,
  })

  const status = `http://${String(statusAddress)}`
  const setLevel = async (headers = {}): Promise<number> =>
    (await fetch(`${status}/pd/api/v1/admin/log`, { method: 'POST', body: '"warn"', headers })).status
  t.equal(await setLevel({ 'x-forwarded-for': '10.0.0.9' }), 403, 'HTTP has the same rule')
  t.equal(await setLevel(), 200)
  t.match(await (await fetch(`${status}/config`)).json(), { 'log.level': 'warn' })
})
