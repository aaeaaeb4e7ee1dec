import { cpSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { open } from 'node:fs/promises'
import { join } from 'node:path'
import t from 'tap'
import { abandonRestore } from '../../src/backup/abandon.js'
import { chainOf, listBackups, verifyChain } from '../../src/backup/catalog.js'
import { createBackup, type Created, type CreateOptions } from '../../src/backup/create.js'
import { dataName } from '../../src/backup/format.js'
import { restoreBackup, type Restored, type RestoreOptions } from '../../src/backup/restore.js'
import { prefixRange } from '../../src/backup/spaces.js'
import { DirectoryStorage } from '../../src/backup/storage/directory.js'
import { Tasks } from '../../src/backup/tasks.js'
import { fromUtf8, utf8 } from '../../src/common/encoding/bytes.js'
import type { Ts } from '../../src/common/ids.js'
import { KeyCodec } from '../../src/common/keys/key-codec.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { PackedRows } from '../../src/common/encoding/rows.js'
import { storedValue } from '../../src/rawkv/codec.js'
import { startCluster, type Cluster } from '../../src/server/cluster.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { karst } from '../cli/kit.js'
import { isLong } from '../long.js'
import { checksumOf, onCluster, pastClosure } from './kit.js'

const source = await startCluster({ stores: 1 })
const target = await startCluster({ stores: 1 })
t.teardown(() => Promise.all([source.close(), target.close()]))
const root = t.testdir()
const client = source.client()
const work = { concurrency: 2, bytesPerSecond: 0 }
const at = (name: string): DirectoryStorage => new DirectoryStorage(join(root, name))
const rowsOf = (key: Uint8Array, value: Uint8Array): PackedRows => PackedRows.of([{ key, value }])

const create = (storage: DirectoryStorage, options: Partial<CreateOptions> = {}): Promise<Created> =>
  onCluster(source, link =>
    createBackup(link, storage, { ...work, isIncremental: false, holdMs: 0, karstVersion: 'test', ...options }),
  )
const restore = (storage: DirectoryStorage, options: Partial<RestoreOptions> = {}): Promise<Restored> =>
  onCluster(target, link => restoreBackup(link, storage, { ...work, withMetadata: true, ...options }))
const statuses = async (storage: DirectoryStorage): Promise<string[]> =>
  (await listBackups(storage)).map(({ status }) => status)
const barriers = async (): Promise<string[]> => (await client.pd.getGcStatus()).barriers.map(({ owner }) => owner)
/** Leaves the record of a restore, which is in the last raw keyspace. */
const wipeTarget = (): Promise<unknown> =>
  Promise.all(
    [
      ['m', 'r\xff'],
      ['s', 'y'],
    ].map(([start, end]) =>
      target.client().destroyRange({
        start: encodeBytes(Buffer.from(start!, 'latin1')),
        end: encodeBytes(Buffer.from(end!, 'latin1')),
      }),
    ),
  )
const ingest = (cluster: Cluster, key: Uint8Array, commitTs?: bigint): Promise<unknown> =>
  onCluster(cluster, async link => {
    const rest = {
      commitTs: (commitTs as Ts | undefined) ?? (await link.pd.tso(1)),
      rows: rowsOf(key, utf8('ingested')),
      deletes: [],
    }
    return await link.call('KvIngest', 'idempotentWrite', encodeBytes(key), context => ({ context, ...rest }))
  })

function abortAfter(count: number): Pick<CreateOptions, 'signal' | 'onProgress' | 'concurrency'> {
  const controller = new AbortController()
  return {
    concurrency: 1,
    signal: controller.signal,
    onProgress: ({ done }) => {
      if (done >= count) controller.abort()
    },
  }
}

/** They fill a page of the export. */
const largeEtcdKeys = ['large/1', 'large/2', 'large/3', 'large/4']
const name = (index: number): string => `key${String(index).padStart(4, '0')}`
await client.transact(txn => {
  for (let index = 0; index < 1_200; index++) txn.put(name(index), `value ${index}`)
})
for (let index = 0; index < 3; index++)
  await client.transact(txn => {
    txn.put(`large${index}`, Buffer.alloc(3 << 20, index))
  })
await source.client({ keyspace: 7 }).transact(txn => {
  txn.put('other', 'keyspace')
})
await client.raw.put('forever', '')
await client.raw.put('expiring', 'v', { ttlSeconds: 5_000 })
for (const key of [utf8('m-meta'), utf8('t-table'), KeyCodec.v1.toStored(utf8('v1'))]) await ingest(source, key)
await onCluster(source, async link => {
  const key = Buffer.concat([KeyCodec.v1.layout.prefix, utf8('raw v1')])
  await link.call('RawIngest', 'idempotentWrite', encodeBytes(key), context => ({
    context,
    rows: rowsOf(key, storedValue(utf8('v'), 0)),
  }))
  const keys = [encodeBytes(utf8(`x\0\0\0${name(700)}`))]
  await link.call('SplitRegion', 'write', keys[0]!, context => ({ context, keys }))
  const rows = PackedRows.of(
    ['resource_group/settings/batch', '/tidb/ddl/version'].map(text => ({ key: utf8(text), value: utf8('v') })),
  )
  await waitFor('the etcd store', patienceMs, () =>
    link.callPd('PdIngest', { afterTs: 1n as Ts, rows }).catch(() => undefined),
  )
  // The source's clock is an hour ahead of the target's.
  const afterTs = ((await link.pd.tso(1)) + (3_600_000n << 18n)) as Ts
  await link.callPd('PdIngest', { afterTs, rows })
  await waitFor('the new time', patienceMs, async () => (await link.pd.tso(1)) > afterTs || undefined)
  await link.callPd('PdIngest', {
    afterTs,
    rows: PackedRows.of(largeEtcdKeys.map(text => ({ key: utf8(text), value: new Uint8Array(1 << 20) }))),
  })
  await link.pd.setPlacement(
    JSON.stringify({ group_id: 'app', id: 'one', start_key: '', end_key: '', role: 'voter', count: 1 }),
  )
})

await t.test('backups of one cluster, from the first until GC has passed them', async t => {
  await t.test('a full backup restores every kind of data at its timestamp', async t => {
    const open = client.begin({ pessimistic: true })
    await open.getForUpdate(name(1))
    const created = await create(at('main'), { holdMs: 600_000 })
    await open.rollback()
    const expected = await checksumOf(source)
    t.match(created, { rows: 1_210, isResumed: false })
    t.match(await barriers(), [/-hold$/])
    await client.transact(txn => {
      txn.put(name(0), 'later')
    })
    await target.client().transact(txn => {
      txn.put(name(5), 'old')
    })
    await t.rejects(restore(at('main')), { code: 'TargetNotEmpty', message: /transactional data in keyspace 0/ })
    await target.client().transact(txn => {
      txn.delete(name(5))
    })
    await target.client().raw.put('old', 'v')
    await t.rejects(restore(at('main')), { code: 'TargetNotEmpty', message: /raw data in keyspace 0/ })
    await target.client().raw.delete('old')
    t.match(await restore(at('main')), { rows: 1_210, warnings: { length: 0 } })
    t.equal(await checksumOf(target), expected)
    const restored = target.client()
    t.ok((await restored.pd.tso(1)) > BigInt(created.ts!))
    t.ok(((await restored.raw.getTtl('expiring')) as number) > 4_000)
    t.match(await restored.pd.getPlacement(), /"group_id":"app"/)
    const pageAfter = async (key: string): Promise<string[]> =>
      (await onCluster(target, link => link.callPd('PdExport', { after: utf8(key) }))).rows
        .unpack()
        .map(row => fromUtf8(row.key))
    t.same(
      [await pageAfter(''), await pageAfter(largeEtcdKeys.at(-1)!)],
      [largeEtcdKeys, ['resource_group/settings/batch']],
    )
    await t.rejects(restore(at('main')), { code: 'TargetNotEmpty' })
  })

  // The steps below copy all data a dozen times, and none of them is about size. They continue from a base without the large values.
  if (!isLong) {
    await client.transact(txn => {
      for (let index = 0; index < 3; index++) txn.delete(`large${index}`)
    })
    const rows = PackedRows.of(largeEtcdKeys.map(text => ({ key: utf8(text), value: utf8('v') })))
    for (const cluster of [source, target])
      await onCluster(cluster, link => link.callPd('PdIngest', { afterTs: 1n as Ts, rows }))
    for (const owner of await barriers()) await client.pd.dropGcBarrier(owner)
    rmSync(join(root, 'main'), { recursive: true })
    await create(at('main'), { holdMs: 600_000 })
    await client.transact(txn => {
      txn.put(name(0), 'later still')
    })
  }

  await t.test('incremental backups carry puts and deletes, and the latest raw data', async t => {
    await t.rejects(create(at('none'), { isIncremental: true }), { code: 'BaseUnusable' })
    await client.transact(txn => {
      for (const index of [1, 699, 700, 1_199]) txn.delete(name(index))
    })
    await client.raw.delete('forever')
    const second = await create(at('main'), { isIncremental: true, holdMs: 600_000 })
    const expectedSecond = await checksumOf(source)
    t.equal(second.rows, 1 + 4 + 2)
    await client.transact(txn => {
      txn.put(name(1), 'again')
    })
    await source.client({ keyspace: 7 }).transact(txn => {
      txn.delete('other')
    })
    t.match(await create(at('main'), { isIncremental: true }), { base: second.name, rows: 2 + 2 })
    for (const [backup, expected] of [
      [second.name, expectedSecond],
      [undefined, await checksumOf(source)],
    ]) {
      await wipeTarget()
      await restore(at('main'), { name: backup })
      t.equal(await checksumOf(target), expected)
    }
    await client.destroyRange(prefixRange(utf8('t')))
    await t.rejects(create(at('main'), { isIncremental: true }), {
      code: 'BaseUnusable',
      message: /destroyed or ingested/,
    })
    t.same(await statuses(at('main')), ['complete', 'complete', 'complete', 'incomplete'])
  })

  await t.test('an interrupted backup and an interrupted restore resume', async t => {
    const expected = await checksumOf(source)
    await t.rejects(create(at('resumed'), abortAfter(3)), { name: 'AbortError' })
    t.same(await statuses(at('resumed')), ['incomplete'])
    t.equal((await barriers()).length, 2)
    await t.rejects(restore(at('resumed')), { code: 'BackupIncomplete' })
    await client.transact(txn => {
      txn.put(name(900), 'after the first attempt')
    })
    t.match(await create(at('resumed')), { isResumed: true })
    t.equal((await barriers()).length, 1)
    await wipeTarget()
    await t.rejects(restore(at('resumed'), abortAfter(3)), { name: 'AbortError' })
    let moved = 0
    const { bytes, isResumed } = await restore(at('resumed'), {
      onProgress: progress => {
        moved = progress.bytes
      },
    })
    t.ok(isResumed && moved < bytes, 'finished files are skipped')
    t.equal(await checksumOf(target), expected)
    await wipeTarget()
    await t.rejects(restore(at('resumed'), abortAfter(3)), { name: 'AbortError' })
    await pastClosure(wipeTarget)
    t.match(await restore(at('resumed')), { isResumed: true })
    t.equal(await checksumOf(target), expected, 'what was deleted meanwhile is written again')
  })

  await t.test('abandoning a restore deletes every kind of data', async t => {
    await wipeTarget()
    const controller = new AbortController()
    await t.rejects(
      restore(at('resumed'), {
        signal: controller.signal,
        onCompareProgress: () => {
          controller.abort()
        },
      }),
      { name: 'AbortError' },
    )
    await onCluster(target, link => abandonRestore(link, at('resumed'), { ...work, isForced: false }))
    t.match(await checksumOf(target), /^0 rows/)
  })

  await t.test('damage is reported with the name of the file', async t => {
    const damage = async (change: (folder: string, data: string) => void): Promise<DirectoryStorage> => {
      rmSync(join(root, 'copy'), { recursive: true, force: true })
      cpSync(join(root, 'main'), join(root, 'copy'), { recursive: true })
      const { folder, manifest } = (await chainOf(at('copy'), undefined))[0]!
      change(folder.describe(''), folder.describe(`data/${dataName(manifest.files[0]!)}`))
      return at('copy')
    }
    const flip = (path: string): void => {
      writeFileSync(
        path,
        readFileSync(path).map((byte, index) => (index === 30 ? byte ^ 1 : byte)),
      )
    }
    await wipeTarget()
    const withoutFile = await damage((_folder, data) => {
      rmSync(data)
    })
    t.same(await statuses(withoutFile), ['damaged', 'damaged', 'damaged', 'incomplete'])
    await t.rejects(restore(withoutFile), { code: 'FileMissing', message: /data\/\w{64}\.gz is missing/ })
    await t.rejects(create(withoutFile, { isIncremental: true }), { code: 'BaseUnusable', message: /is missing/ })
    t.match(await checksumOf(target), /^0 rows/)
    await t.rejects(
      restore(
        await damage(folder => {
          flip(join(folder, 'manifest.json'))
        }),
      ),
      { message: /manifest.json is damaged/ },
    )
    await t.rejects(
      restore(
        await damage(folder => {
          rmSync(folder, { recursive: true })
        }),
      ),
      { message: /manifest.json is missing/ },
    )
    const flipped = await damage((_folder, data) => {
      flip(data)
    })
    t.match(await verifyChain(await chainOf(flipped, undefined), work), [
      { code: 'ChecksumMismatch', message: /\.gz is damaged/ },
    ])
    await t.rejects(restore(flipped), { code: 'ChecksumMismatch' })
    t.match(await karst(['backup', 'verify', join(root, 'copy')]), { code: 1, err: /\.gz is damaged/ })
    t.match(await karst(['backup', 'list', join(root, 'main')]), {
      code: 0,
      out: /^NAME +STATUS.*\n\d{8}-\d{6}-\d{3} +complete/,
    })
  })

  await t.test('a full disk leaves an incomplete backup', { skip: process.platform !== 'linux' }, async t => {
    const full = new DirectoryStorage(join(root, 'full'), path =>
      open(path.includes('/data/') ? '/dev/full' : path, 'w'),
    )
    await t.rejects(create(full), { code: 'DiskFull', message: /data\/\w{64}\.gz: the disk is full/ })
    t.same(await statuses(full), ['incomplete'])
    t.same(
      readdirSync(join(root, 'full'), { recursive: true }).filter(path => String(path).endsWith('.tmp')),
      [],
    )
  })

  await t.test('once GC has passed, a backup starts again and an incremental one is refused', async t => {
    for (const owner of await barriers()) await client.pd.dropGcBarrier(owner)
    const safePoint = await client.pd.tso(1)
    await waitFor(
      'the safe point',
      patienceMs,
      async () => (await client.pd.raiseSafePoint(safePoint)).safePoint >= safePoint || undefined,
    )
    await t.rejects(create(at('resumed'), { isIncremental: true }), { code: 'BaseUnusable', message: /--hold/ })
    t.match(await create(at('full')), { isResumed: false })
  })
})

await t.test(
  "the restore of an earlier backup passes the source's later timestamps, or says that it cannot",
  async t => {
    const from = await startCluster({ stores: 1 })
    const to = await startCluster({ stores: 1 })
    t.teardown(() => Promise.all([from.close(), to.close()]))
    const storage = at('ahead')
    const backUpAfter = (hours: bigint): Promise<Created> =>
      onCluster(from, async link => {
        const afterTs = ((await link.pd.tso(1)) + ((hours * 3_600_000n) << 18n)) as Ts
        await link.callPd('PdIngest', { afterTs, rows: PackedRows.of([]) })
        await waitFor('the new time', patienceMs, async () => (await link.pd.tso(1)) > afterTs || undefined)
        return await createBackup(link, storage, { ...work, isIncremental: false, holdMs: 0, karstVersion: 'test' })
      })
    const first = await backUpAfter(0n)
    const restoreFirst = (): Promise<Restored> =>
      onCluster(to, link => restoreBackup(link, storage, { ...work, withMetadata: false, name: first.name }))
    const second = await backUpAfter(2n)
    t.strictSame((await restoreFirst()).warnings, [])
    t.ok((await to.client().pd.tso(1)) > BigInt(second.ts!))
    for (const hours of [20n, 20n]) await backUpAfter(hours)
    t.match((await restoreFirst()).warnings, [/over 24 hours ahead of the target's/])
  },
)

await t.test('timestamps move by at most a day', async t => {
  const afterTs = ((await client.pd.tso(1)) + ((25n * 3_600_000n) << 18n)) as Ts
  await t.rejects(
    onCluster(source, link => link.callPd('PdIngest', { afterTs, rows: PackedRows.of([]) })),
    /25 h ahead of PD, at most 24 h/,
  )
})

await t.test('the rate limit delays tasks', async t => {
  const tasks = new Tasks({ concurrency: 4, bytesPerSecond: 1_000 }, 4)
  const startedMs = performance.now()
  await tasks.run([1, 2, 3, 4], () => tasks.pace(100))
  t.ok(performance.now() - startedMs >= 290)
})
