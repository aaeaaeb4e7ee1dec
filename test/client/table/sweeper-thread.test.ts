/** The sweeper's real thread, in a cluster with TLS, roles and RocksDB. sweeper.test.ts has its behaviour. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { openTable } from '../../../src/client/table/index.js'
import { patienceMs, waitFor } from '../../../src/verify/waiting.js'
import { folder, karst } from '../../cli/kit.js'
import { useSteadyClock } from '../../steady-clock.js'
import { own, startTenantCluster } from '../../tenancy/tenant-kit.js'
import { sessionsDefinition, storedKeys } from './expiry-kit.js'

useSteadyClock()

void t.test("the shell knows a tenant's expiring table, and PD deletes its expired rows", async t => {
  const files = folder(t)
  const { cluster, node, tls, admin } = await startTenantCluster(t, { dataDir: folder(t) })
  await admin.pd.setGrants([{ name: 'tenant', keyspace: own, access: 'read-write' }])
  const client = cluster.client({ tls, keyspace: own, timeoutMs: patienceMs })
  const flags = ['--ca-path', node.caPath, '--cert-path', node.certPath, '--key-path', node.keyPath]
  const table = async (...args: string[]): Promise<string> =>
    (await karst(['table', ...args, '--keyspace', String(own), '--pd', cluster.pdAddresses[0]!, ...flags])).out
  const definition = join(files, 'sessions.json')
  const rows = join(files, 'sessions.jsonl')
  writeFileSync(definition, JSON.stringify(sessionsDefinition))
  writeFileSync(rows, '{"id":1,"user":"gone","until":"2020-01-01T00:00:00Z"}\n{"id":2,"user":"stays"}\n')
  await table('import', 'sessions', rows, '--create', definition)
  const sessions = await openTable(client, { ...sessionsDefinition, name: 'sessions' })
  // The lock keeps the sweeper from the row while the shell reads it.
  await using holder = client.begin({ pessimistic: true, idleMs: 10 * patienceMs })
  await sessions.getForUpdate(holder, { id: 1 })

  t.match(await table('describe', 'sessions'), /^table sessions.*, rows expire at until\n/)
  t.has(JSON.parse(await table('describe', 'sessions', '--json')), { expiresAt: 'until' })
  for (const read of [
    ['get', 'sessions', 'id=1'],
    ['scan', 'sessions'],
    ['export', 'sessions'],
  ]) {
    t.notMatch(await table(...read), /gone/, read.join(' '))
    t.match(await table(...read, '--with-expired'), /gone/, read.join(' '))
  }
  t.match(await table('set', 'sessions', 'id=3', 'user=late', 'until=2020-01-01T00:00:00Z'), /inserted/)

  await holder.rollback()
  await waitFor('the deletion', patienceMs, async () =>
    (await storedKeys(client, 'sessions')) === 3 ? true : undefined,
  )
  t.has(await sessions.check(), { isConsistent: true, rows: 1 })
})
