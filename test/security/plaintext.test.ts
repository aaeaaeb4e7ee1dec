/** Without TLS, no server listens beyond loopback unless the operator allows it. No test here opens such a port. */
import t from 'tap'
import { parse } from 'yaml'
import type { Schema } from '../../src/config/fields.js'
import { loadConfig, mustLoadConfig } from '../../src/config/load.js'
import { nodeSchema } from '../../src/config/node-schema.js'
import { pdSchema } from '../../src/config/pd-schema.js'
import { plaintextMistakes } from '../../src/config/plaintext.js'
import { storeSchema } from '../../src/config/store-schema.js'
import { startCluster } from '../../src/server/cluster.js'
import { karst } from '../cli/kit.js'
import { read } from '../docs/markdown.js'

/** An address for documentation, which no machine has. */
const foreign = '192.0.2.1:7000'
const tls = { 'security.ca-path': 'ca', 'security.cert-path': 'cert', 'security.key-path': 'key' }
const refusal = (schema: Schema, keys: Record<string, unknown>): string =>
  plaintextMistakes(mustLoadConfig(schema, { flags: {}, keys }))[0]?.text ?? ''

t.test('every address that a server listens on needs TLS or the consent', async t => {
  for (const schema of [storeSchema, nodeSchema, pdSchema]) {
    const keys = schema.fields.flatMap(({ key, kind }) =>
      ['address', 'urls'].includes(kind) && !/advertise|^join$/.test(key) ? key : [],
    )
    t.equal(keys.length, 4)
    t.equal(refusal(schema, {}), '')
    for (const key of keys) {
      t.match(refusal(schema, { [key]: foreign }), `${foreign} (${key}) could read and change all data`)
      t.equal(refusal(schema, { [key]: foreign, ...tls }), '')
      t.equal(refusal(schema, { [key]: foreign, 'security.allow-plaintext': true }), '')
    }
  }
  t.match(refusal(pdSchema, { 'client-urls': ['127.0.0.1:1', foreign] }), foreign)
})

t.test('wildcards and host names are not loopback', async t => {
  const of = (host: string): string => refusal(storeSchema, { 'server.status-addr': `${host}:1` })
  for (const host of ['0.0.0.0', '0', '[::]', '[1::1]', 'db', '127.example.com', 'localhost.example.com'])
    t.match(of(host), 'TLS is off', host)
  for (const host of ['127.0.0.1', '127.3.2.1', 'localhost', '[::1]', '[0:0:0:0:0:0:0:1]']) t.equal(of(host), '', host)
})

t.test('the variable is a consent, unless the setting says no', async t => {
  t.teardown(() => delete process.env['KARST_ALLOW_PLAINTEXT'])
  const keys = { 'server.addr': foreign }
  for (const [value, isConsent] of Object.entries({ '1': true, true: true, '0': false, false: false, '': false })) {
    process.env['KARST_ALLOW_PLAINTEXT'] = value
    t.equal(refusal(nodeSchema, keys) === '', isConsent, `"${value}"`)
    t.match(refusal(nodeSchema, { ...keys, 'security.allow-plaintext': false }), 'TLS is off')
  }
})

t.test('--config-check reports it, and the flag needs no value', async t => {
  for (const words of [
    ['store', '--addr'],
    ['node', '--addr'],
    ['pd', '--client-urls'],
  ]) {
    t.match(await karst([...words, foreign, '--config-check']), { code: 2, err: /TLS is off.*--allow-plaintext/ })
    t.match(await karst([...words, foreign, '--allow-plaintext', '--config-check']), { code: 0 })
  }
})

t.test('startCluster refuses it', async t => {
  const expected = { message: /TLS is off/ }
  await t.rejects(startCluster({ stores: 1, pdConfig: { 'grpc-addr': foreign } }), expected)
  await t.rejects(startCluster({ stores: 1, storeConfig: { 'server.grpc-addr': foreign } }), expected)
})

t.test('an https address without TLS is refused, also with the consent', async t => {
  const url = 'https://127.0.0.1:2380'
  for (const [schema, key, value] of [
    [pdSchema, 'client-urls', url],
    [pdSchema, 'advertise-client-urls', url],
    [pdSchema, 'join', url],
    [pdSchema, 'initial-cluster', `pd=${url}`],
    [storeSchema, 'server.addr', url],
    [nodeSchema, 'pd.endpoints', ['127.0.0.1:1', url]],
  ] as const) {
    t.match(loadConfig(schema, { flags: {}, keys: { [key]: value, 'security.allow-plaintext': true } }), {
      mistakes: [{ text: `${key} has an https address, but TLS is off` }],
    })
    t.ok(loadConfig(schema, { flags: {}, keys: { [key]: value, ...tls } }).ok)
  }
})

t.test('compose.yaml gives each server the consent', async t => {
  const { services } = parse(read('compose.yaml'), { merge: true }) as { services: Record<string, object> }
  for (const name of ['pd', 'store-1', 'store-2', 'store-3'])
    t.has(services[name], { environment: { KARST_ALLOW_PLAINTEXT: '1' } })
})
