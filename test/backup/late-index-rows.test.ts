/** A backup beside TiDB's ADD INDEX, whose entries are ingested at a timestamp from before they were read. */
import t from 'tap'
import { listBackups } from '../../src/backup/catalog.js'
import { createBackup } from '../../src/backup/create.js'
import { writeRows } from '../../src/backup/ingest-file.js'
import { DirectoryStorage } from '../../src/backup/storage/directory.js'
import { Tasks } from '../../src/backup/tasks.js'
import { PackedRows } from '../../src/common/encoding/rows.js'
import { KeyCodec } from '../../src/common/keys/key-codec.js'
import { startCluster } from '../../src/server/cluster.js'
import { folder } from '../cli/kit.js'
import { useSteadyClock } from '../steady-clock.js'
import { onCluster } from './kit.js'

useSteadyClock()
const cluster = await startCluster({ stores: 1, dataDir: folder(t) })
t.teardown(() => cluster.close())
const work = { concurrency: 1, bytesPerSecond: 0 }
const id = (number: number): string => `80${number.toString(16).padStart(14, '0')}`
const keyOf = (table: number, kind: '_i' | '_r', prefix = '78000000'): Buffer =>
  Buffer.from(`${prefix}74${id(table)}${Buffer.from(kind).toString('hex')}${id(1)}01`, 'hex')

/** Ingests a key just after the backup has taken its timestamp. @returns the outcomes of that backup and of the next */
const beside = (key: Uint8Array, began: 'before' | 'after', isDirect: boolean): Promise<string[]> =>
  onCluster(cluster, async link => {
    const storage = new DirectoryStorage(folder(t))
    const [write, earlyTs] = [storage.write.bind(storage), await link.pd.tso(1)]
    storage.write = async (path, bytes) => {
      await write(path, bytes)
      if (!path.endsWith('plan.json')) return
      storage.write = write
      const commitTs = began === 'before' ? earlyTs : await link.pd.tso(1)
      await writeRows({ link, tasks: new Tasks(work, 1), commitTs }, 'put', PackedRows.of([{ key, value: key }]))
    }
    const options = { ...work, isIncremental: false, holdMs: 0, karstVersion: 'test', isDirect }
    const failure = await createBackup(link, storage, options).then(() => '', String)
    await createBackup(link, storage, options)
    return [failure, ...(await listBackups(storage)).map(({ status }) => status)]
  })

await t.test('it fails, and the next one starts anew', async t => {
  const layouts = {
    keyspace: keyOf(1, '_i'),
    unprefixed: keyOf(1, '_i', ''),
    v1: KeyCodec.v1.toStored(keyOf(1, '_i', '')),
  }
  for (const [name, key] of Object.entries(layouts))
    t.match(await beside(key, 'before', name !== 'keyspace'), [/ADD INDEX/, 'incomplete', 'complete'], name)
})

await t.test('an index that is begun later, and an import of rows, do not stop it', async t => {
  t.same(await beside(keyOf(3, '_r'), 'before', true), ['', 'complete', 'complete'])
  t.same(await beside(KeyCodec.v1.toStored(keyOf(4, '_i', '')), 'after', true), ['', 'complete', 'complete'])
})
