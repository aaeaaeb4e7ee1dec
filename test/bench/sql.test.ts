import t from 'tap'
import type { Measurement } from '../../bench/harness/report.js'
import { csvOf } from '../../bench/sql/large-table.js'
import { findStatement, statements } from '../../bench/sql/statements.js'
import { findTikvRow } from '../../bench/tikv/rows.js'
import { besideTableOf } from '../../bench/tikv/table.js'
import { outcomesOf } from '../../bench/tikv/trial.js'
import { Rng } from '../../bench/workloads/rng.js'

const measured = (system: string, client: string, round: number, serverCpuUs: number): Measurement => ({
  system,
  client,
  round,
  serverCpuUs,
  serverMib: 500,
  work: 'queue',
  inFlight: 1,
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
    besideTableOf(outcomesOf(findTikvRow('queue')!, runs)).rows.map(row => [row[0], ...row.slice(5, 7)].join('|'))
  t.same(rowsOf([...own, ...others]), [
    'queue behind deleted rows|600 / 1,200|0.50 (0.50–0.50)',
    'queue behind deleted rows / a new table|900 / 300|3.00 (3.00–3.00)',
  ])
  t.same(rowsOf(own), [])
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
