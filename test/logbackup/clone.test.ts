/** A cluster whose PD folders were copied uploads nothing until the operator confirms it. */
import { cpSync, readdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import t, { type Test } from 'tap'
import { homePrefix } from '../../src/logbackup/pd/homes.js'
import { ContinuousLayout } from '../../src/logbackup/store/log-layouts.js'
import { startCluster } from '../../src/server/cluster.js'
import { homeOf } from '../../src/server/pd/machine-names.js'
import { plainCodec } from '../../src/sim/log-backup/bucket.js'
import { onCluster } from '../backup/kit.js'
import { folder, karst, karstUntil } from '../cli/kit.js'
import type { Cluster } from '../pd/cluster-kit.js'
import { useSteadyClock } from '../steady-clock.js'
import { folder as logFolder, type SimLog } from './kit.js'
import { backupmeta, put, startBrTask, withMounts } from './mounts.js'

useSteadyClock()
const members = ['pd-1', 'pd-2', 'pd-3']
const taskOf = async (c: Cluster) => (await c.pd.controlLogBackup({})).task!

function settle(c: Cluster, name: string, home: string): void {
  const { directory, memberId } = c.members.get(name)!
  directory.machineNames.set(memberId, [homePrefix + home + name])
}

/** Stops the nodes, and starts them again. @param homes  one letter for each member */
async function startAgain(c: Cluster, homes: string, stores = [...c.stores.keys()]): Promise<void> {
  for (const name of [...members, ...stores]) c.kill(name)
  await c.sleep(10_000)
  for (const [at, name] of members.entries()) {
    await c.startMember(name)
    settle(c, name, homes[at]!)
  }
  await Promise.all(stores.map(name => c.startStore(name)))
}

const withLog = (t: Test, script: (c: Cluster, log: SimLog) => Promise<void>, isBr = false): Promise<void> =>
  withMounts(
    t,
    { members: 3 },
    async (c, { log }) => {
      for (const name of members) settle(c, name, 'a')
      log.settings.maxFlushIntervalMs = 2_500
      log.bucket.files.set('backupmeta', backupmeta(c.pd.clusterId!))
      await (isBr ? startBrTask(c) : log.start(c))
      await put(c, 'before')
      await c.sleep(10_000)
      await script(c, log)
    },
    true,
  )

for (const kind of ['karst backup', 'br log'])
  await t.test(`${kind}: a clone writes no file until it is confirmed, also after a restart`, t =>
    withLog(
      t,
      async (c, log) => {
        await startAgain(c, 'bbb')
        const writes = log.bucket.writes.length
        await put(c, 'of the clone')
        await c.sleep(20_000)
        const { revision, info } = await taskOf(c)
        await c.pd.controlLogBackup({ action: 'resume', revision, info })
        await startAgain(c, 'bbb')
        await c.sleep(20_000)
        t.equal(log.bucket.writes.length, writes)
        t.match(await taskOf(c), { isPaused: true, isUnconfirmed: true })
        t.match((await c.pd.getHealth()).problems.map(({ text }) => text).join(), /may be a clone/)
        await c.pd.controlLogBackup({ action: 'confirm', revision: (await taskOf(c)).revision })
        const now = await c.pd.tso(1)
        await c.until('the checkpoint', async () => (await taskOf(c)).storedTs >= now)
        if (kind === 'karst backup') t.same(await log.rows(), { before: 'v', 'of the clone': 'v' })
      },
      kind === 'br log',
    ),
  )

await t.test('a restart, and members that move within their cluster, need no confirmation', t =>
  withLog(t, async (c, log) => {
    for (const homes of ['aaa', 'abb', 'cbc', 'ddc']) {
      await startAgain(c, homes)
      await t.resolves(log.catchUp(c), homes)
    }
    await startAgain(c, 'eee', [])
    await t.resolves(log.catchUp(c), 'the stores have kept running')
  }),
)

await t.test('an unconfirmed copy still finds out that its original has gone on', t =>
  withLog(t, async (c, log) => {
    await startAgain(c, 'bbb', await stopStoresAndAdvance(c, log))
    await c.until('the end', async () => (await taskOf(c)).endCause === 'copy')
    t.ok((await c.pd.controlLogBackup({})).rewoundMs, 'and declares the rewind')
  }),
)

/** Adds the checkpoints that the original would have written after the copy. @returns the stores */
async function stopStoresAndAdvance(c: Cluster, log: SimLog): Promise<string[]> {
  const stores = [...c.stores.keys()]
  for (const name of stores) c.kill(name)
  await c.sleep(1_000)
  const { publication, fromTs } = await taskOf(c)
  const ports = { storeId: 1, clusterId: c.pd.clusterId!, codec: plainCodec, random: c.random }
  const later = { ...publication!, number: publication!.number + 1, id: 'other' }
  const { path, bytes } = new ContinuousLayout(ports, logFolder, '').numberedFile(fromTs, later)
  log.bucket.files.set(path, bytes)
  return stores
}

async function running(
  dataDir: string,
  use: (
    backup: (...args: string[]) => Promise<unknown>,
    cluster: Awaited<ReturnType<typeof startCluster>>,
  ) => Promise<void>,
) {
  const storeConfig = { 'raftstore.pd-store-heartbeat-tick-interval': '200ms' }
  const cluster = await startCluster({ stores: 1, dataDir, storeConfig })
  await use((...args) => karst(['backup', ...args, '--pd', cluster.pdAddresses.join()]), cluster).finally(() =>
    cluster.close(),
  )
}

await t.test("a clone without a log adds no backup to its original's location", async t => {
  const root = folder(t)
  const original = join(root, 'original')
  const copy = join(root, 'copy')
  const location = join(root, 'location')
  await running(original, async backup => void t.match(await backup('create', location), { code: 0 }))
  cpSync(original, copy, { recursive: true })
  const files = readdirSync(location, { recursive: true })
  await running(copy, async backup => {
    for (const flags of [[], ['--continuous']])
      t.match(await backup('create', location, ...flags), { code: 1, err: /may be a clone.*--moved/ })
    t.same(readdirSync(location, { recursive: true }), files)
    t.match(await backup('create', location, '--moved'), { code: 0 })
    t.match(await backup('create', location), { code: 0 })
  })
  await running(original, async (backup, cluster) => {
    t.match(await backup('create', location), { code: 1, err: /may be a clone/ })
    await onCluster(cluster, ({ pd }) => pd.controlLogBackup({ action: 'rewind' }))
    t.match(await backup('create', location), { code: 0 }, 'a copy that was put back has declared a rewind')
  })
})

await t.test('the commands, on real folders', async t => {
  const root = folder(t)
  const original = join(root, 'original')
  const copy = join(root, 'copy')
  const location = join(root, 'location')
  await running(original, async backup => void t.match(await backup('create', location, '--continuous'), { code: 0 }))
  await running(original, async backup => void t.match(await backup('status'), { code: 0 }, 'a restart'))
  cpSync(original, copy, { recursive: true })
  const files = readdirSync(location, { recursive: true })
  await running(copy, async backup => {
    t.match(await backup('status'), { code: 1, out: /may be a clone.*karst backup confirm/ })
    for (const flags of [[], ['--continuous']])
      t.match(await backup('create', location, ...flags), { code: 1, err: /may be a clone/ })
    t.same(readdirSync(location, { recursive: true }), files)
    t.match(await backup('confirm'), { code: 0 })
    t.match(await backup('create', location, '--continuous'), { code: 0 })
  })
  const pdFolder = join(original, readdirSync(original).find(name => name.startsWith('pd'))!)
  t.equal(homeOf(pdFolder, ['db-1:1']), homeOf(pdFolder, ['db-1:2']))
  t.not(homeOf(pdFolder, ['db-1:1']), homeOf(pdFolder, ['db-2:1']), 'a snapshot of the disk on another host')
})

await t.test('of two images of one machine, the second to start adds no file to the log', async t => {
  const root = folder(t)
  const machine = join(root, 'machine')
  const image = join(root, 'image')
  const location = join(root, 'location')
  const create = ['create', location, '--continuous']
  await running(machine, async backup => void t.match(await backup(...create), { code: 0 }))
  cpSync(machine, image, { recursive: true })
  await running(machine, async backup => void t.match(await backup(...create), { code: 0 }, 'the first goes on'))
  // The folders stay, and with them the inode that is part of a home.
  for (const entry of readdirSync(machine, { recursive: true, withFileTypes: true }))
    if (!entry.isDirectory()) rmSync(join(entry.parentPath, entry.name))
  cpSync(image, machine, { recursive: true })
  const files = readdirSync(location, { recursive: true })
  await running(machine, async (backup, cluster) => {
    t.match(await backup(...create), { code: 1, err: /another cluster has continued/ })
    await backup('confirm')
    t.match(
      await karstUntil(['backup', 'status', '--pd', cluster.pdAddresses.join()], ({ out }) =>
        out.includes('is ahead of this cluster'),
      ),
      {
        code: 1,
      },
    )
    t.same(readdirSync(location, { recursive: true }), files)
  })
})
