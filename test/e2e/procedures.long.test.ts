/**
 * The procedures of backup and maintenance in docs/operate that need no TiDB, from the pages' own commands, beside transactions, a watch and a
 * continuous backup. recovery-manual.test.ts has the recovery procedures, and `npm run compat -- tidb ticdc` those with TiDB.
 */
import t, { type Test } from 'tap'
import { startCluster } from '../../src/server/cluster.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { bucket, isolateProcess, S3Server } from '../backup/s3-server.js'
import { PageShell } from '../docs/page-shell.js'
import { expectEntries, expectRestorable, Ledger } from './ledger.js'
import { NodeCluster, type RunningNode } from './node-kit.js'

isolateProcess()
const s3 = await S3Server.start()
t.teardown(() => s3.close())
const cluster = await NodeCluster.start(t)
const startNode = (name: string): Promise<RunningNode> =>
  cluster.node(['--data-dir', name, '--addr', '127.0.0.1:0', '--stores', '1', '--labels', `host=${name}`])
const [, second] = await Promise.all(['db-1', 'db-2', 'db-3'].map(startNode))
const shell = new PageShell({
  folder: cluster.path('shell'),
  pd: cluster.pdAddress,
  names: {
    '10.0.0.1:2379': cluster.pdAddress,
    '/backups': cluster.path('backups'),
    'http://10.0.0.9:8333': s3.endpoint,
    '=…': '=test',
    's3://bucket/': `s3://${bucket}/`,
  },
  environment: s3.environment,
})
t.teardown(shell.close)
const untilHealthy = (): Promise<string> =>
  waitFor('a healthy cluster', patienceMs, () => shell.run('karst ctl status'), 1_000)
await untilHealthy()
const ledger = await Ledger.start([cluster.pdAddress])
t.teardown(() => ledger.close())

/** @param restore  gets the PD address of a new cluster, which must then have the entries */
async function expectRestored(
  t: Test,
  entries: readonly number[],
  restore: (pd: string) => Promise<unknown>,
): Promise<void> {
  const target = await startCluster({ stores: 1 })
  try {
    await restore(target.pdAddresses.join())
    await t.resolves(expectEntries(target.client(), entries), 'the restored cluster has every entry')
  } finally {
    await target.close()
  }
}

await t.test('operate/backup.md', async t => {
  const page = 'operate/backup.md'
  const latest = (pd: string): Promise<string> =>
    shell.run(`karst backup restore s3://bucket/karst --to latest --pd ${pd}`)
  await shell.block(page, 'Continuous backups')
  await shell.block(page, 'Continuous backups', 0, { 'karst backup stop': ':' })

  await expectRestored(t, await ledger.mark(), pd => shell.block(page, 'Commands', 0, { '10.0.1.1:2379': pd }))
  const entries = await ledger.mark()
  await shell.block(page, 'Incremental backups')
  await expectRestored(t, entries, pd => shell.run(`karst backup restore /backups --pd ${pd}`))

  await shell.block(page, 'Backup')
  await shell.block(page, 'S3')
  await shell.block(page, 'Deleting old backups')
  await expectRestored(t, await ledger.markLogged(), latest)
  await shell.block(page, 'Deleting old backups', 0, { '14d': '1s' })
  await shell.run('karst backup verify s3://bucket/karst')
  await expectRestored(t, await ledger.markLogged(), latest)
  await ledger.expectWhole()
  t.same(shell.omitted(page), [])
})

await t.test('operate/maintenance.md', async t => {
  const { pd } = cluster.connection
  const location = cluster.path('logged')
  await shell.run(`karst backup stop; karst backup create ${location} --continuous`)
  const run = (heading: string, start: string): Promise<string> =>
    shell.run(PageShell.span('operate/maintenance.md', heading, `karst ctl ${start}`))

  const { region } = (await pd.getRegion(new Uint8Array()))!
  const examples = { 42: String(region.regionId), NAME: 'db-2', KEY: 'ledger/a/1' }
  for (const command of [
    'status',
    'events',
    'explain',
    'node show',
    'hot',
    'slow',
    'lock',
    'mvcc',
    'resolved',
    'region check',
  ])
    await t.resolves(
      shell.run(PageShell.span('operate/symptoms.md', 'Inspect the cluster', `karst ctl ${command}`), examples),
      command,
    )

  await run('Nodes', 'node maintenance db-2')
  second!.signal('SIGTERM')
  t.match(await second!.ended, { code: 0 })
  await ledger.mark()
  await startNode('db-2')
  await run('Nodes', 'node maintenance db-2 --end')
  await untilHealthy()
  t.match(await run('Nodes', 'node show db-2'), /safe to stop/)

  await run('Scheduling', 'scheduler pause all')
  await t.rejects(shell.run('karst ctl status'), /paused/)
  await run('Scheduling', 'scheduler resume all')

  await pd.setGcBarrier({ owner: 'gc_worker', ts: await pd.tso(1), ttlMs: 3_600_000, reason: 'a removed TiDB' })
  t.match(await run('Garbage collection', 'gc'), /gc_worker/)
  await run('Garbage collection', 'gc drop')
  t.notMatch(await run('Garbage collection', 'gc'), /gc_worker/)

  await startNode('db-4')
  await run('Nodes', 'node remove db-2 --wait')
  await untilHealthy()
  await ledger.expectWhole()
  await t.resolves(expectRestorable(location, await ledger.markLogged()))
})
