/** A restore refuses a point that the log has marked as inexact, but never the newest one. */
import t from 'tap'
import { createBackup } from '../../src/backup/create.js'
import { restoreKeyspace } from '../../src/backup/keyspace/restore.js'
import type { WantedPoint } from '../../src/backup/points/intervals.js'
import { restorePoint } from '../../src/backup/restore-point.js'
import { RestoreState } from '../../src/backup/restore-state.js'
import { DirectoryStorage } from '../../src/backup/storage/directory.js'
import type { Ts } from '../../src/common/ids.js'
import { keyspaceRanges } from '../../src/meta/keyspaces.js'
import { startCluster } from '../../src/server/cluster.js'
import { onCluster } from './kit.js'
import { LogMaker } from './log-kit.js'

const work = { concurrency: 1, bytesPerSecond: 0, withMetadata: true, isDirect: false }

await t.test('inexact points', async t => {
  const location = t.testdir()
  const storage = new DirectoryStorage(location)
  const start = () => startCluster({ stores: 1 })
  const [source, target, other] = await Promise.all([start(), start(), start()])
  t.teardown(() => Promise.all([source.close(), target.close(), other.close()]))
  const { pd } = source.client()
  await pd.changeKeyspace({ action: 'create', name: 'shop', id: 1 })
  await pd.changeKeyspace({ action: 'create', name: 'blog', id: 2 })
  // A tombstone, like a number that a keyspace's restore is filling.
  await pd.changeKeyspace({ action: 'create', name: 'closed', id: 3 })
  for (const action of ['disabled', 'beginRemoval'] as const) await pd.changeKeyspace({ action, name: 'closed' })
  const log = new LogMaker(location, String(pd.clusterId), await pd.tso(1))
  await onCluster(source, link =>
    createBackup(link, storage, { ...work, isIncremental: false, holdMs: 0, karstVersion: 'test' }),
  )
  const firstTs = await pd.tso(100)
  const ts = (offset: number): Ts => (firstTs + BigInt(offset)) as Ts
  const { start: startKey, end: endKey } = keyspaceRanges(1)[1]
  for (const from of [10, 20, 30, 60])
    await log.flush(1, [], [], [{ startKey, endKey, fromTs: ts(from), untilTs: ts(from + 12) }])
  const closed = keyspaceRanges(3)[1]
  await log.flush(1, [], [], [{ startKey: closed.start, endKey: closed.end, fromTs: ts(45), untilTs: ts(55) }])
  log.checkpoint(ts(70))
  await log.claimBackups()

  const at = (offset: number): WantedPoint => ({ fromTs: ts(offset), toTs: ts(offset) })
  const whole = (to: WantedPoint, into = target) =>
    onCluster(into, link => restorePoint(link, storage, { ...work, to }))
  const copy = (keyspace: string, as: string, to: WantedPoint) =>
    onCluster(source, link => restoreKeyspace(link, storage, { ...work, keyspace, as, to }))
  const refusal = { code: 'PointUnavailable', message: new RegExp(`points are --to ${ts(9)} .* and --to ${ts(42)} `) }
  await t.rejects(whole(at(25)), refusal)
  await t.rejects(whole(at(65)), new RegExp(`point is --to ${ts(59)} .*--to latest`))
  t.equal(await onCluster(target, link => new RestoreState(link).read()), undefined, 'the target has no mark')
  await t.rejects(copy('shop', 'copy', at(25)), refusal)
  t.notMatch((await copy('blog', 'copy', at(25))).warnings.join(), /cannot date/)
  const warning = new RegExp(`the log cannot date.*--to ${ts(59)} `)
  t.match((await copy('shop', 'newest', 'latest')).warnings.join(), warning)
  t.match((await whole('latest')).warnings.join(), warning)
  t.notMatch((await whole(at(50), other)).warnings.join(), /cannot date/, 'no client can read the inexact rows')
})
