/** The statements of `karst bench sql`, which `--vs tikv` runs too. Each isolates one cost of SQL on the stores. */
import { BenchError } from '../harness/figures.js'
import type { Rng } from '../workloads/rng.js'

/** One connection to TiDB. */
export interface Session {
  /** Runs a prepared statement. @returns the number of rows that it returned or changed */
  run(sql: string, ...values: number[]): Promise<number>
}

export interface StatementContext {
  readonly rng: Rng
  /** The rows in sysbench's table. */
  readonly records: number
}

export interface Case {
  /** Runs before each round, and is not measured. */
  readonly reset?: (session: Session, context: StatementContext) => Promise<void>
  /** One operation. @throws BenchError if a statement returns or changes the wrong number of rows */
  readonly run: (session: Session, context: StatementContext) => Promise<void>
}

export interface Statement extends Case {
  readonly name: string
  readonly about: string
  readonly title: string
  readonly data: 'sysbench' | 'queue'
  readonly inFlight: number
  /** The same statement without what makes it expensive. */
  readonly baseline?: Case & { readonly title: string }
}

/** With fewer rows, a random `k` may have less than ten rows above it. */
export const statementRecordsMin = 1_000
const deletedRows = 100_000
const loadBatchRows = 5_000
const queueBatchRows = 5
const queueColumns = '(id bigint primary key, payload varchar(100) not null)'

async function expectRows(count: number, session: Session, sql: string, ...values: number[]): Promise<void> {
  const found = await session.run(sql, ...values)
  if (found !== count) throw new BenchError(`${sql} with [${values.join()}]: expected ${count} rows, got ${found}`)
}

const jobs = (ids: readonly (number | string)[]): string => ids.map(id => `(${id}, repeat('x', 60))`).join()

/** Creates the table `job`, which is empty behind `deletedRows` deleted rows. GC is put off, so that they stay. */
export async function loadQueue(query: (sql: string) => Promise<unknown>): Promise<void> {
  await query("set global tidb_gc_life_time = '240h'")
  await query(`create table test.job ${queueColumns}`)
  await query(`create table test.new_job ${queueColumns}`)
  for (let first = 0; first < deletedRows; first += loadBatchRows) {
    await query(`insert into test.job values ${jobs(Array.from({ length: loadBatchRows }, (_, at) => first + at))}`)
    await query(`delete from test.job where id >= ${first}`)
  }
}

let nextJobId = deletedRows

function queueOn(table: string): Case['run'] {
  const insert = `insert into ${table} values ${jobs(Array<string>(queueBatchRows).fill('?'))}`
  return async session => {
    await expectRows(queueBatchRows, session, insert, ...Array.from({ length: queueBatchRows }, () => nextJobId++))
    await expectRows(queueBatchRows, session, `delete from ${table} order by id limit ${queueBatchRows}`)
  }
}

const scan = (session: Session): Promise<void> =>
  expectRows(10, session, 'select k % 10, count(*), max(c) from sbtest1 group by 1')

export const statements: readonly Statement[] = [
  {
    name: 'point',
    about: 'select c from t where id = ?',
    title: 'one row by key',
    data: 'sysbench',
    inFlight: 16,
    run: (session, { rng, records }) =>
      expectRows(1, session, 'select c from sbtest1 where id = ?', 1 + rng.below(records)),
  },
  {
    name: 'range',
    about: 'select c from t where id between ? and ? + 19',
    title: '20 rows by key',
    data: 'sysbench',
    inFlight: 16,
    run: (session, { rng, records }) => {
      const first = 1 + rng.below(records - 19)
      return expectRows(20, session, 'select c from sbtest1 where id between ? and ?', first, first + 19)
    },
  },
  {
    name: 'index',
    about: 'select id, c from t where k >= ? order by k limit 10',
    title: '10 rows by index',
    data: 'sysbench',
    inFlight: 16,
    run: (session, { rng, records }) =>
      expectRows(
        10,
        session,
        'select id, c from sbtest1 where k >= ? order by k limit 10',
        rng.below(Math.floor(0.9 * records)),
      ),
  },
  {
    name: 'queue',
    about: 'insert 5 rows, then delete from job order by id limit 5, behind 100,000 deleted rows',
    title: 'queue behind deleted rows',
    data: 'queue',
    inFlight: 1,
    run: queueOn('job'),
    baseline: {
      title: 'a new table',
      reset: async (session, context) => {
        await session.run('truncate table new_job')
        // The first operation waits for the table's new region.
        await queueOn('new_job')(session, context)
      },
      run: queueOn('new_job'),
    },
  },
  {
    name: 'group-by',
    about: 'update one row, then select k % 10, count(*), max(c) from t group by 1',
    title: 'GROUP BY after a write',
    data: 'sysbench',
    inFlight: 1,
    run: async (session, { rng, records }) => {
      await expectRows(1, session, 'update sbtest1 set k = k + 1 where id = ?', 1 + rng.below(records))
      await scan(session)
    },
    baseline: {
      title: 'no write',
      // The stores' caches recover from the writes of the other case.
      reset: async session => {
        await scan(session)
        await scan(session)
      },
      run: scan,
    },
  },
]

/** For the table of large-table.ts. sysbench's overwrites change the sum, but keep the number of rows. */
export const sumStatement: Statement = {
  name: 'sum',
  about: 'select sum(k), count(*) from t, without its index',
  title: 'SUM over the table',
  data: 'sysbench',
  inFlight: 1,
  run: (session, { records }) =>
    expectRows(1, session, 'select sum(k), count(*) n from sbtest1 use index () having n = ?', records),
}

export const findStatement = (name: string): Statement | undefined =>
  [...statements, sumStatement].find(one => one.name === name)
