// A write-once log replaces no file, needs no old one, and is continued by only one of two clusters.
import t, { type Test } from 'tap'
import { utf8 } from '../../src/common/encoding/bytes.js'
import { decodeCheckpoint, encodeCheckpoint, numberedPath } from '../../src/logbackup/format/continuous.js'
import { plainCodec } from '../../src/sim/log-backup/bucket.js'
import type { LogTask } from '../../src/wire/log-backup-messages.js'
import type { Cluster, Shape } from '../pd/cluster-kit.js'
import { folder, type SimLog } from './kit.js'
import { directory, put, restart, withMounts, type Files, type Mounts } from './mounts.js'

const withLog = (
  t: Test,
  shape: Partial<Shape>,
  script: (c: Cluster, mounts: Mounts) => Promise<void>,
): Promise<void> => withMounts(t, { stores: 2, pd: { maxReplicas: 1 }, ...shape }, script, true)
const taskOf = async (c: Cluster): Promise<LogTask> => (await c.pd.controlLogBackup({})).task!
const problemsOf = async (c: Cluster): Promise<string> => (await c.pd.controlLogBackup({})).problems.join()
const pathOf = (number: number): string => `${folder}/${numberedPath(number)}`

async function endOf(c: Cluster): Promise<string | undefined> {
  await c.until('the end', async () => (await taskOf(c)).isPaused)
  return (await taskOf(c)).endReason
}

async function logPut(c: Cluster, log: SimLog, key: string): Promise<void> {
  await put(c, key)
  await log.catchUp(c)
}

t.test('each file is written once, under failures, restarts, new PD leaders and a resumption', t =>
  withLog(t, { members: 3 }, async (c, { log }) => {
    await log.start(c)
    log.bucket.failureChance = 0.1
    const stores = [...c.stores.keys()]
    for (let round = 0; round < 4; round++) {
      await put(c, `k${round}`)
      await c.sleep(c.random.below(3_000))
      await restart(c, ...[[c.leader], stores.slice(0, 1), stores, [...c.members.keys(), ...stores]][round]!)
      await log.catchUp(c)
    }
    const { revision, info } = await taskOf(c)
    await c.pd.controlLogBackup({ action: 'resume', revision, info })
    await logPut(c, log, 'k4')
    t.same(Object.keys(await log.rows()), ['k0', 'k1', 'k2', 'k3', 'k4'])
    const paths = log.bucket.writes.map(({ path }) => path)
    t.same(paths, [...new Set(paths)])
    const numbers = Array.from({ length: log.checkpoint!.number! }, (_, at) => pathOf(at + 1))
    t.same(
      paths.filter(path => !/\.(log|meta)$/.test(path)),
      [`${folder}/checkpoints/newer-format.json`, ...numbers],
    )
    t.throws(() => decodeCheckpoint(log.files.get('checkpoints/newer-format.json')!, plainCodec), /use a newer karst/)
  }),
)

t.test('PD begins no further checkpoint while one cannot be written', t =>
  withLog(t, {}, async (c, mounts) => {
    const { log } = mounts
    await log.start(c)
    mounts.beforeWrite = path => {
      if (path.endsWith('.json')) throw new Error('the test refuses checkpoints')
    }
    await c.sleep(500)
    for (const key of ['a', 'b', 'c']) await Promise.all([put(c, key), c.sleep(4_000)])
    t.equal((await taskOf(c)).publication!.number, log.checkpoint!.number! + 1)
    mounts.beforeWrite = undefined
    await log.catchUp(c)
    t.same(Object.keys(await log.rows()), ['a', 'b', 'c'])
  }),
)

t.test('the log goes on without its old files, and waits while all are gone', t =>
  withLog(t, {}, async (c, { log }) => {
    await log.start(c, directory)
    await logPut(c, log, 'old')
    const { files } = log.bucket
    const expired = [...files.keys()]
    await c.sleep(20_000)
    for (const path of expired) files.delete(path)
    await restart(c, ...c.stores.keys())
    await logPut(c, log, 'new')
    t.equal(await problemsOf(c), '')

    await c.sleep(500)
    const versions = new Map(files)
    files.clear()
    await put(c, 'meanwhile')
    await c.sleep(10_000)
    t.match([await problemsOf(c), files.size], [/is not the location of the task: it has no .*checkpoints_v2/, 0])
    for (const [path, bytes] of versions) files.set(path, bytes)
    await t.resolves(log.catchUp(c))
  }),
)

t.test('a copy of the cluster writes nothing, also if its last checkpoint is pruned', async t => {
  // A second run with the same seed has the state that a copy of all folders would have.
  const untilTheCopy = async (c: Cluster, log: SimLog): Promise<void> => {
    await log.start(c)
    await logPut(c, log, 'before')
  }
  let original: Files = new Map()
  let landmark: Uint8Array
  await withLog(t, {}, async (c, { log }) => {
    await untilTheCopy(c, log)
    for (const key of ['a', 'b', 'c']) await logPut(c, log, key)
    original = new Map(log.bucket.files)
    landmark = encodeCheckpoint({ ...log.checkpoint!, number: 4_000 }, plainCodec)
  })
  for (const isPruned of [false, true])
    await withLog(t, {}, async (c, { log }) => {
      await untilTheCopy(c, log)
      const [stores, { checkpointTs }, last] = [[...c.stores.keys()], await taskOf(c), log.checkpoint!.number!]
      for (const name of ['pd-1', ...stores]) c.kill(name)
      await c.sleep(60_000)
      for (const [path, bytes] of original) log.bucket.files.set(path, bytes)
      for (let number = 1; isPruned && number <= last + 1; number++) log.bucket.files.delete(pathOf(number))
      if (isPruned) log.bucket.files.set(pathOf(4_000), landmark)
      const writes = log.bucket.writes.length
      await c.startMember('pd-1')
      await Promise.all(stores.map(name => c.startStore(name)))
      await put(c, 'of the copy')
      await c.sleep(8_000)
      t.match(await taskOf(c), { endReason: /is ahead of this cluster/, endCause: 'copy' })
      t.same([log.bucket.writes.length, (await taskOf(c)).checkpointTs], [writes, checkpointTs])
    })
})

t.test('a cluster that was down during a prune judges the directory by its last checkpoint', t =>
  withLog(t, {}, async (c, { log }) => {
    await log.start(c, directory)
    await put(c, 'pruned')
    await c.until('its checkpoint', () => log.checkpoint!.heads.length > 0)
    const stores = [...c.stores.keys()]
    for (const name of ['pd-1', ...stores]) c.kill(name)
    for (const path of [...log.bucket.files.keys()]) if (/\.(log|meta)$/.test(path)) log.bucket.files.delete(path)
    await c.startMember('pd-1')
    await Promise.all(stores.map(name => c.startStore(name)))
    await c.sleep(8_000)
    t.equal(await problemsOf(c), '')
    await t.resolves(logPut(c, log, 'later'))
  }),
)

for (const [when, hasConditions] of [
  ['before the check', false],
  ['between the check and the write', true],
  ['after the write', false],
] as const)
  t.test(`a clone's checkpoint that arrives ${when} stays, and ends the task`, t =>
    withLog(t, {}, async (c, mounts) => {
      const { log } = mounts
      log.bucket.hasConditions = hasConditions
      await log.start(c)
      await logPut(c, log, 'shared')
      await c.sleep(500)
      const copied = log.checkpoint!
      const path = pathOf(copied.number! + 1)
      const ofClone = encodeCheckpoint({ ...copied, number: copied.number! + 1, id: 'clone' }, plainCodec)
      const arrive = (): unknown => log.bucket.files.set(path, ofClone)
      if (when === 'before the check') arrive()
      else if (hasConditions) mounts.beforeWrite = written => void (written === path && arrive())
      await put(c, 'of the original')
      if (when === 'after the write') {
        await c.until('the write', () => log.bucket.files.has(path))
        await c.sleep(300)
        arrive()
      }
      t.match(await endOf(c), /has another writer/)
      await c.sleep(10_000)
      t.same([log.bucket.files.get(path), log.bucket.files.has(pathOf(copied.number! + 2))], [ofClone, false])
      t.same(await log.rows(), { shared: 'v' })
    }),
  )

t.test('another directory gets no checkpoint, and the log is whole afterwards', t =>
  withLog(t, {}, async (c, mounts) => {
    const { log } = mounts
    mounts.mount(new Map())
    c.scheduler.after(8_000, () => mounts.restore())
    await log.start(c, directory)
    t.equal(mounts.strayWrites, 0, 'a missing mount at the start')
    const older = new Map(log.bucket.files)
    await logPut(c, log, 'first')
    const withoutLastFlush = (): Files => {
      const { heads } = log.checkpoint!
      const last = log.bucket.writes.findLast(
        ({ path }) => path.endsWith('.meta') && !heads.some(head => path.endsWith(head)),
      )
      return new Map([...log.bucket.files].filter(([path]) => path !== last!.path))
    }
    const directories = {
      foreign: () => new Map([['location.json', utf8('{}')]]),
      older: () => older,
      withoutLastFlush,
    }
    for (const [name, filesOf] of Object.entries<() => Files>(directories)) {
      await c.sleep(500)
      await put(c, name)
      const flushed = log.bucket.writes.length
      mounts.beforeWrite = path => {
        if (!path.endsWith('.json') || !log.bucket.writes.slice(flushed).some(one => one.path.endsWith('.meta'))) return
        mounts.beforeWrite = undefined
        mounts.mount(filesOf())
      }
      await c.sleep(6_000)
      t.match([await problemsOf(c), mounts.strayWrites], [/\/backups is not the location of the task/, 0], name)
      mounts.restore()
      await log.catchUp(c)
    }
    t.same(Object.keys(await log.rows()).sort(), ['first', ...Object.keys(directories)])
  }),
)
