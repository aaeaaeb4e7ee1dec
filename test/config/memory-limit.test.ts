// The defaults that follow from memory-usage-limit, and from the machine.
import t from 'tap'
import { LiveConfig } from '../../src/config/live.js'
import { ConfigValues, loadConfig, mustLoadConfig, type ConfigInput } from '../../src/config/load.js'
import { nodeSchema } from '../../src/config/node-schema.js'
import { raftConfig } from '../../src/config/raft-settings.js'
import { storeSchema } from '../../src/config/store-schema.js'
import { memoryOptionsOf } from '../../src/config/tuning-fields.js'
import { automaticCount, dividedValues, ownResources } from '../../src/supervisor/resources.js'
import { missingNodeFlags, workerNodeFlags } from '../../src/server/process/nodejs-flags.js'

const mib = 2 ** 20
const gib = 2 ** 30
const limit = 'memory-usage-limit'
const cache = 'storage.block-cache.capacity'
const semiSpace = 'server.semi-space-size'
const machine = { memoryBytes: 256 * gib, memoryLimitBytes: Infinity }

const store = (keys: ConfigInput['keys'], more: Partial<ConfigInput> = {}): ConfigValues =>
  mustLoadConfig(storeSchema, {
    flags: {},
    keys: { 'coprocessor.workers': 2, ...keys },
    machine,
    ownsProcess: true,
    ...more,
  })

void t.test("a store's limits, heaps and allocator follow from one setting", async t => {
  const values = store({ [limit]: '1GiB' })
  const limits = storeSchema.fields
    .filter(({ key }) => /-memory$|memory-quota$|pending-(size-limit|write-threshold)$|memtables-size-limit$/.test(key))
    .map(({ key }) => values.number(key))
  t.ok(limits.length >= 12)
  t.ok(limits.reduce((sum, bytes) => sum + bytes) + values.number(cache) <= 768 * mib)
  t.has(values.all(), {
    [semiSpace]: '16MiB',
    'server.malloc-trim-threshold': '8MiB',
    'server.heap-growth-percent': 204,
    'server.heap-growth-limit': '64MiB',
    'coprocessor.oversized-task-memory-limit': '256MiB',
  })
  t.equal(values.number(cache), Math.round(gib / 10))
  t.equal(store({ [limit]: '16GiB', [cache]: 0 }).number(cache), 6 * gib)
  t.equal(
    store({ [limit]: '16GiB' }, { machine: { ...machine, memoryLimitBytes: gib / 2 } }).number(semiSpace),
    8 * mib,
  )
})

void t.test("the event loop's young generation gets what the workers' leave of an eighth of the memory", async t => {
  const sizeOf = (memoryMib: number, workers: number): number =>
    store({ 'coprocessor.workers': workers }, { machine: { ...machine, memoryLimitBytes: memoryMib * mib } }).number(
      semiSpace,
    ) / mib
  t.same(workerNodeFlags(16 * mib, { execArgv: [], env: {} }), ['--max-semi-space-size=2'])
  // Eight workers and two for short tasks take 10 × 3 × 2 MiB.
  t.same(
    [2_048, 864, 863, 640, 256].map(memory => sizeOf(memory, 8)),
    [16, 16, 8, 4, 2],
  )
  t.same([sizeOf(1_024, 2), sizeOf(512, 2)], [16, 8])
})

void t.test('without the setting only a small machine changes a default, and never for an embedded store', async t => {
  const defaults = store({}, { ownsProcess: false }).all()
  const small = { machine: { ...machine, memoryLimitBytes: gib } }
  t.same(store({}).all(), defaults)
  t.same(store({ [limit]: 0 }).all(), defaults)
  t.same(store({}, { ...small, ownsProcess: false }).all(), defaults)
  t.ok(store({}, small).number('server.request-memory') < 64 * mib)
  t.has(store({}, small).all(), {
    'server.heap-growth-percent': 400,
    'server.heap-growth-limit': '128MiB',
    'coprocessor.oversized-task-memory-limit': '1GiB',
  })
})

void t.test('given values are kept, and a removed online value returns to the lowered default', async t => {
  const given = {
    [cache]: '300MiB',
    [semiSpace]: '32MiB',
    'server.heap-growth-percent': 400,
    'server.request-memory': '200MiB',
  }
  const config = new LiveConfig(store({ [limit]: '1GiB', ...given }))
  t.has(config.all(), given)
  const key = 'coprocessor.task-memory-limit'
  const lowered = config.values.number(key)
  t.same([lowered < 64 * mib, config.values.isGiven(key), config.values.stated(key)], [true, false, null])
  config.set({ [key]: '100MiB' })
  t.same(await config.reload(), { changed: [], waiting: [] })
  t.equal(config.values.number(key), 100 * mib)
  config.set({ [key]: null })
  t.equal(config.values.number(key), lowered)
})

void t.test('an impossible limit is an error for a new store, and a warning for one with data', async t => {
  for (const [keys, text] of [
    [{ [limit]: '100MiB' }, /must be 0, or at least 640MiB/],
    [{ [limit]: 'auto' }, /must be a size/],
    [{ [limit]: '1GiB', [cache]: '2GiB' }, /must exceed storage.block-cache.capacity \(2GiB\)/],
  ] as const) {
    t.match(loadConfig(storeSchema, { flags: {}, keys, machine, exists: () => false }), { mistakes: [{ text }] })
    t.match(store(keys).warnings, [text])
  }
})

void t.test('a limit may be a share of the memory, and leaves no store less than it needs', async t => {
  t.equal(store({ [limit]: '25%' }).number(limit), 64 * gib)
  const oversized = 'coprocessor.oversized-task-memory-limit'
  const tiny = store({ [limit]: '10MiB' })
  t.same([tiny.number(oversized), memoryOptionsOf(tiny).limitBytes], [160 * mib, 640 * mib])
  const node = mustLoadConfig(nodeSchema, { flags: {}, keys: { [limit]: '1GiB' }, machine })
  t.has(dividedValues(node, { cores: 32, memoryBytes: gib }, 16), { [limit]: 640 * mib, [oversized]: 160 * mib })
})

void t.test('a new node uses a host of 64 cores and 256 GiB, and an existing one keeps its caches', async t => {
  const node = (keys = {}): ConfigValues => mustLoadConfig(nodeSchema, { flags: {}, keys, machine })
  const host = { cores: 64, memoryBytes: 256 * gib }
  t.equal(automaticCount(host, 1), 32)
  t.has(dividedValues(node(), { ...host, isDedicated: true }, 32), { [cache]: 2 * gib, [limit]: 8 * gib })
  t.has(dividedValues(node(), host, 16), { [cache]: gib, [limit]: 16 * gib })
  t.has(dividedValues(node({ [limit]: '256GiB' }), host, 16), { [cache]: 6 * gib })
  t.equal(ownResources(node({ [limit]: '640MiB' })).memoryBytes, 640 * mib)
})

void t.test("Node gets the flag unless it needs none, or has the operator's", async t => {
  const flags = (bytes: number, execArgv: string[] = [], options = ''): string[] =>
    missingNodeFlags(bytes, { execArgv, env: { NODE_OPTIONS: options } })
  t.same(flags(16 * mib), ['--max-semi-space-size=16'])
  t.same(flags(4 * mib), ['--max-semi-space-size=4'])
  t.same(
    [
      flags(0),
      flags(4 * mib, ['--max_semi_space_size=64']),
      flags(4 * mib, [], '--no-warnings --max-semi-space-size=64'),
    ].flat(),
    [],
  )
})

void t.test(
  'the budgets for kept Raft entries follow the memory, and a size limit that the operator has set',
  async t => {
    const size = 'raftstore.raft-log-gc-size-limit'
    const purge = 'raft-engine.purge-threshold'
    t.has(raftConfig(store({ [limit]: '1GiB' })), { keptLogBytesMax: 10 * gib, keptIndexBytesMax: 64 * mib })
    t.equal(raftConfig(store({ [size]: '128MiB' })).keptLogBytesMax, 128 * mib)
    t.equal(raftConfig(store({ [size]: '128MiB', [purge]: '2GiB' })).keptLogBytesMax, 2 * gib)
    t.equal(raftConfig(store({ [purge]: '64MiB' })).statedLogBytesMax, 64 * mib)
    const ofNode = (stated: Record<string, number>): number =>
      raftConfig(ConfigValues.derived(storeSchema, { [size]: gib, [purge]: 10 * gib }, stated, [])).keptLogBytesMax
    t.same([ofNode({}), ofNode({ [size]: gib })], [10 * gib, gib])
  },
)
