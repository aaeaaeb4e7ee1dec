import { cpSync, existsSync, mkdirSync, mkdtempSync, readFileSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { connect, createServer, type Socket } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import t, { type Test } from 'tap'
import { storeId } from '../../src/common/ids.js'
import { startCluster, type Cluster, type ClusterOptions } from '../../src/index.js'
import { mustLoadConfig } from '../../src/config/load.js'
import { storeSchema, storeSettings } from '../../src/config/store-schema.js'
import { createClusterSecretFile, openClusterSecret } from '../../src/security/cluster-secret.js'
import { claimFolder } from '../../src/runtime/files/data-folder.js'
import { IdentityKeeper } from '../../src/datadir/store-identity.js'
import { loopbackPorts } from '../../src/runtime/network/loopback-ports.js'
import { openLogOnDisk, openStoreOnDisk } from '../../src/datadir/storage.js'
import { StoreNode } from '../../src/server/store/store-node.js'
import { useSteadyClock } from '../steady-clock.js'

useSteadyClock()

/** Without a reserve: folders are copied here. */
const quick = {
  'raftstore.raft-base-tick-interval': '40ms',
  'raftstore.raft-store-max-leader-lease': '200ms',
  'storage.reserve-space': '0',
}

function folder(t: Test): string {
  const path = mkdtempSync(join(tmpdir(), 'karst-identity-'))
  t.teardown(() => {
    rmSync(path, { recursive: true, force: true })
  })
  return path
}

/** Where clusters and stores of this file find their secret. */
function secretFile(): { readonly 'security.cluster-secret-file': string } {
  const path = join(tmpdir(), 'karst-identity-secret')
  createClusterSecretFile(path)
  return { 'security.cluster-secret-file': path }
}

async function start(t: Test, options: ClusterOptions = {}): Promise<Cluster> {
  const shared = secretFile()
  const cluster = await startCluster({
    stores: 1,
    storeConfig: { ...quick, ...shared },
    pdConfig: shared,
    timeoutMs: 120_000,
    ...options,
  })
  t.teardown(() => cluster.close())
  return cluster
}

interface LoneStore {
  readonly node: StoreNode
  readonly events: string[]
  readonly fatal: Promise<Error>
}

/** A store by itself, as `karst store` would make it. */
function lone(
  t: Test,
  dataDir: string,
  pd: readonly string[],
  keys: Record<string, unknown> = {},
  failpoints: readonly string[] = [],
): LoneStore {
  const values = mustLoadConfig(storeSchema, {
    flags: {},
    keys: {
      'server.addr': '127.0.0.1:0',
      'server.status-addr': '',
      'pd.endpoints': pd,
      'storage.data-dir': dataDir,
      'raftstore.pd-store-heartbeat-tick-interval': '200ms',
      ...quick,
      ...keys,
    },
  })
  const settings = storeSettings(values)
  const events: string[] = []
  let tell: (error: Error) => void = () => {}
  const fatal = new Promise<Error>(resolve => {
    tell = resolve
  })
  const node = new StoreNode({
    name: 'store',
    settings,
    secret: openClusterSecret(secretFile()['security.cluster-secret-file']),
    failpoints,
    log: (_node, _level, event) => {
      events.push(event)
    },
    onFatal: error => {
      tell(error)
    },
    openStorage: (_env, onDiskError) => openStoreOnDisk(settings.dataDir, settings, onDiskError),
  })
  t.teardown(() => node.stop(0))
  return { node, events, fatal }
}

async function refused(t: Test, start: Promise<void>, code: string, words: RegExp): Promise<void> {
  await t.rejects(start, { name: 'StartupError', code, message: words })
}

t.test('a folder belongs to one node of one kind', async t => {
  const dir = folder(t)
  const store = join(dir, 'store')
  const lock = claimFolder('store', store)
  t.throws(() => claimFolder('store', store), {
    code: 'dataDirInUse',
    message: /in use by process \d+.*its own --data-dir/s,
  })
  lock.release()
  claimFolder('store', store).release()
  writeFileSync(join(store, 'STORE.json'), '{}')
  t.throws(() => claimFolder('pd', store), { code: 'dataDirForeign', message: /belongs to a store/ })
  const photos = join(dir, 'photos')
  mkdirSync(photos)
  writeFileSync(join(photos, 'cat.jpg'), 'meow')
  t.throws(() => claimFolder('store', photos), { code: 'dataDirForeign', message: /contains other files \(cat\.jpg\)/ })
  t.throws(() => claimFolder('store', join(photos, 'cat.jpg')), {
    code: 'dataDirForeign',
    message: /it is not a folder/,
  })
  t.throws(() => claimFolder('store', join(photos, 'cat.jpg', 'deeper')), {
    code: 'dataDirForeign',
    message: /not a folder/,
  })
  t.notOk(existsSync(join(photos, 'LOCK')), 'nothing was left there')
  const sizes = { blockCacheBytes: 1 << 20, memtableBytes: 4 << 20, backgroundJobs: 1, reserveDiskBytes: 4_096 }
  await t.rejects(
    openStoreOnDisk(photos, sizes, () => {}),
    { code: 'dataDirForeign' },
  )
  await new Promise(resolve => setTimeout(resolve, 300))
  t.same(readdirSync(photos), ['cat.jpg'], 'no reserve is made in the folder of somebody else')
  const prepared = join(dir, 'prepared')
  mkdirSync(prepared)
  writeFileSync(join(prepared, 'space_placeholder_file'), '')
  claimFolder('store', prepared).release()
  t.pass('a folder with nothing but a reserve is an empty one')
  writeFileSync(join(store, 'LOCK'), '999999999 1\n')
  claimFolder('store', store).release()
  t.pass('the lock of a process that is gone is taken over')
})

t.test("a store's identity persists in its log, engine and file", async t => {
  const dir = join(folder(t), 's')
  const sizes = { blockCacheBytes: 1 << 20, memtableBytes: 4 << 20, backgroundJobs: 1, logSegmentBytes: 1 << 20 }
  const open = (): ReturnType<typeof openStoreOnDisk> =>
    openStoreOnDisk(dir, sizes, error => {
      throw error
    })
  const first = await open()
  const keeper = new IdentityKeeper(first)
  t.equal(keeper.load(), undefined)
  await keeper.save({ clusterId: 77n, storeId: storeId(5) }, { regionId: 8, peerId: 9 })
  await first.close()
  const second = await open()
  t.strictSame(new IdentityKeeper(second).load(), { clusterId: 77n, storeId: 5 })
  t.strictSame(new IdentityKeeper(second).intent, { regionId: 8, peerId: 9 })
  await new IdentityKeeper(second).save({ clusterId: 77n, storeId: storeId(5) }, undefined)
  await second.close()
  rmSync(join(dir, 'STORE.json'))
  const third = await open()
  const again = new IdentityKeeper(third)
  t.strictSame(again.load(), { clusterId: 77n, storeId: 5 }, 'the file is written again')
  t.equal(again.intent, undefined)
  await third.close()
  t.match(JSON.parse(readFileSync(join(dir, 'STORE.json'), 'utf8')), { clusterId: '77', storeId: 5 })
  writeFileSync(join(dir, 'STORE.json'), '{"format":1,"clusterId":"78","storeId":5}')
  const fourth = await open()
  t.throws(() => new IdentityKeeper(fourth).load(), {
    code: 'dataDirDamaged',
    message: /parts of two stores are mixed/,
  })
  await fourth.close()
  writeFileSync(join(dir, 'STORE.json'), 'not json')
  const fifth = await open()
  t.throws(() => new IdentityKeeper(fifth), { code: 'dataDirDamaged', message: /cannot be read/ })
  await fifth.close()
})

t.test('a store whose log, data or file is gone, or of another store, does not start', async t => {
  const dataDir = folder(t)
  const cluster = await start(t, { dataDir, stores: 2 })
  await cluster.client().raw.put('a', '1')
  await cluster.stopStore(0)
  await cluster.stopStore(1)
  const one = join(dataDir, 'store-1')
  const two = join(dataDir, 'store-2')
  const copy = (name: string): string => {
    const path = join(dataDir, name)
    cpSync(one, path, { recursive: true })
    return path
  }
  const attempt = (path: string): Promise<void> => lone(t, path, cluster.pdAddresses).node.start()

  const wipedLog = copy('wiped-log')
  rmSync(join(wipedLog, 'raft'), { recursive: true })
  await refused(t, attempt(wipedLog), 'dataDirDamaged', /raft log beside it is empty.*karst ctl store offline \d+/s)
  rmSync(join(wipedLog, 'STORE.json'))
  await refused(t, attempt(wipedLog), 'dataDirDamaged', /the data says store \d+, but the raft log beside it is empty/)

  const wipedData = copy('wiped-data')
  rmSync(join(wipedData, 'db'), { recursive: true })
  await refused(t, attempt(wipedData), 'dataDirDamaged', /the data beside it is gone/)

  const mixed = copy('mixed')
  rmSync(join(mixed, 'db'), { recursive: true })
  cpSync(join(two, 'db'), join(mixed, 'db'), { recursive: true })
  await refused(t, attempt(mixed), 'dataDirDamaged', /parts of two stores are mixed/)

  const mixedFile = copy('mixed-file')
  cpSync(join(two, 'STORE.json'), join(mixedFile, 'STORE.json'))
  await refused(t, attempt(mixedFile), 'dataDirDamaged', /parts of two stores are mixed/)

  const torn = copy('torn')
  const log = readFileSync(join(torn, 'STORE.json'), 'utf8')
  writeFileSync(join(torn, 'STORE.json'), log.substring(0, 10))
  await refused(t, attempt(torn), 'dataDirDamaged', /cannot be read/)

  await cluster.startStore(0)
  await cluster.startStore(1)
  t.pass('the folders themselves are as they were')
})

t.test('a cluster keeps its API version: a store with another one is refused, also after a restart', async t => {
  const bare = { 'storage.api-version': 1 }
  const cluster = await start(t, { storeConfig: { ...quick, ...secretFile(), ...bare } })
  const dataDir = folder(t)
  await refused(
    t,
    lone(t, folder(t), cluster.pdAddresses).node.start(),
    'clusterMismatch',
    /has storage.api-version = 1 and .*enable-ttl = false, and keeps/,
  )
  const first = lone(t, dataDir, cluster.pdAddresses, bare).node
  await first.start()
  await first.stop(0)
  const next = lone(t, dataDir, cluster.pdAddresses, { ...bare, 'storage.enable-ttl': true }).node
  await refused(
    t,
    next.start(),
    'clusterMismatch',
    /started with storage.api-version = 1 and storage.enable-ttl = true/,
  )
})

t.test('a store of another cluster is refused with a message', async t => {
  const dataDir = folder(t)
  const [left, right] = await Promise.all([start(t, { dataDir }), start(t)])
  await left.stopStore(0)
  const lost = lone(t, join(dataDir, 'store-1'), right.pdAddresses).node
  await refused(t, lost.start(), 'clusterMismatch', /is of store 1 of cluster \d+, but PD at .* is of cluster \d+/)
})

t.test('two nodes on one folder; a taken address', async t => {
  const dataDir = folder(t)
  const cluster = await start(t, { dataDir })
  await refused(
    t,
    lone(t, join(dataDir, 'store-1'), cluster.pdAddresses).node.start(),
    'dataDirInUse',
    /in use by process/,
  )
  const taken = cluster.stores[0]!.address
  await refused(
    t,
    lone(t, join(dataDir, 'new'), cluster.pdAddresses, { 'server.addr': taken }).node.start(),
    'addressInUse',
    /--addr/,
  )
  t.notOk(existsSync(join(dataDir, 'new', 'STORE.json')), 'it never asked for an id')
  await t.rejects(openLogOnDisk('pd', join(dataDir, 'pd-1'), {}), { code: 'dataDirInUse' })
  await t.rejects(openLogOnDisk('pd', join(dataDir, 'store-1'), {}), { code: 'dataDirForeign' })
})

t.test('a tombstone store cannot restart, and a running one exits', async t => {
  const dataDir = folder(t)
  const cluster = await start(t, { dataDir, stores: 1 })
  const { pd } = cluster.connection()
  const extra = lone(t, join(dataDir, 'extra'), cluster.pdAddresses)
  await extra.node.start()
  const id = extra.node.storeId
  const meta = (await pd.getStores()).find(store => store.storeId === id)!
  await pd.putStore({ ...meta, state: 'offline' })
  await pd.putStore({ ...meta, state: 'tombstone' }, true)
  t.match(await extra.fatal, { name: 'StartupError', code: 'storeTombstone', message: /must not come back/ })
  await extra.node.stop(0)
  await refused(
    t,
    lone(t, join(dataDir, 'extra'), cluster.pdAddresses).node.start(),
    'storeTombstone',
    /empty --data-dir/,
  )
})

const copyFolder = (from: string, to: string): void => {
  cpSync(from, to, { recursive: true, filter: path => !/LOCK$/.test(path) })
}
/** Where nobody answers: for those who look, the process there is gone. */
const unreachable = { 'server.advertise-addr': '127.0.0.1:1' }

/** Whoever connects to one port speaks with the other, until it is cut. */
async function wayTo(t: Test, from: number, to: number): Promise<{ cut(): void }> {
  const sockets = new Set<Socket>()
  const server = createServer(near => {
    const far = connect(to, '127.0.0.1')
    for (const [one, other] of [
      [near, far],
      [far, near],
    ] as const) {
      sockets.add(one)
      one
        .on('error', () => {})
        .on('close', () => {
          other.destroy()
        })
        .pipe(other)
    }
  })
  await new Promise<void>(resolve => {
    server.listen(from, '127.0.0.1', resolve)
  })
  const cut = (): void => {
    server.close()
    for (const socket of sockets) socket.destroy()
  }
  t.teardown(cut)
  return { cut }
}

t.test("a copy of a running store's folder does not take over until that store is gone", async t => {
  const dataDir = folder(t)
  const cluster = await start(t, { dataDir, stores: 1 })
  const first = lone(t, join(dataDir, 'a'), cluster.pdAddresses)
  await first.node.start()
  copyFolder(join(dataDir, 'a'), join(dataDir, 'b'))
  await refused(
    t,
    lone(t, join(dataDir, 'b'), cluster.pdAddresses).node.start(),
    'storeRefused',
    /store \d+ is running at .*a copy/,
  )
  await first.node.stop(0)
  const moved = lone(t, join(dataDir, 'b'), cluster.pdAddresses)
  await moved.node.start()
  t.equal(moved.node.storeId, first.node.storeId)
})

t.test('other stores notify an older incarnation of the newer one, also when it cannot reach PD', async t => {
  const dataDir = folder(t)
  const cluster = await start(t, { dataDir, stores: 2 })
  const [own = 0, seen = 0] = await loopbackPorts([0, 0])
  const way = await wayTo(t, seen, own)
  const first = lone(t, join(dataDir, 'a'), cluster.pdAddresses, {
    'server.addr': `127.0.0.1:${own}`,
    'server.advertise-addr': `127.0.0.1:${seen}`,
    'raftstore.pd-store-heartbeat-tick-interval': '60s',
  })
  await first.node.start()
  const { pd } = cluster.connection()
  const isVoter = async (): Promise<boolean> =>
    (await pd.scanRegions(new Uint8Array(0), new Uint8Array(0), 0)).every(({ region }) =>
      region.peers.some(peer => peer.storeId === first.node.storeId && peer.role === 'voter'),
    )
  while (!(await isVoter())) await new Promise(resolve => setTimeout(resolve, 50))
  // Twice as long as a young store tells PD often that it is there.
  await new Promise(resolve => setTimeout(resolve, 10_000))
  copyFolder(join(dataDir, 'a'), join(dataDir, 'b'))
  // It lives and reaches the others, but nobody reaches it.
  way.cut()
  await lone(t, join(dataDir, 'b'), cluster.pdAddresses).node.start()
  t.match(await first.fatal, {
    name: 'StartupError',
    code: 'storeRefused',
    message: /now run by another process.*Remove this folder/,
  })
})

t.test(
  'of two processes on copies of one folder, one serves the store; the other exits, and its folder is then refused',
  async t => {
    const dataDir = folder(t)
    const cluster = await start(t, { dataDir, stores: 1 })
    const first = lone(t, join(dataDir, 'a'), cluster.pdAddresses, unreachable)
    await first.node.start()
    const id = first.node.storeId
    copyFolder(join(dataDir, 'a'), join(dataDir, 'b'))
    const copy = lone(t, join(dataDir, 'b'), cluster.pdAddresses)
    await copy.node.start()
    t.equal(copy.node.storeId, id)
    t.match(await first.fatal, { name: 'StartupError', code: 'storeRefused', message: /now run by another process/ })
    await first.node.stop(0)
    await refused(
      t,
      lone(t, join(dataDir, 'a'), cluster.pdAddresses).node.start(),
      'storeRefused',
      /store \d+ is running at .*a copy/,
    )
    await copy.node.stop(0)
    await refused(
      t,
      lone(t, join(dataDir, 'a'), cluster.pdAddresses).node.start(),
      'storeRefused',
      /another copy of this folder/,
    )
    await refused(
      t,
      lone(t, join(dataDir, 'a'), cluster.pdAddresses).node.start(),
      'storeRefused',
      /another copy of this folder/,
    )
    // Who bears it starts again as often as it likes.
    const again = lone(t, join(dataDir, 'b'), cluster.pdAddresses)
    await again.node.start()
    t.equal(again.node.storeId, id)
  },
)

t.test('a second store on the address of a running one is refused', async t => {
  const dataDir = folder(t)
  const cluster = await start(t, { dataDir })
  const { address } = cluster.stores[0]!
  const liar = lone(t, join(dataDir, 'liar'), cluster.pdAddresses, { 'server.advertise-addr': address })
  await refused(t, liar.node.start(), 'storeRefused', /belongs to store 1/)
})

t.test('a store without PD waits, says so, and can be stopped', async t => {
  const { node, events } = lone(t, join(folder(t), 's'), ['127.0.0.1:1'])
  const started = node.start()
  const ended = t.rejects(started, { code: 'stopped' })
  for (let i = 0; i < 6_000 && !events.includes('store.waits-for-pd'); i++)
    await new Promise(resolve => setTimeout(resolve, 20))
  t.ok(events.includes('store.waits-for-pd'))
  await node.stop()
  await ended
})

t.test('a bootstrap that is cut off at any point is carried on', async t => {
  const dir = folder(t)
  const cluster = await start(t, { stores: 0 })
  const { pd } = cluster.connection()
  const dataDir = join(dir, 'first')
  for (const point of ['join.before-identity', 'join.after-identity', 'join.after-offer', 'join.after-first-region']) {
    await t.rejects(lone(t, dataDir, cluster.pdAddresses, {}, [`${point}=throw`]).node.start(), {
      message: `failpoint ${point}`,
    })
    t.equal(await pd.isBootstrapped(), point === 'join.after-offer' || point === 'join.after-first-region', point)
  }
  const { node } = lone(t, dataDir, cluster.pdAddresses)
  await node.start()
  await cluster.settled()
  await cluster.client().raw.put('a', '1')
  t.equal((await pd.getStores()).length, 1)
  t.notMatch(readFileSync(join(dataDir, 'STORE.json'), 'utf8'), /bootstrap/, 'the intent is cleared')
})

t.test('a store that restarts with a bootstrap intent joins if another store bootstrapped first', async t => {
  const dir = folder(t)
  const cluster = await start(t, { stores: 0 })
  await t.rejects(lone(t, join(dir, 'slow'), cluster.pdAddresses, {}, ['join.after-identity=throw']).node.start())
  t.match(readFileSync(join(dir, 'slow', 'STORE.json'), 'utf8'), /bootstrap/)
  const fast = lone(t, join(dir, 'fast'), cluster.pdAddresses)
  await fast.node.start()
  const slow = lone(t, join(dir, 'slow'), cluster.pdAddresses)
  await slow.node.start()
  t.notMatch(readFileSync(join(dir, 'slow', 'STORE.json'), 'utf8'), /bootstrap/)
  const [route] = await cluster.connection().pd.scanRegions(new Uint8Array(0), new Uint8Array(0), 0)
  t.ok(route?.region.peers.some(peer => peer.storeId === fast.node.storeId))
  t.not(fast.node.storeId, slow.node.storeId)
})

t.test('members of PD: their own folder, name and log', async t => {
  const dataDir = folder(t)
  const cluster = await startCluster({ dataDir, stores: 1, storeConfig: quick })
  await cluster.close()
  t.match(JSON.parse(readFileSync(join(dataDir, 'pd-1', 'PD.json'), 'utf8')), { name: 'pd-1' })
  cpSync(join(dataDir, 'pd-1'), join(dataDir, 'pd-2'), { recursive: true })
  await t.rejects(startCluster({ dataDir, pd: 2, stores: 1, storeConfig: quick }), { code: /dataDirForeign|config/ })
  rmSync(join(dataDir, 'pd-2'), { recursive: true })
  await t.rejects(startCluster({ dataDir, pd: 3, stores: 1, storeConfig: quick }), {
    code: 'config',
    message: /initial-cluster names/,
  })
  rmSync(join(dataDir, 'pd-1', 'raft'), { recursive: true })
  await t.rejects(startCluster({ dataDir, stores: 1, storeConfig: quick }), {
    code: 'dataDirDamaged',
    message: /has lost its Raft state/,
  })
})
