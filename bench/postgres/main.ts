/**
 * npm run bench -- postgres [--rows 100000,1000000]
 *
 * Moves a table with three indexes from PostgreSQL into karst and back, fails unless it is equal, and times both systems. It starts a
 * PostgreSQL with its default settings and a karst with one store, on loopback and in temporary folders.
 */
import { execFile } from 'node:child_process'
import { hash } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { parseArgs, promisify } from 'node:util'
import { programPath } from '#package'
import { connect, openTable } from '../../src/client/connect/client-exports.js'
import { folder, serve, withOwner, type Owner } from '../harness/cli-service.js'
import { msOf } from '../harness/processes.js'
import { findPostgres, startPostgres } from '../systems/postgres.js'

const { values } = parseArgs({
  options: { rows: { type: 'string', default: '100000,1000000' } },
})
const sizes = values.rows.split(',').map(Number)
if (!sizes.every(rows => Number.isInteger(rows) && rows >= 100)) throw new Error('--rows takes numbers from 100 on')
const pgBin = findPostgres()

/** Each operation runs this often for the warm-up, and as often again for its mean, one at a time. */
const repeats = 1_000

const definition = {
  name: 'orders',
  columns: {
    id: 'integer',
    customer: 'integer',
    email: 'text',
    price: 'double',
    placed: 'timestamp',
    paid: 'boolean',
    code: 'bigint?',
    note: 'text?',
    token: 'bytes?',
    details: 'json?',
  },
  primaryKey: ['id'],
  indexes: {
    byCustomer: { columns: ['customer', 'placed'] },
    byEmail: { columns: ['email'], unique: true },
    byPrice: { columns: ['price'] },
  },
} as const

const createSql = (rows: number): string => String.raw`
  CREATE TABLE orders (id bigint PRIMARY KEY, customer int NOT NULL, email text NOT NULL UNIQUE, price float8 NOT NULL,
    placed timestamptz NOT NULL, paid bool NOT NULL, code bigint, note text, token bytea, details jsonb);
  CREATE INDEX ON orders (customer, placed);
  CREATE INDEX ON orders (price);
  CREATE TABLE copied (LIKE orders);
  CREATE TABLE source (LIKE orders);
  INSERT INTO source SELECT n, abs(hashint4(n)::bigint) % ${Math.ceil(rows / 50)}, md5(n::text) || '@example.com', hashint4(n) / 7.0::float8,
    timestamptz '2026-01-01 00:00Z' + n * interval '31.001 s', n % 2 = 0, nullif(9223372036854775807 - n % 9, 9223372036854775800),
    (ARRAY[NULL, '', '=1+1', E'Zoë, "Z"\r\n\\', 'plain'])[n % 5 + 1], (ARRAY[NULL, '', sha224(n::text::bytea)])[n % 3 + 1],
    CASE WHEN n % 4 > 0 THEN jsonb_build_object('n', n, 'tags', ARRAY['a', NULL]) END
  FROM generate_series(1, ${rows}) n`

function report(what: string, karstMs: number, postgresMs: number): void {
  const cells = [what, karstMs.toFixed(2), postgresMs.toFixed(2), (postgresMs / karstMs).toFixed(3)]
  process.stdout.write(`| ${cells.join(' | ')} |\n`)
}

async function compare(owner: Owner, rows: number): Promise<void> {
  const cwd = folder(owner)
  const env = await startPostgres(owner, ['timezone=America/St_Johns'])
  const run = async (program: string, args: readonly string[]): Promise<string> =>
    (await promisify(execFile)(program, args, { cwd, env })).stdout
  const sql = (command: string): Promise<string> => run(join(pgBin, 'psql'), ['-XAtc', command])
  const playground = serve(owner, ['playground', '--stores', '1', '--pd-port', '0', '--json'], {
    cwd,
    env: { ...process.env, HOME: cwd },
  })
  const [pd] = (await playground.line)['endpoints'] as [string]
  const table = (...args: string[]): Promise<string> =>
    run(process.execPath, [programPath, 'table', ...args, '--pd', pd])

  await sql(createSql(rows))
  await sql(String.raw`\copy source TO 'in.csv' (FORMAT csv, HEADER)`)
  writeFileSync(join(cwd, 'orders.json'), JSON.stringify(definition))
  const copyInMs = await msOf(() => sql(String.raw`\copy orders FROM 'in.csv' (FORMAT csv, HEADER)`))
  await sql('VACUUM ANALYZE')
  report(
    `import ${rows} rows`,
    await msOf(() => table('import', 'orders', 'in.csv', '--create', 'orders.json')),
    copyInMs,
  )
  const copyOutMs = await msOf(() => sql(String.raw`\copy orders TO 'postgres.csv' (FORMAT csv, HEADER)`))
  report(`export ${rows} rows`, await msOf(() => table('export', 'orders', 'out.csv', '--no-escape')), copyOutMs)
  await sql(String.raw`\copy copied FROM 'out.csv' (FORMAT csv, HEADER)`)
  const differing = await sql(
    'SELECT count(*) FROM ((TABLE source EXCEPT ALL TABLE copied) UNION ALL (TABLE copied EXCEPT ALL TABLE source)) d',
  )
  if (Number(differing) !== 0) throw new Error(`${differing.trim()} rows differ after the round trip`)

  await using client = await connect({ pd })
  const orders = await openTable(client, definition)
  const someId = (): number => 1 + Math.floor(Math.random() * (rows - 20))
  let lastId = rows
  const operations: Readonly<Record<string, readonly [statement: string, call: () => Promise<unknown>]>> = {
    'a page of 20': [
      'SELECT * FROM orders WHERE id > :id ORDER BY id LIMIT 20',
      () =>
        orders
          .query()
          .where(row => row.id.gt(someId()))
          .orderBy('id')
          .limit(20)
          .toArray(),
    ],
    'a row by its unique index': [
      `SELECT * FROM orders WHERE email = md5(:id::text) || '@example.com'`,
      () =>
        orders
          .query()
          .where(row => row.email.eq(`${hash('md5', String(someId()))}@example.com`))
          .first(),
    ],
    'an insert': [
      `INSERT INTO orders VALUES (nextval('ids'), :id, currval('ids')::text, 1, now(), true)`,
      () => {
        const row = {
          id: ++lastId,
          customer: someId(),
          email: String(lastId),
          price: 1,
          placed: new Date(),
          paid: true,
        }
        return client.transact(txn => orders.insert(txn, row))
      },
    ],
  }
  await sql(`CREATE SEQUENCE ids START ${rows + 1}`)
  for (const [what, [statement, call]] of Object.entries(operations)) {
    writeFileSync(join(cwd, 'script'), `\\set id random(1, ${rows - 20})\n${statement}\n`)
    const pgbench = (): Promise<string> =>
      run(join(pgBin, 'pgbench'), ['-n', '-M', 'prepared', '-t', String(repeats), '-f', 'script'])
    const repeated = async (): Promise<void> => {
      for (let done = 0; done < repeats; done++) await call()
    }
    await pgbench()
    const postgresMs = Number(/latency average = ([\d.]+)/.exec(await pgbench())![1])
    await repeated()
    report(`${what}, among ${rows}`, (await msOf(repeated)) / repeats, postgresMs)
  }
}

process.stdout.write("| operation | karst, ms | PostgreSQL, ms | share of PostgreSQL's rate |\n|---|---|---|---|\n")
for (const rows of sizes) await withOwner(owner => compare(owner, rows))
process.stdout.write('All rows came back equal.\n')
