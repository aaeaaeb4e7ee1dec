// A store writes only to its task's location, and only while no copy of its cluster does.
import { Readable } from 'node:stream'
import t from 'tap'
import { nameOf } from '../../src/backup/catalog.js'
import { readLogs } from '../../src/backup/points/intervals.js'
import { joinLog } from '../../src/backup/log/running-log.js'
import type { BackupStorage } from '../../src/backup/storage/api.js'
import { utf8 } from '../../src/common/encoding/bytes.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import type { Ts } from '../../src/common/ids.js'
import { encodeCheckpoint } from '../../src/logbackup/format/continuous.js'
import { basesMax } from '../../src/logbackup/pd/advancer.js'
import { describeFailure } from '../../src/logbackup/task-info.js'
import { connectFrom } from '../../src/sim/cluster/connect-from.js'
import { plainCodec, type Bucket } from '../../src/sim/log-backup/bucket.js'
import type { Cluster, Shape } from '../pd/cluster-kit.js'
import { Importer } from '../txn/watch/importer.js'
import { folder, type SimLog } from './kit.js'
import { backupmeta, directory, put, restart, startBrTask, withMounts, type Files } from './mounts.js'

const oneStore: Partial<Shape> = { stores: 1, pd: { maxReplicas: 1 } }
const checkpointOf = async (c: Cluster): Promise<Ts> => (await c.pd.controlLogBackup({})).task!.checkpointTs

async function failureOf(c: Cluster): Promise<string> {
  await c.until('the end', async () => (await c.pd.controlLogBackup({})).task!.isPaused)
  const { task, failures } = await c.pd.controlLogBackup({})
  return [task!.endReason, ...failures.map(describeFailure)].join()
}

t.test('a cluster that was started from a copy leaves the location as it is, and ends its task', async t => {
  // A second run with the same seed has the state that a copy of all folders would have.
  const untilTheCopy = async (c: Cluster, log: SimLog): Promise<void> => {
    await log.start(c)
    await put(c, 'before')
    await log.catchUp(c)
  }
  let original: Files = new Map()
  await withMounts(t, {}, async (c, { log }) => {
    await untilTheCopy(c, log)
    await put(c, 'after')
    await log.catchUp(c)
    original = new Map(log.bucket.files)
  })
  await withMounts(t, {}, async (c, { log }) => {
    await untilTheCopy(c, log)
    // This stands for a checkpoint that went back with PD, and for one just after a live snapshot.
    const stores = [...c.stores.keys()]
    const from = await c.pd.tso(1)
    for (const name of ['pd-1', ...stores]) c.kill(name)
    await c.sleep(60_000)
    await c.startMember('pd-1')
    for (const [path, bytes] of original) log.bucket.files.set(path, bytes)
    const writes = log.bucket.writes.length
    await Promise.all(stores.map(name => c.startStore(name)))
    await put(c, 'of the copy')
    t.match(await failureOf(c), /the location is ahead of this cluster/)
    t.match((await c.pd.getHealth()).problems.map(({ kind }) => kind).join(), 'log-backup-failed')
    await c.sleep(20_000)
    t.same([log.bucket.writes.length, await log.rows()], [writes, { before: 'v', after: 'v' }])
    const consumers = new Importer(c)
    const feed = await consumers.subscribe('a', 'z', from)
    await c.sleep(1_000)
    t.match(feed.error, { kind: 'gap', cause: 'rewind' })
    t.same(await consumers.watch({ from }), ['MissedIngest'])
    t.same(await consumers.watch({ from: await c.pd.tso(1) }), [])
  })
})

t.test('a clone that writes first takes the log over, and no point mixes the two clusters', async t => {
  const untilTheCopy = async (c: Cluster, log: SimLog): Promise<Ts> => {
    await log.start(c)
    await put(c, 'before')
    await log.catchUp(c)
    return log.checkpoint!.checkpointTs
  }
  let ofClone: Bucket['writes'] = []
  await withMounts(t, oneStore, async (c, { log }) => {
    await untilTheCopy(c, log)
    const known = log.bucket.writes.length
    await c.sleep(10_000)
    await put(c, 'of the clone')
    await log.catchUp(c)
    ofClone = log.bucket.writes.slice(known)
  })
  await withMounts(t, oneStore, async (c, mounts) => {
    const { log } = mounts
    const copiedTs = await untilTheCopy(c, log)
    // The original uploads a flush, and then loses the location before it has published that.
    mounts.beforeWrite = path => {
      if (path.endsWith('.meta')) log.bucket.downUntilMs = Infinity
    }
    await put(c, 'of the original')
    await c.sleep(5_000)
    const backupTs = await c.pd.tso(1)
    await c.sleep(25_000)
    for (const { path, bytes } of ofClone) log.bucket.files.set(path, bytes)
    mounts.beforeWrite = undefined
    log.bucket.downUntilMs = 0
    t.match(await failureOf(c), /has another writer/)
    t.match((await c.pd.getHealth()).problems.map(({ kind }) => kind).join(), 'log-backup-failed')
    const { task, rewoundMs } = await c.pd.controlLogBackup({})
    t.ok(task!.storedTs < backupTs, 'a backup of the original from that time does not become a base')
    t.equal(rewoundMs, undefined, 'an original that has kept running fails no feed')
    t.same([await log.rows(copiedTs), await log.rows(backupTs)], [{ before: 'v' }, { before: 'v' }])
    t.same(await log.rows(), { before: 'v', 'of the clone': 'v' })
  })
})

t.test("another writer is noticed even if it is behind, and does not take the log's points with it", t =>
  withMounts(t, oneStore, async (c, { log }) => {
    await log.start(c)
    await log.catchUp(c)
    const earlier = log.checkpoint!
    await put(c, 'k')
    await log.catchUp(c)
    await c.sleep(500)
    const path = `${folder}/checkpoints/${c.storeIds.get('store-1')!}.json`
    const checkpointTs = (earlier.checkpointTs + 1n) as Ts
    log.bucket.files.set(path, encodeCheckpoint({ ...earlier, checkpointTs }, plainCodec))
    t.match(await failureOf(c), /has another writer/)
    t.same(await log.rows(), { k: 'v' })
  }),
)

/** Those of the backups that a reader of the location takes for bases. */
async function basesOf({ bucket, checkpoint }: SimLog, backups: readonly Ts[]): Promise<Ts[]> {
  const storage = {
    describe: (path: string) => path,
    folders: () => Promise.resolve([folder]),
    read: (path: string) => Promise.resolve(bucket.files.get(path)),
    files: (below: string) =>
      Readable.from(
        [...bucket.files.keys()].flatMap(path => (path.startsWith(below) ? path.slice(below.length + 1) : [])),
      ),
  } as unknown as BackupStorage
  const { clusterId } = checkpoint!
  const summaries = backups.map(ts => ({
    name: nameOf(ts),
    status: 'complete' as const,
    ts: String(ts),
    clusterId,
    log: folder,
  }))
  return (await readLogs(storage, summaries, plainCodec))[0]!.bases.map(({ ts }) => ts)
}

async function backUp(c: Cluster): Promise<Ts> {
  const router = {
    get nowMs(): number {
      return c.now
    },
    sleep: (ms: number) => c.sleep(ms),
  }
  const ts = await c.pd.tso(1)
  if (!(await joinLog({ pd: c.pd, router, timeoutMs: 0 }, folder, ts))) throw new Error('the backup is no base')
  return ts
}

t.test("a backup is no base once a clone's checkpoint has replaced this cluster's, however late", t =>
  withMounts(t, {}, async (c, { log }) => {
    await log.start(c)
    const shared = await backUp(c)
    const copied = log.checkpoint!
    await put(c, 'of the original')
    const startMs = c.now
    const own = await backUp(c)
    t.ok(c.now - startMs < 8_000, `the wait takes ${c.now - startMs} ms`)
    t.same(await basesOf(log, [shared, own]), [shared, own])
    await c.sleep(30_000)
    // The clone's store had checked the location before the original's first write, and its own write arrives now.
    const { path } = log.bucket.writes.findLast(write => write.path.endsWith('.json'))!
    const checkpointTs = await c.pd.tso(1)
    log.bucket.files.set(path, encodeCheckpoint({ ...copied, checkpointTs }, plainCodec))
    t.same(await basesOf(log, [shared, own]), [shared])
    t.match(await failureOf(c), /has another writer/)
  }),
)

t.test('backups stay bases after a new PD leader, beyond the limit of the list, and under a checkpoint of 0.5.0', t =>
  withMounts(t, { members: 3 }, async (c, { log }) => {
    await log.start(c)
    const backups = [await backUp(c)]
    await restart(c, c.leader)
    const { revision } = (await c.pd.controlLogBackup({})).task!
    while (backups.length < basesMax + 2) {
      backups.push(await c.pd.tso(1))
      await c.pd.controlLogBackup({ revision, baseTs: String(backups.at(-1)) })
    }
    await log.catchUp(c)
    t.equal(log.checkpoint!.bases!.length, basesMax)
    t.same(await basesOf(log, backups), backups)
    const old = { ...log.checkpoint!, checkpointTs: await c.pd.tso(1), bases: undefined }
    log.bucket.files.set(`${folder}/checkpoints/99.json`, encodeCheckpoint(old, plainCodec))
    t.same(await basesOf(log, backups), backups)
  }),
)

t.test('a checkpoint that another cluster has left only in a spare file ends the log at a start', t =>
  withMounts(t, oneStore, async (c, { log }) => {
    await log.start(c)
    await log.catchUp(c)
    const { path } = log.bucket.writes.findLast(write => write.path.endsWith('.json'))!
    c.kill('store-1')
    await c.sleep(5_000)
    const ahead = { ...log.checkpoint!, checkpointTs: await c.pd.tso(1) }
    log.bucket.files.set(path.replace(/\.json$/, '-2.json'), encodeCheckpoint(ahead, plainCodec))
    await c.startStore('store-1')
    await c.sleep(5_000)
    const { endReason } = (await c.pd.controlLogBackup({})).task!
    t.match(endReason, /the location is ahead of this cluster.*checkpoints\/\d+-2\.json has the checkpoint/)
  }),
)

t.test('a failed write of a checkpoint that arrives late takes no point away', t =>
  withMounts(t, oneStore, async (c, mounts) => {
    const { log } = mounts
    await log.start(c)
    const late = log.bucket.writes.findLast(write => write.path.endsWith('.json'))!
    mounts.beforeWrite = path => {
      if (path !== late.path) return
      mounts.beforeWrite = undefined
      log.bucket.downUntilMs = c.now + 1
    }
    await put(c, 'k')
    await log.catchUp(c)
    await c.sleep(100)
    const { checkpointTs } = log.checkpoint!
    log.bucket.files.set(late.path, late.bytes)
    t.same([log.checkpoint!.checkpointTs, await log.rows()], [checkpointTs, { k: 'v' }])
  }),
)

t.test('nor does a write of a killed store', t =>
  withMounts(t, oneStore, async (c, { log }) => {
    await log.start(c)
    const late = log.bucket.writes.findLast(write => write.path.endsWith('.json'))!
    await restart(c, ...c.stores.keys())
    await put(c, 'k')
    await log.catchUp(c)
    await c.sleep(100)
    const { checkpointTs } = log.checkpoint!
    log.bucket.files.set(late.path, late.bytes)
    t.same([log.checkpoint!.checkpointTs, await log.rows()], [checkpointTs, { k: 'v' }])
  }),
)

t.test('restarts, new PD leaders and writes that arrive late are not taken for a copy', t =>
  withMounts(t, { members: 3 }, async (c, { log }) => {
    await log.start(c)
    log.bucket.failureChance = 0.1
    const expected: Record<string, string> = {}
    for (let round = 0; round < 4; round++) {
      await put(c, `k${round}`)
      expected[`k${round}`] = 'v'
      await c.sleep(c.random.below(3_000))
      const stores = [...c.stores.keys()]
      await restart(c, ...[[c.leader], stores.slice(0, 1), stores, [...c.members.keys(), ...stores]][round % 4]!)
      await log.catchUp(c)
      const { path, bytes } = c.random.pick(log.bucket.writes.filter(write => write.path.endsWith('.json')))!
      log.bucket.files.set(path, bytes)
    }
    await log.catchUp(c)
    t.same([(await c.pd.controlLogBackup({})).task!.isPaused, await log.rows()], [false, expected])
  }),
)

t.test('the checkpoint waits while a store sees another directory, and the log is whole afterwards', t =>
  withMounts(t, { stores: 2, pd: { maxReplicas: 1 } }, async (c, mounts) => {
    const { log } = mounts
    await log.start(c, directory)
    const expected: Record<string, string> = { first: 'v' }
    const olderCopy = new Map(log.bucket.files)
    await put(c, 'first')
    await log.catchUp(c)
    await c.sleep(2_000)
    const directories = { empty: new Map(), foreign: new Map([['location.json', utf8('{}')]]), olderCopy }
    for (const [name, files] of Object.entries<Files>(directories)) {
      for (const when of ['running', 'restarted', 'writing']) {
        const key = `${name} while ${when}`
        const strays = mounts.strayWrites
        if (when !== 'writing') mounts.mount(files)
        else
          mounts.beforeWrite = path => {
            if (!path.endsWith('.meta')) return
            mounts.mount(files)
            mounts.beforeWrite = undefined
          }
        if (when === 'restarted') await restart(c, ...c.stores.keys())
        const before = await c.pd.tso(1)
        await put(c, key)
        expected[key] = 'v'
        await c.sleep(5_000)
        t.match((await c.pd.controlLogBackup({})).problems.join(), /\/backups is not the location of the task/, key)
        if (when !== 'writing') t.same([mounts.strayWrites, (await checkpointOf(c)) <= before], [strays, true], key)
        mounts.restore()
        await log.catchUp(c)
        t.same(await log.rows(), expected, key)
        await c.sleep(2_000)
      }
    }
  }),
)

t.test('a log that replaces its checkpoints goes on after its marker has expired', t =>
  withMounts(t, oneStore, async (c, { log }) => {
    await log.start(c)
    await log.catchUp(c)
    log.bucket.files.delete(`${folder}/started.token`)
    await put(c, 'k')
    await log.catchUp(c)
    t.same([await log.rows(), log.files.has('started.token')], [{ k: 'v' }, true])
  }),
)

t.test('a log that release 0.5.0 began is continued', t =>
  withMounts(t, oneStore, async (c, { log }) => {
    await log.start(c, directory)
    await put(c, 'old')
    await log.catchUp(c)
    c.kill('store-1')
    const { files } = log.bucket
    files.delete(`${folder}/started.token`)
    for (const [path, bytes] of [...files])
      if (path.endsWith('.meta') && files.delete(path)) files.set(path.replace(/\/\d+-\d+\//, '/'), bytes)
    await c.startStore('store-1')
    await put(c, 'new')
    await log.catchUp(c)
    t.same([await log.rows(), files.has(`${folder}/started.token`)], [{ old: 'v', new: 'v' }, true])
  }),
)

t.test("a task of br log writes only beside its cluster's backupmeta, and not behind a later checkpoint", t =>
  withMounts(t, oneStore, async (c, mounts) => {
    const { bucket, settings } = mounts.log
    settings.maxFlushIntervalMs = 2_500
    await c.pd.tso(1)
    bucket.files.set('backupmeta', backupmeta(c.pd.clusterId!))
    const client = connectFrom(c.env, ['pd-1:2379'], { pdTimeoutMs: 10_000, keyspace: 0xfffffe, allowV1Keys: true })
    const metaFiles = (): number => [...bucket.files.keys()].filter(path => path.endsWith('.meta')).length
    const directories = [new Map(), new Map([['backupmeta', backupmeta(c.pd.clusterId! ^ 1n)]]), new Map(bucket.files)]
    for (const [at, files] of (directories as Files[]).entries()) {
      mounts.mount(files)
      if (at === 0) await startBrTask(c)
      const before = await c.pd.tso(1)
      await client.transact(txn => Promise.resolve(txn.put(encodeBytes(utf8(`t${at}`)), 'v')))
      const after = await c.pd.tso(1)
      await c.sleep(15_000)
      t.match((await c.pd.controlLogBackup({})).problems, [/is not the location of the task/])
      t.same([mounts.strayWrites, (await checkpointOf(c)) <= before], [0, true])
      mounts.restore()
      await c.until('the checkpoint', async () => (await c.pd.controlLogBackup({})).task!.storedTs >= after)
      t.equal(metaFiles(), at + 1)
    }
    c.kill('store-1')
    await c.sleep(5_000)
    const later = Buffer.alloc(8)
    later.writeBigUInt64LE(await c.pd.tso(1))
    bucket.files.set(`v1/global_checkpoint/${c.storeIds.get('store-1')!}.ts`, later)
    await c.startStore('store-1')
    t.match(await failureOf(c), /the location is ahead of this cluster/)
  }),
)
