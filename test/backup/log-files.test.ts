/** What `list`, `verify`, `prune` and a restore conclude from the files of a location, also when some of them are away. */
import t from 'tap'
import { listBackups, manifestPath, nameOf } from '../../src/backup/catalog.js'
import { BackupFolder, type Manifest } from '../../src/backup/format.js'
import { checkOwner, writeIdentity } from '../../src/backup/location.js'
import { readLogs, summarizeLog, type LogSummary } from '../../src/backup/points/intervals.js'
import { surveyLog } from '../../src/backup/log/replay.js'
import { prune, type Pruned } from '../../src/backup/prune.js'
import { choosePoint } from '../../src/backup/points/choose-point.js'
import { EncryptedStorage } from '../../src/backup/storage/encrypted.js'
import { verifyLocation } from '../../src/backup/verify.js'
import { utf8 } from '../../src/common/encoding/bytes.js'
import type { Ts } from '../../src/common/ids.js'
import { logCodec } from '../../src/engine/log-codec.js'
import {
  dataPathOf,
  encodeCheckpoint,
  metaPathsOf,
  nextMetaFile,
  type MetaFile,
} from '../../src/logbackup/format/continuous.js'
import { encodeMetadata } from '../../src/logbackup/format/metadata.js'
import { LogMaker } from './log-kit.js'
import { at, backUp, MemoryStorage, startMs } from './memory-location.js'

const logName = `log-${nameOf(at(0))}`

/** Two stores write their file N with a commit in second N, up to 40. There are bases at 5, 15 and 30. */
async function location(isOld: (second: number) => boolean): Promise<MemoryStorage> {
  const storage = new MemoryStorage([['log-check/tokens/a.token', utf8('a')]])
  const log = new LogMaker('', '1', at(0), storage.objects)
  for (let second = 1; second <= 40; second++) {
    log.isFlat = isOld(second)
    if (!log.isFlat) await storage.write(`${logName}/started.token`, utf8(logName))
    const change = { key: utf8('k'), startTs: at(0), commitTs: at(second), isDelete: false, value: utf8('v') }
    for (const storeId of [1, 2]) await log.flush(storeId, [change])
    // The third store wrote the checkpoint only at first.
    log.checkpoint(at(second), second < 8 ? 3 : 1)
    if ([5, 15, 30].includes(second)) await backUp(storage, second, log.isFlat ? undefined : logName)
  }
  return storage
}

const logsOf = async (storage: MemoryStorage) => await readLogs(storage, await listBackups(storage))
const summaryOf = async (storage: MemoryStorage): Promise<LogSummary> => await summarizeLog((await logsOf(storage))[0]!)
const failuresOf = async (storage: MemoryStorage, name?: string): Promise<string> =>
  (await verifyLocation(storage, name, { concurrency: 8, bytesPerSecond: 0 })).failures
    .flatMap(({ problems }) => problems.map(({ message }) => message))
    .join('\n')
/** Keeps the period from a second on, by the clock. */
const pruneTo = (storage: MemoryStorage, second: number): Promise<Pruned> =>
  prune(storage, { keepMs: 1_000, isDryRun: false, nowMs: startMs + 1_000 * (second + 1) })

/** Does all that a restore does with the location's listings. @returns the number of the files to replay, and of the names held */
async function survey(storage: MemoryStorage, ts: Ts): Promise<{ readonly files: number; readonly held: number }> {
  const { log, base, toTs } = await choosePoint(storage, undefined, { to: { fromTs: ts, toTs: ts }, name: undefined })
  const { files, missing } = await log.folder.select(log.checkpoint, base.ts, toTs)
  if (missing.length > 0) throw missing[0]!
  await surveyLog({ log: log.folder, files, baseTs: base.ts, toTs })
  const counts = { ...storage.listed }
  let held = 0
  for await (const { listed } of log.folder.chains(log.checkpoint, base.ts, toTs)) held += listed.length
  Object.assign(storage.listed, counts)
  return { files: files.length, held }
}

const releases = {
  'this release': () => false,
  'release 0.5.0': () => true,
  'both releases in turn': (second: number) => second < 12 || second % 7 === 0,
}

for (const [release, isOld] of Object.entries(releases)) {
  const whole = await location(isOld)

  await t.test(`${release}: the listed points are those that can be restored`, async t => {
    const cases: [RegExp, number[][]][] = [
      [/none/, [[5, 40]]],
      [/\/2-0000000035-.*meta/, [[5, 33]]],
      [/\/2-0000000035-.*log/, [[5, 34.999]]],
      [/\/1-0000000040-.*meta/, [[5, 39.999]]],
      [
        /\/1-00000000(10|20|24)-.*meta/,
        [
          [5, 8],
          [15, 18],
          [30, 40],
        ],
      ],
      [
        /\/1-.*meta/,
        [
          [5, 5],
          [15, 15],
          [30, 30],
        ],
      ],
      [
        /\/data\/.*log/,
        [
          [5, 5.999],
          [15, 15.999],
          [30, 30.999],
        ],
      ],
    ]
    for (const [away, expected] of cases) {
      const storage = whole.without(away)
      const { status, toTs, intervals } = await summaryOf(storage)
      const bounds = expected.map(pair => pair.map(second => String(at(second))))
      t.same(
        intervals!.map(one => [one.fromTs, one.toTs]),
        bounds,
        String(away),
      )
      t.same(
        [status, toTs],
        [storage.objects.size === whole.objects.size ? 'restorable' : 'damaged', bounds.at(-1)![1]],
      )
      for (const [from, to] of expected) {
        for (const second of [from!, to!]) await survey(storage, at(second))
        if (to !== 40) await t.rejects(survey(storage, at(to! + 0.001)), { code: 'FileMissing' })
      }
    }
    t.match(await survey(whole, at(29)), { files: 28 })
  })

  await t.test(`${release}: verify does not approve a log that is away`, async t => {
    t.equal(await failuresOf(whole), '')
    for (const away of [/^log-\d/, /checkpoints|meta\//, /\.meta$/, /\/2-.*\.log$/])
      for (const name of [undefined, nameOf(at(30))])
        t.match(await failuresOf(whole.without(away), name), /is missing/, `${String(away)} ${name}`)
  })

  await t.test(`${release}: what is pruned while files are away is not needed when they are back`, async t => {
    const base = nameOf(at(15))
    const aways = [
      /none/,
      /\/2-.*meta/,
      /\/2-00000000(1[6-9]|[2-4]\d).*meta/,
      /\/1-0000000016.*meta/,
      /\/data\/.*log/,
      /^log-\d/,
      /checkpoints/,
      /checkpoints\/1/,
      new RegExp(`^${base}/manifest`),
      new RegExp(`^${base}/data`),
      new RegExp(`^${base}`),
      new RegExp(`^(${base}|${nameOf(at(5))})/manifest`),
      new RegExp(`^(${base}|${nameOf(at(5))})`),
    ]
    for (const away of aways) {
      const storage = whole.without(away)
      await pruneTo(storage, 20)
      for (const [path, bytes] of whole.objects) if (away.test(path)) await storage.write(path, bytes)
      const { toTs, intervals } = await summaryOf(storage)
      t.ok(BigInt(intervals!.at(-1)!.fromTs) <= at(15) && toTs === String(at(40)), String(away))
    }
    t.match(await pruneTo(whole.without(/none/), 20), {
      backups: [nameOf(at(5))],
      files: 2 + 4 * 15,
      warnings: { length: 0 },
    })
  })
}

const whole = await location(() => false)

await t.test('a lost file never makes prune delete one that it would otherwise keep', async t => {
  const pruned = whole.without(/none/)
  await pruneTo(pruned, 20)
  const needed = [...pruned.objects.keys()]
  for (const sequences of ['01', '14', '15', '16', '1[5-7]', '17', '40', '(1[6-9]|[2-4].)']) {
    for (const kind of ['meta', 'log', '(meta|log)']) {
      const lost = new RegExp(`/1-00000000${sequences}-.*\\.${kind}$`)
      const storage = whole.without(lost)
      await pruneTo(storage, 20)
      const deleted = needed.filter(path => !lost.test(path) && !storage.objects.has(path))
      t.same(
        [needed.some(path => lost.test(path)), deleted],
        [!['01', '14', '15'].includes(sequences), []],
        String(lost),
      )
    }
  }
})

await t.test('prune counts back from the earlier of the newest restorable point and the clock', async t => {
  const keep = (storage: MemoryStorage, nowMs: number): Promise<Pruned> =>
    prune(storage, { keepMs: 8_000, isDryRun: true, nowMs })
  t.same((await keep(whole, startMs + 1e9)).backups, [at(5), at(15)].map(nameOf))
  t.match(await keep(whole, startMs - 30 * 86_400_000), { files: 0, warnings: [/ahead of this machine's clock/] })
  t.same((await keep(whole.without(/\/1-0000000035.*meta/), startMs + 1e9)).backups, [nameOf(at(5))])
})

/** Adds a backup that was finished while the log was behind it. */
async function backUpAhead(storage: MemoryStorage, second: number): Promise<void> {
  await backUp(storage, second, logName)
  const folder = new BackupFolder(storage, nameOf(at(second)))
  const manifest: Manifest = { ...(await folder.readDocument<Manifest>(manifestPath))!, isAheadOfLog: true }
  await folder.writeDocument(manifestPath, manifest)
}

await t.test('prune keeps the last base of a stalled log, because the backups since then are no bases', async t => {
  const storage = whole.without(/none/)
  for (const second of [50, 70]) await backUpAhead(storage, second)
  t.equal(await failuresOf(storage), '')
  await pruneTo(storage, 60)
  t.match(await summaryOf(storage), { status: 'restorable', fromTs: String(at(30)), toTs: String(at(40)) })
})

await t.test(
  'a backup that the checkpoint does not list is reported, and prune keeps it and the base before it',
  async t => {
    const storage = whole.without(/checkpoints/)
    const { checkpoint } = (await logsOf(whole))[0]!
    // A store wrote it while the backup of second 15 was running. The later checkpoints are away.
    const stale = { ...checkpoint!, checkpointTs: at(17), bases: ['0', String(at(5))] }
    await storage.write(`${logName}/checkpoints/3.json`, encodeCheckpoint(stale, logCodec))
    const { warnings } = await verifyLocation(storage, nameOf(at(15)), { concurrency: 8, bytesPerSecond: 0 })
    t.match(warnings, [`backup ${nameOf(at(15))} is not a base`])
    t.same((await pruneTo(storage, 20)).backups, [])
  },
)

await t.test('a checkpoint from before a base is neither approved nor taken for the latest point', async t => {
  const storage = whole.without(/checkpoints\/1/)
  for (const name of [undefined, nameOf(at(30))])
    t.match(await failuresOf(storage, name), /checkpoints is missing: the log had reached backup/)
  await t.rejects(choosePoint(storage, undefined, { to: 'latest', name: undefined }), { code: 'PointUnavailable' })
  t.match(await survey(storage, at(7)), { files: 4 })
})

await t.test('prune keeps the base of a backup whose manifest is away', async t => {
  const storage = new MemoryStorage()
  await backUp(storage, 1, null)
  await backUp(storage, 2, null)
  await backUp(storage, 25, null, 2)
  await backUp(storage, 30, null)
  const partial = storage.without(new RegExp(`^${nameOf(at(25))}/manifest`))
  t.same((await pruneTo(partial, 20)).backups, [nameOf(at(1))])
  t.match((await verifyLocation(partial, undefined, { concurrency: 1, bytesPerSecond: 0 })).warnings, [
    /has no manifest/,
  ])
})

await t.test('an archived backup costs only its own points, and prune deletes it in its turn', async t => {
  const storage = whole.without(/none/)
  storage.isArchived = path => path.startsWith(nameOf(at(5))) || path.endsWith('checkpoints/3.json')
  t.match(await listBackups(storage), [
    { status: 'damaged', isArchived: true },
    { status: 'complete' },
    { status: 'complete' },
  ])
  t.match(await summaryOf(storage), { problem: /is archived/, fromTs: String(at(15)), toTs: String(at(40)) })
  t.equal((await choosePoint(storage, undefined, { to: 'latest' })).toTs, at(40))
  t.match(await pruneTo(storage, 10), { files: 0, warnings: [/nothing can be deleted: backup \S+ is archived/] })
  t.match(await pruneTo(storage, 20), { backups: [nameOf(at(5))], files: 2 + 4 * 15, warnings: { length: 0 } })
})

await t.test('prune keeps the backup before an archived one, which may build on it', async t => {
  const storage = new MemoryStorage()
  for (const second of [1, 2, 30]) await backUp(storage, second, null)
  await backUp(storage, 25, null, 2)
  storage.isArchived = path => path.startsWith(nameOf(at(25)))
  t.match(await pruneTo(storage, 20), {
    backups: { length: 1, 0: nameOf(at(1)) },
    warnings: [/^1 backups from before the period are kept, because .* archived/],
  })
})

await t.test('archived files open a location to no other key or cluster', async t => {
  const storage = new MemoryStorage()
  const [right, wrong] = [1, 2].map(byte => new EncryptedStorage(storage, Buffer.alloc(32, byte)))
  await writeIdentity(right!, '1')
  await backUp(right!, 1, null)
  storage.isArchived = path => path === 'location.json'
  t.equal(await checkOwner(right!, '1'), undefined)
  for (const other of [wrong!, storage]) await t.rejects(checkOwner(other, '1'), { code: 'WrongKey' })
  await t.rejects(checkOwner(right!, '2'), { code: 'LocationMismatch' })
  storage.isArchived = () => true
  await t.rejects(checkOwner(right!, '2'), { code: 'FileArchived' })
  storage.objects.delete('location.json')
  await t.rejects(checkOwner(right!, '2'), { code: 'FileArchived' }, 'also after location.json has expired')
})

await t.test('a locked backup keeps its points, and prune deletes what is older', async t => {
  const storage = whole.without(/none/)
  storage.isLocked = () => true
  await t.rejects(pruneTo(storage, 35), { code: 'StorageRefused' })
  storage.isLocked = path => path === `${nameOf(at(15))}/${manifestPath}` || /\/1-0000000003-/.test(path)
  t.match(await pruneTo(storage, 35), {
    backups: [nameOf(at(5))],
    files: 2 + 4 * 15 - 2,
    warnings: [/^3 files are locked/],
  })
  t.match(await summaryOf(storage), { status: 'restorable', fromTs: String(at(15)), toTs: String(at(40)) })
  storage.isLocked = () => false
  t.match(await pruneTo(storage, 35), { backups: [nameOf(at(15))], files: 2 + 4 * 15 + 2, warnings: { length: 0 } })
})

await t.test('an ended log is deleted once something shows that it ended before the period', async t => {
  const storage = whole.without(/none/)
  const next = new LogMaker('', '1', at(60), storage.objects)
  await backUp(storage, 61, next.name)
  next.checkpoint(at(90))
  t.same((await pruneTo(storage.without(/-000\/checkpoints/), 35)).logs, [], 'its checkpoints are away')
  t.same((await pruneTo(storage, 50)).logs, [])
  t.match(await pruneTo(storage, 70), { logs: [logName], backups: [nameOf(at(30))] })
  t.equal(await failuresOf(storage), '')
})

await t.test('a backup that was not taken beside the log is no base of it, even if the marker is away', async t => {
  const storage = whole.without(/started\.token/)
  await backUp(storage, 20, null)
  await backUp(storage, 21, 'log-20200101-000020-000')
  t.same(
    (await logsOf(storage))[0]!.bases.map(({ ts }) => ts),
    [5, 15, 30].map(at),
  )
})

await t.test('where the logs of a cluster and its copy overlap, a restore needs the name of a base', async t => {
  const storage = whole.without(/none/)
  const clone = new LogMaker('', '1', at(32), storage.objects)
  await backUp(storage, 33, clone.name)
  clone.checkpoint(at(50))
  const logOf = async (second: number | 'latest', name?: string): Promise<string> => {
    const to = second === 'latest' ? second : { fromTs: at(second), toTs: at(second) }
    return (await choosePoint(storage, undefined, { to, name })).log.folder.name
  }
  for (const second of [35, 'latest'] as const) await t.rejects(logOf(second), { code: 'LocationMismatch' })
  t.same([await logOf(31), await logOf(35, nameOf(at(30))), await logOf(45)], [logName, logName, clone.name])
})

await t.test('a restore passes over a damaged base', async t => {
  t.match(await survey(whole.without(new RegExp(`^${nameOf(at(15))}/data`)), at(20)), { files: 30 })
})

/** A log in which two stores have a file for each second. Only the files of (`from`, `to`] have contents. */
async function longLog(seconds: number, from: number, to: number, isFlat = false): Promise<MemoryStorage> {
  const storage = new MemoryStorage()
  const empty = utf8('')
  const heads = [1, 2].map(storeId => {
    let file: MetaFile | undefined
    for (let second = 1; second <= seconds; second++) {
      const path = dataPathOf(storeId, second, 'n')
      const bytes = second > from && second <= to ? encodeMetadata({ fileGroups: [{ path }] }) : empty
      const bounds = { storeId, minTs: at(second), maxTs: at(second), checkpointTs: at(second - 1) }
      file = nextMetaFile(file, bounds, bytes, logCodec)
      storage.objects.set(`${logName}/${metaPathsOf(file)[isFlat ? 1 : 0]}`, bytes).set(`${logName}/${path}`, empty)
    }
    return file!.name
  })
  const checkpoint = { clusterId: '1', fromTs: at(0), checkpointTs: at(seconds), heads }
  await storage.write(`${logName}/checkpoints/1.json`, encodeCheckpoint(checkpoint, logCodec))
  await backUp(storage, from, logName)
  return storage
}

await t.test('ten times as many files outside the interval at most double the listing and the names held', async t => {
  const measure = async (outside: number): Promise<Record<string, number>> => {
    const from = outside / 2
    const to = outside / 2 + 250
    const storage = await longLog(outside + 250, from, to)
    for (let second = 1; second < from; second += 100) await backUp(storage, second, logName)
    const { files, held } = await survey(storage, at(to))
    t.equal(files, 500)
    return { ...storage.listed, held }
  }
  const few = await measure(500)
  const many = await measure(5_000)
  for (const [name, count] of Object.entries(many)) t.ok(count <= 2 * few[name]!, `${name}: ${few[name]} and ${count}`)
})

await t.test('a log of release 0.5.0 is listed whole, but only its interval is held', async t => {
  const { files, held } = await survey(await longLog(1_000, 100, 150, true), at(150))
  t.ok(files === 100 && held <= 2 * 251, `${held} names`)
})

await t.test('every point of a log with several groups is found, also before a group that is lost', async t => {
  const storage = await longLog(620, 99, 620)
  for (const second of [100, 199, 200, 301, 620])
    t.match(await survey(storage, at(second)), { files: 2 * (second - 99) })
  t.match(await summaryOf((await longLog(1_300, 1, 1_300)).without(/\/2-0000000250-.*log/)), {
    toTs: String(at(249.999)),
  })
  const harmed = storage.without(/meta\/1-00000003\//)
  t.match(await summaryOf(harmed), { status: 'damaged', toTs: String(at(298)) })
  t.match(await survey(harmed, at(298)), { files: 2 * 199 })
})

await t.test('verify reads the log of many stores a few stores at a time', async t => {
  const storage = new MemoryStorage()
  const log = new LogMaker('', '1', at(0), storage.objects)
  const change = { key: utf8('k'), startTs: at(0), commitTs: at(2), isDelete: false, value: utf8('v') }
  const dataPaths: string[] = []
  for (let storeId = 1; storeId <= 17; storeId++) dataPaths.push((await log.flush(storeId, [change]))[1])
  log.checkpoint(at(3))
  await backUp(storage, 1, logName)
  let heldMax = 0
  const onProgress = ({ total }: { readonly total: number }): void => {
    heldMax = Math.max(heldMax, total)
  }
  const work = { concurrency: 2, bytesPerSecond: 0, onProgress }
  t.has(await verifyLocation(storage, undefined, work), { logs: [{ files: 2 * 17 }], failures: { length: 0 } })
  t.equal(heldMax, 16)
  storage.objects.delete(dataPaths.at(-1)!)
  t.match((await verifyLocation(storage, undefined, work)).failures, [{ problems: [{ message: dataPaths.at(-1) }] }])
})
