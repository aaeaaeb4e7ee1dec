import t from 'tap'
import type { Measurement } from '../../bench/harness/report.js'
import { csvOf } from '../../bench/sql/large-table.js'
import { findStatement, statements } from '../../bench/sql/statements.js'
import { sqlOutcomesOf, sqlTableOf } from '../../bench/sql/table.js'
import { Rng } from '../../bench/workloads/rng.js'

const measured = (system: string, client: string, round: number, serverCpuUs: number): Measurement => ({
  system,
  client,
  round,
  serverCpuUs,
  loopCpuUs: 100,
  serverMib: 500,
  sharing: 'separate',
  work: 'queue',
  inFlight: 1,
  rate: 0,
  operations: 200,
  perSecond: 200,
  failed: 0,
  seconds: 1,
  p50: 1,
  p99: 2,
  p999: 3,
  clientCpuUs: 1,
  firstError: undefined,
})

t.test('a statement is compared with the other checkout and with its baseline, round by round', async t => {
  const own = [measured('karst', 'mysql2', 1, 300), measured('karst', 'mysql2', 2, 900)]
  const others = [
    measured('before', 'baseline', 2, 50),
    measured('before', 'mysql2', 2, 1_800),
    measured('before', 'mysql2', 1, 600),
    measured('karst', 'baseline', 2, 300),
  ]
  const rowsOf = (runs: Measurement[]): string[] =>
    sqlTableOf(sqlOutcomesOf('queue', runs)).rows.map(row => row.join('|'))
  const same = '100 / 100|1.00 (1.00–1.00)|200 / 200|500 / 500'
  t.same(rowsOf([...own, ...others]), [
    `queue|1|before|600 / 1,200|0.50 (0.50–0.50)|${same}`,
    `queue|1|a new table|900 / 300|3.00 (3.00–3.00)|${same}`,
  ])
  t.same(rowsOf(own), ['queue|1|–|600|–|100|–|200|500'])
  t.same(rowsOf(others), [])
})

t.test('a statement fails on the wrong number of rows', async t => {
  const context = { rng: new Rng(1), records: 1_000 }
  for (const one of statements.flatMap(statement => [statement, statement.baseline ?? []].flat()))
    await t.rejects(one.run({ run: () => Promise.resolve(0) }, context), /expected \d+ rows, got 0/, one.title)
})

t.test("the large table has sysbench's rows, as many as its statement expects", async t => {
  const records = 10_050
  const lines = [...csvOf(records, 1)].join('').trimEnd().split('\n')
  const shape = /^\d+,\d+,(\d{11}-){9}\d{11},(\d{11}-){4}\d{11}$/
  t.equal(lines.filter((line, at) => shape.test(line) && line.startsWith(`${at + 1},`)).length, records)
  const sumWith = (found: number): Promise<void> =>
    findStatement('sum')!.run(
      { run: (_sql, expected) => Promise.resolve(Number(expected === found)) },
      { rng: new Rng(1), records },
    )
  await t.resolves(sumWith(records))
  await t.rejects(sumWith(records - 1), /expected 1 rows, got 0/)
})

t.test('the queue inserts behind its deleted rows, in ascending order', async t => {
  const ids: number[] = []
  const run = (_sql: string, ...values: number[]): Promise<number> => {
    ids.push(...values)
    return Promise.resolve(5)
  }
  for (let round = 0; round < 2; round++) await findStatement('queue')!.run({ run }, { rng: new Rng(1), records: 1 })
  t.equal(ids.length, 10)
  t.ok(ids.every((id, at) => id > (ids[at - 1] ?? 99_999)))
})
