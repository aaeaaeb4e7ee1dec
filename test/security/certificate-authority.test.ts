/** The CA's certificates, checked by Node and by the `openssl` program, which also makes the CAs that karst has not created. */
import { execFileSync } from 'node:child_process'
import { X509Certificate } from 'node:crypto'
import { appendFileSync, copyFileSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { CertificateAuthority } from '../../src/security/certificate-authority.js'
import { commonNameOf, TlsCredentials } from '../../src/transport/tls/credentials.js'
import { folder } from '../cli/kit.js'

const openssl = (cwd: string, command: string): string =>
  execFileSync('openssl', command.split(' '), { cwd, encoding: 'utf8', stdio: 'pipe' })
const read = (path: string): X509Certificate => new X509Certificate(readFileSync(path))
const daysOf = ({ validFromDate, validToDate }: X509Certificate): number =>
  (validToDate.getTime() - validFromDate.getTime()) / 86_400_000

t.test('a certificate has the names, usages and lifetime that were requested', async t => {
  const authority = await new CertificateAuthority(join(folder(t), 'tls')).create()
  const hosts = ['10.0.0.1', '2001:db8::1', '::ffff:10.0.0.2', 'pd-1.example.com']
  const startMs = Date.now()
  const files = await authority.issue('tidb', { commonName: 'tidb@10.0.0.1+2', hosts, days: 30 })
  const certificate = read(files.certPath)
  t.equal(commonNameOf(certificate), 'tidb@10.0.0.1+2')
  t.equal(
    certificate.subjectAltName,
    'IP Address:10.0.0.1, IP Address:2001:DB8:0:0:0:0:0:1, IP Address:0:0:0:0:0:FFFF:A00:2, DNS:pd-1.example.com',
  )
  t.strictSame([certificate.ca, daysOf(certificate)], [false, 30])
  t.strictSame([read(files.caPath).ca, daysOf(read(files.caPath))], [true, 3_650])
  t.ok(
    certificate.validFromDate.getTime() > startMs - 1_000,
    'it is not backdated, because withdrawals go by this date',
  )
  t.equal(statSync(files.keyPath).mode & 0o777, 0o600)
  for (const purpose of ['sslserver', 'sslclient'])
    t.match(openssl(authority.folder, `verify -x509_strict -purpose ${purpose} -CAfile ca.pem tidb.pem`), /OK/)
})

const keys = {
  'the P-256 key that 0.8.0 wrote': 'ecparam -name prime256v1 -genkey -noout',
  'a P-384 key after its parameters': 'ecparam -name secp384r1 -genkey',
  'an RSA key in PKCS #8': 'genpkey -algorithm RSA -pkeyopt rsa_keygen_bits:2048',
  'an Ed25519 key': 'genpkey -algorithm ed25519',
}
for (const [name, generate] of Object.entries(keys)) {
  t.test(`an existing CA signs with ${name}`, async t => {
    const home = folder(t)
    // A CA chooses its own key identifier, and its certificates must repeat it.
    const id = name.includes('0.8.0') ? 'hash' : '0123456789'
    writeFileSync(
      join(home, 'extensions'),
      `basicConstraints=critical,CA:true\nkeyUsage=critical,keyCertSign\nsubjectKeyIdentifier=${id}\n`,
    )
    openssl(home, `${generate} -out ca-key.pem`)
    openssl(home, 'req -new -key ca-key.pem -utf8 -subj /C=CH/O=Zürich/CN=CA -out request')
    openssl(home, 'x509 -req -in request -signkey ca-key.pem -days 3650 -extfile extensions -out ca.pem')
    const files = await new CertificateAuthority(home).issue('node')
    t.match(openssl(home, 'verify -x509_strict -CAfile ca.pem node.pem'), /OK/)
    t.doesNotThrow(() => new TlsCredentials(files))
  })
}

t.test('a CA whose kind of key cannot sign gets advice', async t => {
  const home = folder(t)
  openssl(home, 'req -x509 -newkey ed448 -nodes -keyout ca-key.pem -subj /CN=CA -out ca.pem')
  await t.rejects(new CertificateAuthority(home).issue('node'), { message: /is not an RSA.*karst cluster replace-ca/ })
})

t.test('the first CA of the file signs, and only with its own key', async t => {
  const old = await new CertificateAuthority(folder(t)).create()
  const next = await new CertificateAuthority(folder(t)).create()
  const { caPath, keyPath } = old.filesOf('ca')
  appendFileSync(caPath, readFileSync(next.filesOf('ca').caPath))
  const { certPath } = await old.issue('node')
  t.ok(read(certPath).verify(read(caPath).publicKey))
  copyFileSync(next.filesOf('ca').keyPath, keyPath)
  await t.rejects(old.issue('node'), { code: 'config', message: /ca-key\.pem is not the key of .*ca\.pem$/ })
  t.doesNotThrow(() => new TlsCredentials(old.filesOf('node')), 'the failure has replaced no file')
})
