/** The dashboard's data in an outage, and its search, on the model of PD. */
import t from 'tap'
import { concatBytes, fromHex, toHex, utf8 } from '../../src/common/encoding/bytes.js'
import { KeyCodec } from '../../src/common/keys/key-codec.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { outcomesSince } from '../../src/dashboard/activity.js'
import type { KeyKind, NodeView, Overview, StoreRow } from '../../src/dashboard/api.js'
import { causesOf } from '../../src/dashboard/causes.js'
import { labelText, verdictOf } from '../../src/dashboard/format.js'
import { borderLabel, keyLabel, rangeLabel } from '../../src/dashboard/key-label.js'
import { engineKeyOfQuery } from '../../src/dashboard/key-search.js'
import { unavailableOf } from '../../src/dashboard/unavailable-keys.js'
import { screenOf } from '../../src/cli/top/top-screen.js'
import { defaultKeyspace } from '../../src/meta/keyspaces.js'
import { wireKey } from '../../src/rawkv/codec.js'
import { problemOf } from '../../src/pd/core/findings.js'
import { keyText } from '../../src/pd/core/key-text.js'
import { startCluster } from '../../src/server/cluster.js'
import { coprocessorLoad } from '../../src/metrics/node-load.js'
import { CoprocessorMetrics } from '../../src/coprocessor/metrics.js'
import { evenly } from '../../src/sim/pd-model/model.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import type { ClusterHealth } from '../../src/wire/messages.js'
import { Model } from '../pd/model-kit.js'
import { ModelBoard } from '../../bench/dashboard/model-board.js'

const hex = (text: string): Uint8Array => fromHex(text.replaceAll(' ', ''))!

async function boardOf(stores: number, regions: number): Promise<ModelBoard> {
  const model = new Model(stores)
  model.fill(regions, evenly(model.first))
  const board = new ModelBoard(model)
  await board.run(1)
  return board
}

t.test('paused scheduling degrades the cluster', async t => {
  const model = new Model(3)
  model.fill(3, evenly(model.first))
  const board = new ModelBoard(model)
  await board.run(15)
  t.equal(verdictOf(await board.ask('overview')), 'Healthy')
  model.steer('pause', 'all')
  await board.run(3)
  const overview = await board.ask('overview')
  t.strictSame([verdictOf(overview), ...overview.causes.map(({ kind }) => kind)], ['Degraded', 'scheduling-paused'])
})

t.test('a PD member is not mistaken for the store with its id', async t => {
  const subjects = [{ storeId: 1 }, { storeId: 2 }, { member: { memberId: 1, name: 'pd-a' } }]
  const problems = subjects.map(subject => problemOf({ kind: 'master-key-lost', detail: '', subject }))
  const causes = causesOf({
    health: { problems, holes: 0 } as unknown as ClusterHealth,
    availability: { unavailable: 0, underReplicated: 0, examples: [] },
    stores: [{ storeId: 1, condition: 'down' } as StoreRow],
    members: [],
  })
  t.strictSame(
    causes.map(({ text }) => text),
    ['store 1 does not respond', '2 processes would lose their data if they stopped: 2, pd-a'],
  )
})

t.test('a lagging replica is a cause, unless its store does not respond', async t => {
  const problems = [{ kind: 'region-pending-replicas', subject: 10, storeIds: [2], text: 'lags' }]
  const kindsWithout = (storeId: number) =>
    causesOf({
      health: { problems, holes: 0, withPendingReplicas: 1 } as unknown as ClusterHealth,
      availability: { unavailable: 0, underReplicated: 0, examples: [] },
      stores: [{ storeId, condition: 'down' }] as never,
      members: [],
    }).map(({ kind }) => kind)
  t.strictSame(kindsWithout(3), ['stores-silent', 'region-pending-replicas'])
  t.strictSame(kindsWithout(2), ['stores-silent'])
  problems[0]!.storeIds.push(3)
  t.strictSame(kindsWithout(2), ['stores-silent', 'region-pending-replicas'])
})

t.test("a list that PD has cut gives no total for lagging replicas, which would include a dead store's", async t => {
  const problems = [2, 3].map(id => ({ kind: 'region-pending-replicas', subject: id, storeIds: [id], text: 'lags' }))
  const causes = causesOf({
    health: { problems, problemCount: 900, holes: 0, withPendingReplicas: 900 } as unknown as ClusterHealth,
    availability: { unavailable: 0, underReplicated: 0, examples: [] },
    stores: [{ storeId: 3, condition: 'down' }] as never,
    members: [],
  })
  t.has(causes.at(-1), { count: 1, text: 'lags (and possibly more like it)' })
})

t.test('refusals count as failures, also in the history that is recorded without viewers', async t => {
  const board = await boardOf(3, 150)
  const {
    model,
    model: { stores },
  } = board
  const region = model.regions[0]!
  region.reads = 5
  await board.run(30, () => {
    board.gets.observe(3, 5)
  })
  model.kill(stores[1]!)
  t.match(
    await board.ask('overview'),
    { unavailableRegions: 50, underReplicatedRegions: 150 },
    'before heartbeats are missed',
  )
  model.kill(stores[2]!)
  region.reads = 0
  const refuse = (): void => {
    for (const histogram of [board.gets, board.failedGets]) histogram.observe(0.02, 100)
  }
  await board.run(90, refuse)
  t.match(await board.ask('series', 'seconds=20'), {
    readsOk: [0, 0],
    readsFailed: [100, 100],
    readOkP99: [null, null],
  })
  await board.run(2, refuse)
  const overview = await board.ask('overview')
  t.has(overview.latest, { reads: 100, readsOk: 0, readsFailed: 100, readOkP99: null })
  t.same(
    overview.stores.map(one => one.served),
    [{ ok: 0, failed: 100 }, null, null],
  )
  t.ok(overview.problemCount > 150)
  t.same(
    overview.causes.map(one => one.text),
    [
      '150 regions are unavailable without stores 2, 3',
      '2 of 3 stores do not respond: 2, 3',
      '150 regions are under-replicated without stores 2, 3',
    ],
  )
  t.ok((await board.ask('regions')).tiles.every(tile => !tile.isAvailable))
})

t.test('stores with the same problem are one cause', async t => {
  const board = await boardOf(7, 70)
  for (const store of board.model.stores.slice(0, 2)) store.syncMs = 60
  await board.run(25)
  t.same(
    (await board.ask('overview')).causes.map(one => one.text),
    ['2 stores have a slow disk: 1, 2'],
  )
})

t.test('failures are counted since the previous sample', async t => {
  const sample = (count: number, errors: number) => ({
    uptimeMs: 0,
    requests: [{ kind: 'RawGet', buckets: [count], count, sumMs: 0, errors, failedBuckets: [errors] }],
  })
  t.has(
    outcomesSince(sample(30, 12), sample(10, 2), () => true),
    { okCount: 10, failedCount: 10 },
  )
  t.strictSame(outcomesSince(sample(30, 22), sample(10, 2), () => true).ok, [])
})

t.test("TiDB's keys are labelled with their ids in all three layouts, and a search reads the label", async t => {
  const table = '74 800000000000002d'
  const layouts = [
    [KeyCodec.unprefixed, 'TiDB-v2', 'tidb-v2', {}],
    [KeyCodec.keyspace(3), 'TiDB:3', 'tidb-v2', { keyspace: '3' }],
    [KeyCodec.v1, 'TiDB', 'tidb', {}],
  ] as const
  for (const [codec, space, kind, more] of layouts) {
    const stored = (key: Uint8Array): Uint8Array =>
      codec.layout.isEncoded ? codec.toStored(key) : concatBytes(codec.layout.prefix, key)
    for (const [key, text] of [
      [table, 'table 45'],
      [`${table} 5f72`, 'table 45 row'],
      [`${table} 5f72 7fffffffffffffff`, 'table 45 row -1'],
      [`${table} 5f69 8000000000000002`, 'table 45 index 2'],
    ] as const) {
      t.equal(labelText(keyLabel(stored(hex(key)))), `${space} ${text}`)
      t.equal(
        toHex(engineKeyOfQuery(kind, new URLSearchParams({ key: text, ...more }))),
        toHex(encodeBytes(stored(hex(key)))),
      )
    }
    t.equal(keyLabel(stored(hex(`${table} 5f72 8000000000000007 00`))).text, 'table 45 row 7 \\x00')
    t.match(
      keyLabel(stored(hex(`${table} 5f69 8000000000000002 ${'61'.repeat(3_000)}`))).text,
      /^table 45 index 2 a+…$/,
    )
    const meta = concatBytes(
      utf8('m'),
      encodeBytes(utf8('DB:2')),
      hex('0000000000000068'),
      encodeBytes(utf8('Table:45')),
    )
    t.equal(labelText(keyLabel(stored(meta))), `${space} meta DB:2 Table:45`)
  }
})

t.test('a search takes every kind of key, and names what is wrong with its input', async t => {
  const label = (kind: Exclude<KeyKind, 'region'>, query: Record<string, string>): string =>
    labelText(borderLabel(keyText(engineKeyOfQuery(kind, new URLSearchParams(query)))))
  t.equal(label('raw', { key: 'a\\xff\\x00', keyspace: '7' }), 'raw:7 a\\xff\\x00')
  t.equal(label('txn', { key: 'C:\\data ü\\u{202e}' }), 'txn C:\\data ü\\u{202e}')
  t.same(
    [label('raw-v1', { key: 'k' }), label('txn-v1', { key: 'k' }), label('tidb', { key: 't_45_i_2' })],
    ['raw-v1 k', 'txn-v1 k', 'TiDB table 45 index 2'],
  )
  const board = await boardOf(3, 3)
  for (const [path, query, status, message] of [
    ['locate', '', 400, /key must be a string/],
    ['locate', 'kind=x&key=a', 400, /one of raw, txn/],
    ['locate', 'kind=engine&key=z', 400, /hex/],
    ['locate', 'kind=tidb&key=users', 400, /"table 45 row 7"/],
    ['locate', `kind=tidb&key=t${'9'.repeat(19)}`, 400, /64-bit/],
    ['locate', 'key=a&keyspace=16777216', 400, /from 0 to 16777215/],
    ['locate', `key=${'a'.repeat(8_193)}`, 400, /limit is 8192/],
    ['locate', 'kind=region&key=999', 404, /no region 999/],
    ['node', 'role=store&name=9', 404, /no store 9/],
    ['node', 'role=pd&name=x', 404, /no member "x"/],
    ['node', 'role=tidb', 400, /one of store, pd/],
  ] as const)
    await t.rejects(board.bytes(path, query), { status, message })
})

t.test("coprocessor load follows the coprocessor's metrics", async t => {
  const metrics = new CoprocessorMetrics()
  const details = { waitMs: 0, processMs: 250, rows: 900, bytes: 0, versions: 0 }
  metrics.record(
    { ok: true, value: { kind: 'data', data: utf8('x'), resume: undefined, dataVersion: undefined, details } },
    1,
  )
  metrics.record({ ok: false, error: { kind: 'DeadlineExceeded' } }, 1)
  t.same(coprocessorLoad(metrics.metrics()), { succeeded: 1, failed: 1, processMs: 250, rows: 900, tasks: 0 })
})

t.test("every PD member's own statistics are available through any member", async t => {
  const cluster = await startCluster({ pd: 3, stores: 1 })
  t.teardown(() => cluster.close())
  const get = async <T>(path: string): Promise<T> =>
    (await (await fetch(`http://${cluster.pdStatusAddresses[0]}/dashboard/api/${path}`)).json()) as T
  const { members } = await get<Overview>('overview')
  t.equal(members.length, 3)
  await Promise.all(
    members.map(async ({ name }) => {
      const view = await waitFor(name, patienceMs, async () =>
        [await get<NodeView>(`node?role=pd&name=${name}`)].find(one => one.figures),
      )
      t.match(view, { name, version: /^\d+\./, figures: { uptimeMs: Number, process: { residentBytes: Number } } })
    }),
  )
})

t.test('a region is explained as unavailable before its stores miss heartbeats', async t => {
  const board = await boardOf(3, 1)
  await board.run(15)
  for (const store of board.model.stores.slice(0, 2)) board.model.kill(store)
  await board.ask('overview')
  const { facts } = await board.ask('explain', `subject=region&name=${board.model.regions[0]!.regionId}`)
  t.equal(facts[0], 'it is unavailable: it has no quorum without stores 1, 2')
})

for (const regions of [10, 10_010]) {
  t.test(`with two of five stores dead, the unavailable ranges among ${regions} regions are listed`, async t => {
    const model = new Model(5, { maxStoreDownMs: 3_600_000 })
    model.steer('pause', 'all')
    const lost = [1, 2, 3, regions - 2]
    model.fill(regions, at => (lost.includes(at) ? model.stores.slice(0, 3) : model.stores.slice(2)))
    const board = new ModelBoard(model)
    await board.run(15)
    t.equal((await board.ask('overview')).unavailable, undefined)
    for (const store of model.stores.slice(0, 2)) model.kill(store)
    await board.run(45)
    const overview = await board.ask('overview')
    const recordAt = (at: number) => model.pd.leadership.tree.byId(model.regions[at]!.regionId)!
    const rangeOf = (first: number, last: number) => ({
      start: borderLabel(recordAt(first).start),
      end: borderLabel(recordAt(last).end),
      regionId: recordAt(first).regionId,
      regions: last + 1 - first,
      storeIds: [1, 2],
    })
    t.strictSame(overview.unavailable, {
      ranges: [rangeOf(1, 3), rangeOf(regions - 2, regions - 2)],
      owners: [],
      isComplete: true,
    })
    t.match(screenOf(overview, { columns: 200, rows: 50 }).join('\n'), /UNAVAILABLE.*\nregion \d+ +3 +1, 2 /)
  })
}

t.test('keys for which PD knows no region are listed as unavailable', async t => {
  const board = await boardOf(3, 3)
  const { tree } = board.model.pd.leadership
  const lost = tree.byId(board.model.regions[2]!.regionId)!
  tree.forget(lost.regionId)
  t.match((await board.ask('overview')).unavailable?.ranges, [{ ...rangeLabel(lost), regionId: 0, regions: 0 }])
})

t.test('an outage names its keyspaces and tables, also those beyond the listed ranges', async t => {
  const keyspaces = ['DEFAULT', 'shop', 'mail', 'wiki'].map((name, id) => ({ ...defaultKeyspace, id, name }))
  const raw = (id: number, key: string): string => keyText(encodeBytes(wireKey(id, utf8(key))))
  const tidb = (key: string): string => keyText(engineKeyOfQuery('tidb', new URLSearchParams({ key })))
  const spans = [
    ...Array.from({ length: 40 }, (_, at) => [raw(1, `k${10 + at}`), raw(1, `k${10 + at}z`)]),
    [raw(1, 'z'), raw(2, '')],
    [raw(3, 'a'), raw(3, 'b')],
    [tidb('table 45 row 1'), tidb('table 45 row 5')],
    [tidb('table 45 row 7'), tidb('table 46')],
    [tidb('table 50'), tidb('table 52 row 1')],
  ].map(([start, end], at) => ({ start: start!, end: end!, regionId: at + 1, regions: 1, storeIds: [] }))
  const { ranges, owners, isComplete } = unavailableOf({ spans, isComplete: true }, keyspaces)!
  t.strictSame([ranges.length, isComplete], [32, false])
  t.strictSame(owners, [
    { name: 'keyspace shop', regionId: 1 },
    { name: 'keyspace wiki', regionId: 42 },
    { name: 'TiDB table 45', regionId: 43 },
    { name: 'TiDB tables 50 to 52', regionId: 45 },
  ])
})

t.test('a region has a size only if its estimate means something', async t => {
  for (const [bytes, isSizeKnown] of [
    [0, false],
    [20_000, false],
    [5 << 20, true],
  ] as const) {
    const model = new Model(3)
    model.fill(1, evenly(model.first), bytes)
    const board = new ModelBoard(model)
    await board.run(1)
    t.has(await board.ask('locate', 'key=k'), { isSizeKnown }, `${bytes} bytes`)
  }
})

t.test("a store's page has its own slowest requests, although those of another store are slower", async t => {
  const board = await boardOf(3, 3)
  const slow = (totalMs: number) => ({
    kind: 'RawPut',
    msAgo: 0,
    key: wireKey(0, utf8('k')),
    outcome: 'ok',
    waterfall: { totalMs, stages: [] },
  })
  board.slow.set(1, Array(8).fill(slow(900))).set(2, [slow(200)])
  t.ok((await board.ask('overview')).slowest.every(one => one.storeId === 1))
  const [view] = await Promise.all([board.ask('node', 'role=store&name=2'), board.run(3)])
  t.match(view.slowest, [{ storeId: 2, waterfall: { totalMs: 200 } }])
})
