/**
 * A cluster under TLS with named keyspaces and grants. A tenant has left an alterable table, a held lock and a watch position in it.
 * Grants refer to the names of certificates, so the recording has none that could expire: each run issues its own.
 */
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type * as karst from '../../src/index.js'
import { TestAuthority, type CertificateFiles } from '../../src/security/test-authority.js'
import { patienceMs } from '../../src/verify/waiting.js'
import { CliSession } from '../cli/cli-session.js'
import { pack } from './archive.js'
import { Nodes, setFlags } from './nodes.js'
import { libraryOf, type ReleaseName } from './releases.js'

/** tenants.json: what the release printed, and what the tenant's program saved. */
export interface RecordedTenants {
  readonly keyspaces: readonly { readonly name: string; readonly id: number; readonly state: string }[]
  readonly grants: readonly object[]
  readonly removedId: number
  readonly fence: { readonly name: string; readonly token: string }
  /** Of a watch of `job/`, after `job/1`, which was committed together with `job/2`. */
  readonly position: string
}

/** The table is created with the index `byPrice`. That one is then dropped, and the unique `byName` is added. */
export const products = {
  name: 'products',
  columns: { id: 'integer', name: 'text', price: 'integer', details: 'json', addedAt: 'timestamp' },
  primaryKey: ['id'],
  alterable: true,
} as const

export const productOf = (id: number) => ({
  id,
  name: `product ${id}`,
  price: 10 * id,
  details: { tags: [id] },
  addedAt: new Date(1_000 * id),
})

export const roleSettings = { 'security.admin-cn': 'admin' } as const

export async function createAuthority(home: string): Promise<TestAuthority> {
  mkdirSync(join(home, 'certificates'))
  return await new TestAuthority(join(home, 'certificates')).create()
}

export function tlsFlags({ caPath, certPath, keyPath }: CertificateFiles): string[] {
  return ['--ca-path', caPath, '--cert-path', certPath, '--key-path', keyPath]
}

async function writeTable({ openTable }: typeof karst, client: karst.KarstClient): Promise<void> {
  const table = await openTable(client, { ...products, indexes: { byPrice: { columns: ['price'] } } })
  await client.transact(txn => table.upsert(txn, [1, 2].map(productOf)))
  await table.addIndex('byName', { columns: ['name'], unique: true })
  await table.dropIndex('byPrice')
  await client.transact(txn => table.upsert(txn, [productOf(3)]))
}

export async function watchFirstJob(client: karst.KarstClient): Promise<string> {
  const watch = client.watch({ prefix: 'job/', from: await client.pd.tso(1) })
  await client.transact(async txn => {
    for (const key of ['job/1', 'job/2']) await txn.put(key, 'queued')
  })
  await watch[Symbol.asyncIterator]().next()
  const position = watch.position!
  watch.close()
  return position
}

export async function recordTenants(release: ReleaseName, root: string, home: string): Promise<void> {
  const authority = await createAuthority(home)
  const node = await authority.issue('node')
  const security = setFlags({
    ...roleSettings,
    'security.ca-path': node.caPath,
    'security.cert-path': node.certPath,
    'security.key-path': node.keyPath,
  })
  const nodes = await Nodes.plan(home, {
    pd: 1,
    stores: 1,
    pdArgs: ['--set', 'replication.max-replicas=1', ...security],
    storeArgs: ['--set', 'storage.reserve-space=0B', ...security],
  })
  const library = await libraryOf(root)
  const cli = new CliSession(root, home)
  const pd = [...nodes.pdAddresses]
  const common = ['--pd', pd.join(), '--timeout', `${patienceMs}ms`, '--json', ...tlsFlags(node)]
  const run = async (line: string): Promise<RecordedTenants> =>
    JSON.parse(await cli.mustRun([...line.split(' '), ...common])) as RecordedTenants
  let client: karst.KarstClient | undefined
  try {
    await nodes.start(root)
    for (const name of ['shop', 'catalog', 'closed', 'removed']) await run(`ctl keyspace create ${name}`)
    const { keyspaces: created } = await run('ctl keyspace list')
    for (const { name, id } of created) await run(`kv put owner ${name} --keyspace ${id}`)
    const removedId = created.find(({ name }) => name === 'removed')!.id
    await run('ctl keyspace disable removed')
    await run('ctl keyspace remove removed --confirm removed')
    for (const name of ['shop-app', 'former-app']) await run(`ctl grant add ${name} shop`)
    client = await library.connect({
      pd,
      tls: await authority.issue('shop-app'),
      keyspace: 'shop',
      timeoutMs: patienceMs,
    })
    await writeTable(library, client)
    const position = await watchFirstJob(client)

    // As in data-folders.ts, the first phase is in RocksDB, and the second only in the Raft log.
    for (const one of [...nodes.stores, ...nodes.pd]) await one.stop()
    await nodes.start(root)
    await client.transact(txn => txn.delete('job/1'))
    await run('ctl keyspace disable closed')
    await run('ctl grant add shop-app catalog --read-only')
    await run('ctl grant remove former-app')
    await run('backup create backups')
    const { keyspaces } = await run('ctl keyspace list')
    const { grants } = await run('ctl grant list')
    // The test waits this long to take the lock over.
    const fence = await client.lock('report', { ttlMs: 2_000 })
    writeFileSync(join(home, 'tenants.json'), JSON.stringify({ keyspaces, grants, removedId, fence, position }))
  } finally {
    // The nodes end first, because closing the client would release the lock.
    await nodes.kill()
    await Promise.all([cli.close(), client?.close()])
  }
  pack(`${release}-tenants`, home, /^(pd-|store-|backups\/|tenants\.json$)/)
}
