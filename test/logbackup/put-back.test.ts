// A clone has replaced the only checkpoint of a log. The store puts its own back, unless the directory lacks files that it needs.
import t, { type Test } from 'tap'
import { ts } from '../../src/common/ids.js'
import { decodeCheckpoint } from '../../src/logbackup/format/continuous.js'
import { LocationGuard } from '../../src/logbackup/store/location-guard.js'
import { Batch, ContinuousLayout } from '../../src/logbackup/store/log-layouts.js'
import { plainCodec } from '../../src/sim/log-backup/bucket.js'
import { SimRandom } from '../../src/sim/random.js'
import type { LogTask } from '../../src/wire/log-backup-messages.js'

const layoutOf = (storeId: number, head = ''): ContinuousLayout =>
  new ContinuousLayout({ storeId, clusterId: 1n, codec: plainCodec, random: new SimRandom(1, 'layout') }, 'log', head)

/** The name of the next `.meta` file of store 2. The file itself is in no directory. */
async function headAt(changeTs: bigint, previous = ''): Promise<string> {
  const layout = layoutOf(2, previous)
  const batch = new Batch(1 << 20)
  batch.addDestruction({ start: Uint8Array.of(1), end: Uint8Array.of(2), ts: ts(changeTs) })
  await layout.filesOf(batch, ts(1n))
  return layout.head
}

/** @param own  this cluster's task, whose log begins at 10 @param clone  where the clone's differs */
async function isPutBack(t: Test, own: Partial<LogTask>, clone: Partial<LogTask>): Promise<boolean> {
  const layout = layoutOf(1)
  const path = layout.checkpointPath(1)
  const usual = { fromTs: ts(10n), checkpointTs: ts(50n), storedTs: ts(0n), heads: [], registryTs: ts(0n) }
  let task = { ...usual, ...own } as LogTask
  const files = new Map([
    [layout.marker.path, layout.marker.bytes!],
    [path, layout.checkpointFile(task).bytes],
  ])
  const read = async (name: string): Promise<Uint8Array | undefined> => files.get(name)
  const reader = { read, peek: read }
  const guard = new LocationGuard({
    ...{ storeId: 1, layout, directory: '/backups', reader },
    task: () => task,
    checkpointTs: () => task.checkpointTs,
    sync: async () => true,
    storeIds: async () => [1, 2],
    write: async (file, confirm) => {
      await confirm?.(reader)
      files.set(file.path, file.bytes)
    },
  })
  task = { ...task, checkpointTs: ts(100n) }
  await guard.writeCheckpoint(task)
  files.set(path, layout.checkpointFile({ ...task, ...clone, checkpointTs: ts(60n) }).bytes)
  await t.rejects(guard.writeFlush([]), { name: 'OtherWriterError' })
  return decodeCheckpoint(files.get(path)!, plainCodec).checkpointTs === task.checkpointTs
}

t.test('a change of the registry in the clone alone does not cost the later points', async t => {
  const clone = { registryTs: ts(55n) }
  t.ok(await isPutBack(t, {}, clone), 'this cluster has made none')
  t.ok(await isPutBack(t, { registryTs: ts(5n) }, clone), 'its last is before the log')
  t.ok(await isPutBack(t, { registryTs: ts(20n), bases: ['0', '30'] }, clone), 'its last is before a shared base')
  t.notOk(await isPutBack(t, { registryTs: ts(40n), bases: ['0', '30'] }, clone), 'its last may be after the copy')
})

t.test("an idle store's pruned file is not needed, although the clone has continued its chain", async t => {
  const head = await headAt(20n)
  const own = { heads: [head], bases: ['0', '30'] }
  const heads = [await headAt(55n, head)]
  t.ok(await isPutBack(t, own, { heads }))
  t.notOk(await isPutBack(t, own, { heads, bases: ['0', '52'] }), 'no base shows that the file is older than the copy')
})
