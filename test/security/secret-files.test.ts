/** A key that other users can read is refused or reported. A group that can only read it is the operator's choice. */
import { chmodSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { encryptionSettings } from '../../src/config/encryption-fields.js'
import { mustLoadConfig } from '../../src/config/load.js'
import { tlsSettings } from '../../src/config/security-fields.js'
import { storeSchema } from '../../src/config/store-schema.js'
import { DataKeys } from '../../src/security/encryption/data-keys.js'
import { readKeyFile } from '../../src/security/encryption/master-key.js'
import { checkTlsFiles } from '../../src/security/node-certificate.js'
import { testCertificate } from '../../src/security/test-authority.js'
import { folder, karst } from '../cli/kit.js'
import { newKeyFile } from './encryption/kit.js'

const exposed = /can be read or written by other users \(mode 6\d\d\); run: chmod 600 /

t.test('a master key, which also serves as the key of a backup', async t => {
  const path = join(folder(t), 'master.key')
  newKeyFile(path)
  const keys = {
    'security.encryption.data-encryption-method': 'aes256-ctr',
    'security.encryption.master-key.type': 'file',
    'security.encryption.master-key.path': path,
  }
  const open = (): Promise<unknown> =>
    DataKeys.open(folder(t), encryptionSettings(mustLoadConfig(storeSchema, { flags: {}, keys })))
  for (const mode of [0o400, 0o440, 0o640, 0o600]) {
    chmodSync(path, mode)
    await t.resolves(open(), mode.toString(8))
  }
  for (const mode of [0o660, 0o602, 0o644]) {
    chmodSync(path, mode)
    await t.rejects(open(), { code: 'encryptionKey', message: exposed })
    await t.rejects(readKeyFile(path), exposed)
  }
  const sets = Object.entries(keys).flatMap(([key, value]) => ['--set', `${key}=${value}`])
  t.match(await karst(['node', ...sets, '--config-check']), { code: 2, err: exposed })
})

t.test(
  "a server's TLS key only gets a warning, so that neither an upgrade nor a renewal depends on its mode",
  async t => {
    const { caPath, certPath, keyPath } = await testCertificate(folder(t), 'node')
    const keys = { 'security.ca-path': caPath, 'security.cert-path': certPath, 'security.key-path': keyPath }
    const settings = tlsSettings(mustLoadConfig(storeSchema, { flags: {}, keys }))!
    for (const mode of [0o600, 0o640, 0o440]) {
      chmodSync(keyPath, mode)
      t.strictSame(await checkTlsFiles(settings), { warnings: [] })
    }
    // Kubernetes mounts a secret with this mode by default.
    chmodSync(keyPath, 0o644)
    t.match(await checkTlsFiles(settings), { mistake: undefined, warnings: [exposed] })
  },
)
