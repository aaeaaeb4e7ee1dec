/** A release's large backup restores, and the cluster that the release restored keeps its history (data-restored.ts). */
import { readFileSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import t, { type Test } from 'tap'
import { fromUtf8 } from '../../src/common/encoding/bytes.js'
import { connect, openTable, startCluster, type KarstClient } from '../../src/index.js'
import { patienceMs } from '../../src/verify/waiting.js'
import { CliSession } from '../cli/cli-session.js'
import { folder } from '../cli/kit.js'
import { unpack } from './archive.js'
import { plainProducts, regionRows, type RecordedRestore, type Saved } from './data-restored.js'
import { productOf } from './data-tenants.js'
import { setClock } from './recorded-time.js'
import { currentRoot, releasesSince, type ReleaseName } from './releases.js'
import { rowsOfScan } from './stored-contents.js'

async function open(t: Test, release: ReleaseName, source: 'folders' | 'backup') {
  const home = folder(t)
  unpack(`${release}-restored`, home)
  const recorded = JSON.parse(readFileSync(join(home, 'restored.json'), 'utf8')) as RecordedRestore
  const files = readdirSync(home, { recursive: true, encoding: 'utf8' })
  t.equal(files.filter(path => /^backups\/[^/]+\/pieces\/\w+\.json$/.test(path)).length, 2, 'the recording has pieces')
  const options = readFileSync(join(home, files.find(path => path.startsWith('store-1/db/OPTIONS-'))!), 'utf8')
  t.match(options, /rocksdb_version=11\./, 'and a folder of the pinned RocksDB')
  setClock(t, recorded.atMs + 60_000)
  const cluster = await startCluster({
    stores: 1,
    ...(source === 'folders' && { dataDir: home }),
    pdConfig: { 'replication.max-replicas': 1 },
    storeConfig: { 'storage.reserve-space': '0B' },
    timeoutMs: patienceMs,
  })
  const cli = new CliSession(currentRoot, home)
  const pd = [...cluster.pdAddresses]
  t.teardown(() => Promise.all([cli.close(), cluster.close()]))
  if (source === 'backup') {
    await cli.mustRun(['backup', 'verify', 'backups'])
    await cli.mustRun(['backup', 'restore', 'backups', '--to', 'latest', '--pd', pd.join()])
  }
  const late = await connect({ pd, keyspace: 'late', timeoutMs: patienceMs })
  t.teardown(() => late.close())
  return { recorded, late, first: cluster.client({ timeoutMs: patienceMs }) }
}

const fenced = (client: KarstClient, { fence }: Saved): Promise<void> =>
  client.transact(txn => txn.put('report', 'done'), { fence })

async function nextJob(client: KarstClient, from: string | bigint): Promise<string | undefined> {
  for await (const { key } of client.watch({ prefix: 'job/', from })) return fromUtf8(key)
  return undefined
}

for (const release of releasesSince('2f1d7745')) {
  for (const source of ['folders', 'backup'] as const) {
    t.test(`a restored cluster goes on from the ${source} of ${release}`, async t => {
      const { recorded, late, first } = await open(t, release, source)
      t.same(await rowsOfScan(first.raw.scan({})), regionRows)
      const table = await openTable(late, plainProducts)
      await late.transact(txn => table.insert(txn, productOf(3)))
      t.same(await table.query().useIndex('byPrice').toArray(), [1, 2, 3].map(productOf), 'a keyspace of the log')

      await t.rejects(fenced(late, recorded.source), { code: 'LockLost', message: /before a restore/ })
      await t.rejects(nextJob(late, recorded.source.position), { name: 'MissedIngestError' })
      await t.rejects(nextJob(late, BigInt(recorded.source.ts)), { code: 'TooOld' }, 'a restore moves the safe point')
      if (source === 'backup') return
      await t.resolves(fenced(late, recorded.target), 'a token of the present history holds its lock')
      t.equal(await nextJob(late, recorded.target.position), 'job/2', 'and its position resumes')
    })
  }
}
