import { mkdirSync, readdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { listBackups } from '../../src/backup/catalog.js'
import { createBackup, type Created, type CreateOptions } from '../../src/backup/create.js'
import { readLogs } from '../../src/backup/points/intervals.js'
import { DirectoryStorage } from '../../src/backup/storage/directory.js'
import { utf8 } from '../../src/common/encoding/bytes.js'
import { physicalOf, type Ts } from '../../src/common/ids.js'
import { logCodec } from '../../src/engine/log-codec.js'
import type { StreamBackupTaskInfo } from '../../src/kvproto/generated/backup.js'
import type { LogBackupService, SubscribeFlushEventResponse } from '../../src/kvproto/generated/logbackup.js'
import { codecOf, type Sent } from '../../src/kvproto/proto-codec.js'
import { announceRecovery } from '../../src/logbackup/announce-recovery.js'
import { decodeCheckpoint, encodeCheckpoint, numberedPath } from '../../src/logbackup/format/continuous.js'
import { startCluster } from '../../src/server/cluster.js'
import { isCheckpointPath } from '../../src/sim/log-backup/bucket.js'
import { replay } from '../../src/sim/log-backup/replay.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { onCluster } from '../backup/kit.js'
import { folder, karstUntil, sharedKarst } from '../cli/kit.js'
import { bytes, EtcdClient } from '../gateway/etcd/etcd-client.js'
import { answersOf, GrpcClient } from '../gateway/grpc-client.js'
import { useSteadyClock } from '../steady-clock.js'

useSteadyClock()

const karst = sharedKarst(t)
const root = folder(t)
const allowed = join(root, 'allowed')
mkdirSync(allowed)
const cluster = await startCluster({
  stores: 1,
  dataDir: join(root, 'data'),
  pdConfig: { 'grpc-addr': '127.0.0.1:0' },
  storeConfig: { 'backup.allowed-locations': [allowed], 'raftstore.pd-store-heartbeat-tick-interval': '200ms' },
})
const etcd = new EtcdClient(cluster.pdAddresses[0]!)
const extra = new EtcdClient(cluster.pdGrpcAddresses[0]!)
const service = new GrpcClient<LogBackupService>(cluster.stores[0]!.standardGrpcAddress, 'logbackup.LogBackup')
t.teardown(() => {
  for (const one of [etcd, extra, service]) one.close()
  return cluster.close()
})
const client = cluster.client()
const command = (...args: string[]): string[] => ['backup', ...args, '--pd', cluster.pdAddresses.join()]
const infoCodec = codecOf<StreamBackupTaskInfo>('backup.StreamBackupTaskInfo')

async function putTask(to: EtcdClient, info: Sent<StreamBackupTaskInfo>): Promise<unknown> {
  const value = infoCodec.encode({ startTs: await client.pd.tso(1), ...info })
  const puts = [
    { key: bytes('/tidb/br-stream/info/pitr'), value },
    { key: bytes('/tidb/br-stream/ranges/pitr/t'), value: utf8('u') },
  ]
  return await to.kv.call('Txn', { success: puts.map(requestPut => ({ requestPut })) })
}

await t.test('create --continuous, status and stop', async t => {
  const location = join(allowed, 'karst')
  t.match(await karst(command('status')), { code: 0, out: /no log backup task/ })
  t.match(await karst(command('stop')), { code: 1, err: /no log backup task/ })
  t.match(await karst(command('create', join(root, 'elsewhere'), '--continuous')), {
    code: 1,
    err: /outside backup.allowed-locations/,
  })
  t.match(await karst(command('create', location, '--continuous')), {
    code: 0,
    out: /created full backup[^]*the stores log/,
  })
  await client.transact(txn => Promise.resolve(txn.put('one', 'x'.repeat(5_000))))
  const written = await client.pd.tso(1)
  t.match(await karst(command('status')), {
    code: 0,
    out: /the continuous backup to .*karst is running\nits log reaches/,
  })
  await karstUntil(
    command('status', '--json'),
    run => BigInt(/"checkpointTs": ?"(\d+)/.exec(run.out)![1]!) > written,
    karst,
  )
  const [base] = await listBackups(new DirectoryStorage(location))
  renameSync(join(location, base!.name), join(root, 'moved'))
  t.match(await karst(command('status')), { code: 1, out: /the newest base cannot be restored/ })
  renameSync(join(root, 'moved'), join(location, base!.name))
  const allowing = (grant: string) =>
    karst(command('restore', location, base!.name, '--allow-grant', grant, '--allow-grant', 'b:c'))
  t.match(await allowing('shop-app'), { code: 2, err: /such as shop-app:shop/ })
  t.match(await allowing('urn:app:shop'), {
    code: 1,
    err: /--allow-grant urn:app:shop: the restore has no keyspace shop/,
  })
  const metrics = await (await fetch(`http://${cluster.stores[0]!.statusAddress}/metrics`)).text()
  t.match(metrics, /^tikv_log_backup_handle_kv_batch_sum 1$/m)
  t.match(await karst(command('create', join(allowed, 'second'), '--continuous')), {
    code: 1,
    err: /one log backup task/,
  })
  const again = JSON.parse((await karst(command('create', location, '--continuous', '--json'))).out) as { log: string }
  t.same(
    readdirSync(location).filter(name => /^log-\d/.test(name)),
    [again.log],
    'it continues the same log',
  )
  await client.transact(txn => Promise.resolve(txn.put('two', 'y')))
  t.match(JSON.parse((await karst(command('stop', '--json'))).out), { kind: 'karst', isComplete: true })
  t.same((await client.pd.getGcStatus()).barriers, [])

  const paths = readdirSync(join(location, again.log), { recursive: true, encoding: 'utf8' }).filter(path =>
    path.includes('.'),
  )
  const files = new Map(paths.map(path => [path, readFileSync(join(location, again.log, path))]))
  const checkpoint = decodeCheckpoint(files.get(paths.filter(isCheckpointPath).sort().at(-1)!)!, logCodec)
  const rows = await replay(
    { files, checkpoint, codec: logCodec },
    new Map(),
    checkpoint.fromTs,
    checkpoint.checkpointTs,
  )
  t.same(
    [...rows.values()].map(({ value }) => value.length),
    [5_000, 1],
  )
})

await t.test(
  'after an unsafe recovery, status exits with 1, and create starts a new log and a full backup',
  async t => {
    t.teardown(() => karst(command('stop')))
    const location = join(allowed, 'recovered')
    const create = async (): Promise<{ log: string; warnings: string[] }> =>
      JSON.parse((await karst(command('create', location, '--continuous', '--json'))).out) as never
    const first = await create()
    await announceRecovery(client.pd)
    t.match(await karst(command('status')), {
      code: 1,
      out: /has failed[^]*unsafe recovery[^]*cannot be continued.*backup stop.*--continuous`\n$/,
    })
    t.match(await karst(command('status', '--json')), { code: 1, out: /"hasEnded": ?true/ })
    t.match(await karst(command('create', location, '--incremental')), {
      code: 1,
      err: /lost writes.*Take a full backup/,
    })
    const second = await create()
    t.not(second.log, first.log)
    t.match(second.warnings, [/the previous log had ended/])
    t.match(await karst(command('status')), { code: 0, out: /is running/ })
  },
)

await t.test(
  'a backup is a base only if the log had reached it, because a copy could continue the log without it',
  async t => {
    t.teardown(() => karst(command('stop')))
    const storage = new DirectoryStorage(join(allowed, 'ahead'))
    const options = { concurrency: 1, bytesPerSecond: 0, isIncremental: false, holdMs: 0, karstVersion: 'test' }
    const create = (): Promise<Created> => onCluster(cluster, link => createBackup(link, storage, options))
    t.match(await karst(command('create', join(allowed, 'ahead'), '--continuous')), { code: 0 })
    const key = bytes('/tidb/br-stream/pause/karst-backup')
    await etcd.kv.call('Put', { key })
    await waitFor(
      'the pause',
      patienceMs,
      async () => (await client.pd.controlLogBackup({})).task!.isPaused || undefined,
    )
    const ahead = await create()
    t.match(ahead.warnings, [/is not a base of the log/])
    await etcd.kv.call('DeleteRange', { key })
    await waitFor('the resumption', patienceMs, async () =>
      (await client.pd.controlLogBackup({})).task!.isPaused ? undefined : true,
    )
    const reached = await create()
    t.same(reached.warnings, [])
    const [log] = await readLogs(storage, await listBackups(storage))
    const names = log!.bases.map(({ name }) => name)
    t.same([names.includes(ahead.name), names.includes(reached.name)], [false, true])
  },
)

await t.test('status advises a declaration of the rewind when the location is ahead of the cluster', async t => {
  t.teardown(() => karst(command('stop')))
  const location = join(allowed, 'overtaken')
  const { log } = JSON.parse((await karst(command('create', location, '--continuous', '--json'))).out) as {
    log: string
  }
  const pathOf = (number: number): string => join(location, log, numberedPath(number))
  const number = (await client.pd.controlLogBackup({})).task!.publication!.number + 2
  const stored = decodeCheckpoint(readFileSync(pathOf(1)), logCodec)
  writeFileSync(pathOf(number), encodeCheckpoint({ ...stored, number, id: 'of another' }, logCodec))
  await waitFor('the end of the log', patienceMs, async () => {
    return (await client.pd.controlLogBackup({ wantedTs: await client.pd.tso(1) })).task!.endReason
  })
  t.match(await karst(command('status')), { code: 1, out: /another writer[^]*karst ctl declare-rewind --yes/ })
})

await t.test('a backup is neither finished nor resumed across an unsafe recovery', async t => {
  const storage = new DirectoryStorage(join(allowed, 'across'))
  const create = (more: Partial<CreateOptions> = {}): Promise<Created> => {
    const options = { concurrency: 1, bytesPerSecond: 0, isIncremental: false, holdMs: 0, karstVersion: 'test' }
    return onCluster(cluster, link => createBackup(link, storage, { ...options, ...more }))
  }
  const recoverAfter = async (ts: Ts): Promise<void> => {
    await waitFor(
      'a later time',
      patienceMs,
      async () => physicalOf(await client.pd.tso(1)) > physicalOf(ts) || undefined,
    )
    await announceRecovery(client.pd)
  }
  const stop = new AbortController()
  await t.rejects(create({ signal: stop.signal, onProgress: () => stop.abort() }), { name: 'AbortError' })
  await recoverAfter(await client.pd.tso(1))
  t.match(await create(), { isResumed: false })

  const sizes = storage.sizes.bind(storage)
  storage.sizes = async path => {
    if (path.endsWith('/parts/0')) await recoverAfter(await client.pd.tso(1))
    return await sizes(path)
  }
  await t.rejects(create(), { code: 'BaseUnusable', message: /lost writes during the backup/ })
  t.same((await client.pd.getGcStatus()).barriers, [])
})

await t.test('a task that karst cannot run is refused, or fails visibly', async t => {
  const storage = { local: { path: allowed } }
  await t.rejects(
    putTask(etcd, { storage, securityConfig: { plaintextDataKey: {} } }),
    /the data key of the task has no cipher/,
  )
  await t.rejects(putTask(etcd, { storage: { gcs: {} } }), /does not support GCS/)
  await t.rejects(putTask(extra, { storage }), /at PD's client port/)
  await putTask(etcd, { storage: { local: { path: root } } })
  const { out } = await karstUntil(command('status'), run => run.out.includes('has failed'), karst)
  t.match(out, /task pitr of br log[^]*outside backup.allowed-locations[^]*br log resume/)
  t.match(await karst(['ctl', 'status', '--pd', cluster.pdAddresses.join()]), { code: 1, out: /task pitr has failed/ })
  t.match(await karst(command('create', join(allowed, 'karst'), '--continuous')), { code: 1, err: /pitr writes to/ })
  t.match(await karst(command('stop')), { code: 0, out: /the latest changes are not in the log/ })
})

await t.test("the store reports its flushes to TiDB's advancer", async t => {
  t.teardown(() => karst(command('stop')))
  t.same(
    (await service.call('FlushNow', {})).results.filter(({ success }) => success),
    [],
  )
  writeFileSync(join(allowed, 'backupmeta'), 'as `br log start` writes it')
  await putTask(etcd, { storage: { local: { path: allowed } } })
  await karstUntil(command('status'), run => run.out.includes('is starting') || run.out.includes('is running'), karst)
  const now: Ts = await client.pd.tso(1)
  t.match((await service.call('FlushNow', {})).results, [{ taskName: 'pitr', success: true }])
  const stream = service.stream('SubscribeFlushEvent').on('error', () => {})
  const [response] = await answersOf<SubscribeFlushEventResponse>(
    stream.end(Buffer.alloc(0)),
    'logbackup.SubscribeFlushEventResponse',
    1,
  )
  stream.cancel()
  t.same(
    response!.events.map(({ startKey, endKey, checkpoint }) => [startKey.length, endKey.length, checkpoint >= now]),
    [[0, 0, true]],
  )
  const { regionId, epoch } = (await client.pd.getRegion(new Uint8Array()))!.region
  const id = BigInt(regionId)
  const epochVersion = BigInt(epoch.version)
  const regions = [
    { id, epochVersion },
    { id, epochVersion: epochVersion + 1n },
    { id: id + 99n, epochVersion },
  ]
  const [found, stale, unknown] = (await service.call('GetLastFlushTSOfRegion', { regions })).checkpoints
  t.ok(found!.checkpoint >= now && stale!.err?.epochNotMatch !== undefined && unknown!.err?.notLeader !== undefined)
})
