/** `restore --to`, `list`, `verify` and `prune`, on a log that is written here beside real transactions. */
import assert from 'node:assert/strict'
import { cpSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, relative } from 'node:path'
import t from 'tap'
import { abandonRestore } from '../../src/backup/abandon.js'
import { listBackups } from '../../src/backup/catalog.js'
import { createBackup } from '../../src/backup/create.js'
import { readLogs, summarizeLog } from '../../src/backup/points/intervals.js'
import { prune } from '../../src/backup/prune.js'
import { restoreBackup } from '../../src/backup/restore.js'
import { restorePoint, type PointOptions, type RestoredPoint } from '../../src/backup/restore-point.js'
import { prefixRange } from '../../src/backup/spaces.js'
import type { BackupStorage } from '../../src/backup/storage/api.js'
import { DirectoryStorage } from '../../src/backup/storage/directory.js'
import { openStorage } from '../../src/backup/storage/open.js'
import { verifyLocation } from '../../src/backup/verify.js'
import { utf8 } from '../../src/common/encoding/bytes.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { gcPauseOwners } from '../../src/meta/files/gc-pause.js'
import { physicalOf, type Ts } from '../../src/common/ids.js'
import type { LoggedChange } from '../../src/logbackup/format/entries.js'
import { startCluster } from '../../src/server/cluster.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { sharedKarst } from '../cli/kit.js'
import { useSteadyClock } from '../steady-clock.js'
import { onFaultyLink } from './faulty-link.js'
import { checksumOf, onCluster, pastClosure } from './kit.js'
import { LogMaker } from './log-kit.js'
import { bucket, isolateProcess, S3Server } from './s3-server.js'
import { longOnly } from '../long.js'

useSteadyClock()
isolateProcess()
const root = mkdtempSync(join(tmpdir(), 'karst-point-'))
const [source, target] = await Promise.all([
  startCluster({ stores: 1, dataDir: join(root, 'source') }),
  startCluster({ stores: 1, dataDir: join(root, 'target') }),
])
t.teardown(async () => {
  await Promise.all([source.close(), target.close()])
  rmSync(root, { recursive: true })
})
const work = { concurrency: 2, bytesPerSecond: 0 }
const from = source.client()
const to = target.client()
const location = join(root, 'location')
const storage = new DirectoryStorage(location)
const wire = (keyspace: number, name: string): Uint8Array => utf8(`x\0\0${String.fromCharCode(keyspace)}${name}`)

/** A new timestamp, in a later millisecond than all before it. */
async function now(): Promise<Ts> {
  const first = physicalOf(await from.pd.tso(1))
  return await waitFor('the next millisecond', patienceMs, async () => {
    const ts = await from.pd.tso(1)
    return physicalOf(ts) > first ? ts : undefined
  })
}

async function commit(rows: Readonly<Record<string, string | null>>, keyspace = 0): Promise<LoggedChange[]> {
  const txn = source.client({ keyspace }).begin()
  for (const [name, value] of Object.entries(rows)) value === null ? txn.delete(name) : txn.put(name, value)
  const commitTs = (await txn.commit()) as Ts
  return Object.entries(rows).map(([name, value]) => ({
    key: encodeBytes(wire(keyspace, name)),
    startTs: (commitTs - 1n) as Ts,
    commitTs,
    isDelete: value === null,
    value: utf8(value ?? ''),
  }))
}

const backUp = async (isIncremental: boolean): Promise<string> =>
  (
    await onCluster(source, link =>
      createBackup(link, storage, { ...work, isIncremental, holdMs: 600_000, karstVersion: 'test' }),
    )
  ).name

/** A point, with the source's checksum there. Raw rows do not change after the first base. */
async function mark(): Promise<{ readonly ts: Ts; readonly sum: string }> {
  const ts = await now()
  return { ts, sum: await checksumOf(source, ts) }
}

await from.raw.put('raw', 'row')
await commit({ a: '0', b: '0', gone: '0', 'table/1': '0', 'table/2': '0' })
const log = new LogMaker(location, String(from.pd.clusterId), await now())
await log.flush(1, await commit({ a: 'in the base and in the log' }))
const before = await now()
const firstBase = await backUp(false)
const atBase = await mark()
const put = await commit({ a: '1', long: 'v'.repeat(5_000), medium: 'v'.repeat(300), empty: '' })
const deleted = await commit({ gone: null, a: '2' })
// The newer change of a key comes in the earlier file, and one change comes twice.
const [, deletedData] = await log.flush(1, [...(await commit({ b: '1' })), ...deleted])
const [putMeta] = await log.flush(2, [...put, ...deleted.map(one => ({ ...one, startTs: put[0]!.startTs }))])
await log.flush(2, await commit({ other: 'keyspace' }, 7))
await log.flush(1, await commit({ 'table/3': 'logged, then destroyed' }))
const early = await mark()
log.checkpoint(early.ts, 2)
const table = prefixRange(wire(0, 'table/'))
await from.destroyRange(table)
await log.flush(2, [], [{ startKey: table.start, endKey: table.end, ts: await now() }])
await log.flush(1, await commit({ 'table/2': 'after the destruction', b: null }))
const middle = await mark()
log.checkpoint(middle.ts)
const secondBase = await backUp(false)
await log.flush(1, await commit({ long: null, c: '1' }))
const thirdBase = await backUp(true)
const [lastMeta] = await log.flush(2, await commit({ c: '2', gone: 'back' }))
const late = await mark()
const document = log.checkpoint(late.ts)
await log.claimBackups()
await log.flush(1, await commit({ beyond: 'the checkpoint' }))

const at = (ts: Ts): PointOptions['to'] => ({ fromTs: ts, toTs: ts })
const restore = (
  wanted: PointOptions['to'],
  options: Partial<PointOptions> = {},
  place: BackupStorage = storage,
): Promise<RestoredPoint> =>
  onCluster(target, link => restorePoint(link, place, { ...work, withMetadata: true, to: wanted, ...options }))
const problems = async (): Promise<string[]> =>
  (await to.pd.getHealth()).problems
    .map(({ kind }) => kind)
    .filter(kind => /^(gc|restore)-/.test(kind))
    .sort()
const empty = await checksumOf(target)

/** Deletes the target's rows with transactions, whose records are newer than any that a restore writes. */
async function reset(): Promise<void> {
  await to.raw.delete('raw')
  for (const client of [to, target.client({ keyspace: 7 })])
    await client.transact(async txn => {
      for await (const { key } of txn.scan()) txn.delete(key)
    })
}

function copy(name: string): { readonly storage: DirectoryStorage; readonly of: (path: string) => string } {
  cpSync(location, join(root, name), { recursive: true })
  return { storage: new DirectoryStorage(join(root, name)), of: path => join(root, name, relative(location, path)) }
}

/** Stops a restore of `middle` when it has replayed some files. Like kill -9, it runs no clean-up. */
async function interrupt(files: number): Promise<void> {
  const controller = new AbortController()
  const options: Partial<PointOptions> = {
    signal: controller.signal,
    roundLimits: { files: 1, bytes: Infinity, changes: Infinity },
    onProgress: () => files === 0 && controller.abort(),
    onLogProgress: ({ done }, step) => step === 'replayed' && done >= files && controller.abort(),
  }
  await assert.rejects(restore(at(middle.ts), options), { name: 'AbortError' })
}

await t.test('a point outside the interval is refused before anything is written', async t => {
  for (const ts of [before, (late.ts + 1n) as Ts])
    await t.rejects(restore(at(ts)), { code: 'PointUnavailable', message: /interval is .* to / })
  await t.rejects(restore(at(early.ts), { name: secondBase }), { code: 'PointUnavailable' })
  t.same([await checksumOf(target), await problems()], [empty, []])
})

await t.test('the target refuses reads before the point, and its own GC goes on', async t => {
  // The shared target's safe point only grows.
  const fresh = await startCluster({ stores: 1, dataDir: join(root, 'fresh'), pdConfig: { 'gc.life-time': '24h' } })
  t.teardown(() => fresh.close())
  await onCluster(fresh, link => restorePoint(link, storage, { ...work, withMetadata: true, to: at(early.ts) }))
  t.match(await fresh.client().pd.getGcStatus(), {
    safePoint: early.ts,
    barriers: { length: 0 },
    requestedAgeMs: undefined,
  })
})

await t.test("every point equals the source's snapshot, also below the target's safe point", async t => {
  const cases = [
    [early, firstBase],
    [late, thirdBase],
    // The tests below restore these too.
    ...longOnly([atBase, firstBase], [middle, firstBase]),
  ] as const
  for (const [{ ts, sum }, name] of cases) {
    await to.pd.raiseSafePoint(await to.pd.tso(1))
    t.match(await restore(at(ts)), { name, toTs: String(ts), isResumed: false, keys: Number.parseInt(sum) - 1 })
    t.same([await checksumOf(target), await problems()], [sum, []])
    await t.rejects(restore(at(ts)), { code: 'TargetNotEmpty' })
    await reset()
  }
  await restore('latest', {
    name: firstBase,
    isDirect: false,
    roundLimits: { files: 2, bytes: Infinity, changes: Infinity },
  })
  t.equal(await checksumOf(target), late.sum, 'from an older base, in several rounds')
  await reset()
})

await t.test('an interrupted restore is visible, and resumes where it was', async t => {
  await interrupt(0)
  await interrupt(3)
  t.same(await problems(), ['gc-paused', 'restore-unfinished'])
  t.match(JSON.stringify((await to.pd.getHealth()).problems), `${firstBase} --to ${middle.ts}`)
  await t.rejects(restore(at(early.ts)), { code: 'TargetNotEmpty' })
  await t.rejects(
    onCluster(target, link => restoreBackup(link, storage, { ...work, withMetadata: true, name: firstBase })),
    { code: 'TargetNotEmpty' },
  )
  t.match(await restore('latest'), { toTs: String(middle.ts), isResumed: true, logFiles: 3 })
  t.same([await checksumOf(target), await problems()], [middle.sum, []])
  await reset()
})

await t.test('it starts again if its GC pause was ended', async t => {
  await interrupt(3)
  await to.pd.dropGcBarrier(gcPauseOwners.karst)
  t.match(await restore(at(middle.ts)), { isResumed: true, logFiles: 6 })
  t.same([await checksumOf(target), await problems()], [middle.sum, []])
  await reset()
})

await t.test("a client's write fails the restore, and `abandon` keeps it unless forced", async t => {
  const abandon = (isForced: boolean): Promise<unknown> =>
    onCluster(target, link => abandonRestore(link, storage, { ...work, isForced }))
  await interrupt(3)
  await pastClosure(() => to.transact(txn => txn.delete('a')))
  await t.rejects(restore(at(middle.ts)), {
    code: 'TargetMismatch',
    message: /1 of its transactional keys were deleted/,
  })
  await pastClosure(() => target.client({ keyspace: 7 }).transact(txn => txn.put('mine', 'v')))
  await t.rejects(abandon(false), { code: 'TargetMismatch', message: /is not from the backup/ })
  await abandon(true)
  t.same([await checksumOf(target), await problems()], [empty, []])
  let written: Promise<unknown> | undefined
  const slow = Object.assign(new DirectoryStorage(location), {
    read: async (path: string) => {
      if (path.endsWith('.log')) await (written ??= pastClosure(() => to.transact(txn => txn.put('b', 'mine'))))
      return await storage.read(path)
    },
  })
  await t.rejects(restore(at(middle.ts), {}, slow), {
    code: 'TargetMismatch',
    message: /changed while it was being restored/,
  })
  await abandon(true)
})

await t.test('a row that a client writes while the log is being checked is not destroyed', async t => {
  let written: Promise<unknown> | undefined
  const slow = Object.assign(new DirectoryStorage(location), {
    read: async (path: string) => {
      if (path.endsWith('.meta')) await (written ??= to.transact(txn => txn.put('mine', 'v')))
      return await storage.read(path)
    },
  })
  await t.rejects(restore(at(middle.ts), {}, slow), { code: 'TargetNotEmpty' })
  t.ok(await to.transact(txn => txn.get('mine')))
  await reset()
})

await t.test('a row that a client writes just before the claim is not destroyed', async t => {
  let written: Promise<unknown> | undefined
  const restoring = onFaultyLink(
    target,
    async ({ name }) => {
      if (name === 'RawCas') await (written ??= to.transact(txn => txn.put('mine', 'v')))
      return undefined
    },
    link => restorePoint(link, storage, { ...work, withMetadata: true, to: at(middle.ts) }),
  )
  await t.rejects(restoring, { code: 'TargetNotEmpty' })
  t.ok(await to.transact(txn => txn.get('mine')))
  t.same(await problems(), [])
  await reset()
})

await t.test("a base's timestamp is after its barrier, which is what holds back range destructions", async t => {
  let unguardedTs = 0n
  const slow = Object.assign(new DirectoryStorage(join(root, 'slow')), {
    folders: async () => {
      const { barriers } = await from.pd.getGcStatus()
      if (barriers.every(({ owner }) => owner.endsWith('-hold'))) unguardedTs = await from.pd.tso(1)
      return []
    },
  })
  const { ts } = await onCluster(source, link =>
    createBackup(link, slow, { ...work, isIncremental: false, holdMs: 0, karstVersion: 'test' }),
  )
  t.ok(unguardedTs > 0n && unguardedTs < BigInt(ts!))
})

await t.test('a lost or damaged file is found by `verify` and by the restore', async t => {
  const flip = (path: string): void =>
    writeFileSync(
      path,
      readFileSync(path).map((byte, index) => (index === 20 ? byte ^ 1 : byte)),
    )
  const lose = (path: string): void => rmSync(path)
  const cases = [
    [putMeta, lose, 'FileMissing', 'damaged'],
    [lastMeta, lose, 'FileMissing', 'damaged'],
    [deletedData, lose, 'FileMissing', 'damaged'],
    [putMeta, flip, 'ChecksumMismatch', 'restorable'],
    [deletedData, flip, 'ChecksumMismatch', 'restorable'],
  ] as const
  for (const [index, [path, harm, code, status]] of cases.entries()) {
    const harmed = copy(`harmed${index}`)
    harm(harmed.of(path))
    t.match((await verifyLocation(harmed.storage, undefined, work)).failures, [{ problems: [{ code }] }])
    const [found] = await readLogs(harmed.storage, await listBackups(harmed.storage))
    t.match(await summarizeLog(found!), { status })
    await t.rejects(restore('latest', { name: firstBase }, harmed.storage), { code })
    if (index < cases.length - 1) t.same([await checksumOf(target), await problems()], [empty, []])
  }
  t.match(await restore('latest', { name: firstBase }), { isResumed: true }, 'with a good copy it goes on')
  t.equal(await checksumOf(target), late.sum)
  await reset()
  const harmed = copy('checkpoint')
  flip(harmed.of(document))
  await t.rejects(restore('latest', {}, harmed.storage), { message: /the latest point is not known/ })
  t.match((await verifyLocation(harmed.storage, undefined, work)).failures, { length: 1 })
  t.match(await prune(harmed.storage, { keepMs: 1, isDryRun: false }), { files: 0 })
})

const filesIn = (path: string): string[] =>
  readdirSync(path, { recursive: true, withFileTypes: true }).flatMap(entry =>
    entry.isFile() ? relative(path, join(entry.parentPath, entry.name)) : [],
  )
const keepFrom = (ts: Ts | string): number => physicalOf(late.ts) - physicalOf(BigInt(ts) as Ts)

await t.test('prune keeps what the period needs, wherever it is interrupted', async t => {
  const all = filesIn(location)
  t.match(await prune(storage, { keepMs: keepFrom(middle.ts), isDryRun: true }), { backups: { length: 0 }, files: 2 })
  const planned = await prune(storage, { keepMs: 1, isDryRun: true })
  t.same(planned.backups, [firstBase], 'an incremental base keeps the backup that it builds on')
  t.same(filesIn(location), all)
  const pruned = copy('pruned')
  for (let isDone = false; !isDone;) {
    let left = 1
    const failing = Object.assign(new DirectoryStorage(join(root, 'pruned')), {
      delete: async (paths: readonly string[]) => {
        for (const path of [...paths].reverse())
          await (left-- > 0 ? pruned.storage.delete([path]) : Promise.reject(new Error('stop')))
      },
    })
    isDone = await prune(failing, { keepMs: 1, isDryRun: false }).then(
      Boolean,
      (error: Error) => assert.equal(error.message, 'stop') ?? false,
    )
    t.same((await verifyLocation(pruned.storage, undefined, work)).failures, [])
  }
  t.equal(filesIn(join(root, 'pruned')).length, all.length - planned.files)
  await t.rejects(restore(at(middle.ts), {}, pruned.storage), { code: 'PointUnavailable' })
  await restore('latest', { name: secondBase }, pruned.storage)
  t.equal(await checksumOf(target), late.sum)
  await reset()
})

await t.test('prune deletes nothing that a kept point needs once a damaged backup is repaired', async t => {
  const firstManifest = join(location, firstBase, 'manifest.json')
  const firstFile = filesIn(location).find(path => path.startsWith(firstBase) && !path.endsWith('.json'))!
  const cases = [
    [firstManifest, keepFrom(middle.ts)],
    [join(location, firstFile), keepFrom(middle.ts)],
    [firstManifest, 86_400_000],
    [join(location, thirdBase, 'manifest.json'), 1],
  ] as const
  for (const [index, [path, keepMs]] of cases.entries()) {
    const harmed = copy(`repairable${index}`)
    writeFileSync(harmed.of(path), 'damaged')
    t.match(await prune(harmed.storage, { keepMs, isDryRun: false }), { files: 0, warnings: [/is damaged/] }, path)
  }
  const old = copy('old')
  writeFileSync(old.of(firstManifest), 'damaged')
  t.same((await prune(old.storage, { keepMs: 1, isDryRun: false })).backups, [firstBase], 'no kept point needs it')
})

await t.test('prune removes an ended log once a newer backup has taken its place', async t => {
  const ended = copy('ended')
  const next = new LogMaker(join(root, 'ended'), log.clusterId, await now())
  await onCluster(source, link =>
    createBackup(link, ended.storage, { ...work, isIncremental: false, holdMs: 0, karstVersion: 'test' }),
  )
  await t.rejects(restore('latest', {}, ended.storage), { code: 'PointUnavailable', message: /is newer/ })
  next.checkpoint(await now())
  await next.claimBackups()
  t.match(await prune(ended.storage, { keepMs: 1, isDryRun: false }), {
    backups: [firstBase, secondBase, thirdBase],
    logs: [log.name],
  })
  t.match(await verifyLocation(ended.storage, undefined, work), {
    failures: { length: 0 },
    logs: [{ name: next.name }],
  })
  t.equal(readdirSync(join(root, 'ended')).length, 3)
})

await t.test('through S3', async t => {
  const s3 = await S3Server.start()
  t.teardown(() => s3.close())
  s3.pageKeys = 3
  for (const path of filesIn(location)) s3.objects.set(`a b/${path}`, readFileSync(join(location, path)))
  const remote = await openStorage(`s3://${bucket}/a b`, { retryMs: 60_000, environment: s3.environment })
  const count = s3.objects.size
  const { files } = await prune(remote, { keepMs: 1, isDryRun: false })
  t.same([s3.objects.size, files], [count - files, (await prune(storage, { keepMs: 1, isDryRun: true })).files])
  await restore('latest', {}, remote)
  t.equal(await checksumOf(target), late.sum)
  await reset()
})

await t.test('the commands', async t => {
  const karst = sharedKarst(t)
  const run = async (...args: string[]): Promise<string> => {
    const { out, err } = await karst(['backup', args[0]!, location, ...args.slice(1)])
    return err + out
  }
  const [, first, last] = /log-\S+ +restorable +(\S+ \S+) +(\S+ \S+)/.exec(await run('list'))!
  t.match(await run('verify'), `is intact from ${first} to ${last}`)
  t.match(await run('prune', '--keep', '90d', '--dry-run'), /would delete 0 files/)
  const pd = ['--pd', target.pdAddresses[0]!]
  t.match(
    await run('restore', '--to', '2001-01-05 14:03', ...pd),
    /names no zone, so it was read in .*\n.*cannot be restored/,
  )
  for (const [time, { sum }] of [
    [first!, atBase],
    [last!, late],
  ] as const) {
    t.match(
      await run('restore', '--to', time, ...pd),
      /the target has the \d+ transactional keys of .*\n! raw keys.* those of the base backup/,
    )
    t.equal(await checksumOf(target), sum)
    await reset()
  }
  t.match(await run('restore', ...pd), /restoring the log's newest point/)
  t.equal(await checksumOf(target), late.sum, 'without a time or a name')
  await reset()
  await run('restore', firstBase, ...pd)
  t.equal(await checksumOf(target), atBase.sum, 'a name selects that backup alone')
  await reset()
  t.match(
    await run('restore', '--keyspace', 'DEFAULT', ...pd),
    /give its name[^]*cannot be replaced or restored to a point/,
  )
})
