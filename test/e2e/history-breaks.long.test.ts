/** A continuous backup and a watch meet the manual's three procedures for a disaster, with real folders and the real commands. */
import { cpSync, rmSync } from 'node:fs'
import t from 'tap'
import { dataRanges } from '../../src/backup/spaces.js'
import { MissedIngestError } from '../../src/client/errors.js'
import { fromUtf8 } from '../../src/common/encoding/bytes.js'
import { physicalOf } from '../../src/common/ids.js'
import { tsZero } from '../../src/common/keys/ts-codec.js'
import { waitServing } from '../../src/verify/cluster-access.js'
import { waitFor } from '../../src/verify/waiting.js'
import { onCluster } from '../backup/kit.js'
import { folder as temporaryFolder, karst, patientElections, type Run } from '../cli/kit.js'
import { readyMsMax, startProcesses } from './kit.js'

t.test('a restored copy, a rebuilt PD and replaced stores', async t => {
  const location = temporaryFolder(t)
  const { cluster, connection, folder } = await startProcesses(t, {
    stores: 1,
    flags: [
      ...patientElections,
      ...['--set', `backup.allowed-locations=${location}`],
      ...['--set', 'raftstore.pd-store-heartbeat-tick-interval=200ms'],
    ],
    pdFlags: ['--set', 'replication.max-replicas=1'],
  })
  const [{ client, pd }, store] = [connection, cluster.stores[0]!]
  const env = { ...process.env, HOME: folder }
  const run = (...args: string[]): Promise<Run> => karst([...args, '--pd', cluster.pd.address], { env })
  const runUntil = (code: number, ...args: string[]): Promise<Run> =>
    waitFor(args.join(' '), readyMsMax, () => run(...args).then(one => (one.code === code ? one : undefined)), 300)
  const put = (value: string): Promise<unknown> => client.transact(txn => Promise.resolve(txn.put('key', value)))
  const stopAll = (): Promise<unknown> => Promise.all(cluster.nodes.map(node => cluster.kill(node)))
  const startAll = async (): Promise<void> => {
    for (const node of cluster.nodes) cluster.launch(node)
    await waitServing(connection, readyMsMax, 'again')
  }
  const firstChange = async (from: bigint): Promise<string> => {
    const changes = client.watch({ key: 'key', from })[Symbol.asyncIterator]()
    const next = await changes.next().finally(() => changes.return?.())
    return next.done === true ? '' : fromUtf8(next.value.value!)
  }

  const beforeCopy = await pd.tso(1)
  await stopAll()
  for (const { dataDir } of cluster.nodes) cpSync(dataDir, `${dataDir}-copy`, { recursive: true })
  await startAll()
  await put('abandoned')
  const abandoned = await pd.tso(1)
  await stopAll()
  for (const { dataDir } of cluster.nodes) {
    rmSync(dataDir, { recursive: true })
    cpSync(`${dataDir}-copy`, dataDir, { recursive: true })
  }
  await startAll()
  await put('first')
  await t.rejects(firstChange(abandoned), MissedIngestError)
  t.equal(await firstChange(beforeCopy), 'first')
  t.match(await run('ctl', 'declare-rewind'), { code: 0, out: /Nothing was changed/ })
  t.equal(await firstChange(beforeCopy), 'first')
  const beforeDeclaration = await pd.tso(1)
  t.match(await run('ctl', 'declare-rewind', '--yes'), { code: 0, out: /Copy their data again/ })
  await t.rejects(firstChange(beforeDeclaration), MissedIngestError)

  t.match(await run('backup', 'create', location, '--continuous'), { code: 0 })
  await stopAll()
  rmSync(cluster.pd.dataDir, { recursive: true })
  cluster.launch(store)
  const rebuild = ['ctl', 'recover-pd', '--stores', store.address, '--data-dir', cluster.pd.dataDir, '--name', 'pd-0']
  const rebuilt = await waitFor('the rebuild', readyMsMax, async () => {
    const { code, out } = await karst([...rebuild, '--yes'], { env })
    return code === 0 ? out : undefined
  })
  t.match(rebuilt, /The log backup task is lost/)
  await startAll()
  await runUntil(0, 'ctl', 'scheduler', 'resume', 'all')
  t.match(await run('ctl', 'status'), { code: 1, out: /log backup task was lost with PD's data/ })
  t.match(await run('backup', 'status'), { code: 1, out: /was lost with PD's data/ })
  t.match(await run('backup', 'status', '--json'), { code: 1, out: /"task": ?null[^]*was lost/ })
  await t.rejects(firstChange(abandoned), MissedIngestError, 'the rebuilt PD knows of the copy')
  t.ok((await pd.controlLogBackup({})).rewoundMs! > physicalOf(beforeDeclaration), 'and of its declaration')
  const held = await pd.raiseSafePoint(await pd.tso(1))
  t.ok(held.safePoint < beforeCopy, 'GC does not pass what the lost barriers held')
  await pd.dropGcBarrier('gc_worker')
  t.match(await run('backup', 'create', location, '--continuous'), { code: 0 })
  t.notMatch((await run('ctl', 'status')).out, /log backup/)

  await put('second')
  const written = await pd.tso(1)
  await waitFor(
    'the log',
    readyMsMax,
    async () => (await pd.controlLogBackup({})).task!.storedTs > written || undefined,
  )
  const lostId = String((await pd.getStores())[0]!.storeId)
  await cluster.kill(store)
  rmSync(store.dataDir, { recursive: true })
  await runUntil(0, 'ctl', 'store', 'offline', lostId)
  await runUntil(0, 'ctl', 'store', 'tombstone', lostId, '--force')
  cluster.launch(store)
  const recovered = await runUntil(0, 'ctl', 'unsafe-recover', '--stores', lostId, '--yes')
  t.match(recovered.out + recovered.err, /the log backup has ended/)
  t.match(await run('backup', 'status'), {
    code: 1,
    out: /has failed[^]*unsafe recovery[^]*create LOCATION --continuous/,
  })
  t.match(await run('backup', 'create', location, '--incremental'), { code: 1, err: /lost writes.*Take a full backup/ })
  const range = { ...dataRanges.txn[0]!, isRaw: false, sinceTs: tsZero, fileBytes: 1 << 20, commitTs: written }
  const exported = onCluster(cluster, link => link.exporter(written)(undefined, range))
  await t.rejects(exported, /an unsafe recovery at/, 'an export from before the recovery, as BR would request it')
  t.match(await run('backup', 'restore', location, '--to', 'latest'), { code: 0 })
  t.equal(fromUtf8((await client.transact(txn => txn.get('key')))!), 'second')
  t.ok((await pd.getGcStatus()).safePoint >= written, 'the restore has closed the history before its point')
  const again = await run('backup', 'create', location, '--continuous')
  t.match([again.code, again.out + again.err], [0, /the previous log had ended/])
  t.match(await run('backup', 'status'), { code: 0, out: /is running/ })
  const listed = await karst(['backup', 'list', location, '--json'])
  t.equal(listed.out.match(/"status": ?"restorable"/g)?.length, 3, 'each history has an interval')
  t.match(await karst(['backup', 'verify', location]), { code: 0 })
})
