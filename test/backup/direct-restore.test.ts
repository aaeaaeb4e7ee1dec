/** A restore in which the replicas download the files, and the leaders compare digests. */
import { cpSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { abandonRestore } from '../../src/backup/abandon.js'
import { chainOf } from '../../src/backup/catalog.js'
import { refusalCodeOf } from '../../src/backup/cluster-link.js'
import { createBackup } from '../../src/backup/create.js'
import { BackupError } from '../../src/backup/errors.js'
import { dataName } from '../../src/backup/format.js'
import { restoreBackup, type Restored, type RestoreOptions } from '../../src/backup/restore.js'
import { RestoreState } from '../../src/backup/restore-state.js'
import { DirectoryStorage } from '../../src/backup/storage/directory.js'
import { Tasks } from '../../src/backup/tasks.js'
import { utf8 } from '../../src/common/encoding/bytes.js'
import type { Ts } from '../../src/common/ids.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { PackedRows } from '../../src/common/encoding/rows.js'
import { startCluster } from '../../src/server/cluster.js'
import type { Requests } from '../../src/wire/messages.js'
import { isLong } from '../long.js'
import { useSteadyClock } from '../steady-clock.js'
import { losingResponse, noResponse, onFaultyLink, underCollectedDelete } from './faulty-link.js'
import { checksumOf, onCluster, pastClosure } from './kit.js'

useSteadyClock()
const root = t.testdir()
const source = await startCluster({
  stores: 1,
  dataDir: join(root, 'source'),
  storeConfig: { 'backup.sst-max-size': '64KiB' },
})
const target = await startCluster({ stores: isLong ? 3 : 1, dataDir: join(root, 'target') })
t.teardown(() => Promise.all([source.close(), target.close()]))
const from = source.client()
const to = target.client()
const work = { concurrency: 2, bytesPerSecond: 0 }

/** Records the data files that the command reads. */
class Watched extends DirectoryStorage {
  readonly dataRead: string[] = []

  constructor(name = 'chain') {
    super(join(root, name))
  }

  override read(path: string): Promise<Buffer | undefined> {
    if (path.includes('/data/')) this.dataRead.push(path.split('/')[0]!)
    return super.read(path)
  }
}

const create = (isIncremental: boolean): Promise<{ readonly name: string }> =>
  onCluster(source, link =>
    createBackup(link, new Watched(), { ...work, isIncremental, holdMs: 60_000, karstVersion: 'test' }),
  )
const restore = (storage: DirectoryStorage, options: Partial<RestoreOptions> = {}): Promise<Restored> =>
  onCluster(target, link => restoreBackup(link, storage, { ...work, withMetadata: false, ...options }))
const wire = (key: string): Uint8Array => utf8(`x\0\0\0${key}`)

async function reset(): Promise<void> {
  await onCluster(target, async link => {
    const {
      folder: { name },
      manifest: { clusterId, ts },
    } = (await chainOf(new Watched(), undefined)).at(-1)!
    const state = new RestoreState(link)
    if ((await state.read()) === undefined) await state.claim({ clusterId, ts, name, location: '', firstTs: '1' })
    await abandonRestore(link, new Watched(), { ...work, isForced: true })
  })
}

// The sizes lie on both sides of TiKV's and karst's limits for inline values.
await from.transact(txn => {
  for (let at = 0; at < 150; at++) txn.put(`key${100 + at}`, 'v'.repeat([0, 255, 256, 1_024, 1_025, 3_000][at % 6]!))
})
await from.raw.batchPut([
  ['a', '1'],
  ['b', ''],
])
await from.raw.put('ttl', 'v', { ttlSeconds: 5_000 })
const full = await create(false)
const expectedFull = await checksumOf(source)
await from.transact(txn => {
  txn.put('key101', 'second')
  txn.put('key999', 'x'.repeat(2_000))
  txn.delete('key105')
  txn.delete('key240')
})
const last = await create(true)
const expected = await checksumOf(source)
// The first file spans three regions, of which the middle one gets no row.
const cuts = ['key110+', 'key110++'].map(key => encodeBytes(wire(key)))
await onCluster(target, link =>
  link.call('SplitRegion', 'idempotentWrite', cuts[0]!, context => ({ context, keys: cuts })),
)

await t.test('no row of a full backup passes through the command', async t => {
  const storage = new Watched()
  t.has(await restore(storage, { name: full.name }), { keys: 153, warnings: { length: 0 } })
  t.same([await checksumOf(target), storage.dataRead], [expectedFull, []])
  await reset()
})

await t.test('of a chain, the command reads only the changes, to compare them', async t => {
  const storage = new Watched()
  t.has(await restore(storage), { keys: 152, warnings: { length: 0 } })
  t.same(
    [await checksumOf(target), storage.dataRead],
    [expected, [last.name, last.name, last.name]],
    'puts, long values and deletes',
  )
  await reset()
})

await t.test('digests reveal a change of the target', async t => {
  const ingest = (key: string) => () =>
    onCluster(target, async link => {
      const commitTs = BigInt((await new RestoreState(link).read())!.firstTs) as Ts
      const rest = {
        commitTs,
        rows: PackedRows.of([{ key: wire(key), value: utf8('w'.repeat(255)) }]),
        deletes: [],
        isRangeUnused: true,
      }
      await link.call('KvIngest', 'idempotentWrite', encodeBytes(wire(key)), context => ({ context, ...rest }))
    })
  const cases: readonly (readonly [string, string, () => Promise<unknown>])[] = [
    ["a wrong value at the restore's timestamp", full.name, ingest('key107')],
    [
      "a client's write beside a chain's changes",
      last.name,
      () =>
        to.transact(txn => {
          txn.put('key102', 'other')
        }),
    ],
    ['a raw value', full.name, () => to.raw.put('a', '2')],
    [
      'a new key',
      full.name,
      () =>
        to.transact(txn => {
          txn.put('key120+', '')
        }),
    ],
    [
      'the same value, written by a client',
      full.name,
      () =>
        to.transact(txn => {
          txn.put('key100', '')
        }),
    ],
    [
      'a delete',
      last.name,
      () =>
        to.transact(txn => {
          txn.delete('key130')
        }),
    ],
    ['an expiry time', full.name, () => to.raw.put('ttl', 'v')],
  ]
  for (const [what, name, change] of cases.slice(0, isLong ? undefined : 2)) {
    const restoring = onCluster(target, link => {
      // A comparison starts with this request.
      const getHealth = link.pd.getHealth.bind(link.pd)
      link.pd.getHealth = () => pastClosure(change).then(() => getHealth())
      return restoreBackup(link, new Watched(), { ...work, withMetadata: false, name })
    })
    await t.rejects(restoring, { code: 'TargetMismatch', message: /changed while it was being restored/ }, what)
    await reset()
  }
})

await t.test('a store refuses a damaged file, and the command names it', async t => {
  cpSync(join(root, 'chain'), join(root, 'damaged'), { recursive: true })
  const [{ folder, manifest }] = (await chainOf(new Watched('damaged'), full.name)) as [
    Awaited<ReturnType<typeof chainOf>>[number],
  ]
  const path = folder.describe(
    `data/${dataName({ ...manifest.files.find(({ values }) => values)!.values!, format: 'sst' })}`,
  )
  // RocksDB does not check the padding of the footer.
  writeFileSync(
    path,
    readFileSync(path).map((byte, at, { length }) => (at === length - 13 ? byte ^ 1 : byte)),
  )
  await t.rejects(restore(new Watched('damaged'), { name: full.name }), { code: 'ChecksumMismatch', message: path })
  await reset()
})

await t.test('rows pass through the command if the stores do not share the location', async t => {
  cpSync(join(root, 'chain'), join(root, 'copy'), { recursive: true })
  const cases: readonly (readonly [Partial<DirectoryStorage>, RegExp])[] = [
    [
      { location: () => Promise.resolve({ directory: join(root, 'copy'), s3: undefined }) },
      /store \d+: cannot read .*\.token/,
    ],
    [
      { write: () => Promise.reject(new BackupError('StorageRefused', 'read-only')) },
      /cannot write a token.*read-only/,
    ],
  ]
  for (const [change, warning] of cases.slice(0, isLong ? undefined : 1)) {
    t.match(await restore(Object.assign(new Watched(), change)), { warnings: [warning] })
    t.equal(await checksumOf(target), expected)
    await reset()
  }
})

await t.test('a restore goes on when the responses of ingests are lost', async t => {
  for (const isDirect of [true, false]) {
    let count = 0
    const restored = await onFaultyLink(
      target,
      sent => (sent.name === 'IngestFiles' && count++ % 3 === 0 ? losingResponse(sent) : undefined),
      link => restoreBackup(link, new Watched(), { ...work, concurrency: 1, withMetadata: false, isDirect }),
    )
    t.has(restored, { keys: 152, warnings: { length: 0 } })
    t.equal(await checksumOf(target), expected)
    await reset()
  }
})

await t.test('a command that has lost its restore does not repeat an ingest', async t => {
  for (const isDirect of [true, false]) {
    let overtaken: Promise<unknown> | undefined
    const overtake = async (): Promise<void> => {
      await restore(new Watched(), { name: full.name })
      await to.raw.put('a', 'later')
    }
    // The raw rows are written last.
    const hasRaw = async (): Promise<boolean> => (await pastClosure(() => to.raw.get('a'))) !== undefined
    const restoring = onFaultyLink(
      target,
      async sent => {
        if (sent.name !== 'IngestFiles' || overtaken !== undefined) return undefined
        const result = await sent.deliver()
        return (await hasRaw()) ? await (overtaken = overtake()).then(() => noResponse) : result
      },
      link => restoreBackup(link, new Watched(), { ...work, withMetadata: false, name: full.name, isDirect }),
    )
    await t.rejects(restoring, { code: 'TargetMismatch', message: /has taken over or ended this restore/ })
    t.same(await to.raw.get('a').then(value => Buffer.from(value!).toString()), 'later')
    await reset()
  }
})

await t.test('a command that loses its restore while it stages a file does not write it', async t => {
  for (const path of ['downloaded', 'staged', 'through the log']) {
    let isOvertaken = false
    const restoring = onFaultyLink(
      target,
      async ({ name, request }) => {
        if (name !== 'StageRows' && name !== 'StageBackup') return undefined
        const staging = request as Requests['StageRows'] | Requests['StageBackup']
        const isRaw = ('range' in staging ? staging.range : staging)?.commitTs === 0n
        if (isRaw && !isOvertaken) {
          isOvertaken = true
          await restore(new Watched(), { name: full.name })
          await to.raw.put('a', 'later')
        }
        return path === 'through the log' ? underCollectedDelete : undefined
      },
      link => {
        const isDirect = path === 'downloaded'
        return restoreBackup(link, new Watched(), { ...work, withMetadata: false, name: full.name, isDirect })
      },
    )
    await t.rejects(restoring, { code: 'TargetMismatch', message: /has taken over or ended this restore/ }, path)
    t.equal(await to.raw.get('a').then(value => Buffer.from(value!).toString()), 'later', path)
    await reset()
  }
})

await t.test('a command that is paused before its claim does not overwrite a restore that has finished', async t => {
  for (const hasMarkInPd of [false, true]) {
    if (hasMarkInPd)
      await onCluster(target, async link => {
        await new RestoreState(link).claim({ clusterId: '1', ts: '1', name: 'other', location: '', firstTs: '1' })
        await link.metadata.delete('karst-restore/record')
      })
    let isOvertaken = false
    const restoring = onFaultyLink(
      target,
      async ({ name }) => {
        if (name !== 'RawCas' || isOvertaken) return undefined
        isOvertaken = true
        await restore(new Watched(), { name: full.name })
        await to.raw.put('a', 'later')
        return undefined
      },
      link => restoreBackup(link, new Watched(), { ...work, withMetadata: false, name: full.name }),
    )
    await t.rejects(restoring, { code: hasMarkInPd ? 'TargetMismatch' : 'TargetNotEmpty' })
    t.equal(await to.raw.get('a').then(value => Buffer.from(value!).toString()), 'later')
    t.equal(await onCluster(target, link => new RestoreState(link).read()), undefined)
    await reset()
  }
})

await t.test('a file that is not staged has a code', async t => {
  const failure = await onCluster(target, link =>
    link
      .call('IngestFiles', 'idempotentWrite', cuts[0]!, context => ({ context, fileIds: [new Uint8Array(16)] }))
      .catch(refusalCodeOf),
  )
  t.equal(failure, 'FileNotStaged')
})

await t.test('stores get more tasks and a higher rate than the command', async t => {
  const tasks = new Tasks({ concurrency: 2, tasksPerStore: 2, bytesPerSecond: 1, isRateOfCommand: true }, 20, 3)
  const running = { all: 0, own: 0 }
  const most = { all: 0, own: 0 }
  const counted = async (kind: 'all' | 'own', run: () => Promise<unknown>): Promise<void> => {
    most[kind] = Math.max(most[kind], ++running[kind])
    await run()
    running[kind]--
  }
  await tasks.run(Array.from({ length: 20 }), () =>
    counted('all', async () => {
      await tasks.paceStores(2 ** 30)
      await tasks.inCommand(() => counted('own', () => new Promise(setImmediate)))
    }),
  )
  t.same(most, { all: 6, own: 2 })
})
