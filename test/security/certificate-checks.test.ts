import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { copyFileSync, readFileSync, writeFileSync } from 'node:fs'
import { connect as connectTcp } from 'node:net'
import { join } from 'node:path'
import { Duplex } from 'node:stream'
import { connect as connectTls } from 'node:tls'
import t from 'tap'
import { startCluster } from '../../src/server/cluster.js'
import { mustLoadConfig } from '../../src/config/load.js'
import { pdSchema } from '../../src/config/pd-schema.js'
import { tlsSettings } from '../../src/config/security-fields.js'
import { storeSchema } from '../../src/config/store-schema.js'
import { connect } from '../../src/client/connect/connection.js'
import { checkTlsFiles } from '../../src/security/node-certificate.js'
import { TestAuthority, type CertificateFiles } from '../../src/security/test-authority.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { folder, karst, karstUntil } from '../cli/kit.js'
import { useSteadyClock } from '../steady-clock.js'
import { http, pemOf, recordedLog } from './kit.js'

useSteadyClock()

const home = folder(t)
const ca = await new TestAuthority(join(home, 'ca')).create()
const otherCa = await new TestAuthority(join(home, 'other')).create()
const node = await ca.issue('node', { hosts: ['127.0.0.1'] })
const foreign = await otherCa.issue('node')
const elsewhere = await ca.issue('elsewhere', { hosts: ['elsewhere.invalid'] })

const at = (name: string): string => join(ca.folder, `${name}.pem`)

/** Signs NAME.pem for the key of `keyOf`. */
function sign(
  name: string,
  keyOf: string,
  signer: readonly [certificate: string, key: string],
  extensions: string,
  days = 30,
): string {
  writeFileSync(join(ca.folder, 'extensions'), extensions)
  const options = { cwd: ca.folder, stdio: 'pipe' } as const
  const input = execFileSync('openssl', ['req', '-new', '-key', at(`${keyOf}-key`), '-subj', `/CN=${keyOf}`], options)
  execFileSync(
    'openssl',
    [
      'x509',
      '-req',
      '-CA',
      at(signer[0]),
      '-CAkey',
      at(`${signer[1]}-key`),
      '-set_serial',
      '1',
      '-days',
      String(days),
      '-extfile',
      'extensions',
      '-out',
      at(name),
    ],
    { ...options, input },
  )
  return at(name)
}

function joined(name: string, ...paths: readonly string[]): string {
  writeFileSync(at(name), paths.map(path => readFileSync(path, 'utf8')).join(''))
  return at(name)
}

const leaf = 'subjectAltName=IP:127.0.0.1\n'
const isCa = 'basicConstraints=critical,CA:true\n'
const intermediate = sign('intermediate', 'elsewhere', ['ca', 'ca'], isCa)
const below = sign('below', 'node', ['intermediate', 'elsewhere'], leaf)
const chainThrough = (name: string, extensions: string, days?: number): CertificateFiles => ({
  ...node,
  certPath: joined(`${name}-chain`, below, sign(name, 'elsewhere', ['ca', 'ca'], extensions, days)),
})
execFileSync(
  'openssl',
  ['x509', '-in', node.caPath, '-signkey', at('ca-key'), '-days', '-1', '-out', at('expired-ca')],
  { stdio: 'pipe' },
)
const expiredCa = { ...node, caPath: at('expired-ca') }
const onlyIntermediate = { ...node, certPath: below, caPath: intermediate }
const expiredIntermediate = chainThrough('expired-intermediate', isCa, -1)

const keysOf = ({ caPath, certPath, keyPath }: CertificateFiles) => ({
  'security.ca-path': caPath,
  'security.cert-path': certPath,
  'security.key-path': keyPath,
})
const check = (schema: typeof pdSchema, files: CertificateFiles, keys = {}) =>
  checkTlsFiles(tlsSettings(mustLoadConfig(schema, { flags: {}, keys: { ...keysOf(files), ...keys } }))!)

t.test('files that would fail a handshake are rejected by the check and at startup', async t => {
  const cases: readonly [CertificateFiles, RegExp][] = [
    [await ca.issue('old', { days: -1 }), /old.pem expired on/],
    [{ ...foreign, caPath: node.caPath }, /wrong CA/],
    [await ca.issue('half', { usages: ['serverAuth'] }), /serverAuth and clientAuth/],
    [{ ...node, keyPath: foreign.keyPath }, /does not belong/],
    [{ ...node, certPath: at('absent') }, /absent.pem cannot be read/],
    [elsewhere, /not valid for 127.0.0.1 \(wrong host name\)/],
    [expiredCa, /CA .*expired-ca.pem expired on/],
    [onlyIntermediate, /only an intermediate CA: append the root certificate, CN=karst/],
    [{ ...expiredCa, caPath: joined('expired-and-other', expiredCa.caPath, foreign.caPath) }, /or its CA, has expired/],
    [{ ...onlyIntermediate, caPath: joined('intermediate-and-other', intermediate, foreign.caPath) }, /add the root/],
    [{ ...node, certPath: below }, /or its intermediates/],
    [expiredIntermediate, /or its CA, has expired/],
    [chainThrough('not-a-ca', 'basicConstraints=CA:false\n'), /may not sign/],
    [chainThrough('for-servers', `${isCa}extendedKeyUsage=serverAuth\n`), /lacks the key usage clientAuth/],
    [chainThrough('constrained', `${isCa}nameConstraints=permitted;IP:10.0.0.0/255.0.0.0\n`), /name constraints/],
  ]
  for (const [tls, message] of cases) {
    for (const schema of [pdSchema, storeSchema]) t.match(await check(schema, tls), { mistake: message })
    await t.rejects(startCluster({ tls }), { code: 'config', message })
  }
  const usable = [
    node,
    chainThrough('sound', isCa),
    { ...onlyIntermediate, caPath: joined('both', intermediate, node.caPath) },
    { ...node, caPath: joined('renewed', expiredCa.caPath, node.caPath) },
  ]
  for (const tls of usable) t.same(await check(storeSchema, tls), { warnings: [] })
})

t.test('the certificate must name every advertised host', async t => {
  const address = 'other.invalid:1'
  const url = 'https://other.invalid:1'
  const cases = [
    ...['advertise-addr', 'advertise-standard-grpc-addr', 'advertise-status-addr', 'grpc-addr'].map(
      key => [storeSchema, { [`server.${key}`]: address }] as const,
    ),
    ...[
      { 'advertise-client-urls': `https://127.0.0.1:1,${url}` },
      { 'grpc-addr': address },
      { 'advertise-peer-urls': url, join: 'https://127.0.0.1:2' },
      { name: 'a', 'advertise-peer-urls': url, 'initial-cluster': `a=${url},b=https://127.0.0.1:2` },
    ].map(keys => [pdSchema, keys] as const),
  ]
  for (const [schema, keys] of cases)
    t.match(await check(schema, node, keys), { mistake: /not valid for other.invalid/ })
  const { mistake, warnings } = await check(storeSchema, elsewhere, {
    'server.addr': '0.0.0.0:1',
    'server.advertise-addr': 'elsewhere.invalid:1',
  })
  t.equal(mistake, undefined, 'a status port on loopback is only a warning')
  t.match(warnings, [/not valid for 127.0.0.1.*status port/])
})

t.test('--config-check reports the files', async t => {
  const flags = [
    '--config-check',
    '--json',
    '--set',
    'security.admin-cn=node',
    '--ca-path',
    expiredCa.caPath,
    '--cert-path',
    node.certPath,
    '--key-path',
    node.keyPath,
  ]
  t.match(await karst(['store', ...flags]), { code: 2, out: /"mistakes".*expired on/s })
})

t.test('a running node', async t => {
  const live = { caPath: at('live-ca'), certPath: at('live'), keyPath: at('live-key') }
  const install = (files: CertificateFiles): void => {
    for (const part of ['caPath', 'certPath', 'keyPath'] as const) copyFileSync(files[part], live[part])
  }
  install(node)
  const { log, of } = recordedLog()
  const cluster = await startCluster({ stores: 0, tls: live, log })
  t.teardown(() => cluster.close())
  const [pd = ''] = cluster.pdAddresses
  const port = Number(pd.split(':')[1])
  const logged = (event: string, pattern: RegExp) =>
    waitFor(String(pattern), patienceMs, () =>
      Promise.resolve(of(event).find(({ reason }) => pattern.test(String(reason)))),
    )

  await t.test('keeps its files when the new ones would fail', async t => {
    for (const [files, cause] of [
      [expiredCa, /CA .* expired on/],
      [elsewhere, /wrong host/],
      [expiredIntermediate, /fail a handshake/],
    ] as const) {
      install(files)
      await logged('security.reload-failed', cause)
      t.match(await http(node, pd, '/live'), { status: 200 })
    }
    t.same(of('security.reloaded'), [])
    install(node)
  })

  await t.test('logs why a client rejects it, and the client names the same cause', async t => {
    const distrusting = { ...node, caPath: foreign.caPath }
    await t.rejects(connect({ pd, tls: distrusting, timeoutMs: 300 }), /server's TLS certificate .*wrong CA/)
    t.match(await logged('security.refused', /"node" rejected this node: .*wrong CA/), { remote: /^127/ })
    await t.rejects(connect({ pd: `localhost:${port}`, tls: node, timeoutMs: 300 }), /not valid for localhost/)
    await logged('security.refused', /rejected this node: .*not valid for localhost/)
    await t.rejects(connect({ pd, tls: onlyIntermediate }), /only an intermediate CA/)
    await t.rejects(connect({ pd, tls: expiredCa }), /CA .* expired on/)
    const flags = [
      '--pd',
      pd,
      '--ca-path',
      distrusting.caPath,
      '--cert-path',
      node.certPath,
      '--key-path',
      node.keyPath,
    ]
    for (const command of [['status'], ['member']]) {
      t.match(await karstUntil(['ctl', ...command, ...flags], ({ err }) => err.includes('TLS')), {
        code: 1,
        err: /wrong CA/,
      })
    }
  })

  await t.test('logs the handshakes that other programs give up', async t => {
    await t.rejects(
      once(connectTls({ host: '127.0.0.1', port, ...pemOf({ ...node, caPath: foreign.caPath }) }), 'secureConnect'),
    )
    t.match(await logged('security.refused', /rejects this node's certificate/), { remote: /^127/ })
    const alertUnknownCa = Buffer.from('15030300020230', 'hex')
    const relay = connectTcp(port, '127.0.0.1')
    const hello = await clientHello()
    relay.write(hello)
    await once(relay, 'data')
    relay.end(alertUnknownCa)
    t.ok(await logged('security.refused', /does not trust the CA/))
  })
})

async function clientHello(): Promise<Buffer> {
  return await new Promise(resolve => {
    connectTls({
      socket: new Duplex({
        read: () => undefined,
        write: (chunk: Buffer) => {
          resolve(chunk)
        },
      }),
      maxVersion: 'TLSv1.2',
    })
  })
}

t.test('timeoutMs limits the whole start of a cluster', async t => {
  // These stores refuse PD's certificate, so they never join.
  const storeConfig = keysOf(foreign)
  await t.rejects(startCluster({ tls: node, stores: 1, storeConfig, timeoutMs: 1_500 }), {
    code: 'notSettled',
    message: /stores have not joined the cluster after 1500 ms/,
  })
  await t.rejects(startCluster({ pd: 3, timeoutMs: 1 }), {
    code: 'notSettled',
    message: /PD has not started after 1 ms/,
  })
})

t.test('a node without TLS logs a client that uses it', async t => {
  const { log, of } = recordedLog()
  const cluster = await startCluster({ stores: 0, log })
  t.teardown(() => cluster.close())
  await t.rejects(connect({ pd: cluster.pdAddresses, tls: node, timeoutMs: 300 }), /responded in plaintext/)
  t.match(of('security.refused')[0], { reason: /TLS handshake on a plaintext port/ })
})
