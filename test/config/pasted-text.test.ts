import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { readPlacement } from '../../src/cli/ctl/placement-input.js'
import { readToml, readTomlText } from '../../src/config/toml.js'
import { testCertificate } from '../../src/security/test-authority.js'
import { TlsCredentials } from '../../src/transport/tls/credentials.js'
import { folder } from '../cli/kit.js'

const home = folder(t)

t.test('a syntax error names characters that come from pasting', async t => {
  const cases = [
    ['“', /typographic quote “ \(U\+201C\)/],
    ['\u00a0', /invisible character U\+00A0/],
    ['\u200b', /U\+200B/],
  ] as const
  const path = join(home, 'rules.json')
  for (const [character, hint] of cases) {
    t.match(readToml(`a = 1\nb = ${character}"x"`).mistakes, [{ place: { line: 2 }, text: hint }])
    writeFileSync(path, `{\n"id": ${character}"x"\n}`)
    await t.rejects(readPlacement(path), { message: hint })
  }
  t.match(readToml('```toml\na = 1').mistakes, [{ text: /Markdown fence/ }])
  t.same(readToml('a = "“x”\u00a0"').mistakes, [])
})

t.test('an invalid byte is an error in a key or value of TOML, and harmless in a comment', async t => {
  const path = join(home, 'latin1.toml')
  const read = (text: string): string => {
    writeFileSync(path, text, 'latin1')
    return readTomlText(path)
  }
  t.equal(read('# Zürich\na = "#" # Zürich'), '# Z\ufffdrich\na = "#" # Z\ufffdrich')
  for (const text of ['# ü\na = "ü"', 'a = """\n# ü\n"""', 'a = 1\n["ü"]'])
    t.throws(() => read(text), /latin1\.toml:2: .*not valid UTF-8/, text)
})

t.test('PEM files are read in the forms that editors and templates give them', async t => {
  const files = await testCertificate(join(home, 'ca'), 'node')
  const [ca, cert, key] = [files.caPath, files.certPath, files.keyPath].map(path => readFileSync(path, 'utf8')) as [
    string,
    string,
    string,
  ]
  const clean = new TlsCredentials(files).current
  const forms: Record<string, (text: string) => string | Buffer> = {
    'byte order mark': text => `\ufeff${text}`,
    'UTF-16': text => Buffer.from(`\ufeff${text.replaceAll('\n', '\r\n')}`, 'utf16le'),
    CR: text => text.replaceAll('\n', '\r'),
    indented: text => text.replace(/^/gm, '    '),
  }
  for (const [name, form] of Object.entries(forms)) {
    t.same(new TlsCredentials({ ca: form(ca), cert: form(cert), key: form(key) }).current.pem, clean.pem, name)
  }
  for (const joined of [`\ufeff${cert}\ufeff${ca}`, cert.trimEnd() + ca]) {
    t.equal(new TlsCredentials({ ca: joined, cert, key }).current.pem.ca, cert + ca, 'concatenated files')
  }
  t.throws(() => new TlsCredentials({ ca, cert: clean.chain[0].raw, key }), /DER or PKCS #12/)
  t.throws(() => new TlsCredentials({ ca, cert, key: cert }), /contains no PEM private key/)
  t.throws(
    () => new TlsCredentials({ ca, cert, key: key.replace(/(BEGIN|END) (EC )?/g, '$1 ENCRYPTED ') }),
    /has a passphrase/,
  )
})
