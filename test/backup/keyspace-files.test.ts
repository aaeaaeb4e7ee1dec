/** The commands that restore one keyspace, with stores that download and convert the files themselves. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { utf8 } from '../../src/common/encoding/bytes.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { restoreBackup } from '../../src/backup/restore.js'
import { restoreKeyspace } from '../../src/backup/keyspace/restore.js'
import { DirectoryStorage } from '../../src/backup/storage/directory.js'
import { err } from '../../src/common/result.js'
import { startCluster } from '../../src/server/cluster.js'
import { patienceMs } from '../../src/verify/waiting.js'
import { folder, karst } from '../cli/kit.js'
import { useSteadyClock } from '../steady-clock.js'
import { onFaultyLink, type Fault } from './faulty-link.js'
import { onCluster } from './kit.js'

useSteadyClock()
const cluster = await startCluster({ stores: 1, dataDir: folder(t) })
t.teardown(() => cluster.close())
const { pd } = cluster.client()
const run = (...args: string[]) => karst([...args, '--pd', cluster.pdAddresses[0]!])
const numberOf = async (name: string): Promise<number> => (await pd.listKeyspaces({ name })).keyspaces[0]!.id

async function rowsOf(name: string): Promise<string[]> {
  const client = cluster.client({ keyspace: await numberOf(name), timeoutMs: patienceMs })
  const rows = await client.snapshot().scan().toArray()
  for await (const row of client.raw.scan({ prefix: '' })) rows.push(row)
  return rows.map(({ key, value }) => `${String(Buffer.from(key))}=${String(Buffer.from(value))}`)
}

async function create(name: string) {
  const { keyspace } = await pd.changeKeyspace({ action: 'create', name })
  const client = cluster.client({ keyspace: keyspace.id, timeoutMs: patienceMs })
  await client.transact(txn => {
    for (const key of ['a', 'gone', 'm', 'z']) txn.put(key, key === 'm' ? name.repeat(1_000) : name)
  })
  for (const key of ['raw-a', 'raw-z']) await client.raw.put(key, name)
  return client
}

await t.test('stores move a chain of backups to another number, and check it by their digests', async t => {
  const client = await create('chain')
  const location = folder(t)
  await cluster.client().transact(txn => txn.put('key', 'default'))
  t.match(await run('backup', 'create', location, '--hold', '1h'), { code: 0 })
  await client.transact(txn => {
    txn.delete('gone')
    txn.put('new', 'v')
  })
  t.match(await run('backup', 'create', location, '--incremental', '--hold', '1h'), { code: 0 })
  const storage = new DirectoryStorage(location)
  const toId = (await numberOf('chain')) + 1
  const scans: string[] = []
  const restored = await onCluster(cluster, async link => {
    // Each file then spans two regions.
    for (const text of [`r\0\0${String.fromCharCode(toId)}raw-m`, `x\0\0${String.fromCharCode(toId)}h`]) {
      const key = encodeBytes(utf8(text))
      await link.call('SplitRegion', 'idempotentWrite', key, context => ({ context, keys: [key] }))
    }
    const forRestore = link.forRestore.bind(link)
    link.forRestore = restoreRun => {
      const fenced = forRestore(restoreRun)
      const call = fenced.call.bind(fenced)
      fenced.call = (name, ...rest) => {
        if (['KvScan', 'RawExport'].includes(name)) scans.push(name)
        return call(name, ...rest)
      }
      const callStoreById = fenced.callStoreById.bind(fenced)
      fenced.callStoreById = (storeId, name, ...rest) => {
        if (name === 'StageRows') scans.push(name)
        return callStoreById(storeId, name, ...rest)
      }
      return fenced
    }
    const options = { concurrency: 2, bytesPerSecond: 0, withMetadata: true }
    return await restoreKeyspace(link, storage, { ...options, keyspace: 'chain', as: 'chain-copy' })
  })
  t.match(restored, { keyspace: { id: toId }, keys: 6, warnings: { length: 0 } })
  t.same(scans, [], 'the full backup has not passed through the command')
  t.same(await rowsOf('chain-copy'), await rowsOf('chain'))
  t.match(await run('backup', 'restore', location, '--keyspace', 'DEFAULT', '--as', 'zero'), { code: 0 })
  t.same(await rowsOf('zero'), ['key=default'])
  t.match(await run('backup', 'create', location, '--incremental'), { code: 0 }, 'the chain goes on')
})

await t.test('--replace prints how to undo it, with an encrypted location', async t => {
  const client = await create('shop')
  const location = folder(t)
  const keyFile = join(folder(t), 'key')
  writeFileSync(keyFile, 'ab'.repeat(32), { mode: 0o600 })
  const backup = (command: string, ...args: string[]) =>
    run('backup', command, location, '--key-file', keyFile, ...args)
  t.match(await backup('create'), { code: 0 })
  const saved = await rowsOf('shop')
  await client.transact(txn => txn.put('a', 'mistake'))
  const mistaken = await rowsOf('shop')
  t.match(await backup('restore', '--replace'), { code: 2, err: /need --keyspace/ })
  t.match(await backup('abandon', '--keyspace', 'shop'), { code: 1, err: /"shop" has no unfinished restore/ })
  const { code, out } = await backup('restore', '--keyspace', 'shop', '--replace')
  t.equal(code, 0)
  t.same(await rowsOf('shop'), saved)
  t.match(await run(.../to undo this: +karst (.*)/.exec(out)![1]!.split(' ')), { code: 0 })
  t.same(await rowsOf('shop'), mistaken)
  t.match(await backup('restore', '--keyspace', 'shop', '--raw', 'none'), { code: 2, err: /--raw needs --replace/ })
  const kept = await backup('restore', '--keyspace', 'shop', '--replace', '--raw', 'present')
  t.match(kept, { code: 0, err: /keeps its present raw rows/ })
  t.same(await rowsOf('shop'), saved)
})

await t.test(
  "a keyspace's restore that release 0.7.0 has left under the cluster's mark is finished, or abandoned",
  async t => {
    const location = folder(t)
    await create('marked')
    t.match(await run('backup', 'create', location), { code: 0 })
    const saved = await rowsOf('marked')
    const interrupt = async (): Promise<void> => {
      t.match(await run('ctl', 'keyspace', 'disable', 'marked'), { code: 0 })
      t.match(await run('ctl', 'keyspace', 'remove', 'marked', '--confirm', 'marked'), { code: 0 })
      let ingests = 0
      const fault: Fault = ({ name }) =>
        name === 'IngestFiles' && ++ingests > 1
          ? { answered: true, result: err({ kind: 'InvalidArgument', reason: 'interrupted' }) }
          : undefined
      // That release restores every keyspace like this.
      const options = { concurrency: 1, bytesPerSecond: 0, withMetadata: true, keyspace: 'marked' }
      const restoring = onFaultyLink(cluster, fault, link =>
        restoreBackup(link, new DirectoryStorage(location), options),
      )
      await t.rejects(restoring, { message: /finish it with `karst backup restore .* --keyspace marked`/ })
    }
    const restore = (...args: string[]) => run('backup', 'restore', location, '--keyspace', 'marked', ...args)

    await interrupt()
    t.match(await restore('--replace'), { code: 1, err: /is unfinished/ })
    t.match(await restore(), { code: 0, out: /resumed and finished/ })
    t.same(await rowsOf('marked'), saved)

    await interrupt()
    t.match(await run('backup', 'abandon', location, '--keyspace', 'marked'), { code: 0 })
    t.same(await rowsOf('marked'), [])
    t.match(await restore(), { code: 0, out: /keyspace marked, number/ })
    t.same(await rowsOf('marked'), saved)
  },
)

await t.test('without a time, a removed keyspace comes back as it last was', async t => {
  const client = await create('logged')
  const location = folder(t)
  t.match(await run('backup', 'create', location, '--continuous'), { code: 0 })
  await client.transact(txn => txn.put('after', 'the base'))
  const last = await rowsOf('logged')
  t.match(await run('ctl', 'keyspace', 'disable', 'logged'), { code: 0 })
  t.match(await run('ctl', 'keyspace', 'remove', 'logged', '--confirm', 'logged'), { code: 0 })
  t.match(await run('backup', 'stop'), { code: 0 })
  t.match(await run('backup', 'restore', location, '--keyspace', 'logged'), { code: 0 })
  t.same(await rowsOf('logged'), last)
})
