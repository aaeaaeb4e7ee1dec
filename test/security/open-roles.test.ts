/** A server with TLS and no names makes every certificate of its CA an admin only with the operator's consent. */
import t from 'tap'
import { anyNameMistakes } from '../../src/config/any-name.js'
import { mustLoadConfig } from '../../src/config/load.js'
import { storeSchema } from '../../src/config/store-schema.js'
import { TestAuthority } from '../../src/security/test-authority.js'
import { startCluster } from '../../src/server/cluster.js'
import { folder, karst } from '../cli/kit.js'
import { http } from './kit.js'

const home = folder(t)
const ca = await new TestAuthority(home).create()
const node = await ca.issue('node')
const app = await ca.issue('app')
const files = ['--ca-path', node.caPath, '--cert-path', node.certPath, '--key-path', node.keyPath]
const refusal = /every certificate of the CA would be an admin.*security\.admin-cn.*KARST_ALLOW_ANY_CN=1/

t.test('no server starts without names, and --config-check says so', async t => {
  t.match(await karst(['pd', ...files, '--data-dir', `${home}/pd`, '--config-check']), { code: 2, err: refusal })
  for (const program of ['store', 'node']) {
    const args = [program, ...files, '--pd', '127.0.0.1:0', '--addr', '127.0.0.1:0', '--data-dir', `${home}/${program}`]
    t.match(await karst(args, { msMax: 10_000 }), { code: 2, err: refusal }, program)
  }
  t.match(await karst(['node', ...files, '--allow-any-cn', '--config-check']), { code: 0 })
})

t.test('any list of names is enough, and the variable is a consent unless the setting says no', async t => {
  t.teardown(() => delete process.env['KARST_ALLOW_ANY_CN'])
  const tls = { 'security.ca-path': 'ca', 'security.cert-path': 'cert', 'security.key-path': 'key' }
  const isRefused = (keys: object): boolean =>
    anyNameMistakes(mustLoadConfig(storeSchema, { flags: {}, keys: { ...tls, ...keys } })).length > 0
  for (const list of ['admin', 'read-write', 'read-only', 'cert-allowed']) {
    t.notOk(isRefused({ [`security.${list}-cn`]: ['app'] }), list)
    t.ok(isRefused({ [`security.${list}-cn`]: [] }), `an empty ${list}-cn`)
  }
  for (const [value, isConsent] of Object.entries({ '1': true, true: true, '0': false, '': false })) {
    process.env['KARST_ALLOW_ANY_CN'] = value
    t.equal(isRefused({}), !isConsent, `"${value}"`)
    t.ok(isRefused({ 'security.allow-any-cn': false }))
  }
})

t.test('the consent does not widen a list', async t => {
  const pdConfig = { 'security.allow-any-cn': true, 'security.admin-cn': 'ops' }
  const cluster = await startCluster({ stores: 0, tls: node, pdConfig })
  t.teardown(() => cluster.close())
  t.equal((await http(app, cluster.pdAddresses[0]!, '/status')).status, 401)
})

t.test('startCluster needs no names on loopback, and needs them beyond it', async t => {
  const cluster = await startCluster({ stores: 0, tls: node })
  t.teardown(() => cluster.close())
  t.equal((await http(app, cluster.pdAddresses[0]!, '/status')).status, 200)
  // Of host names only localhost counts as loopback, so this stands in for a network address.
  const exposed = 'ip6-localhost:0'
  const expected = { message: refusal }
  await t.rejects(startCluster({ stores: 1, tls: node, pdConfig: { 'grpc-addr': exposed } }), expected)
  await t.rejects(startCluster({ stores: 1, tls: node, storeConfig: { 'server.grpc-addr': exposed } }), expected)
})
