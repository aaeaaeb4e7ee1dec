import t from 'tap'
import { codeSpansOf } from '../../bench/harness/changelog.js'
import type { Measurement } from '../../bench/harness/report.js'
import type { Table } from '../../bench/harness/section.js'
import { readSysbench } from '../../bench/systems/tidb-system.js'
import { targets, type Target } from '../../bench/targets/rows.js'
import { outcomeOf, tablesOf } from '../../bench/targets/tables.js'

const row = (name: string): Target => targets.find(one => one.name === name)!

const runs = (system: string, rates: readonly number[], more: Partial<Measurement> = {}): Measurement[] =>
  rates.map((perSecond, at) => ({
    system,
    perSecond,
    round: at + 1,
    work: 'put',
    client: 'a',
    sharing: 'shared',
    inFlight: 64,
    rate: 0,
    operations: perSecond,
    failed: 0,
    seconds: 1,
    p50: 1,
    p99: 2,
    p999: 3,
    serverCpuUs: 10,
    clientCpuUs: 5,
    firstError: undefined,
    ...more,
  }))

t.test('a ratio is the median of the rounds, against the fastest client of the peer', async t => {
  const etcd = [...runs('etcd', [100, 200, 100]), ...runs('etcd', [10, 10, 10], { client: 'b' })]
  const met = outcomeOf(row('put-100'), [
    ...runs('karst', [200, 380, 100]),
    ...etcd,
    ...runs('before', [1], { p99: 77 }),
  ])
  t.match(met, { ratio: { median: 1.9 }, isMet: true })
  t.ok(tablesOf([met], [])[0]!.rows[0]!.includes('77.0'), 'the p99 of the checkout is shown')
  t.equal(outcomeOf(row('put-100'), [...runs('karst', [150, 300, 900]), ...etcd]).isMet, false)
  t.equal(
    outcomeOf(row('put-100'), [...runs('karst', [900, 900, 900], { failed: 1 }), ...etcd]).isMet,
    false,
    'failures do not count',
  )
  t.equal(outcomeOf(row('go-put'), runs('karst', [1])).isMet, undefined, 'no verdict without a peer')
})

t.test('guards limit CPU and memory', async t => {
  const guard = (serverCpuUs: number): boolean | undefined =>
    outcomeOf(row('guard-put'), [...runs('karst', [1], { serverCpuUs }), ...runs('before', [9])]).isMet
  t.same([guard(10.9), guard(11.1)], [true, false])
  const tls = [10.4, 10.6].map(serverCpuUs =>
    outcomeOf(row('cpu-get-tls'), [
      ...runs('karst', [1], { work: 'get', serverCpuUs }),
      ...runs('before', [9], { work: 'get' }),
    ]),
  )
  t.same(
    tablesOf(tls, [])[0]!.rows.map(cells => cells.slice(-2)),
    [
      ['1.05', 'yes'],
      ['1.05', 'no'],
    ],
    'a row may have its own limit',
  )
  const [table] = tablesOf(
    [],
    [
      { setUp: 'one-region', karst: 109, before: 100 },
      { setUp: 'client-go', karst: 111, before: 100 },
    ],
  )
  t.same(
    table!.rows.map(cells => cells.at(-1)),
    ['yes', 'no'],
  )
})

t.test("a miss against the previous release is allowed if this version's changelog names the row", async t => {
  const text =
    '# Changelog\n## 2.0.0 (unreleased)\n- Slower: `karst bench targets\n  guard-put put-100`\n## 1.0.0\n`karst bench targets go-put`'
  const verdict = (name: string, peer: string, more: Partial<Measurement> = {}): string | undefined => {
    const all = [...runs('karst', [1], { serverCpuUs: 20, ...more }), ...runs(peer, [9])]
    const [{ heads, rows }] = tablesOf([outcomeOf(row(name), all, codeSpansOf(text, '2.0.0'))], []) as [Table]
    return rows[0]![heads.indexOf('met')]
  }
  t.equal(verdict('guard-put', 'before'), 'see changelog')
  t.equal(verdict('guard-put', 'before', { failed: 1 }), 'no', 'not a failure')
  t.equal(verdict('go-put', 'before'), 'no', 'not by an earlier version')
  t.equal(verdict('put-100', 'etcd'), 'no', 'not against another system')
})

t.test('the output of sysbench', async t => {
  const output = 'transactions:   5000 (2499.1 per sec.)\n total time:   2.0000s\n 99th percentile:   12.75\n'
  t.match(readSysbench(output), { perSecond: 2_500, p99: 12.75 })
  t.throws(() => readSysbench('FATAL'), /cannot parse the output of sysbench/)
})
