/** The encrypted folders of a release open whole, and its continuous backups restore and go on (data-logged.ts). */
import { existsSync, readFileSync, readdirSync, statSync } from 'node:fs'
import { join } from 'node:path'
import t, { type Test } from 'tap'
import { connect, startCluster, type Cluster } from '../../src/index.js'
import type { EncryptionReport } from '../../src/security/encryption/report.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { CliSession } from '../cli/cli-session.js'
import { folder } from '../cli/kit.js'
import { unpack } from './archive.js'
import { expected } from './data-folders.js'
import { keyFlags, location, loggedKinds, type LoggedKind, type Point, type RecordedLog } from './data-logged.js'
import { ingestStagedFile, readStagedRows, stagedRows } from './data-staged.js'
import { encryptionSettings, masterKeyPath, writeMasterKey } from './nodes.js'
import { setClock } from './recorded-time.js'
import { currentRoot, isSince, releases, releasesSince, type ReleaseName } from './releases.js'
import { asBackedUp, contentsOf, isLogProgress } from './stored-contents.js'
import { isLong } from '../long.js'

/** Unpacks a recording, and moves this process into its folder and its time, when the log still held GC. */
function entered(t: Test, release: ReleaseName, kind: LoggedKind) {
  const home = folder(t)
  const before = process.cwd()
  unpack(`${release}-${kind}`, home)
  const recorded = JSON.parse(readFileSync(join(home, 'points.json'), 'utf8')) as RecordedLog
  setClock(t, recorded.atMs + 60_000)
  process.chdir(home)
  const cli = new CliSession(currentRoot, home)
  t.teardown(() => {
    process.chdir(before)
    return cli.close()
  })
  const karst = async <T = Record<string, unknown>>(...args: string[]): Promise<T> =>
    JSON.parse(await cli.mustRun([...args, '--json'])) as T
  const open = async (masterKey = masterKeyPath(home)): Promise<Cluster> => {
    const encryption = kind === 'encrypted' ? encryptionSettings(masterKey) : {}
    const cluster = await startCluster({
      stores: 1,
      dataDir: home,
      pdConfig: { 'replication.max-replicas': 1, ...encryption },
      storeConfig: { 'server.labels': { zone: 'a' }, 'storage.reserve-space': '0B', ...encryption },
      timeoutMs: patienceMs,
    })
    t.teardown(() => cluster.close())
    return cluster
  }
  return { home, recorded, karst, open }
}

type Found = Pick<Point, 'contents' | 'staged'>

const withoutProgress = ({ contents, staged }: Found): Found => ({
  contents: {
    ...contents,
    etcd: contents.etcd.filter(key => !isLogProgress(key)),
  },
  staged,
})

const read = async ({ pdAddresses }: Cluster): Promise<Found> =>
  withoutProgress({
    contents: await contentsOf({ connect }, pdAddresses),
    staged: await readStagedRows(pdAddresses[0]!),
  })

for (const release of releasesSince('30611a33')) {
  // CI opens the encrypted recordings of the first and the last release, and the plain log of every release.
  const skip = !isLong && release !== '30611a33' && release !== releases.at(-1)
  t.test(`the encrypted folders of ${release} open whole, and only with their master key`, { skip }, async t => {
    const { home, recorded, karst, open } = entered(t, release, 'encrypted')
    const { contents, staged } = withoutProgress(recorded.last)
    t.has(contents, { ...expected, txn: [...expected.txn, ['unlogged', 'last']] }, 'the recording has all rows')
    const readable = readdirSync(home, { recursive: true, encoding: 'utf8' }).filter(
      path => statSync(path).isFile() && /second-\d|app\/overwritten|staged\//.test(readFileSync(path, 'latin1')),
    )
    t.same(readable, ['points.json'], 'no recorded file has them in plaintext')
    await t.rejects(open(writeMasterKey(folder(t))), { code: 'encryptionKey' })

    const cluster = await open()
    const pd = cluster.pdAddresses[0]!
    t.same(await read(cluster), { contents, staged })
    const encryption = async (action: string): Promise<string[][]> => {
      const { nodes } = await karst<{ nodes: EncryptionReport[] }>('ctl', 'encryption', action, '--pd', pd)
      return nodes.map(({ keys }) => keys.map(({ id }) => id))
    }
    const recordedKeys = await encryption('status')
    t.same(
      recordedKeys.map(ids => ids.length),
      [2, 2],
      'the data keys of the PD member and of the store',
    )
    await encryption('rotate')
    await encryption('rewrite')
    // The store's second key stays for the staged files, which a rewrite does not copy.
    await waitFor(
      'the rewrite frees the first keys',
      patienceMs,
      async () => (await encryption('status')).every((ids, at) => !ids.includes(recordedKeys[at]![0]!)) || undefined,
      200,
    )
    await cluster.close()
    const again = await open()
    await ingestStagedFile(again.pdAddresses[0]!, home)
    t.same(await read(again), { contents, staged: [...stagedRows.ingested, ...stagedRows.waiting] })
  })

  for (const kind of loggedKinds) {
    const title = `the ${kind === 'encrypted' ? 'encrypted ' : ''}continuous backup of ${release}`
    t.test(`${title} restores, and this tree continues it`, { skip: skip && kind === 'encrypted' }, async t => {
      const { recorded, karst, open } = entered(t, release, kind)
      const { log, base, points, last } = recorded
      const backup = (command: string, ...args: string[]): Promise<Record<string, unknown>> =>
        karst('backup', command, location, ...args, ...keyFlags(kind))
      /** Only transactional keys are logged. The rest is that of the base. */
      const restores = async ({ after, ts, contents: { txn }, staged }: Point): Promise<void> => {
        const target = await startCluster({ stores: 1, timeoutMs: patienceMs })
        try {
          await backup('restore', base, '--to', ts, '--pd', target.pdAddresses.join())
          const found = await read(target)
          t.same(
            [asBackedUp(found.contents), found.staged],
            [asBackedUp({ ...points[0]!.contents, txn }), staged],
            `after ${after}`,
          )
        } finally {
          await target.close()
        }
      }
      t.equal(new Set([...points, last].map(({ contents }) => contents.txn.join())).size, 5, 'all points differ')
      const depths = readdirSync(join('backups', log), { recursive: true, encoding: 'utf8' })
        .filter(path => /\.(log|meta)$/.test(path))
        .map(path => path.split('/').length)
      t.strictSame([...new Set(depths)], [isSince(release, '41f8f037') ? 3 : 2], 'group folders, from 0.6.0 on')
      t.equal(
        existsSync(join('backups', log, 'checkpoints_v2')),
        isSince(release, '4a1f4840'),
        'write-once, from 0.8.0 on',
      )
      t.match(await backup('verify'), { name: base, logs: [{ name: log }] })
      // The last restore reads the whole log too.
      const triesEachPoint = isLong || (release === releases.at(-1) && kind !== 'encrypted')
      if (triesEachPoint) for (const point of points) await restores(point)

      const source = await open()
      const pd = ['--pd', source.pdAddresses.join()]
      t.same(await read(source), withoutProgress(last))
      const client = source.client({ timeoutMs: patienceMs })
      await client.transact(async txn => {
        await txn.put('t/01', 'continued')
        await txn.delete('long')
      })
      const continued = {
        after: 'a transaction of this tree',
        ts: String(await client.pd.tso(1)),
        ...(await read(source)),
      }
      // The command exits with 1 until the log has caught up with the time since the recording.
      const status = await waitFor('the log', patienceMs, () => karst('backup', 'status', ...pd), 500)
      t.match(status, { task: { state: 'running' } }, 'the task goes on by itself')
      t.has(await backup('create', '--continuous', ...pd), { log }, 'a new base belongs to the same log')
      t.has(await karst('backup', 'stop', ...pd), { isComplete: true })
      await source.close()
      t.match(await backup('verify'), { logs: { length: 1, 0: { name: log } } })
      if (triesEachPoint) await restores(last)
      await restores(continued)
    })
  }
}
