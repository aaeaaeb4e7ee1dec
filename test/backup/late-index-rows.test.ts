/** A backup beside TiDB's ADD INDEX, whose entries are ingested at a timestamp from before they were read. */
import t from 'tap'
import { listBackups } from '../../src/backup/catalog.js'
import type { ClusterLink } from '../../src/backup/cluster-link.js'
import { createContinuous, stopTask } from '../../src/backup/continuous.js'
import { createBackup } from '../../src/backup/create.js'
import { writeRows } from '../../src/backup/ingest-file.js'
import { presplit } from '../../src/backup/presplit.js'
import { DirectoryStorage } from '../../src/backup/storage/directory.js'
import { Tasks } from '../../src/backup/tasks.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { PackedRows } from '../../src/common/encoding/rows.js'
import type { Ts } from '../../src/common/ids.js'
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
const keyOf = (table: number, kind: '_i' | '_r', prefix = '78000000', own = 1): Buffer =>
  Buffer.from(`${prefix}74${id(table)}${Buffer.from(kind).toString('hex')}${id(own)}01`, 'hex')
const ingest = (link: ClusterLink, commitTs: Ts, ...keys: Uint8Array[]): Promise<void> =>
  writeRows({ link, tasks: new Tasks(work, 1), commitTs }, 'put', PackedRows.of(keys.map(key => ({ key, value: key }))))

/** Ingests a key just after the backup has taken its timestamp. @returns the outcomes of that backup and of the next */
const beside = (
  key: Uint8Array,
  began: 'before' | 'after',
  isDirect: boolean,
  meanwhile?: (link: ClusterLink) => Promise<unknown>,
  create: (...args: Parameters<typeof createContinuous>) => Promise<unknown> = createBackup,
): Promise<string[]> =>
  onCluster(cluster, async link => {
    const storage = new DirectoryStorage(folder(t))
    const write = storage.write.bind(storage)
    const earlyTs = await link.pd.tso(1)
    storage.write = async (path, bytes) => {
      await write(path, bytes)
      if (!path.endsWith('plan.json')) return
      storage.write = write
      const commitTs = began === 'before' ? earlyTs : await link.pd.tso(1)
      await ingest(link, commitTs, key)
      await meanwhile?.(link)
    }
    const options = {
      ...work,
      isIncremental: false,
      holdMs: 0,
      karstVersion: 'test',
      isDirect,
      usesNodeCredentials: false,
    }
    const failure = await create(link, storage, options).then(() => '', String)
    await create(link, storage, options)
    return [failure, ...(await listBackups(storage)).map(({ status }) => status)]
  })

await t.test("it fails if the only file begins with TiDB's schema keys, also in a disabled keyspace", async t => {
  const prefix = await onCluster(cluster, async link => {
    const { keyspace } = await link.pd.changeKeyspace({ action: 'create', name: 'sql' })
    const hex = `78${keyspace.id.toString(16).padStart(6, '0')}`
    await ingest(link, await link.pd.tso(1), Buffer.from(`${hex}6d01`, 'hex'))
    await link.pd.changeKeyspace({ action: 'disabled', name: 'sql' })
    return hex
  })
  t.match(await beside(keyOf(1, '_i', prefix), 'before', true), [/ADD INDEX/, 'incomplete', 'complete'])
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

await t.test("so does the base of a log, whose first points would lack the entries' rows", async t => {
  t.teardown(() => onCluster(cluster, stopTask))
  const outcomes = await beside(keyOf(2, '_i'), 'before', true, undefined, createContinuous)
  t.match(outcomes, [/ADD INDEX/, 'incomplete', 'complete'])
})

await t.test('an index that is begun later, and an import of rows, do not stop it', async t => {
  t.same(await beside(keyOf(3, '_r'), 'before', true), ['', 'complete', 'complete'])
  t.same(await beside(KeyCodec.v1.toStored(keyOf(4, '_i', '')), 'after', true), ['', 'complete', 'complete'])
})

await t.test('other bulk writes of the region do not hide it', async t => {
  const others = async (link: ClusterLink): Promise<void> => {
    await ingest(link, await link.pd.tso(1), keyOf(5, '_r'))
    await cluster.client().destroyKeys({ prefix: keyOf(6, '_i').subarray(4, -1) }, { only: 'txn' })
  }
  t.match(await beside(keyOf(6, '_i', undefined, 2), 'before', true, others), [/ADD INDEX/, 'incomplete', 'complete'])
})

await t.test('a later import of many tables, commits and a dropped index do not stop it', async t => {
  const others = async (link: ClusterLink): Promise<void> => {
    await ingest(link, await link.pd.tso(1), keyOf(7, '_i'), keyOf(2 ** 40, '_r'))
    await cluster.client().transact(txn => txn.put(keyOf(1, '_i').subarray(4), 'later'))
    await cluster.client().destroyKeys({ prefix: keyOf(6, '_i').subarray(4, -1) }, { only: 'txn' })
  }
  t.same(await beside(keyOf(7, '_r'), 'after', true, others), ['', 'complete', 'complete'])
})

await t.test('neither does a dropped index that GC has destroyed in only some of its regions', async t => {
  const first = keyOf(8, '_i')
  const second = Buffer.concat([first, Buffer.of(1)])
  await onCluster(cluster, async link => {
    await presplit(link, [], {}, [encodeBytes(second)])
    await ingest(link, await link.pd.tso(1), first, second)
  })
  const dropping = (): Promise<unknown> =>
    cluster.client().destroyKeys({ start: first.subarray(4, -1), end: second.subarray(4) }, { only: 'txn' })
  t.same(await beside(keyOf(9, '_r'), 'after', true, dropping), ['', 'complete', 'complete'])
})
