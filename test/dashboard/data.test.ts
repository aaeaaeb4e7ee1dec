/** What the dashboard answers, what that costs, and how it is put into words. */
import t from 'tap'
import { screenOf } from '../../src/cli/top/top-screen.js'
import { concatBytes, fromHex, utf8 } from '../../src/common/encoding/bytes.js'
import { Histogram } from '../../src/common/metrics/histogram.js'
import { labelText, movingText, troubledFirst } from '../../src/dashboard/format.js'
import { borderLabel, keyLabel } from '../../src/dashboard/key-label.js'
import { Readings } from '../../src/dashboard/readings.js'
import { V1Keys } from '../../src/gateway/keys/v1-keys.js'
import { keyText } from '../../src/pd/core/key-text.js'
import { wireKeyOfText } from '../../src/rawkv/codec.js'
import { evenly } from '../../src/sim/pd-model/model.js'
import { fc } from '../fast-check.js'
import { sum } from '../pd/regions/heat-kit.js'
import { Model } from '../pd/model-kit.js'
import { ModelBoard } from '../../bench/dashboard/model-board.js'
import { rounds } from '../long.js'

async function boardOf(stores: number, regions: number): Promise<ModelBoard> {
  const model = new Model(stores)
  model.fill(regions, evenly(model.first))
  const board = new ModelBoard(model)
  await board.run(1)
  return board
}

t.test("keys are decoded: raw, transactional, TiDB's rows and indexes, in both versions of the API", async t => {
  const hex = (text: string): Uint8Array => fromHex(text.replaceAll(' ', ''))!
  const bare = new V1Keys('1')
  const table = '74 800000000000002d'
  const cases: readonly (readonly [Uint8Array, string])[] = [
    [wireKeyOfText(0, 'user/ü'), 'raw user/ü'],
    [wireKeyOfText(7, 'a\n'), 'raw:7 a\\x0a'],
    [hex('72000000 61ff00'), 'raw a\\xff\\x00'],
    [concatBytes(hex('78000000'), utf8('transfers_r')), 'txn transfers_r'],
    [hex('73'), 's'],
    [hex(`78000001 ${table}`), 'TiDB:1 table 45'],
    [bare.txn(hex(`${table} 5f72 7fffffffffffffff`)), 'TiDB table 45 row -1'],
    [bare.txn(hex(`${table} 5f72 0161`)), 'TiDB table 45 row \\x01a'],
    [bare.txn(hex(`${table} 5f69 8000000000000002 0162`)), 'TiDB table 45 index 2 \\x01b'],
    [bare.txn(utf8('k')), 'txn-v1 k'],
    [bare.raw(utf8('k')), 'raw-v1 k'],
    [wireKeyOfText(0, 'x'.repeat(8_000)), `raw ${'x'.repeat(119)}…`],
  ]
  for (const [key, text] of cases) t.equal(labelText(keyLabel(key)), text)
  const heads = fc.constantFrom('', '72000000', '78fffffe', '78000000 7480', `78000000 ${table} 5f69`).map(hex)
  const texts = fc
    .array(fc.oneof(fc.nat(0xff), fc.integer({ min: 0x2000, max: 0x206f })))
    .map(codes => utf8(String.fromCodePoint(...codes)))
  await t.resolves(
    fc.assert(
      fc.property(heads, fc.oneof(fc.uint8Array(), texts), (head, rest) =>
        [keyLabel(concatBytes(head, rest)), borderLabel(keyText(rest))].every(({ text }) => !/\p{C}/u.test(text)),
      ),
      { numRuns: rounds(200, 1_000) },
    ),
  )
})

t.test('TiDB servers are listed from their etcd keys, whatever those hold', async t => {
  const board = await boardOf(3, 3)
  const { etcd } = board.model.pd.state
  const info = '{"version":"v8.5.0","ip":"10.0.0.6","status_port":10080,"start_timestamp":1700000000}'
  for (const [key, value] of Object.entries({
    '/topology/tidb/10.0.0.5:4000/info': 'null',
    '/topology/tidb/10.0.0.6:4000/info': info,
    '/topology/tidb/10.0.0.6:4000/ttl': '1',
    '/keyspaces/tidb/7/topology/tidb/[fd00::1]:4000/info': '{"version":3',
    '/keyspaces/tidb/7/topology/tidb/[fd00::1]:4000/ttl': '1',
    '/keyspaces/tidb/7/tidb/server/info': info,
  })) {
    const requestPut = {
      key: utf8(key),
      value: utf8(value),
      lease: 0n,
      prevKv: false,
      ignoreValue: false,
      ignoreLease: false,
    }
    etcd.txn({ compare: [], success: [{ requestPut }], failure: [] })
  }
  t.same((await board.ask('overview')).tidbServers, [
    { address: '10.0.0.6:4000', isRunning: true, keyspace: null, version: 'v8.5.0', startedAtMs: 1.7e12 },
    { address: '[fd00::1]:4000', isRunning: true, keyspace: 7, version: '', startedAtMs: null },
    { address: '10.0.0.5:4000', isRunning: false, keyspace: null, version: '', startedAtMs: null },
  ])
})

t.test('idle stores are polled only for viewers, busy ones also for the history; viewers share one poll', async t => {
  const board = await boardOf(3, 30)
  await board.run(60)
  t.same(board.polledStores, [])
  const region = board.model.regions[0]!
  region.reads = 5
  await board.run(60, () => {
    for (let count = 0; count < 5; count++) board.gets.observe(3)
  })
  t.same([...new Set(board.polledStores)], ['store-1:20160'])
  const { reads, readP50, writeP50 } = await board.ask('series', 'seconds=30')
  t.same(
    [reads, readP50, writeP50],
    [
      [5, 5, 5],
      [3.07, 3.07, 3.07],
      [null, null, null],
    ],
  )
  region.reads = 0
  board.polledStores.length = 0
  board.gets = new Histogram()
  const [overview] = await Promise.all([board.ask('overview'), board.ask('overview', 'x=1'), board.ask('overview')])
  t.equal(board.polledStores.length, 3)
  t.equal(overview.latest.reads, 0, 'counts that went back are a restart')
  await board.run(30)
  t.equal(board.channelsOpen, 0)
})

t.test(
  'a dead store shows at the next poll, a slow one within 30 s; a new PD leader keeps the heat map, with a gap',
  async t => {
    const board = await boardOf(4, 40)
    const {
      model,
      model: {
        stores: [slow, dead],
      },
    } = board
    model.regions[2]!.writes = 100
    await board.run(60)
    slow!.syncMs = 60
    await board.run(8)
    model.kill(dead!)
    const overview = await board.ask('overview')
    t.same(
      overview.stores.map(one => one.condition),
      ['slow', 'no answer', 'up', 'up'],
    )
    t.equal(overview.problems[0], 'store 2 does not answer at store-2:20160')
    t.match(overview.problems[1], /^store 1 has a slow disk: 60 ms for a sync/)
    model.pd.changeLeader()
    await board.run(40)
    const { columns } = await board.ask('heat', 'measure=writes&seconds=60')
    t.same(
      columns.map(one => one.coveredMs),
      [10_000, 10_000, 0, 8_000, 10_000, 10_000],
    )
    t.same(
      [0, 5].map(at => sum(columns[at]!.counts)),
      [1_000, 1_000],
    )
  },
)

t.test(
  'a large cluster: maps aggregate and zoom to one region, stores are polled in rotation, top fits its screen',
  async t => {
    const board = await boardOf(70, 20_000)
    const hot = board.model.regions[12_345]!
    hot.reads = 500
    await board.run(30)
    const { tiles } = await board.ask('regions')
    t.same([tiles.length, sum(tiles.map(one => one.count))], [240, 20_000])
    t.equal(
      (await board.ask('regions', `start=${tiles[5]!.start.hex}&end=${tiles[6]!.start.hex}`)).tiles.length,
      tiles[5]!.count,
    )
    let keys = ''
    let found = 0
    for (let zooms = 0; zooms < 3; zooms++) {
      const {
        columns: [column],
        borders,
        regionIds,
      } = await board.ask('heat', `measure=reads&seconds=10${keys}`)
      const row = column!.counts.indexOf(5_000)
      keys = `&start=${borders[row]!.hex}&end=${borders[row + 1]!.hex}`
      found = regionIds[row]!
    }
    t.equal(found, hot.regionId)
    for (let round = 0; round < 3; round++) {
      await board.run(2)
      t.same([(await board.ask('overview')).storesAsked, board.channelsOpen], [32, 32])
    }
    t.equal(new Set(board.polledStores).size, 70)
    const causes = [{ kind: 'other', count: 1, text: '\x1b]0;\x07\x9b', isOutage: false, regionIds: [] }]
    const screen = screenOf({ ...(await board.ask('overview')), causes }, { columns: 80, rows: 24 })
    t.ok(screen.length === 24 && screen.every(line => line.length <= 80 && !/\p{C}/u.test(line)))
    t.match(screen.join('\n'), new RegExp(`STORES 10/70[^]*region ${hot.regionId}[^]*LOCK WAITS`))
  },
)

t.test(
  'a round opens four connections in each event-loop iteration, and none after the dashboard is closed',
  async t => {
    const board = await boardOf(70, 700)
    const opened: number[] = []
    board.onTurn = () => {
      if (opened.push(board.channelsOpen) === 3) board.dashboard.close()
    }
    await board.ask('overview')
    t.strictSame(opened, [4, 8, 12, 0, 0, 0, 0])
  },
)

t.test('of many stores, a draining one comes first with its progress; one that returns is polled at once', async t => {
  const board = await boardOf(70, 700)
  const {
    model,
    model: { stores },
  } = board
  await board.run(15)
  model.remove(stores[60]!)
  stores[0]!.diedAtMs = model.time.now
  t.equal((await board.ask('overview')).stores[0]!.condition, 'no answer')
  stores[0]!.diedAtMs = undefined
  await board.run(8)
  const [first] = troubledFirst((await board.ask('overview')).stores)
  t.match(`store ${first!.storeId}: ${movingText(first!)}`, /^store 61: removing \d+(\.\d)? %, \d+ s left$/)
})

t.test('readings are kept for an hour; downsampling keeps peaks, and missing readings are a gap', async t => {
  const readings = new Readings()
  for (let second = 0; second <= 7_200; second += second === 6_000 ? 100 : 2) {
    readings.add(1_000 * second, { ...readings.latest, reads: second === 5_002 ? 9 : 1 })
  }
  const { atMs, reads } = readings.series(0, 7_200_000)
  t.same([atMs[0], atMs.length <= 241, reads.filter(one => one !== 1)], [3_600_000, true, [9, null]])
})

t.test('an invalid request gets an error that lists the allowed values', async t => {
  const board = await boardOf(3, 3)
  for (const [path, query, status, message] of [
    ['heat', 'measure=x', 400, /one of reads, readBytes/],
    ['heat', 'measure=reads&seconds=3601', 400, /from 10 to 3600/],
    ['series', 'until=-1', 400, /whole number/],
    ['regions', 'start=zz', 400, /hex/],
    ['regions', 'start=02&end=01', 400, /below end/],
    ['explain', 'subject=region&name=x', 400, /whole number/],
    ['explain', 'subject=region&name=999', 404, /no region 999/],
    ['constructor', '', 404, /there are overview/],
  ] as const)
    await t.rejects(board.bytes(path, query), { status, message })
  t.equal((await board.ask('heat', 'measure=reads&until=0&seconds=3600')).columns.length, 60)
})
