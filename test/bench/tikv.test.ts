import { randomBytes } from 'node:crypto'
import { mkdirSync, truncateSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { drawChart } from '../../bench/figures/chart.js'
import type { Bench } from '../../bench/harness/bench.js'
import { folder } from '../../bench/harness/cli-service.js'
import type { Measurement } from '../../bench/harness/report.js'
import type { Driver } from '../../bench/harness/subject.js'
import { hasCommand } from '../../bench/harness/tools.js'
import { trendsOf, type Sample } from '../../bench/soak/level.js'
import { prefixOf } from '../../bench/systems/go-client.js'
import { drawOperations } from '../../bench/systems/go-load.js'
import { readSysbench } from '../../bench/systems/tidb-system.js'
import { readCheck, readNewOrders } from '../../bench/systems/tpcc.js'
import { overwrite } from '../../bench/tikv/large.js'
import { evenOut } from '../../bench/tikv/leaders.js'
import { findTikvRow, loadOf } from '../../bench/tikv/rows.js'
import { cacheSettings } from '../../bench/tikv/servers.js'
import type { Side } from '../../bench/tikv/sides.js'
import { besideTableOf, outcomeOf } from '../../bench/tikv/table.js'
import { usageOf } from '../../bench/tikv/usage.js'
import { keyDigits, type TxnOperation } from '../../bench/workloads/workloads.js'

const measured = (system: string, round: number, perSecond: number): Measurement => ({
  system,
  round,
  perSecond,
  client: 'Go',
  work: 'put',
  inFlight: 64,
  operations: perSecond,
  failed: 0,
  seconds: 1,
  p50: 1,
  p99: 6_000 / perSecond,
  p999: 9,
  clientCpuUs: 1,
  serverCpuUs: 50,
  serverMib: system === 'karst' ? 900 : 600,
  diskMib: system === 'karst' ? 30 : 40,
  firstError: undefined,
})

const rounds = [
  measured('karst', 1, 2_000),
  measured('tikv', 1, 1_000),
  measured('tikv', 2, 3_000),
  measured('karst', 2, 6_000),
]

t.test('a row compares the rounds that both systems finished', async t => {
  const outcome = outcomeOf('put', [...rounds, measured('karst', 3, 90_000)])!
  t.equal(outcome.rounds, 2)
  t.same(besideTableOf([outcome]).rows, [
    [
      'put',
      '64',
      '4,000 / 2,000',
      '2.00 (2.00–2.00)',
      '2.00 / 4.00',
      '50 / 50',
      '1.00 (1.00–1.00)',
      '900 / 600',
      '30 / 40',
    ],
  ])
  t.equal(outcomeOf('put', [rounds[0]!]), undefined)
})

t.test("karst's caches together get the memory of TiKV's block cache", async t => {
  const mibOf = (cacheMib: number): number[] => cacheSettings(cacheMib).map(text => parseInt(text.split('=')[1]!))
  t.same([2, 8, 1_024].map(mibOf), [
    [1, 1],
    [7, 1],
    [960, 64],
  ])
})

t.test(
  'the disk is the allocated space, and the tables are those in the folder db',
  { skip: !hasCommand('fincore') },
  async t => {
    const store = folder(t)
    mkdirSync(join(store, 'db'))
    for (const [name, mib] of Object.entries({ 'db/1.sst': 1, 'db/2.log': 2, 'staged.sst': 4, 'db/hole.sst': 0 }))
      writeFileSync(join(store, name), randomBytes(mib << 20), { flush: true })
    truncateSync(join(store, 'db/hole.sst'), 3 << 20)
    const { diskMib, tableMib, cachedShare } = usageOf([process.pid], [store], true)
    t.same([Math.round(diskMib), Math.round(tableMib!), cachedShare], [7, 1, 0.25])
    t.equal(usageOf([process.pid], [store], false).tableMib, undefined)
  },
)

t.test('the rows have their defaults, and --short shortens them', async t => {
  const loadsOf = (isShort: boolean): string[] =>
    ['put', 'put-tls', 'put-spread', 'read-write', 'tpcc', 'get-large', 'read-write-large'].map(name => {
      const { inFlight, seconds } = loadOf(findTikvRow(name)!, isShort)
      return `${inFlight.join()} for ${seconds}`
    })
  t.strictSame(loadsOf(false), ['1,64 for 3', '64 for 3', '64 for 3', '16 for 5', '8 for 10', '64 for 2', '16 for 3'])
  t.strictSame(loadsOf(true), ['64 for 2', '64 for 2', '64 for 2', '16 for 3', '8 for 6', '64 for 2', '16 for 3'])
})

t.test('a run on many records has more operations than a client can finish', async t => {
  const { work, scanRows } = findTikvRow('scan-large')!
  const settings = { records: 3_000_000, seconds: 2, seed: 1, scanRows: scanRows! }
  const run = { ...settings, valueBytes: 8, stamp: '', signal: new AbortController().signal }
  const operations = drawOperations({ work, inFlight: 1 }, run)
  t.has(operations[0], { does: 'scan', rows: 20 })
  t.ok(new Set(operations.map(({ keys }) => keys[0])).size > 110_000)
})

t.test('the large rows overwrite each kind of their keys, in slices', async t => {
  const runs: string[] = []
  const driver: Partial<Driver> = {
    run: async (cell, settings) => {
      const { does, keys } = drawOperations(cell, settings)[0]!
      runs.push(`${does} ${keys.length} for ${settings.seconds}`)
      return measured('karst', 1, 1)
    },
  }
  const rows = ['get-large', 'txn-get-large', 'put-large'].map(name => findTikvRow(name)!)
  const bench = { options: { minutes: 0.375, records: 100, seed: 1 } } as Bench
  await overwrite(bench, rows, { drivers: [driver] } as unknown as Side)
  t.strictSame(runs, ['write 1 for 15', 'write 2 for 15', 'write 1 for 7.5', 'write 2 for 7.5'])
})

t.test('region boundaries have eight bytes and ascend, also for 10,000 regions', async t => {
  for (const regions of [16, 1_296, 1_297, 10_000]) {
    const prefixes = Array.from({ length: regions }, (_, at) => prefixOf('raw', at, regions))
    t.ok(
      prefixes.every((prefix, at) => prefix.length === 8 && prefix > (prefixes[at - 1] ?? '')),
      String(regions),
    )
  }
  t.equal(prefixOf('txn', 15, 16), 'bencht0f')
})

t.test('many leaders are evened out with the fewest transfers', async t => {
  t.same(evenOut([1, 1, 1, 1, 2, 1], [1, 2, 3]), [3, 2, 3, 1, 2, 1])
  t.same(evenOut([3, 3, 1, 1, 2], [1, 2, 3]), [3, 3, 1, 1, 2])
  t.same(evenOut([0, 1, 2], [1, 2, 3]), [3, 1, 2], 'a region without a leader')
})

t.test('a spread transaction stays in one region', async t => {
  const { work, records, regions } = findTikvRow('txn-2-spread')!
  const next = work.make({ records: records!, seed: 1, scanRows: 1 })
  const regionOf = (key: string): number => Math.floor((Number(key.slice(-keyDigits)) * regions!) / records!)
  const drawn = Array.from({ length: 2_000 }, () => (next() as TxnOperation).keys.map(regionOf))
  t.equal(drawn.filter(([first, second]) => first !== second).length, 0)
  t.ok(new Set(drawn.flat()).size > 1_700)
})

t.test('the chart draws the ratios, and escapes their text', async t => {
  const svg = drawChart({ subject: 'TiKV <b>', outcomes: [outcomeOf('put & "get"', rounds)!] })
  for (const words of ['TiKV &#60;b&#62;', 'put &#38; &#34;get&#34;, 64 in flight']) t.ok(svg.includes(words), words)
  t.notMatch(svg, /NaN|undefined|Infinity/)
  const bars = [...svg.matchAll(/<rect x=[^>]*fill="(#\w+)"><\/rect>\n<text[^>]*>([\d.]+)</g)].map(
    ([, fill, ratio]) => `${ratio} ${fill}`,
  )
  t.same(
    bars,
    ['2.00 #0b6fb8', '0.50 #0b6fb8', '1.00 #8c959f', '1.50 #d1600a'],
    'more throughput and less latency win, more memory loses',
  )
})

t.test('the output of sysbench is read', async t => {
  const output = 'transactions:   5000 (2499.1 per sec.)\n total time:   2.0000s\n 99th percentile:   12.75\n'
  t.match(readSysbench(output), { perSecond: 2_500, p99: 12.75 })
  t.throws(() => readSysbench('FATAL'), /cannot parse the output of sysbench/)
})

t.test('the output of go-tpc is read', async t => {
  const figures =
    'Takes(s): 10.0, Count: 300, TPM: 1800.0, Sum(ms): 9.0, Avg(ms): 30.0, 50th(ms): 28.3, 90th(ms): 41.9, 95th(ms): 48.2, ' +
    '99th(ms): 67.1, 99.9th(ms): 92.3, Max(ms): 96.5'
  t.same(readNewOrders(`[Summary] NEW_ORDER - ${figures}`), {
    isSummary: true,
    count: 300,
    perSecond: 30,
    p50: 28.3,
    p99: 67.1,
    p999: 92.3,
  })
  t.equal(readNewOrders(`[Current] NEW_ORDER_ERR - ${figures}`), undefined)
  t.throws(() => readNewOrders('[Current] NEW_ORDER - Takes(s): 1'), /cannot find Count/)
  const conditions = 'begin to check warehouse 1 at condition 3.3.2.1\n'.repeat(11)
  t.equal(readCheck(conditions, 1), undefined)
  t.match(readCheck(conditions, 2), /11 of 22 conditions/)
  t.match(readCheck(`${conditions}execute check failed, err sum(d_ytd)\n`, 1), /d_ytd/)
})

t.test('a soak fails on growth after the warm-up', async t => {
  const growing = (of: (minute: number) => { p99?: number; mib?: number; files?: number }, minutes = 60): string[] => {
    const samples = Array.from({ length: minutes }, (_, minute): Sample => {
      const { p99 = 100, mib = 300, files = 80 } = of(minute)
      return {
        seconds: 60 * minute,
        perSecond: 30,
        p99,
        processes: { 'store 1': { mib, files }, TiDB: { mib: 100 * minute, files: 9 } },
      }
    })
    return trendsOf(samples, 3_600)
      .filter(trend => !trend.isLevel)
      .map(trend => trend.name)
  }
  t.same(
    growing(minute => ({ mib: Math.min(300, 20 * minute) + 30 * (minute % 3), p99: minute === 50 ? 5_000 : 100 })),
    [],
  )
  t.same(
    growing(minute => ({ mib: 300 + 3 * minute })),
    ['store 1: memory, MiB'],
  )
  t.same(
    growing(minute => ({ files: 80 + 2 * minute })),
    ['store 1: open files'],
  )
  t.same(
    growing(minute => ({ p99: 20 + 5 * minute })),
    ['New-Order p99, ms'],
  )
  t.equal(growing(() => ({}), 40).length, 3, 'a run that ended early')
})
