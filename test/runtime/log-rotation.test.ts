/** `log.file.max-size`, `max-days` and `max-backups`. test/dashboard/history.browser.test.ts has them in a real node. */
import { appendFileSync, readdirSync, readFileSync, statSync, symlinkSync, utimesSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { LiveConfig } from '../../src/config/live.js'
import { ConfigValues } from '../../src/config/load.js'
import { storeSchema } from '../../src/config/store-schema.js'
import { logFiles } from '../../src/health/diagnostics/log-lines.js'
import { pruneCopies, rotateIfDue } from '../../src/runtime/process/log-rotation.js'
import { createLog } from '../../src/runtime/process/logging.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { folder } from '../cli/kit.js'

const none = { bytesMax: 0, daysMax: 0, copiesMax: 0 }

t.test('two writers of one file lose no line, and a reload turns rotation on', async t => {
  const file = join(folder(t), 'karst.log')
  const plain = { level: 'info', format: 'text', file } as const
  const rotated = { ...plain, rotation: { ...none, bytesMax: 1 << 20 } }
  const owner = createLog(plain)
  const other = createLog(rotated, false)
  t.teardown(() => {
    for (const log of [owner, other]) log.reopen({ ...plain, file: '' })
  })
  owner.reopen(rotated)
  appendFileSync(file, `${'x'.repeat(1 << 20)}\n`)
  let lines = 0
  const isFollowed = async (): Promise<true | undefined> => {
    owner('owner', 'info', 'line', { number: lines++ })
    other('other', 'info', 'line', { number: lines++ })
    const files = await logFiles(file)
    const isLater = ({ path }: { path: string }): boolean => readFileSync(path, 'utf8').includes(' other ')
    return (files.length > 1 && files.filter(one => one.path === file).some(isLater)) || undefined
  }
  await waitFor('both in a new file', patienceMs, isFollowed, 50)
  owner.reopen(plain)
  const text = (await logFiles(file)).map(({ path }) => readFileSync(path, 'utf8')).join('')
  t.equal(new Set(text.match(/number=\d+\n/g)).size, lines)
})

t.test("a limit on the copies implies TiKV's size, and no limit no rotation", async t => {
  const limitsOf = (given: Record<string, number>): unknown =>
    new LiveConfig(new ConfigValues(storeSchema, new Map(), [], []).withAll(given)).log.rotation
  t.equal(limitsOf({}), undefined)
  t.same(limitsOf({ 'log.file.max-backups': 5 }), { ...none, bytesMax: 300 << 20, copiesMax: 5 })
  t.same(limitsOf({ 'log.file.max-days': 5, 'log.file.max-size': 0 }), { ...none, daysMax: 5 })
})

t.test('only the owner rotates, only a regular file, and only at its size', async t => {
  const dir = folder(t)
  const file = join(dir, 'a.log')
  const link = join(dir, 'link.log')
  writeFileSync(file, 'x'.repeat(10))
  symlinkSync(file, link)
  const limits = { ...none, bytesMax: 10 }
  const log = { file, limits, inode: statSync(file).ino, isOwner: true, reopen: () => writeFileSync(file, '') }
  for (const other of [{ isOwner: false }, { file: link }, { limits: none }, { limits: { ...none, bytesMax: 11 } }])
    t.notOk(await rotateIfDue({ ...log, ...other }, 0))
  t.ok(await rotateIfDue(log, Date.UTC(2027, 0, 5, 13, 3, 7, 123)))
  t.same(readdirSync(dir).sort(), ['a.log', 'a.log.2027-01-05T13-03-07.123', 'link.log'])
})

t.test('old copies are deleted by number and by age, and no other file is', async t => {
  const dir = folder(t)
  const foreign = ['a.log', 'a.log.1', 'a.log.2027-01-01T00-00-00.000.gz', 'b.log.2027-01-01T00-00-00.000']
  const copies = [1, 2, 3, 4].map(day => `a.log.2027-01-0${day}T00-00-00.000`)
  for (const name of [...foreign, ...copies]) {
    writeFileSync(join(dir, name), '')
    const time = new Date(Date.UTC(2027, 0, copies.indexOf(name) + 1))
    utimesSync(join(dir, name), time, time)
  }
  for (const [limits, kept] of [
    [none, 4],
    [{ ...none, copiesMax: 3, daysMax: 30 }, 3],
    [{ ...none, daysMax: 2 }, 2],
  ] as const) {
    await pruneCopies(join(dir, 'a.log'), limits, Date.UTC(2027, 0, 4, 12))
    t.same(readdirSync(dir).sort(), [...foreign, ...copies.slice(-kept)].sort())
  }
})
