/** What a node decides and records, on real folders and with a stand-in for PD. No store is started. */
import { cpSync, existsSync, mkdirSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { loadConfig } from '../../src/config/load.js'
import { nodeSchema } from '../../src/config/node-schema.js'
import { claimFolder } from '../../src/runtime/files/data-folder.js'
import { addressValues, assignAddresses, basesOf, withoutTakenPorts } from '../../src/supervisor/addresses.js'
import { drainStep, type DrainPd } from '../../src/supervisor/drain.js'
import { mergeExpositions } from '../../src/supervisor/node-pages.js'
import { noListeners, type NodeRecord, type StoreRecord } from '../../src/supervisor/record.js'
import { automaticCount, dividedValues } from '../../src/supervisor/resources.js'
import { checkStoreFolder } from '../../src/supervisor/store-folder.js'
import { usableCores } from '../../src/runtime/process/cpu-limit.js'
import { cgroupMemoryLimit } from '../../src/runtime/process/memory-limit.js'
import type { StoreMeta } from '../../src/wire/messages.js'
import { folder } from '../cli/kit.js'
import { fillStore, gib, Host, metaOf, mib, valuesOf, write, type Keys } from './kit.js'

t.test('the count follows cores, memory and cgroup limits', async t => {
  const count = (cores: number, gibs: number, disks = 1): number =>
    automaticCount({ cores, memoryBytes: gibs * gib }, disks)
  t.same(
    [
      count(0.5, 1),
      count(2, 8),
      count(7, 64),
      count(16, 64),
      count(128, 512),
      count(16, 4),
      count(2, 64, 3),
      count(2, 1, 3),
    ],
    [1, 1, 3, 8, 32, 2, 3, 1],
  )
  for (const files of [
    {
      'proc/self/cgroup': '0::/pod/app\n',
      'sys/fs/cgroup/pod/cpu.max': '50000 100000',
      'sys/fs/cgroup/pod/app/memory.max': `${2 * gib}`,
    },
    {
      'proc/self/cgroup': '4:cpu,cpuacct:/app\n3:memory:/app\n',
      'sys/fs/cgroup/cpu,cpuacct/app/cpu.cfs_quota_us': '50000',
      'sys/fs/cgroup/cpu,cpuacct/app/cpu.cfs_period_us': '100000',
      'sys/fs/cgroup/memory/app/memory.limit_in_bytes': `${2 * gib}`,
    },
  ]) {
    const root = folder(t)
    for (const [path, text] of Object.entries(files)) write(join(root, path), text as string)
    t.same([usableCores(root), cgroupMemoryLimit(root)], [0.5, 2 * gib])
  }
})

t.test("configured sizes are divided, and defaults follow a store's share", async t => {
  const machine = { cores: 16, memoryBytes: 32 * gib }
  t.has(
    dividedValues(
      valuesOf({
        'storage.block-cache.capacity': '50%',
        'coprocessor.workers': 4,
        'raftstore.capacity': '80GiB',
        'server.answer-memory': '32MiB',
        'server.snap-io-max-bytes-per-sec': '80MiB',
        'coprocessor.column-cache-capacity': 0,
      }),
      machine,
      8,
    ),
    {
      'storage.block-cache.capacity': 4 * gib,
      'coprocessor.workers': 1,
      'raftstore.capacity': 10 * gib,
      'server.answer-memory': 16 * mib,
      'server.snap-io-max-bytes-per-sec': 10 * mib,
      'coprocessor.column-cache-capacity': 0,
    },
  )
  t.has(dividedValues(valuesOf({}), machine, 8), {
    'storage.block-cache.capacity': Math.round(0.4 * gib),
    'coprocessor.workers': 2,
    'rocksdb.max-background-jobs': 3,
    'raftstore.capacity': 0,
    'server.snap-io-max-bytes-per-sec': 12.5 * mib,
    'raft-engine.cache-size': 32 * mib,
    'backup.max-bytes-per-sec': 16 * mib,
    'import.max-bytes-per-sec': 64 * mib,
  })
  for (const keys of [
    { 'node.stores': 65 },
    { 'storage.data-dir': '' },
    { 'server.node-id': 'a' },
    { 'server.grpc-addr': 'h:20160' },
  ]) {
    t.equal(loadConfig(nodeSchema, { flags: {}, keys }).ok, false, JSON.stringify(keys))
  }
})

const storeOf = (number: number): StoreRecord => ({
  number,
  disk: 'a',
  folder: `slot-${number}`,
  storeId: number,
  state: 'active',
  listeners: noListeners,
  labels: {},
})

t.test('ports come from one base, and stay', async t => {
  const finder = {
    anyFree: () => Promise.resolve(1),
    isTaken: (address: string) => Promise.resolve(address === 'h:3002'),
  }
  const assign = (record: NodeRecord, keys: Keys, isGrowing = false): Promise<NodeRecord> =>
    assignAddresses(record, basesOf(valuesOf(keys), record.bases), finder, isGrowing)
  const series = ({ stores }: NodeRecord, name: keyof typeof noListeners): string =>
    stores.map(store => store.listeners[name]).join(' ')
  const empty = {
    nodeId: 'n',
    clusterId: '',
    nextNumber: 3,
    disks: {},
    labels: {},
    bases: {},
    statusAddress: '',
    stores: [1, 2].map(storeOf),
  }
  const first = await assign(empty, { 'server.addr': 'h:3000', 'server.grpc-addr': 'h:4500' })
  t.same(
    [first.statusAddress, series(first, 'address'), series(first, 'status'), series(first, 'grpc')],
    ['127.0.0.1:3020', 'h:3000 h:3001', '127.0.0.1:5000 127.0.0.1:5001', 'h:4500 h:4501'],
  )
  t.same(await assign(first, {}), first, 'a start without addresses keeps them')
  t.equal(
    series(await assign({ ...first, stores: [...first.stores, storeOf(3)] }, {}, true), 'address'),
    'h:3000 h:3001 h:3003',
  )
  const moved = await assign(first, { 'server.addr': 'h:3001' })
  t.same([series(moved, 'address'), series(moved, 'grpc')], ['h:3002 h:3001', ' '], "no store takes a sibling's port")
  const mapped = await assign(first, { 'server.addr': '0.0.0.0:3000', 'server.advertise-addr': 'out:9000' })
  t.has(addressValues(mapped.stores[1]!, mapped.bases), {
    'server.addr': '0.0.0.0:3001',
    'server.advertise-addr': 'out:9001',
  })
  const many = await assign({ ...empty, stores: Array.from({ length: 22 }, (_, at) => storeOf(at)) }, {})
  t.match(series(many, 'address'), /20179 127.0.0.1:20181 127.0.0.1:20182$/, 'the status port is left out')
  await t.rejects(assign(empty, { 'server.addr': 'h:65000' }), /choose a lower --addr/)
  await t.rejects(assign(empty, { 'server.addr': 'h:3000', 'server.status-addr': 'h:3000' }), /both have port 3000/)
})

t.test('stores are spread over the disks, and found again when those move', async t => {
  const host = new Host(t)
  const first = await host.running(['a', 'b'], 3)
  t.same(host.folders(first), ['a/slot-1', 'b/slot-2', 'a/slot-3'])
  renameSync(host.path('b'), host.path('c'))
  const next = await host.open(['d', 'c', 'a'])
  t.same([next.record.nodeId, next.record.stores], [first.record.nodeId, first.record.stores])
  await next.resize(4)
  t.same(host.folders(next), ['a/slot-1', 'c/slot-2', 'a/slot-3', 'd/slot-4'])
  const states = (): string => next.record.stores.map(store => store.state).join(' ')
  await next.resize(2)
  t.equal(states(), 'active active draining draining')
  await next.resize(3)
  t.equal(states(), 'active active returning draining', 'a draining store returns before a new one is added')
})

t.test('a missing folder never becomes a new store, and is given up when the store is offline in PD', async t => {
  const host = new Host(t)
  await host.running(['a', 'b'], 2)
  renameSync(host.path('a'), host.path('away'))
  t.has((await host.open(['a', 'b'])).lost, [{ storeId: 101 }])
  t.notOk(existsSync(host.path('a')), 'nothing was created')
  const alone = await host.open(['a'], { 'server.addr': host.stores[0]!.address })
  await t.rejects(
    alone.resize(1),
    { code: 'dataDirMissing', message: /belongs to store 101/ },
    'PD notices an only directory',
  )
  t.same(readdirSync(host.path('a')), ['NODE.lock'])
  rmSync(host.path('a'), { recursive: true })
  renameSync(host.path('away'), host.path('a'))
  fillStore(host.path('b/slot-2'), 101)
  t.throws(() => checkStoreFolder(host.path('b/slot-2'), 102), /holds store 101, but this node has store 102 there/)
  rmSync(host.path('b/slot-2'), { recursive: true })
  mkdirSync(host.path('b/slot-2/lost+found'), { recursive: true })
  t.throws(() => checkStoreFolder(host.path('b/slot-2'), 102), { code: 'dataDirMissing' }, 'an empty mount point')
  host.stores[1] = { ...host.stores[1]!, state: 'offline' }
  t.same(host.folders(await host.open(['a', 'b'])), ['a/slot-1'])
})

t.test('folders that are in use, copied, mixed or foreign are refused', async t => {
  const host = new Host(t)
  await host.running(['other'], 1)
  await host.running(['a'], 1)
  await t.rejects(host.layout(['a']).open(), { code: 'dataDirInUse', message: new RegExp(`process ${process.pid}`) })
  t.throws(() => claimFolder('store', host.path('a')), /belongs to a node/)
  cpSync(host.path('a'), host.path('copy'), { recursive: true })
  write(host.path('foreign/notes.txt'), '')
  write(host.path('pd/PD.json'), '{}')
  for (const [dirs, message] of [
    [['a', 'copy'], /copies of one data directory/],
    [['a', 'other'], /directories of one node/],
    [['a', 'a/'], /same directory/],
    [['a', 'a/inner'], /is inside/],
    [['a/slot-1'], /inside the folder of a node/],
    [['foreign'], /other files \(notes.txt\)/],
    [['pd'], /PD member/],
    [['foreign/notes.txt'], /not a folder/],
  ] as const)
    await t.rejects(host.open(dirs), message)
  const path = host.path('a/NODE.json')
  const text = readFileSync(host.path('a/NODE.json'), 'utf8')
  for (const [damaged, code] of [
    [text.substring(0, 50), 'dataDirDamaged'],
    [text.replace('"slot-1"', '"../other"'), 'dataDirDamaged'],
    [text.replace('"format": 1', '"format": 2'), 'dataDirTooNew'],
  ] as const) {
    writeFileSync(path, damaged)
    await t.rejects(host.open(['a']), { code })
  }
  rmSync(path)
  t.has(
    (await host.open(['a'], {})).usable,
    [{ storeId: 101, folder: 'slot-1' }],
    'without the record, the stores are adopted',
  )
})

t.test('a crash during the first start leaves a node that starts', async t => {
  for (const point of ['node.before-folders', 'node.before-record', 'node.after-record']) {
    const host = new Host(t)
    const crashed = await host.open(['a', 'b'], undefined, point)
    await t.rejects(crashed.resize(2), /crash/)
    const next = await host.open(['a', 'b'])
    t.same([next.record.nodeId, next.isNew], [crashed.record.nodeId, point !== 'node.after-record'], point)
    await next.resize(2)
    t.same(host.folders(next), ['a/slot-1', 'b/slot-2'])
  }
  const host = new Host(t)
  const layout = await host.running(['a', 'b'], 2)
  const stale = readFileSync(host.path('a/NODE.json'))
  await layout.resize(3)
  writeFileSync(host.path('a/NODE.json'), stale)
  t.equal((await host.open(['a', 'b'])).usable.length, 3, 'the newest copy of the record counts')
})

t.test("an adopted store's address beyond loopback needs the consent too", async t => {
  const host = new Host(t)
  host.stores = [metaOf(4, '192.0.2.1:7000')]
  fillStore(host.path('old'), 4)
  await t.rejects(host.open(['old'], {}), { code: 'config', message: /TLS is off.*192\.0\.2\.1:7000/ })
})

t.test("an adopted store keeps its addresses and labels, and its folder stays a store's", async t => {
  const host = new Host(t)
  const labels = { zone: 'z', host: 'h', 'karst-grpc': '127.0.0.1:7500', 'karst-grpc-standard': '127.0.0.1:8000' }
  host.stores = [
    metaOf(4, '127.0.0.1:7000', { statusAddress: '127.0.0.1:7100', labels }),
    metaOf(5, '127.0.0.1:7010', { labels: { zone: 'z' } }),
  ]
  fillStore(host.path('old'), 4)
  const running = claimFolder('store', host.path('old'))
  await t.rejects(host.open(['old'], {}), { code: 'dataDirInUse' })
  running.release()
  const layout = await host.open(['old'], {})
  await layout.confirm()
  t.has(layout.record, { statusAddress: '127.0.0.1:7100', labels: { zone: 'z', host: 'h' } })
  t.has(layout.usable, [
    { storeId: 4, folder: '.', listeners: { address: '127.0.0.1:7000', grpc: '127.0.0.1:7500', standardGrpc: '' } },
  ])
  t.same((await host.open(['old'], {})).record, layout.record)
  claimFolder('store', host.path('old')).release()

  for (const [dir, id, cluster] of [
    ['four', 4, '7'],
    ['five', 5, '7'],
    ['alien', 4, '8'],
  ] as const)
    fillStore(host.path(dir), id, cluster)
  const addresses = async (dirs: string[], keys: Keys): Promise<string[]> =>
    (await host.open(dirs, keys)).usable.map(one => one.listeners.address)
  t.same(await addresses(['five', 'four'], {}), ['127.0.0.1:7000', '127.0.0.1:7010'])
  const mapped = { 'server.addr': '0.0.0.0:6000', 'server.advertise-addr': '127.0.0.1:7000' }
  t.same(await addresses(['five', 'four'], { ...mapped, 'security.allow-plaintext': true }), [
    '0.0.0.0:6000',
    '0.0.0.0:6010',
  ])
  t.same(await addresses(['four'], { 'server.addr': '127.0.0.1:6000' }), ['127.0.0.1:6000'])
  await t.rejects(host.open(['alien'], {}), { code: 'clusterMismatch' })
  await t.rejects(host.open(['old', 'four'], {}), /both hold store 4/)

  const last = await host.open(['old'], {})
  await last.confirm()
  await last.resize(2)
  write(host.path('old/notes.txt'), '')
  await last.delete(last.usable[0]!)
  t.same(
    readdirSync(host.path('old')).sort(),
    ['NODE.json', 'NODE.lock', 'notes.txt', 'slot-2'],
    'only its own files are deleted',
  )
  fillStore(host.path('old/slot-2'), 9)
  await last.delete({ ...last.usable[0]!, storeId: 8 })
  t.ok(existsSync(host.path('old/slot-2/db/CURRENT')), "another store's data is never deleted")
})

t.test('a drain releases a store only when PD has no replica on it', async t => {
  const step = async (
    state: StoreMeta['state'],
    facts: { regions?: number; unknown?: string; obstacles?: string[]; clusterId?: bigint },
    own: StoreRecord['state'] = 'draining',
  ): Promise<string> => {
    const { regions = 0, unknown = '', obstacles = [], clusterId = 7n } = facts
    let put = ''
    const pd = {
      clusterId,
      getStores: async () => [metaOf(1, 'h:1', { state })],
      explain: async () => ({ obstacles }),
      getScheduling: async () => ({ unknown, stores: [{ storeId: 1, regions }] }),
      putStore: async (meta: StoreMeta) => {
        put = ` ${meta.state}`
      },
    } as unknown as DrainPd
    return (await drainStep(pd, '7', { ...storeOf(1), state: own })).kind + put
  }
  t.same(
    await Promise.all([
      step('up', { regions: 3 }),
      step('up', { obstacles: ['no store'] }),
      step('up', { unknown: 'new leader' }),
      step('offline', {}),
      step('tombstone', {}),
      step('tombstone', { regions: 1 }),
      step('tombstone', { unknown: 'new leader' }),
      step('tombstone', { clusterId: 8n }),
      step('offline', {}, 'returning'),
      step('tombstone', {}, 'returning'),
    ]),
    [
      'moving offline',
      'blocked',
      'blocked',
      'moving',
      'released',
      'removed',
      'removed',
      'blocked',
      'returned up',
      'released',
    ],
  )
})

t.test('merged metrics have each family once', async t => {
  const page = (store: number): string =>
    `# HELP karst_a A.\n# TYPE karst_a gauge\nkarst_a{store="${store}"} 1\n\n` +
    `# HELP karst_b B.\n# TYPE karst_b gauge\nkarst_b{store="${store}"} 2\n# HELP other O.\n# TYPE other gauge\nother 1\n`
  t.equal(
    mergeExpositions([page(1), page(2)]),
    '# HELP karst_a A.\n# TYPE karst_a gauge\nkarst_a{store="1"} 1\nkarst_a{store="2"} 1\n' +
      '# HELP karst_b B.\n# TYPE karst_b gauge\nkarst_b{store="1"} 2\nkarst_b{store="2"} 2\n',
  )
})

t.test("a store's taken status port is replaced, but a port that the operator chose is not", async t => {
  const store = { ...storeOf(1), listeners: { ...noListeners, address: 'h:3000', status: 'h:5000' } }
  const bases = basesOf(valuesOf({ 'server.addr': 'h:3000' }), {})
  const without = (...taken: string[]) =>
    withoutTakenPorts(store, bases, { anyFree: async () => 1, isTaken: async address => taken.includes(address) })
  t.same(await without('h:5000'), { ...store.listeners, status: '' })
  t.same([await without(), await without('h:3000', 'h:5000')], [undefined, undefined])
})
