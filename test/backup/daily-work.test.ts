/** What `list`, `status` and `prune` list of a write-once log of 15 days, and what they conclude from it. */
import t from 'tap'
import { listBackups, nameOf } from '../../src/backup/catalog.js'
import { checkBase, type BaseCheck } from '../../src/backup/points/base-check.js'
import { readLogs, summarizeLog, timeText, type LogSummary } from '../../src/backup/points/intervals.js'
import { prune } from '../../src/backup/prune.js'
import { logCodec } from '../../src/engine/log-codec.js'
import { continuousTaskName } from '../../src/logbackup/etcd-keys.js'
import {
  dataPathOf,
  encodeCheckpoint,
  landmarksAfter,
  metaPathsOf,
  nextMetaFile,
  numberedPath,
  type MetaFile,
} from '../../src/logbackup/format/continuous.js'
import { encodeMetadata } from '../../src/logbackup/format/metadata.js'
import { encodeContinuousTask } from '../../src/logbackup/task-info.js'
import type { LogTask } from '../../src/wire/log-backup-messages.js'
import { rounds } from '../long.js'
import { at, backUp, MemoryStorage, startMs } from './memory-location.js'

const days = 15
const daySeconds = 86_400
/** A busy store has 43,200. */
const flushesPerDay = rounds(720, 4_320)
const flushes = days * flushesPerDay
const secondOf = (flush: number): number => (flush * daySeconds) / flushesPerDay
const logName = `log-${nameOf(at(0))}`

/** One store. Each flush has a `.log` file, a `.meta` file and a checkpoint, and each day begins with a base. */
async function location(): Promise<MemoryStorage> {
  const storage = new MemoryStorage()
  const put = (path: string, bytes: Uint8Array): unknown => storage.objects.set(`${logName}/${path}`, bytes)
  let file: MetaFile | undefined
  for (let number = 1; number <= flushes; number++) {
    const ts = at(secondOf(number))
    const path = dataPathOf(1, number, 'n')
    const meta = encodeMetadata({ fileGroups: [{ path }] })
    file = nextMetaFile(
      file,
      { storeId: 1, minTs: ts, maxTs: ts, checkpointTs: at(secondOf(number - 1)) },
      meta,
      logCodec,
    )
    put(path, meta)
    put(metaPathsOf(file)[0], meta)
    const checkpoint = { clusterId: '1', fromTs: at(0), checkpointTs: ts, heads: [file.name], number, id: 'id' }
    put(numberedPath(number), encodeCheckpoint(checkpoint, logCodec))
  }
  for (let day = 0; day < days; day++) await backUp(storage, day * daySeconds, logName)
  return storage
}

const whole = await location()
const list = async (storage: MemoryStorage, checksAll = false): Promise<LogSummary> =>
  await summarizeLog((await readLogs(storage, await listBackups(storage, 'quickly')))[0]!, checksAll)
const task = {
  name: continuousTaskName,
  info: encodeContinuousTask({ noop: {} }, at(0), logName),
  baseTs: at((days - 1) * daySeconds),
  bases: ['0'],
} as Partial<LogTask> as LogTask
const status = (storage: MemoryStorage): Promise<BaseCheck> => checkBase(task, () => Promise.resolve(storage))
const pruneTo = (storage: MemoryStorage, keptDays: number) =>
  prune(storage, {
    keepMs: 1_000 * (keptDays * daySeconds - 1),
    isDryRun: false,
    nowMs: startMs + 1_000 * days * daySeconds,
  })
const numbersIn = ({ objects }: MemoryStorage): number[] =>
  objects.below(`${logName}/checkpoints_v2/`).map(path => Number.parseInt(path.split('/').at(-1)!, 10))
const sequence = (flush: number): string => `/1-${String(flush).padStart(10, '0')}-`

await t.test('list, status and prune each list at most three days of the log', async t => {
  const storage = whole.without(/^$/)
  const namesPerDay = 3 * flushesPerDay
  const counted = async <T>(command: string, run: () => Promise<T>): Promise<T> => {
    const before = storage.listed.entries
    const result = await run()
    const names = storage.listed.entries - before
    const text = `${command} lists ${names} of ${days * namesPerDay} names: ${(names / namesPerDay).toFixed(2)} days`
    t.comment(text)
    t.ok(names <= 3 * namesPerDay, text)
    return result
  }
  const last = { status: 'restorable', toTs: String(at(days * daySeconds)) }
  t.has(await counted('list', () => list(storage)), {
    ...last,
    fromTs: String(at(0)),
    checkedFrom: timeText(at(13 * daySeconds)),
  })
  t.strictSame(await counted('status', () => status(storage)), {})
  for (const day of [1, 2, 3]) {
    const { backups } = await counted('prune', () => pruneTo(storage, days - day))
    t.same(backups, [nameOf(at((day - 1) * daySeconds))])
  }
  t.has(await list(storage, true), { ...last, fromTs: String(at(3 * daySeconds)) })
  const left = (folder: string): string[] => [...storage.objects.keys()].filter(path => path.includes(`/${folder}/`))
  t.same(
    [left('meta').length, left('data').filter(path => path.endsWith('.log')).length],
    [12 * flushesPerDay, 12 * flushesPerDay],
  )
  const firstGroup = 1_000 * Math.floor((3 * flushesPerDay) / 1_000)
  t.equal(numbersIn(storage).filter(number => number >= firstGroup).length, flushes - firstGroup + 1)
  t.ok(numbersIn(storage).filter(number => number < firstGroup).length <= Math.log2(firstGroup / 1_000))
})

await t.test('prune leaves the landmarks among the old checkpoints, which restore nothing', async t => {
  const storage = whole.without(/^$/)
  for (const firstKept of [3_000, 7_000, 9_000]) {
    const day = Math.ceil(firstKept / flushesPerDay)
    await pruneTo(storage, days - day)
    const numbers = new Set(numbersIn(storage))
    const cut = 1_000 * Math.floor((day * flushesPerDay) / 1_000)
    t.ok([...numbers].filter(number => number < cut).length <= Math.log2(cut / 1_000))
    for (let copied = 0; copied < cut; copied += 250)
      t.ok(
        landmarksAfter(copied).some(number => numbers.has(number)),
        `a copy from ${copied} finds one below ${cut}`,
      )
    t.has(await list(storage, true), { status: 'restorable', fromTs: String(at(day * daySeconds)) })
    const onlyLandmarks = storage.without(/^$/)
    for (const number of numbers) if (number >= cut) onlyLandmarks.objects.delete(`${logName}/${numberedPath(number)}`)
    t.equal((await list(onlyLandmarks)).intervals, undefined)
  }
})

await t.test('status fails where a restore of the latest point would', async t => {
  const lost = sequence(flushes - 300)
  for (const away of [`${lost}.*log`, `${lost}.*meta`, `${sequence(flushes)}.*log`, '/data/1-'])
    t.match(
      await status(whole.without(new RegExp(away))),
      { baseDamage: /does not lead to the latest point.* is missing/ },
      away,
    )
  t.match(await status(whole.without(/checkpoints/)), { restoreProblem: /would fail: .* no log with a complete base/ })
  const damaged = whole.without(/^$/)
  await damaged.write(`${logName}/${numberedPath(flushes)}`, new Uint8Array(9))
  t.match(await status(damaged), { restoreProblem: /the latest point is not known/ })
  t.has(await list(damaged), { status: 'damaged', toTs: String(at(secondOf(flushes - 1))) })
})

await t.test('a file that is lost before the last two days shows only in a full check', async t => {
  const storage = whole.without(new RegExp(`${sequence(5 * flushesPerDay + 9)}.*log`))
  t.same(
    [await status(storage), (await list(storage)).status, (await list(storage, true)).status],
    [{}, 'restorable', 'damaged'],
  )
})
