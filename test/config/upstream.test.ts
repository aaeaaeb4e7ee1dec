/** Files and command lines that were written for TiKV and PD. */
import { mkdirSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import t from 'tap'
import { lastLevelCompression } from '../../src/config/compression-fields.js'
import { defaultPdConfig } from '../../src/pd/config.js'
import type { Schema } from '../../src/config/fields.js'
import { loadConfig, type ConfigInput, type ConfigValues } from '../../src/config/load.js'
import { parseChanges } from '../../src/config/online.js'
import { pdSchema, pdSettings } from '../../src/config/pd-schema.js'
import { raftConfig } from '../../src/config/raft-settings.js'
import { storeSchema, storeSettings } from '../../src/config/store-schema.js'
import { readTomlFile } from '../../src/config/toml.js'
import { cgroupMemoryLimit } from '../../src/runtime/process/memory-limit.js'
import { cacheBytesOf } from '../../src/config/cache-size.js'
import { withinCapacity } from '../../src/datadir/capacity.js'
import { folder } from '../cli/kit.js'

const mib = 2 ** 20
const gib = 2 ** 30
const scratchFile = join(t.testdir(), 'a.toml')
const hasData = { exists: () => true }

function load(schema: Schema, text: string | Buffer, more: Partial<ConfigInput> = {}): ReturnType<typeof loadConfig> {
  writeFileSync(scratchFile, text)
  const toml = readTomlFile(scratchFile)
  const machine = { memoryBytes: 16 * gib, memoryLimitBytes: Infinity }
  return loadConfig(schema, { files: [{ path: 'a.toml', toml }], flags: {}, exists: () => false, machine, ...more })
}

function valuesOf(...args: Parameters<typeof load>): ConfigValues {
  const loaded = load(...args)
  if (!loaded.ok) throw new Error(JSON.stringify(loaded.mistakes))
  return loaded.values
}

function errorsOf(...args: Parameters<typeof load>): string {
  const loaded = load(...args)
  return loaded.ok ? '' : loaded.mistakes.map(one => `${one.where} ${one.text}`).join('\n')
}

t.test('max-merge-region-size is MiB up to 65,536, and bytes with a warning above', async t => {
  const key = 'schedule.max-merge-region-size'
  for (const [text, bytes] of [
    ['20', 20 * mib],
    ['"54"', 54 * mib],
    ['65536', 64 * gib],
    ['0', 0],
    ['"20B"', 20],
    ['"2M"', 2 * mib],
  ] as const) {
    const values = valuesOf(pdSchema, `${key} = ${text}`)
    t.strictSame([values.number(key), values.warnings], [bytes, []], text)
  }
  const large = valuesOf(pdSchema, `${key} = 20971520`)
  t.equal(large.number(key), 20 * mib)
  t.match(large.warnings, [/20971520 is read as bytes.*"20MiB"/])
  t.equal(valuesOf(pdSchema, '', { keys: { [key]: '20' } }).number(key), 20 * mib, '--set')
})

t.test("PD's notation of other shared keys", async t => {
  const values = valuesOf(
    pdSchema,
    'name = ""\nlease = 3\nlog.level = "FATAL"\n[schedule]\ntolerant-size-ratio = 0.0\nmax-store-down-time = "0h30m0s"',
  )
  t.match(pdSettings(values), {
    name: 'pd',
    config: { leaseMs: defaultPdConfig.leaseMs, tolerantRegions: defaultPdConfig.tolerantRegions },
  })
  t.equal(values.text('log.level'), 'error')
  t.strictSame(values.warnings, ['these PD settings have no effect in karst: lease'])
  t.equal(valuesOf(pdSchema, 'lease = "300ms"').number('lease'), 300, "with a unit it is karst's key")
  t.equal(valuesOf(pdSchema, 'schedule.tolerant-size-ratio = 2.5').number('schedule.tolerant-size-ratio'), 3)
})

t.test("TiKV's sizes, aliases and flags", async t => {
  const text =
    'log-level = "warning"\nraftstore.capacity = "2G"\nstorage.reserve-space = "5GB"\nstorage.block-cache.capacity = "25%"\n' +
    'security.redact-info-log = "marker"'
  const values = valuesOf(storeSchema, text, { flags: { 'pd-endpoints': 'http://a:1,http://b:2', A: '127.0.0.1:7' } })
  t.match(storeSettings(values), {
    capacityBytes: 2 * gib,
    blockCacheBytes: 4 * gib,
    pdAddresses: ['a:1', 'b:2'],
    address: '127.0.0.1:7',
    slowLog: { isRedacted: true },
    raft: { reserveDiskBytes: gib / 2 },
  })
  t.equal(values.text('log.level'), 'warn')
  const disk = { capacityBytes: 100, availableBytes: 50 }
  t.strictSame(
    [
      [0, 5],
      [200, 5],
      [20, 5],
      [20, 30],
      [90, 5],
    ].map(([capacity, used]) => withinCapacity(disk, capacity!, () => used!)),
    [
      disk,
      disk,
      { capacityBytes: 20, availableBytes: 15 },
      { capacityBytes: 20, availableBytes: 0 },
      { capacityBytes: 90, availableBytes: 50 },
    ],
  )
})

t.test('known tuning keys share one warning, and a misspelling of one is an error', async t => {
  t.strictSame(
    valuesOf(storeSchema, '[rocksdb.writecf]\nblock-size = "8K"\n[readpool.unified]\nmax-thread-count = 4').warnings,
    ['these TiKV settings have no effect in karst: rocksdb.writecf.block-size, readpool.unified.max-thread-count'],
  )
  t.match(valuesOf(pdSchema, '[[schedule.schedulers]]\ntype = "label"\n[labels]\nzone = "a"').warnings, [
    /schedulers\.0\.type, labels\.zone$/,
  ])
  t.match(
    errorsOf(storeSchema, 'rocksdb.writecf.blok-size = 1'),
    /a.toml:1:1 unknown key .*did you mean rocksdb.writecf.block-size\?/,
  )
  t.match(errorsOf(storeSchema, 'security.encryption.data-encription-method = "aes256-ctr"'), /unknown key/)
  t.match(
    errorsOf(pdSchema, 'rocksdb.max-open-files = 1\nconstructor = 1'),
    /unknown key rocksdb.*\n.*unknown key constructor/,
  )
})

t.test('a security or durability setting is accepted only with the value that karst implements', async t => {
  const cases = [
    [storeSchema, 'raftstore.sync-log', 'true', 'false'],
    [storeSchema, 'raft-engine.dir', '""', '"/raft"'],
    [storeSchema, 'security.cert-allowed-san', '[]', '["a"]'],
    [storeSchema, 'raft-engine.recovery-mode', '"tolerate-tail-corruption"', '"absolute-consistency"'],
    [pdSchema, 'force-new-cluster', 'false', 'true'],
    [pdSchema, 'initial-cluster-state', '"new"', '"existing"'],
    [pdSchema, 'replication-mode.replication-mode', '"majority"', '"dr-auto-sync"'],
  ] as const
  for (const [schema, key, accepted, refused] of cases) {
    t.strictSame(valuesOf(schema, `${key} = ${accepted}`).warnings, [], key)
    t.match(errorsOf(schema, `${key} = ${refused}`), `${key} = ${refused} is not supported`)
  }
})

t.test('a value that asks to keep or protect data is refused, also for an existing folder and online', async t => {
  const gcOff = ['-1', '-1.0', '-0.0', 'inf', '"-1"']
  const cases = [
    [storeSchema, ['gc.ratio-threshold', 'storage.gc-ratio-threshold'], ['1.1', '0', '1e-3'], gcOff],
    [storeSchema, ['rocksdb.wal-ttl-seconds', 'raftdb.wal-ttl-seconds'], ['0'], ['86400']],
    [storeSchema, ['rocksdb.wal-size-limit', 'raftdb.wal-size-limit'], ['0', '"0KiB"'], ['"1GB"']],
    [storeSchema, ['pessimistic-txn.pipelined'], ['true'], ['false']],
    [storeSchema, ['panic-when-unexpected-key-or-data'], ['false'], ['true']],
    [pdSchema, ['pd-server.block-safe-point-v1'], ['false', '"false"'], ['true']],
    [pdSchema, ['pd-server.max-gap-reset-ts'], ['"24h0m0s"', '"48h"', '"0s"'], ['"1h"']],
    [pdSchema, ['auto-compaction-retention', 'auto-compaction-retention-v2'], ['"1h"', '"1"'], ['"0"', '"72h"', '"5"']],
    [
      pdSchema,
      ['remove-down', 'remove-extra', 'replace-offline'].map(name => `schedule.enable-${name}-replica`),
      ['true'],
      ['false'],
    ],
  ] as const
  for (const [schema, keys, ignored, refused] of cases) {
    for (const key of keys) {
      for (const value of ignored)
        t.match(valuesOf(schema, `${key} = ${value}`).warnings, [`no effect in karst: ${key}`])
      for (const value of refused)
        t.match(
          errorsOf(schema, `${key} = ${value}`, hasData),
          new RegExp(`${key} = .* is not supported: .*emove this key`),
        )
      t.throws(() => parseChanges({ [key]: JSON.parse(refused[0]) }, schema, true), /that karst does not have/)
    }
  }
  t.match(errorsOf(storeSchema, '', { keys: { 'gc.ratio-threshold': '-1' } }), /gc\.life-time/, '--set')
})

t.test(
  'what an earlier release accepted by mistake is an error for a new folder, and a warning for an existing one',
  async t => {
    const cases = [
      [pdSchema, 'advertise-client-urls = "http://0.0.0.0:2379"', /wildcard/],
      [pdSchema, 'advertise-peer-urls = "http://[::]:2380"', /wildcard/],
      [pdSchema, 'initial-cluster = "pd=http://0.0.0.0:2380"', /wildcard/],
      [pdSchema, 'peer-urls = "http://0.0.0.0:2380"\njoin = "http://a:1"', /set advertise-peer-urls/],
      [storeSchema, 'server.advertise-status-addr = "0.0.0.0:20180"', /wildcard/],
      [pdSchema, 'schedule.low-space-ratio = 0.2', /low-space-ratio \(0.2\) is below/],
      [storeSchema, Buffer.from('\nstorage.data-dir = "Zürich"', 'latin1'), /a.toml:2:.*Windows-1252/],
    ] as const
    for (const [schema, text, expected] of cases) {
      t.match(errorsOf(schema, text), expected)
      t.match(valuesOf(schema, text, hasData).warnings, [expected])
    }
    t.match(
      valuesOf(pdSchema, Buffer.from('name = "a" # Zürich', 'latin1')).warnings,
      [/Windows-1252/],
      'a comment changes no value',
    )
    t.match(
      errorsOf(pdSchema, 'initial-cluster = "pd=http://a:1,b=http://b:1"\nadvertise-peer-urls = "http://c:1"'),
      /make them equal/,
    )
  },
)

t.test('caches stay within the memory limit of the cgroup or of one of its ancestors', async t => {
  const limitOf = (files: Record<string, string>): number => {
    const root = folder(t)
    for (const [path, text] of Object.entries(files)) {
      mkdirSync(dirname(join(root, path)), { recursive: true })
      writeFileSync(join(root, path), `${text}\n`)
    }
    return cgroupMemoryLimit(root)
  }
  const self = 'proc/self/cgroup'
  const sys = 'sys/fs/cgroup'
  t.equal(
    limitOf({
      [self]: '0::/db.slice/a',
      [`${sys}/db.slice/memory.max`]: '1000',
      [`${sys}/db.slice/a/memory.max`]: 'max',
    }),
    1_000,
  )
  t.equal(limitOf({ [self]: '0::/', [`${sys}/memory.max`]: '1000', [`${sys}/memory.high`]: '900' }), 900)
  t.equal(limitOf({ [self]: '5:cpu:/x\n4:memory:/docker/1', [`${sys}/memory/memory.limit_in_bytes`]: '800' }), 800)
  t.equal(limitOf({ [self]: '4:memory:/', [`${sys}/memory/memory.limit_in_bytes`]: '9223372036854771712' }), Infinity)
  t.equal(limitOf({}), Infinity)
  t.equal(cacheBytesOf(0, 128 * mib), 32 * mib)
  const machine = { memoryBytes: 16 * gib, memoryLimitBytes: gib }
  const values = valuesOf(storeSchema, 'storage.block-cache.capacity = "8G"\nraft-engine.cache-size = "1G"', {
    machine,
  })
  t.match(storeSettings(values), { blockCacheBytes: gib / 2, logCacheBytes: gib / 8 })
  t.match(values.warnings, [/capacity is lowered from 8GiB to 512MiB.*1GiB/, /cache-size is lowered/])
})

void t.test("each of TiKV's compressions of the last level stands for one that every build reads", async t => {
  const compressionOf = (text: string): unknown => lastLevelCompression(valuesOf(storeSchema, text))
  t.same(compressionOf(''), { default: 'zstd', write: 'zstd' })
  const file =
    '[rocksdb.defaultcf]\nbottommost-level-compression = "no"\n[rocksdb.writecf]\nbottommost-level-compression = "Snappy"'
  t.same(compressionOf(file), { default: 'no', write: 'lz4' })
  t.same(valuesOf(storeSchema, file).warnings, [])
})

t.test(
  'either hibernate-regions or store-leases turns store leases off, and hibernate-timeout has no effect',
  async t => {
    const hasLeases = (line: string): boolean => raftConfig(valuesOf(storeSchema, `[raftstore]\n${line}`)).storeLeases
    t.strictSame(['', 'hibernate-regions = false', 'store-leases = false'].map(hasLeases), [true, false, false])
    t.strictSame(valuesOf(storeSchema, '[raftstore]\nhibernate-timeout = "1s"').warnings, [
      'these TiKV settings have no effect in karst: raftstore.hibernate-timeout',
    ])
  },
)
