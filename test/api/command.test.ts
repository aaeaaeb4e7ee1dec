/** `karst api` as a process, with HTTPS, in front of a cluster with TLS. */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { digestOfToken } from '../../src/api/access.js'
import { TestAuthority } from '../../src/security/test-authority.js'
import { startCluster } from '../../src/server/cluster.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { folder, karstProcess, serve } from '../cli/kit.js'
import { Caller, key, outcomeOf, put } from './kit.js'

const home = folder(t)
const accessFile = join(home, 'access.toml')
const accessText = (token: string): string => `[app]
token-sha256 = ["${digestOfToken(token)}"]
certificates = ["app"]
read-write = ["DEFAULT"]
`

await t.test('it does not start without callers, or beyond loopback without HTTPS', async t => {
  writeFileSync(accessFile, accessText('app'))
  t.match(await karstProcess(['api']), { code: 2, err: /needs --access-file/ })
  const exposed = await karstProcess(['api', '--access-file', accessFile, '--addr', '0.0.0.0:0', '--pd', '127.0.0.1:1'])
  t.match(exposed, { code: 2, err: /not a loopback address.*--https-cert/ })
})

await t.test('certificates and tokens, a reload and a stop', async t => {
  const authority = await new TestAuthority(join(home, 'tls')).create()
  const foreign = await new TestAuthority(join(home, 'foreign')).create()
  const node = await authority.issue('node')
  const own = await authority.issue('api')
  const roles = { 'security.admin-cn': 'node', 'security.read-only-cn': 'api' }
  const cluster = await startCluster({ stores: 1, tls: node, pdConfig: roles, storeConfig: roles })
  t.teardown(() => cluster.close())
  const { token } = JSON.parse((await karstProcess(['api', '--new-token', '--json'])).out) as { token: string }
  writeFileSync(accessFile, `\ufeff${accessText(token).replaceAll('\n', '\r\n')}`)
  const server = serve(t, [
    ...['api', '--json', '--addr', '127.0.0.1:0', '--access-file', accessFile, '--pd', cluster.pdAddresses[0]!],
    ...['--ca-path', own.caPath, '--cert-path', own.certPath, '--key-path', own.keyPath],
    ...['--https-client-ca', own.caPath, '--https-cert', own.certPath, '--https-key', own.keyPath],
  ])
  const url = (await server.line)['url'] as string
  const ca = readFileSync(own.caPath)
  const statusOf = async (bearer: string | null, files?: typeof own): Promise<number> => {
    const keys = files && { cert: readFileSync(files.certPath), key: readFileSync(files.keyPath) }
    return (await new Caller(url, bearer, 'DEFAULT', { ca, ...keys }).send('read', { reads: [key('k')] })).status
  }
  const app = await authority.issue('app')
  t.same([await statusOf(token), await statusOf(null, app)], [200, 200])
  t.same([await statusOf(null), await statusOf(null, node), await statusOf('wrong', app)], [401, 401, 401])
  t.equal(await statusOf(null, await foreign.issue('app')), 401, "another CA's certificate of that name")
  const written = await new Caller(url, token, 'DEFAULT', { ca }).write([put('k')])
  t.equal(outcomeOf(written), '403 PermissionDenied', "the server's own certificate is read-only")

  const reload = async (text: string, event: string): Promise<void> => {
    writeFileSync(accessFile, text)
    server.signal('SIGHUP')
    await waitFor(event, patienceMs, () => server.text.err.includes(event) || undefined)
  }
  await reload('[app', 'api.reload-failed')
  t.equal(await statusOf(token), 200)
  await reload(accessText('next'), 'api.reloaded')
  t.same([await statusOf(token), await statusOf('next'), await statusOf(null, app)], [401, 200, 200])
  server.signal('SIGTERM')
  t.equal((await server.ended).code, 0)
})
