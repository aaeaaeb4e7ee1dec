import { join } from 'node:path'
import t from 'tap'
import type { Env } from '../../src/common/env.js'
import { startCluster } from '../../src/server/cluster.js'
import { mustLoadConfig } from '../../src/config/load.js'
import { pdSchema } from '../../src/config/pd-schema.js'
import { tlsSettings } from '../../src/config/security-fields.js'
import { storeSchema } from '../../src/config/store-schema.js'
import { warnIfExposed } from '../../src/security/node-tls.js'
import { TestAuthority, testCertificate } from '../../src/security/test-authority.js'
import { folder } from '../cli/kit.js'
import { http, recordedLog } from './kit.js'

const home = folder(t)
const ca = await new TestAuthority(join(home, 'ca')).create()
const node = await ca.issue('node')
const app = await ca.issue('app')

t.test("both programs take TiKV's and PD's keys, and reject incomplete ones", async t => {
  const pair = { 'security.cert-path': 'c', 'security.key-path': 'k' }
  const all = { ...pair, 'security.ca-path': 'a' }
  for (const [schema, sockets] of [
    [storeSchema, 'server.sockets'],
    [pdSchema, 'sockets'],
  ] as const) {
    const load = (keys: Record<string, string>) => tlsSettings(mustLoadConfig(schema, { flags: {}, keys }))
    t.equal(load({}), undefined)
    t.match(load(all), { caPath: 'a', certPath: 'c', keyPath: 'k' })
    t.same(load({ ...pair, 'security.cacert-path': 'a' }), load(all))
    t.throws(() => load(pair), /set security.ca-path/)
    t.throws(() => load({ 'security.cert-allowed-cn': 'tidb' }), /need a CA, a certificate and a key/)
    t.throws(() => load({ 'security.read-only-cn': 'app' }), /need a CA, a certificate and a key/)
    t.throws(() => load({ ...all, 'security.cacert-path': 'b' }), /differ/)
    t.throws(() => load({ ...all, 'security.admin-cn': 'app', 'security.read-only-cn': 'app' }), /"app" has two roles/)
    t.throws(() => load({ ...all, 'security.admin-cn': 'app', 'security.cert-allowed-cn': 'tidb' }), /does not list it/)
    t.throws(() => load({ ...all, [sockets]: 'uwebsockets' }), /cannot require client certificates/)
  }
})

t.test('a node does not start with a certificate that other nodes would refuse', async t => {
  const start = (tls: typeof node, pdConfig = {}) => startCluster({ stores: 0, tls, pdConfig })
  const foreign = await testCertificate(join(home, 'other'), 'node')
  await t.rejects(start(await ca.issue('old', { days: -1 })), { code: 'config', message: /old.pem expired on/ })
  await t.rejects(start({ ...foreign, caPath: node.caPath }), { code: 'config', message: /wrong CA/ })
  await t.rejects(start(await ca.issue('half', { usages: ['serverAuth'] })), {
    code: 'config',
    message: /serverAuth and clientAuth/,
  })
  await t.rejects(start(node, { 'security.read-only-cn': 'node' }), {
    code: 'config',
    message: /a node needs the role admin/,
  })
})

t.test('with only cert-allowed-cn, as in TiKV, a listed name may do everything', async t => {
  const { log, of } = recordedLog()
  const cluster = await startCluster({ stores: 0, tls: node, log, pdConfig: { 'security.cert-allowed-cn': ['app'] } })
  t.teardown(() => cluster.close())
  const [pd = ''] = cluster.pdAddresses
  t.match(
    await http(app, pd, '/pd/api/v1/no-such-change', { method: 'POST' }),
    { status: 404 },
    'only admin gets past the role table',
  )
  t.match(await http(await ca.issue('other'), pd, '/status'), {
    status: 401,
    body: /add it to security.cert-allowed-cn/,
  })
  t.same(of('security.no-tls'), [])
})

t.test('without TLS, addresses beyond loopback get one warning', async t => {
  const lines: unknown[] = []
  const env: Pick<Env, 'log'> = { log: (level, event, fields) => lines.push([level, event, fields?.['addresses']]) }
  warnIfExposed(env, ['127.0.0.1:1', 'localhost:2', '[::1]:3', ''])
  t.same(lines, [])
  warnIfExposed(env, ['127.0.0.1:1', '0.0.0.0:2', 'store.invalid:3'])
  t.same(lines, [['warn', 'security.no-tls', '0.0.0.0:2,store.invalid:3']])
})
