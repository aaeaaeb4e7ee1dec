/** Folders that each release wrote open whole, its backups restore, and folders of a later release are refused by their version number. */
import { createHash } from 'node:crypto'
import { readFileSync, readdirSync, renameSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t, { type Test } from 'tap'
import { Cf, LogStateKind } from '../../src/engine/api.js'
import { BatchWriter } from '../../src/engine/batch-writer.js'
import { openNativeRaftLog } from '../../src/engine/native-raft-log.js'
import { openRocksEngine } from '../../src/engine/rocks-engine.js'
import { connect, startCluster, type Cluster } from '../../src/index.js'
import { encodeStateRecord, loadStateRecord, pdRegionId } from '../../src/pd/group/raft-storage.js'
import { regionKey } from '../../src/store/replica/apply/state-records.js'
import { patienceMs } from '../../src/verify/waiting.js'
import { folder } from '../cli/kit.js'
import { CliSession } from '../cli/cli-session.js'
import { unpack } from './archive.js'
import { expected, planNodes, ttlSeconds, type RecordedPhases } from './data-folders.js'
import { ingestStagedFile, readStagedRows, stagedRows } from './data-staged.js'
import type { Nodes } from './nodes.js'
import { confirmsByQuorum, onceOffSettings, upgradedSettings } from './pd-defaults.js'
import { setClock } from './recorded-time.js'
import { currentRoot, isSince, releases, type ReleaseName } from './releases.js'
import { asBackedUp, contentsOf, karstContentsOf, rowsOfScan, type Contents } from './stored-contents.js'
import { isLong } from '../long.js'

const backupCli = new CliSession(currentRoot, folder(t))
t.teardown(() => backupCli.close())

async function unpacked(t: Test, release: ReleaseName): Promise<{ home: string; nodes: Nodes }> {
  const home = folder(t)
  unpack(release, home)
  const nodes = await planNodes(release, home)
  t.teardown(() => nodes.kill())
  return { home, nodes }
}

/** In this process, on the folders in `home`. */
async function opened(t: Test, home: string): Promise<Cluster> {
  const storeConfig = { 'server.labels': { zone: 'a' }, 'storage.reserve-space': '0B' }
  const cluster = await startCluster({
    stores: 1,
    dataDir: home,
    pdConfig: { 'replication.max-replicas': 1 },
    storeConfig,
    timeoutMs: patienceMs,
  })
  t.teardown(() => cluster.close())
  return cluster
}

const hasTtl = async (cluster: Cluster): Promise<boolean> =>
  ((await cluster.client().raw.getTtl('ttl')) ?? 0) > ttlSeconds / 10

t.test('ctl compact --all converts the tables of 0.7.0', async t => {
  const { home } = await unpacked(t, '2f1d7745')
  renameSync(join(home, 'node-1/slot-1'), join(home, 'store-1'))
  const db = join(home, 'store-1/db')
  /** For each table with rows, whether it has partitions and zstd. Its properties and its metaindex are plain text. */
  const areConverted = (): boolean[] =>
    readdirSync(db)
      .filter(name => name.endsWith('.sst'))
      .map(name => readFileSync(join(db, name), 'latin1'))
      .filter(table => /name(default|write)/.test(table))
      .map(table => table.includes('partitionedfilter.') && table.includes('ZSTD'))
  t.same(new Set(areConverted()), new Set([false]))
  const cluster = await opened(t, home)
  const before = await contentsOf({ connect }, cluster.pdAddresses)
  await backupCli.mustRun(['ctl', 'compact', '--all', '--pd', cluster.pdAddresses.join(), '--timeout', '60s'])
  t.same(await contentsOf({ connect }, cluster.pdAddresses), before)
  await cluster.close()
  t.same(new Set(areConverted()), new Set([true]))
})

for (const release of releases) {
  t.test(`the folders of ${release} open whole and take writes`, async t => {
    const { home } = await unpacked(t, release)
    if (isSince(release, 'f6f19e09')) renameSync(join(home, 'node-1/slot-1'), join(home, 'store-1'))
    const { clusterId, storeId } = JSON.parse(readFileSync(join(home, 'store-1/STORE.json'), 'utf8')) as Record<
      string,
      unknown
    >
    const phases = isSince(release, 'e0780dfb') ? recordedPhases(t, home) : undefined
    const cluster = await opened(t, home)
    t.match(await (await fetch(`http://${cluster.stores[0]!.statusAddress}/status`)).json(), { clusterId, storeId })
    t.same(await karstContentsOf({ connect }, cluster.pdAddresses), {
      ...expected,
      ...(!isSince(release, '290b2f5') && { txn: [] }),
    })
    t.ok(await hasTtl(cluster), 'the TTL is kept')
    t.ok(await confirmsByQuorum(cluster.pdStatusAddresses), 'confirm-by = auto is quorum')
    t.strictSame(await onceOffSettings(cluster), upgradedSettings(release), 'what auto left off stays off')
    if (isSince(release, '290b2f5')) {
      const api = async (path: string): Promise<string> =>
        await (await fetch(`http://${cluster.pdStatusAddresses[0]}/pd/api/v1/${path}`)).text()
      t.match(await api('labels'), /"r1"/, 'a label set at run time')
      t.match(await api('config/schedule'), /"max-store-down-time": "2h/, 'a setting changed at run time')
    }
    if (phases !== undefined)
      t.same(
        await contentsOf({ connect }, cluster.pdAddresses),
        phases.second.contents,
        "TiDB's data and the etcd keys",
      )
    const client = cluster.client({ timeoutMs: patienceMs })
    await client.raw.put('new', 'raw')
    await client.transact(txn => txn.put('t/01', 'txn'))
    t.same(
      [await client.raw.get('new'), await client.transact(txn => txn.get('t/01'))].map(value =>
        Buffer.from(value!).toString(),
      ),
      ['raw', 'txn'],
    )
    // CI restores backup format 1, and format 2 from its first and its last release.
    const restoresBackups = isLong || !isSince(release, '30611a33') || release === releases.at(-1)
    if (phases !== undefined && restoresBackups) await checkBackups(t, home, cluster, phases)
  })
}

for (const release of releases.filter(one => isSince(one, 'f6f19e09'))) {
  // The tests above open every release's store. The node's own files are checked for the first and the last release that has them.
  const skip = !isLong && release !== 'f6f19e09' && release !== releases.at(-1)
  t.test(`a node of ${release} starts with its identity, its rows and its staged files`, { skip }, async t => {
    const { home, nodes } = await unpacked(t, release)
    const recorded = (path: string): Record<string, unknown> =>
      JSON.parse(readFileSync(join(home, path), 'utf8')) as Record<string, unknown>
    const [{ nodeId }, { storeId }] = [recorded('node-1/NODE.json'), recorded('node-1/slot-1/STORE.json')]
    const [, ready] = await nodes.start(currentRoot)
    t.has(ready, { nodeId, stores: [{ storeId }] })
    t.same(await karstContentsOf({ connect }, nodes.pdAddresses), expected)
    const pd = nodes.pdAddresses[0]!
    t.same(await readStagedRows(pd), stagedRows.ingested, 'the ingest that ended the recording')
    await ingestStagedFile(pd, home)
    t.same(await readStagedRows(pd), [...stagedRows.ingested, ...stagedRows.waiting], 'the file that was only staged')
  })

  t.test(`the stores of ${release} wrote its backups`, async t => {
    const { home } = await unpacked(t, release)
    const { first } = JSON.parse(readFileSync(join(home, 'contents.json'), 'utf8')) as RecordedPhases
    t.ok(readdirSync(join(home, 'backups', first.backup, 'data')).some(name => name.endsWith('.sst')))
  })
}

/** Also sets this test's clock to a minute after the recording, when the last backup still held GC. */
function recordedPhases(t: Test, home: string): RecordedPhases {
  const phases = JSON.parse(readFileSync(join(home, 'contents.json'), 'utf8')) as RecordedPhases
  setClock(t, phases.second.atMs + 60_000)
  return phases
}

/** @param source  has changed since the release's last backup */
async function checkBackups(t: Test, home: string, source: Cluster, { first, second }: RecordedPhases): Promise<void> {
  const backup = async (command: string, ...args: string[]): Promise<Record<string, unknown>> =>
    JSON.parse(await backupCli.mustRun(['backup', command, join(home, 'backups'), ...args, '--json'])) as Record<
      string,
      unknown
    >
  t.ok(
    Object.keys(first.contents.tidb).length > 10 && first.contents.etcd.length > 4,
    "the recording has TiDB's tables and etcd keys",
  )
  t.match(await backup('verify'), { name: second.backup, base: first.backup })
  const restores = async (what: string, name: string, wanted: Contents): Promise<void> => {
    const target = await startCluster({ stores: 1, timeoutMs: patienceMs })
    try {
      await backup('restore', name, '--pd', target.pdAddresses.join())
      t.same(asBackedUp(await contentsOf({ connect }, target.pdAddresses)), asBackedUp(wanted), what)
      t.ok(await hasTtl(target), 'the TTL is restored')
    } finally {
      await target.close()
    }
  }
  // The next restore reads the files of the full backup too.
  if (isLong) await restores('its full backup', first.backup, first.contents)
  await restores('its incremental backup', second.backup, second.contents)
  const third = await backup('create', '--incremental', '--pd', source.pdAddresses.join())
  t.equal(third.base, second.backup)
  await restores(
    'an incremental backup that this tree added',
    String(third.name),
    await contentsOf({ connect }, source.pdAddresses),
  )
}

/** Names, sizes and modification times of everything in a folder. */
const fingerprint = (path: string): string =>
  createHash('sha1')
    .update(
      readdirSync(path, { recursive: true, encoding: 'utf8' })
        .sort()
        .map(name => `${name} ${statSync(join(path, name)).size} ${statSync(join(path, name)).mtimeMs}`)
        .join('\n'),
    )
    .digest('hex')

const tooNew = (what: string): RegExp =>
  new RegExp(`exited with 1: .*"dataDirTooNew".*${what}.* has format version 200, but this release reads up to`)

t.test('a newer folder format or raft log format is refused, and no file is touched', async t => {
  const { home, nodes } = await unpacked(t, '290b2f5')
  const cli = new CliSession(currentRoot, home)
  t.teardown(() => cli.close())
  for (const node of nodes.all) {
    const path = join(home, node.name)
    const identity = join(path, node.name === 'pd-1' ? 'PD.json' : 'STORE.json')
    const header = join(path, 'raft/SECRET-KEY.seg')
    for (const [file, what, bump] of [
      [
        identity,
        '\\.json',
        (bytes: Buffer) => JSON.stringify({ ...(JSON.parse(bytes.toString()) as object), format: 200 }),
      ],
      [header, 'raft log', (bytes: Buffer) => Buffer.from(bytes).fill(200, 8, 9)],
    ] as const) {
      const original = readFileSync(file)
      writeFileSync(file, bump(original))
      const before = fingerprint(path)
      await t.rejects(cli.mustRun([...node.commandLine, '--json']), { message: tooNew(what) }, `${node.name}: ${what}`)
      t.equal(fingerprint(path), before)
      writeFileSync(file, original)
    }
  }
})

t.test('PD state of a newer format is refused, and no record is written', async t => {
  const { home, nodes } = await unpacked(t, '290b2f5')
  const dir = join(home, 'pd-1/raft')
  const log = openNativeRaftLog({ dir })
  const { lastIndex: index, hardState } = log.region(pdRegionId)!
  const confState = { voters: [], learners: [], votersOutgoing: [], learnersNext: [], autoLeave: false }
  const record = loadStateRecord(log) ?? { index, term: hardState!.term, confState }
  const batch = log.batch()
  batch.state(pdRegionId, LogStateKind.Region, encodeStateRecord({ ...record, data: Uint8Array.of(200) }))
  await new Promise<void>(resolve => {
    log.append(batch, true, resolve)
  })
  const before = { regions: log.regions(), identity: readFileSync(join(home, 'pd-1/PD.json'), 'utf8') }
  await log.close()

  await t.rejects(nodes.pd[0]!.start(currentRoot), { message: tooNew('PD') })
  const again = openNativeRaftLog({ dir })
  t.same({ regions: again.regions(), identity: readFileSync(join(home, 'pd-1/PD.json'), 'utf8') }, before)
  await again.close()
})

t.test('a region record of a newer format stops the store, and its replica is not deleted as damaged', async t => {
  const { home, nodes } = await unpacked(t, '290b2f5')
  const log = openNativeRaftLog({ dir: join(home, 'store-1/raft') })
  const keys = log.regions().map(({ regionId }) => regionKey(regionId))
  await log.close()
  const setVersion = async (version: number): Promise<void> => {
    const engine = openRocksEngine({ path: join(home, 'store-1/db') })
    const key = keys.find(one => engine.get(Cf.Raft, one) !== undefined)!
    engine.write(
      new BatchWriter().put(Cf.Raft, key, Buffer.from(engine.get(Cf.Raft, key)!).fill(version, 0, 1)).finish(),
    )
    await new Promise<void>(resolve => {
      engine.flush(resolve)
    })
    await engine.close()
  }
  await setVersion(200)
  await nodes.pd[0]!.start(currentRoot)
  await t.rejects(nodes.stores[0]!.start(currentRoot), { message: tooNew('region record') })

  await setVersion(1)
  await nodes.stores[0]!.start(currentRoot)
  const client = await connect({ pd: [...nodes.pdAddresses], timeoutMs: patienceMs })
  t.teardown(() => client.close())
  t.same(await rowsOfScan(client.raw.scan({})), expected.raw)
})
