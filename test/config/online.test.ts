/** Settings that change while nodes run: the rules, and then HTTP and `karst ctl config` on a cluster. */
import t from 'tap'
import { startCluster } from '../../src/server/cluster.js'
import { LiveConfig } from '../../src/config/live.js'
import { ConfigValues, mustLoadConfig } from '../../src/config/load.js'
import { storeSchema, storeSettings, updateStoreSettings } from '../../src/config/store-schema.js'
import { trustOf } from '../../src/http/http-trust.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { folder, karst } from '../cli/kit.js'
import { useSteadyClock } from '../steady-clock.js'

useSteadyClock()

type Keys = Record<string, unknown>
const qps = 'split.qps-threshold'
const load = (keys: Keys) => mustLoadConfig(storeSchema, { flags: {}, keys })

function start(keys: Keys = {}, disk: { text?: string; isFull?: boolean } = {}) {
  const config = new LiveConfig(load(keys), () => Promise.resolve(load(keys)))
  config.onLogChange = () => {}
  const warnings = config.restore({
    read: () => disk.text,
    write: text => {
      if (disk.isFull) throw new Error('ENOSPC')
      disk.text = text
    },
  })
  return { config, disk, warnings }
}

t.test('a request with one bad key changes nothing, and says what to do', async t => {
  const { config, disk } = start({ 'coprocessor.region-max-size': '400MiB' })
  const cases: readonly (readonly [Keys, RegExp])[] = [
    [{ 'storage.block-cache.capacity': '1GiB' }, /cannot be changed online.*restart/],
    [{ 'log.file.filename': 'a.log' }, /SIGHUP/],
    [{ 'raftstore.apply-pool-size': 4 }, /TiKV that karst does not have/],
    [{ 'split.qps-treshold': null }, /did you mean split.qps-threshold/],
    [{ 'split.detect-times': 0 }, /at least 1/],
    [{ 'coprocessor.region-split-size': '1GiB' }, /at least 1.25 times/],
    [{ server: { labels: { zone: 'a' } } }, /server.labels cannot be changed online/],
    [{ constructor: 1 }, /unknown key/],
  ]
  for (const [changes, reason] of cases)
    t.throws(() => {
      config.set({ [qps]: 7, ...changes })
    }, reason)
  disk.isFull = true
  t.throws(() => {
    config.set({ [qps]: 7 })
  }, /ENOSPC/)
  t.same([config.all()[qps], config.onlineKeys, disk.text], [3_000, [], undefined])
})

t.test("a node's store keeps its online values when only its share of the node changes", async t => {
  const key = 'backup.max-bytes-per-sec'
  const mib = 1 << 20
  const inNode = (total: number | undefined, count: number): ConfigValues =>
    ConfigValues.derived(storeSchema, { [key]: ((total ?? 96) * mib) / count }, total ? { [key]: total * mib } : {}, [])
  const open = (disk: { text?: string }, first: ConfigValues, next = first): LiveConfig => {
    const config = new LiveConfig(first, () => Promise.resolve(next))
    config.restore({
      read: () => disk.text,
      write: text => {
        disk.text = text
      },
    })
    return config
  }
  for (const total of [undefined, 48]) {
    const disk = {}
    const config = open(disk, inNode(total, 2), inNode(total, 3))
    config.set({ [key]: '7MiB' })
    await config.reload()
    t.equal(config.all()[key], '7MiB', 'after a reload with another count')
    t.equal(open(disk, inNode(total, 4)).all()[key], '7MiB', 'after a restart with another count')
    t.equal(open(disk, inNode(60, 4)).all()[key], '15MiB', 'a new value in the file still wins')

    const old = { text: JSON.stringify({ [key]: { value: 7 * mib, replaced: inNode(total, 2).value(key) } }) }
    for (const count of [2, 3]) t.equal(open(old, inNode(total, count)).all()[key], '7MiB', 'saved by release 0.5.0')
  }
})

t.test('the latest change wins, across restarts and reloads', async t => {
  const keys: Keys = { [qps]: 10 }
  const { config, disk } = start(keys)
  config.set({ split: { qps_threshold: 20 }, 'log.level': 'WARNING', 'gc.check-interval': '1500ms' })
  config.set({ [qps]: 30 }, false)
  t.equal(config.all()[qps], 30)
  t.match(start(keys, { ...disk }).config.all(), { [qps]: 20, 'log.level': 'warn', 'gc.check-interval': '1500ms' })
  t.match(start({ [qps]: 11 }, { ...disk }), {
    warnings: [/split.qps-threshold/],
    config: { onlineKeys: { length: 2 } },
  })
  keys[qps] = 12
  t.same(await config.reload(), { changed: [qps], waiting: [] })
  config.set({ 'log.level': null })
  t.match(start({ [qps]: 10 }, disk).config.all(), { [qps]: 10, 'log.level': 'info', 'gc.check-interval': '1500ms' })
})

t.test('a saved key that can no longer be set online is dropped once, and the others stay', async t => {
  const entry = (value: number) => ({ value, stated: null, replaced: null })
  const retired = ['raftstore.hibernate-timeout', 'server.max-large-message-connections']
  const saved = { ...Object.fromEntries(retired.map(key => [key, entry(500)])), [qps]: entry(7) }
  const { config, disk, warnings } = start({}, { text: JSON.stringify(saved) })
  t.strictSame(warnings, [
    `the online values of ${retired.join(', ')} are dropped: these keys can no longer be set online`,
  ])
  t.strictSame([config.onlineKeys, config.all()[qps]], [[qps], 7])
  t.strictSame(JSON.parse(disk.text!), { [qps]: { value: 7, stated: null } })
  t.strictSame(start({}, disk).warnings, [])
})

t.test('saved settings never keep a store from starting', async t => {
  const saved = (key: string, value: unknown): string => JSON.stringify({ [key]: { value, replaced: null } })
  for (const text of [
    '',
    '{',
    'null',
    '[1]',
    saved(qps, -1),
    saved('server.addr', 'a:1'),
    saved('coprocessor.region-max-size', 1 << 20),
  ]) {
    const { config, warnings } = start({}, { text })
    t.same([config.all(), warnings.length], [load({}).all(), 1], text)
  }
})

t.test('every online key reaches the settings of a running store', async t => {
  // The log and the encryption take their keys from the reload itself. test/e2e/encryption.test.ts covers the latter.
  for (const { key, kind, min = 0, choices, default: usual } of storeSchema.fields.filter(
    field => field.isLive && !/^(log|security\.encryption)\./.test(field.key),
  )) {
    const settings = storeSettings(load({}))
    const other = kind === 'boolean' ? !(usual as boolean) : (choices?.find(one => one !== usual) ?? min + 1)
    const values = load({}).withAll({ [key]: other })
    updateStoreSettings(settings, values)
    t.ok(
      JSON.stringify(settings) === JSON.stringify(storeSettings(values)) &&
        JSON.stringify(settings) !== JSON.stringify(storeSettings(load({}))),
      key,
    )
  }
})

t.test('an admin host is trusted like loopback, but not its browser or proxy', async t => {
  const trust = (address: string, headers = {}): string =>
    trustOf(address, { host: 'a', ...headers }, undefined, undefined, one => one === '10.0.0.7')
  t.same(
    [trust('10.0.0.7'), trust('10.0.0.8'), trust('10.0.0.7', { origin: 'http://a' }), trust('10.0.0.7', { via: 'a' })],
    ['loopback', 'none', 'none', 'none'],
  )
})

t.test('on a cluster', async t => {
  const dataDir = folder(t)
  const cluster = await startCluster({
    stores: 1,
    dataDir,
    storeConfig: { 'raftstore.split-region-check-tick-interval': '100ms' },
  })
  t.teardown(() => cluster.close())
  const client = cluster.client()
  const store = cluster.stores[0]!
  const post = async (address: string, body: unknown, headers = {}): Promise<string> => {
    const response = await fetch(`http://${address}/config`, { method: 'POST', body: JSON.stringify(body), headers })
    return `${response.status} ${await response.text()}`
  }
  const page = async (address: string, headers = {}): Promise<Keys> =>
    (await (await fetch(`http://${address}/config`, { headers })).json()) as Keys
  const ctl = async (...args: string[]): Promise<unknown> =>
    JSON.parse(
      (await karst(['ctl', 'config', ...args, '--json', '--timeout', '60s', '--pd', cluster.pdAddresses[0]!])).out,
    )

  for (let at = 0; at < 8; at++)
    await client.raw.batchPut(Array.from({ length: 100 }, (_, key) => [`${at}/${key}`, 'v'] as const))
  t.match(await post(store.statusAddress, { 'coprocessor.region-split-keys': 100 }), /^200/)
  await waitFor(
    'a split of the idle region',
    patienceMs,
    async () => (await client.pd.scanRegions(Buffer.of(), Buffer.of(), 9))[1],
  )
  t.match(await post(store.statusAddress, { 'server.addr': '127.0.0.1:1' }), /^400 .*restart/)
  t.match(await post(store.statusAddress, [1]), /^400 .*JSON object/)
  t.match(await post(store.statusAddress, { [qps]: 1 }, { 'x-forwarded-for': '10.0.0.7' }), /^403 .*admin-hosts/)
  t.match(await ctl('set', 'store', `${qps}=4321`), {
    ok: true,
    settings: { length: 1, 0: { key: qps, value: 4_321, isOnline: true } },
  })
  await cluster.killStore(0)
  await cluster.startStore(0)
  t.match(await page(store.statusAddress), {
    [qps]: 4_321,
    split: { 'qps-threshold': 4_321 },
    coprocessor: { 'region-split-keys': 100 },
  })
  t.match(await page(store.statusAddress, { 'pd-allow-follower-handle': 'true' }), {
    [qps]: 4_321,
    'server.standard-grpc-addr': undefined,
    'storage.block-cache.capacity': /^[1-9]\d*MiB$/,
  })

  t.match(await post(cluster.pdStatusAddresses[0]!, { 'gc.life-time': '2h' }), /^200/)
  t.match(await post(cluster.pdStatusAddresses[0]!, { 'tick-interval': '1s' }), /^400 .*restart/)
  await cluster.stopPd(0)
  await cluster.startPd(0)
  t.equal((await client.pd.getGcStatus()).lifeTimeMs, 7_200_000)
  t.match(await page(cluster.pdStatusAddresses[0]!), { 'gc.life-time': '2h', gc: { 'life-time': '2h' } })
  t.match(await ctl('reset', 'pd', 'gc.life-time'), { ok: true, settings: [{ value: '10m', isOnline: false }] })
  await t.rejects(client.pd.configure('{"max-replicas": "99"}'), /at most 15/)
})
