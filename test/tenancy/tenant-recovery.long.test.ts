/** Grants through a backup, a restore, a restart and the loss of PD's data. pd/registry.test.ts has the parts in virtual time. */
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { PermissionDeniedError } from '../../src/client/errors.js'
import { utf8 } from '../../src/common/encoding/bytes.js'
import { startCluster } from '../../src/server/cluster.js'
import { createClusterSecretFile } from '../../src/security/cluster-secret.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { folder, karst } from '../cli/kit.js'
import { useSteadyClock } from '../steady-clock.js'
import { http, roleKeys } from '../security/kit.js'
import { own, startTenantCluster } from './tenant-kit.js'

useSteadyClock()

t.test('a restore brings the grants back, and a rebuilt PD has none', async t => {
  const { cluster: source, admin, node, tls } = await startTenantCluster(t)
  const run = (...args: string[]) =>
    karst([...args, '--ca-path', node.caPath, '--cert-path', node.certPath, '--key-path', node.keyPath])
  await admin.pd.setGrants([{ name: 'tenant', keyspace: own, access: 'read-only' }])
  await source.client({ keyspace: own, timeoutMs: patienceMs }).raw.put('k', 'saved')
  const location = folder(t)
  const dataDir = folder(t)
  t.match(await run('backup', 'create', location, '--pd', source.pdAddresses[0]!), { code: 0 })
  await source.close()

  const secret = join(folder(t), 'secret')
  createClusterSecretFile(secret)
  const config = { ...roleKeys, 'security.cluster-secret-file': secret }
  const target = await startCluster({ stores: 1, tls: node, dataDir, pdConfig: config, storeConfig: config })
  try {
    const pd = target.pdAddresses[0]!
    const store = target.stores[0]!
    t.match(await run('backup', 'restore', location, '--pd', pd), { code: 0 })
    const { raw } = target.client({ tls, keyspace: own, timeoutMs: patienceMs })
    t.same(await raw.get('k'), utf8('saved'))
    await t.rejects(raw.put('k', 'new'), PermissionDeniedError)
    await target.stopStore(0)
    await target.startStore(0)
    t.same(await raw.get('k'), utf8('saved'), 'a restarted store admits it again')

    const { name } = (await target.connection().pd.getMembers())[0]!
    await target.stopPd(0)
    rmSync(join(dataDir, name), { recursive: true })
    const flags = [
      '--stores',
      store.address,
      '--data-dir',
      join(dataDir, name),
      '--name',
      name,
      '--cluster-secret-file',
      secret,
    ]
    t.match(await run('ctl', 'recover-pd', ...flags, '--yes'), { code: 0, out: /set them again .*grants/ })
    await target.startPd(0)
    t.equal((await http(tls, pd, '/live')).status, 401)
    await waitFor('the store to drop the grant', patienceMs, async () =>
      (await http(tls, store.statusAddress, '/live')).status === 401 ? true : undefined,
    )
    await t.rejects(raw.get('k'), PermissionDeniedError)
  } finally {
    await target.close()
  }
})
